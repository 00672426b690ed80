//! All settings: ours, and dockerd's that are not built. One list for flags and file.

/// How a value is written as a flag, and in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// `--debug` or `--debug=false`; true or false.
    Switch,
    Text,
    Number,
    /// A flag for each; a list.
    List,
    /// `NAME=VALUE` for each; an object.
    Map,
    /// `NAME=SOFT[:HARD]` for each; an object of objects.
    Ulimits,
}

/// A setting that is built.
pub(super) struct Setting {
    /// Its name in the file.
    pub(super) key: &'static str,
    /// Its name as a flag.
    pub(super) flag: &'static str,
    pub(super) short: Option<char>,
    pub(super) kind: Kind,
    pub(super) value: &'static str,
    pub(super) help: &'static str,
    /// What it is when it is not given; empty where the help says it or it is nothing.
    pub(super) default: &'static str,
}

const fn setting(
    key: &'static str,
    flag: &'static str,
    kind: Kind,
    value: &'static str,
    help: &'static str,
) -> Setting {
    Setting {
        key,
        flag,
        short: None,
        kind,
        value,
        help,
        default: "",
    }
}

impl Setting {
    const fn short(self, short: char) -> Setting {
        Setting {
            short: Some(short),
            ..self
        }
    }

    const fn or(self, default: &'static str) -> Setting {
        Setting { default, ..self }
    }
}

pub(super) const DATA_ROOT: &str = "/var/lib/starling";
pub(super) const EXEC_ROOT: &str = "/run/starling";
pub(super) const PIDFILE: &str = "/run/starling.pid";
pub(super) const HOST: &str = "unix:///run/starling.sock";
pub(super) const CGROUP_PARENT: &str = "/starling";
pub(super) const LOG_LEVEL: &str = "info";

/// What the daemon can be told.
#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = {
    use Kind::{List, Map, Number, Switch, Text, Ulimits};
    &[
        setting("data-root", "data-root", Text, "DIR", "Directory of everything that outlives a restart of the host").or(DATA_ROOT),
        setting("exec-root", "exec-root", Text, "DIR", "Directory of sockets and pids; on a file system that is empty after a restart of the host").or(EXEC_ROOT),
        setting("pidfile", "pidfile", Text, "FILE", "File that gets the daemon's process id").short('p').or(PIDFILE),
        setting("hosts", "host", List, "unix://PATH|tcp://HOST:PORT|fd://", "Socket of the API, or fd:// for those that systemd passes (may be given several times)").short('H').or(HOST),
        setting("tlsverify", "tlsverify", Switch, "BOOL", "Use TLS on TCP sockets, and let in only clients with a certificate signed by --tlscacert"),
        setting("tls", "tls", Switch, "BOOL", "The same as --tlsverify; --tls=false lets everybody in at TCP sockets, in plain text"),
        setting("tlscacert", "tlscacert", Text, "FILE", "Authority that signs the certificates of clients").or("~/.docker/ca.pem"),
        setting("tlscert", "tlscert", Text, "FILE", "Certificate that the daemon shows at TCP sockets").or("~/.docker/cert.pem"),
        setting("tlskey", "tlskey", Text, "FILE", "Key of that certificate").or("~/.docker/key.pem"),
        setting("group", "group", Text, "GROUP", "Group that may use the sockets [default: starling or docker, where there is one]").short('G'),
        setting("cgroup-parent", "cgroup-parent", Text, "PATH", "Parent control group of all containers").or(CGROUP_PARENT),
        setting("labels", "label", List, "NAME=VALUE", "Label of this host, for placement constraints (may be given several times)"),
        setting("log-level", "log-level", Text, "LEVEL", "Least important messages that are logged: trace, debug, info, warn, error or fatal").short('l').or(LOG_LEVEL),
        setting("debug", "debug", Switch, "BOOL", "The same as --log-level debug").short('D'),
        setting("insecure-registries", "insecure-registry", List, "HOST[:PORT]|CIDR", "Registry that may be reached by plain HTTP or without a known certificate (may be given several times)"),
        setting("registry-mirrors", "registry-mirror", List, "URL", "Pull-through mirror of Docker Hub, which is asked before it (may be given several times)"),
        setting("unused-images-limit", "unused-images-limit", Text, "SIZE|off", "Space for pulled images that no container or service needs; beyond it the longest unused go [default: 10g in a swarm, otherwise off]"),
        setting("builder", "builder", Map, "gc.NAME=VALUE", "Budget of the build cache: gc.defaultMaxUsedSpace (10% of the disk), gc.defaultMinFreeSpace (10%), gc.defaultReservedSpace (2%), gc.enabled (may be given several times)"),
        setting("node-generic-resources", "node-generic-resource", List, "KIND=VALUE", "Resource of this host that services may reserve: KIND=NUMBER, or KIND=NAME for each thing with a name (may be given several times)"),
        setting("allow-privileged-services", "allow-privileged-services", Switch, "BOOL", "Let services ask for devices of this host and for privileges: whoever may create services is root here then"),
        setting("swarm-default-advertise-addr", "swarm-default-advertise-addr", Text, "ADDRESS", "Address or interface that other hosts of a swarm use, where 'swarm init' and 'swarm join' name none"),
        setting("log-driver", "log-driver", Text, "DRIVER", "Where the output of containers goes: json-file, local, syslog, journald or none").or("json-file"),
        setting("log-opts", "log-opt", Map, "NAME=VALUE", "Default for the logs of all containers, such as max-size=10m or max-file=3 (may be given several times)"),
        setting("default-ulimits", "default-ulimit", Ulimits, "NAME=SOFT[:HARD]", "Resource limit of all containers that have none of their own, such as nofile=1024:2048 (may be given several times)"),
        setting("default-stop-timeout", "default-stop-timeout", Number, "SECONDS", "Time between the stop signal and the end of containers that name none").or("10"),
        setting("absence-limit", "absence-limit", Text, "DURATION", "How long tasks of services run on here while the daemon is away, before they are stopped and run elsewhere").or("60s"),
        setting("no-new-privileges", "no-new-privileges", Switch, "BOOL", "No program of a container gains privileges"),
        setting("userns-remap", "userns-remap", Text, "default|USER[:GROUP]", "Users of containers are nobody on the host: they get the ids that /etc/subuid and /etc/subgid have for this user"),
        setting("init", "init", Switch, "BOOL", "Run an init in containers that forwards signals and reaps processes"),
        setting("bip", "bip", Text, "ADDRESS/LENGTH", "Address of the default bridge [default: the first free subnet of the address pools]"),
        setting("bip6", "bip6", Text, "ADDRESS/LENGTH", "IPv6 address of the default bridge, with --ipv6"),
        setting("fixed-cidr", "fixed-cidr", Text, "SUBNET", "Where containers on the default bridge get their addresses"),
        setting("fixed-cidr-v6", "fixed-cidr-v6", Text, "SUBNET", "The same for IPv6, with --ipv6"),
        setting("ipv6", "ipv6", Switch, "BOOL", "Give containers on the default bridge IPv6 addresses, too"),
        setting("mtu", "mtu", Number, "BYTES", "Largest packet on the default bridge").or("1500"),
        setting("icc", "icc", Switch, "BOOL", "Let containers on the default bridge reach one another").or("true"),
        setting("ip-masq", "ip-masq", Switch, "BOOL", "Give what leaves the default bridge the host's address").or("true"),
        setting("ip", "ip", Text, "ADDRESS", "Address of ports that containers on the default bridge publish without naming one").or("0.0.0.0"),
        setting("default-address-pools", "default-address-pool", List, "base=SUBNET,size=LENGTH", "Where networks of this host get their subnets (may be given several times)"),
        setting("host-gateway-ips", "host-gateway-ip", List, "ADDRESS", "What host-gateway stands for in --add-host [default: the default bridge's address]"),
        setting("dns", "dns", List, "ADDRESS", "Name server of containers that name none (may be given several times)"),
        setting("dns-opts", "dns-opt", List, "OPTION", "Resolver option of containers that name none (may be given several times)"),
        setting("dns-search", "dns-search", List, "DOMAIN", "Search domain of containers that name none (may be given several times)"),
        setting("storage-driver", "storage-driver", Text, "DRIVER", "How images are stored; there is one way").short('s').or("overlay2"),
        setting("exec-opts", "exec-opt", List, "NAME=VALUE", "Docker's native.cgroupdriver; cgroupfs is built"),
        setting("live-restore", "live-restore", Switch, "BOOL", "Accepted for Docker's sake: containers always run on while the daemon is away"),
    ]
};

/// What happens without a setting that is not built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lack {
    /// Less than was asked for, and nobody is exposed by it. The text says more, if there is more to say.
    Told(&'static str),
    /// Something is open that should be closed: the daemon does not start.
    Exposed,
}

/// An option of dockerd that is not built.
pub(super) struct Foreign {
    pub(super) key: &'static str,
    pub(super) flag: &'static str,
    pub(super) short: Option<char>,
    pub(super) kind: Kind,
    pub(super) lack: Lack,
    /// Values that ask for nothing. When there are none, those that are false, zero or empty.
    pub(super) idle: &'static [&'static str],
}

const fn foreign(key: &'static str, flag: &'static str, kind: Kind, lack: Lack) -> Foreign {
    Foreign {
        key,
        flag,
        short: None,
        kind,
        lack,
        idle: &[],
    }
}

/// Of an option that has one name.
const fn told(key: &'static str, kind: Kind) -> Foreign {
    foreign(key, key, kind, Lack::Told(""))
}

const fn guard(key: &'static str, kind: Kind) -> Foreign {
    foreign(key, key, kind, Lack::Exposed)
}

impl Foreign {
    const fn idle(self, idle: &'static [&'static str]) -> Foreign {
        Foreign { idle, ..self }
    }

    const fn short(self, short: char) -> Foreign {
        Foreign {
            short: Some(short),
            ..self
        }
    }
}

const PROXY: Lack = Lack::Told(
    "set the daemon's environment variables HTTP_PROXY, HTTPS_PROXY and NO_PROXY instead",
);
const BOTH: &[&str] = &["true", "false"];

/// Options of dockerd up to version 29, also such as it has dropped, that are known and not built.
pub(super) const FOREIGN: &[Foreign] = {
    use Kind::{List, Map, Number, Switch, Text};
    use Lack::{Exposed, Told};
    &[
        // What they ask for keeps somebody out.
        guard("selinux-enabled", Switch),
        guard("seccomp-profile", Text).idle(&["", "builtin", "default"]),
        guard("rootless", Switch),
        guard("default-runtime", Text).idle(&["", "runc", "io.containerd.runc.v2", "starling"]),
        foreign(
            "authorization-plugins",
            "authorization-plugin",
            List,
            Exposed,
        ),
        // Networks of a single host.
        told("bridge", Text).short('b'),
        told("default-gateway", Text),
        told("default-gateway-v6", Text),
        told("iptables", Switch).idle(BOTH),
        told("ip6tables", Switch).idle(BOTH),
        told("ip-forward", Switch).idle(BOTH),
        told("ip-forward-no-drop", Switch).idle(BOTH),
        told("userland-proxy", Switch).idle(BOTH),
        told("userland-proxy-path", Text),
        told("allow-direct-routing", Switch),
        told("bridge-accept-fwmark", Text),
        told("firewall-backend", Text).idle(&["", "nftables"]),
        told("network-control-plane-mtu", Number),
        told("network-diagnostic-port", Number),
        foreign("default-network-opts", "default-network-opt", Map, Told("")),
        // Registries and images.
        told("max-concurrent-downloads", Number),
        told("max-concurrent-uploads", Number),
        told("max-download-attempts", Number),
        foreign("storage-opts", "storage-opt", List, Told("")),
        foreign("http-proxy", "http-proxy", Text, PROXY),
        foreign("https-proxy", "https-proxy", Text, PROXY),
        foreign("no-proxy", "no-proxy", Text, PROXY),
        foreign("proxies", "", Map, PROXY),
        told("allow-nondistributable-artifacts", List),
        // Containers.
        foreign(
            "runtimes",
            "add-runtime",
            Map,
            Told("containers run under Starling's own runtime"),
        ),
        told("init-path", Text),
        told("default-init", Text),
        told("default-shm-size", Text),
        told("default-ipc-mode", Text).idle(&["", "private"]),
        told("default-cgroupns-mode", Text).idle(&["", "private"]),
        told("cpu-rt-period", Number),
        told("cpu-rt-runtime", Number),
        told("oom-score-adjust", Number),
        told("shutdown-timeout", Number),
        told("resolv-conf", Text),
        foreign("cdi-spec-dirs", "cdi-spec-dir", List, Told("")),
        told("nri-opts", Map),
        // The daemon itself.
        told("log-format", Text).idle(&["", "text"]),
        told("raw-logs", Switch).idle(BOTH),
        told("metrics-addr", Text),
        told("experimental", Switch).idle(BOTH),
        foreign("features", "feature", Map, Told("")),
        told("min-api-version", Text),
        told("containerd", Text),
        told("cri-containerd", Switch),
        told("containerd-namespace", Text),
        foreign(
            "containerd-plugin-namespace",
            "containerd-plugins-namespace",
            Text,
            Told(""),
        ),
        told("swarm-raft-heartbeat-tick", Number),
        told("swarm-raft-election-tick", Number),
        told("restart", Switch).short('r').idle(BOTH),
        told("deprecated-key-path", Text),
        // Of old versions.
        foreign("graph", "graph", Text, Told("use data-root")).short('g'),
        told("api-cors-header", Text),
        told("api-enable-cors", Switch),
        told("cluster-store", Text),
        told("cluster-store-opts", Map),
        told("cluster-advertise", Text),
        told("disable-legacy-registry", Switch).idle(BOTH),
    ]
};
