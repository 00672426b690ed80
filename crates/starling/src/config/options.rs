//! All settings, including dockerd's unimplemented ones. One list serves both the flags and the file.

/// How a value is written as a flag, and in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// `--debug` or `--debug=false`; a boolean in the file.
    Switch,
    Text,
    Number,
    /// A repeated flag; a list in the file.
    List,
    /// A repeated `NAME=VALUE` flag; an object in the file.
    Map,
    /// A repeated `NAME=SOFT[:HARD]` flag; an object of objects in the file.
    Ulimits,
}

/// An implemented setting.
pub(super) struct Setting {
    /// Its name in the file.
    pub(super) key: &'static str,
    /// Its name as a flag.
    pub(super) flag: &'static str,
    pub(super) short: Option<char>,
    pub(super) kind: Kind,
    pub(super) value: &'static str,
    pub(super) help: &'static str,
    /// The default value. Empty if there is none, or if the help text describes it.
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

/// The settings that the daemon supports.
#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = {
    use Kind::{List, Map, Number, Switch, Text, Ulimits};
    &[
        setting("data-root", "data-root", Text, "DIR", "Root directory of persistent state").or(DATA_ROOT),
        setting("exec-root", "exec-root", Text, "DIR", "Root directory for execution state files; must be empty after a reboot").or(EXEC_ROOT),
        setting("pidfile", "pidfile", Text, "FILE", "Path of the daemon's PID file").short('p').or(PIDFILE),
        setting("hosts", "host", List, "unix://PATH|tcp://HOST:PORT|fd://", "Daemon socket to listen on, or fd:// for systemd socket activation (may be given several times)").short('H').or(HOST),
        setting("tlsverify", "tlsverify", Switch, "BOOL", "Use TLS on TCP sockets, and verify client certificates against --tlscacert"),
        setting("tls", "tls", Switch, "BOOL", "Same as --tlsverify (unlike the CLI's --tls, it verifies the peer); --tls=false serves TCP sockets without encryption or authentication"),
        setting("tlscacert", "tlscacert", Text, "FILE", "Trust only client certificates signed by this CA").or("~/.docker/ca.pem"),
        setting("tlscert", "tlscert", Text, "FILE", "Path to the TLS certificate file").or("~/.docker/cert.pem"),
        setting("tlskey", "tlskey", Text, "FILE", "Path to the TLS key file").or("~/.docker/key.pem"),
        setting("group", "group", Text, "GROUP", "Group for the Unix sockets [default: starling if that group exists, otherwise docker]").short('G'),
        setting("cgroup-parent", "cgroup-parent", Text, "PATH", "Parent cgroup for all containers").or(CGROUP_PARENT),
        setting("labels", "label", List, "NAME=VALUE", "Set a label on the daemon, for placement constraints (may be given several times)"),
        setting("log-level", "log-level", Text, "LEVEL", "Set the logging level: trace, debug, info, warn, error or fatal").short('l').or(LOG_LEVEL),
        setting("debug", "debug", Switch, "BOOL", "Enable debug mode; same as --log-level debug").short('D'),
        setting("log-format", "log-format", Text, "FORMAT", "Set the logging format: text or json").or("text"),
        setting("metrics-addr", "metrics-addr", Text, "HOST:PORT", "Serve metrics for Prometheus at this address, without authentication; Docker's usual port is 9323"),
        setting("insecure-registries", "insecure-registry", List, "HOST[:PORT]|CIDR", "Allow plain HTTP or an untrusted certificate for this registry (may be given several times)"),
        setting("registry-mirrors", "registry-mirror", List, "URL", "Preferred registry mirror, tried before Docker Hub (may be given several times)"),
        setting("unused-images-limit", "unused-images-limit", Text, "SIZE|off", "Disk space for pulled images that no container or service needs; above it, the least recently used are removed [default: 10g in a swarm, otherwise off]"),
        setting("kept-logs-limit", "kept-logs-limit", Text, "SIZE|off", "Disk space for the logs of removed tasks, which service logs still shows; one service gets an eighth of it [default: 256m]"),
        setting("kept-logs-age", "kept-logs-age", Text, "DURATION", "How long the log of a removed task is kept [default: 168h]"),
        setting("builder", "builder", Map, "NAME=VALUE", "Build cache limits: gc.defaultMaxUsedSpace (default 10% of the disk), gc.defaultMinFreeSpace (default 10%), gc.defaultReservedSpace (default 2%), gc.enabled; limits of a deployer's build: deployers.memory (default 50%), deployers.disk (default 10g), deployers.timeout (default 30m) (may be given several times)"),
        setting("node-generic-resources", "node-generic-resource", List, "KIND=VALUE", "Advertise a user-defined resource that services can reserve: KIND=NUMBER, or KIND=NAME for each named resource (may be given several times)"),
        setting("cdi-spec-dirs", "cdi-spec-dir", List, "DIR", "Directory with CDI files, which describe GPUs and other devices; a later one wins (may be given several times) [default: /etc/cdi, /var/run/cdi]"),
        setting("allow-privileged-services", "allow-privileged-services", Switch, "BOOL", "Allow services to request host devices and privileges; anyone who can create services then has root access to this host"),
        setting("swarm-default-advertise-addr", "swarm-default-advertise-addr", Text, "ADDRESS", "Default address or interface to advertise in 'swarm init' and 'swarm join'"),
        setting("peer-addr", "peer-addr", Text, "[IP]:PORT", "Address at which this node serves images to the other nodes of its swarm").or(":2378"),
        setting("reboot-command", "reboot-command", Text, "COMMAND", "Shell command with which the swarm may reboot this host, such as 'systemctl reboot'"),
        setting("unlock-key-file", "unlock-key-file", Text, "PATH", "File with the swarm's unlock key, which a locked manager reads by itself"),
        setting("unlock-key-command", "unlock-key-command", Text, "COMMAND", "Shell command that prints the swarm's unlock key, which a locked manager runs by itself"),
        setting("log-driver", "log-driver", Text, "DRIVER", "Default driver for container logs: json-file, local, syslog, journald, fluentd, gelf or none").or("json-file"),
        setting("log-opts", "log-opt", Map, "NAME=VALUE", "Default log driver option for containers, such as max-size=10m or max-file=3 (may be given several times)"),
        setting("default-ulimits", "default-ulimit", Ulimits, "NAME=SOFT[:HARD]", "Default ulimit for containers, such as nofile=1024:2048 (may be given several times)"),
        setting("default-stop-timeout", "default-stop-timeout", Number, "SECONDS", "Default time to wait after the stop signal before killing a container").or("10"),
        setting("absence-limit", "absence-limit", Text, "DURATION", "How long service tasks keep running while the daemon is down, before they are stopped and rescheduled").or("60s"),
        setting("hold-version", "hold-version", Text, "VERSION", "Store and use only what this earlier version knows, so that the host can return to it; set it before the upgrade"),
        setting("no-new-privileges", "no-new-privileges", Switch, "BOOL", "Prevent container processes from gaining new privileges"),
        setting("userns-remap", "userns-remap", Text, "default|USER[:GROUP]", "Run containers in a user namespace, mapped to this user's ID ranges in /etc/subuid and /etc/subgid"),
        setting("init", "init", Switch, "BOOL", "Run an init in containers that forwards signals and reaps processes"),
        setting("bip", "bip", Text, "ADDRESS/LENGTH", "IPv4 address for the default bridge [default: the first free subnet of the address pools]"),
        setting("bip6", "bip6", Text, "ADDRESS/LENGTH", "IPv6 address for the default bridge; requires --ipv6"),
        setting("fixed-cidr", "fixed-cidr", Text, "SUBNET", "IPv4 subnet for containers on the default bridge network"),
        setting("fixed-cidr-v6", "fixed-cidr-v6", Text, "SUBNET", "IPv6 subnet for containers on the default bridge network; requires --ipv6"),
        setting("ipv6", "ipv6", Switch, "BOOL", "Enable IPv6 networking for the default bridge network"),
        setting("mtu", "mtu", Number, "BYTES", "MTU of the default bridge network").or("1500"),
        setting("icc", "icc", Switch, "BOOL", "Enable inter-container communication on the default bridge network").or("true"),
        setting("ip-masq", "ip-masq", Switch, "BOOL", "Enable IP masquerading for the default bridge network").or("true"),
        setting("ip", "ip", Text, "ADDRESS", "Default host IP for ports published from the default bridge network").or("0.0.0.0"),
        setting("default-address-pools", "default-address-pool", List, "base=SUBNET,size=LENGTH", "Default address pool for this host's local networks (may be given several times)"),
        setting("host-gateway-ips", "host-gateway-ip", List, "ADDRESS", "IP address that host-gateway in --add-host resolves to (may be given several times) [default: the default bridge's address]"),
        setting("dns", "dns", List, "ADDRESS", "Default DNS server for containers (may be given several times)"),
        setting("dns-opts", "dns-opt", List, "OPTION", "Default DNS option for containers (may be given several times)"),
        setting("dns-search", "dns-search", List, "DOMAIN", "Default DNS search domain for containers (may be given several times)"),
        setting("storage-driver", "storage-driver", Text, "DRIVER", "Storage driver to use; only overlay2 is supported").short('s').or("overlay2"),
        setting("exec-opts", "exec-opt", List, "NAME=VALUE", "Runtime execution option; only native.cgroupdriver=cgroupfs is supported (may be given several times)"),
        setting("live-restore", "live-restore", Switch, "BOOL", "Accepted for compatibility with Docker; containers always keep running while the daemon is down"),
    ]
};

/// The consequence of ignoring an unimplemented setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lack {
    /// A feature is missing, with no security impact: the daemon warns. The text adds details, if any.
    Warning(&'static str),
    /// A requested protection would be missing: the daemon refuses to start.
    Exposed,
}

/// A dockerd option that is not implemented.
pub(super) struct Foreign {
    pub(super) key: &'static str,
    pub(super) flag: &'static str,
    pub(super) short: Option<char>,
    pub(super) kind: Kind,
    pub(super) lack: Lack,
    /// The values that are accepted silently. If this is empty, those are false, zero and empty values.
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

/// An option that only causes a warning, and whose key and flag have the same name.
const fn ignored(key: &'static str, kind: Kind) -> Foreign {
    foreign(key, key, kind, Lack::Warning(""))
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

const PROXY: Lack = Lack::Warning(
    "set the daemon's environment variables HTTP_PROXY, HTTPS_PROXY and NO_PROXY instead",
);
const BOTH: &[&str] = &["true", "false"];

/// The known but unimplemented options of dockerd up to version 29, including those that it has dropped.
pub(super) const FOREIGN: &[Foreign] = {
    use Kind::{List, Map, Number, Switch, Text};
    use Lack::{Exposed, Warning};
    &[
        // Security options.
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
        ignored("bridge", Text).short('b'),
        ignored("default-gateway", Text),
        ignored("default-gateway-v6", Text),
        // Without dockerd's rules, the host's firewall decides who reaches a published port.
        guard("iptables", Switch).idle(&["true"]),
        ignored("ip6tables", Switch).idle(BOTH),
        ignored("ip-forward", Switch).idle(BOTH),
        ignored("ip-forward-no-drop", Switch).idle(BOTH),
        ignored("userland-proxy", Switch).idle(BOTH),
        ignored("userland-proxy-path", Text),
        ignored("allow-direct-routing", Switch),
        ignored("bridge-accept-fwmark", Text),
        ignored("firewall-backend", Text).idle(&["", "nftables"]),
        ignored("network-control-plane-mtu", Number),
        ignored("network-diagnostic-port", Number),
        foreign(
            "default-network-opts",
            "default-network-opt",
            Map,
            Warning(""),
        ),
        // Registries and images.
        ignored("max-concurrent-downloads", Number),
        ignored("max-concurrent-uploads", Number),
        ignored("max-download-attempts", Number),
        foreign("storage-opts", "storage-opt", List, Warning("")),
        foreign("http-proxy", "http-proxy", Text, PROXY),
        foreign("https-proxy", "https-proxy", Text, PROXY),
        foreign("no-proxy", "no-proxy", Text, PROXY),
        foreign("proxies", "", Map, PROXY),
        ignored("allow-nondistributable-artifacts", List),
        // Containers.
        foreign(
            "runtimes",
            "add-runtime",
            Map,
            Warning("containers run under Starling's own runtime"),
        ),
        ignored("init-path", Text),
        ignored("default-init", Text),
        ignored("default-shm-size", Text),
        ignored("default-ipc-mode", Text).idle(&["", "private"]),
        ignored("default-cgroupns-mode", Text).idle(&["", "private"]),
        ignored("cpu-rt-period", Number),
        ignored("cpu-rt-runtime", Number),
        ignored("oom-score-adjust", Number),
        ignored("shutdown-timeout", Number),
        ignored("resolv-conf", Text),
        ignored("nri-opts", Map),
        // The daemon itself.
        ignored("raw-logs", Switch).idle(BOTH),
        ignored("experimental", Switch).idle(BOTH),
        foreign("features", "feature", Map, Warning("")),
        ignored("min-api-version", Text),
        ignored("containerd", Text),
        ignored("cri-containerd", Switch),
        ignored("containerd-namespace", Text),
        foreign(
            "containerd-plugin-namespace",
            "containerd-plugins-namespace",
            Text,
            Warning(""),
        ),
        ignored("swarm-raft-heartbeat-tick", Number),
        ignored("swarm-raft-election-tick", Number),
        ignored("restart", Switch).short('r').idle(BOTH),
        ignored("deprecated-key-path", Text),
        // Options of old dockerd versions.
        foreign("graph", "graph", Text, Warning("use data-root")).short('g'),
        ignored("api-cors-header", Text),
        ignored("api-enable-cors", Switch),
        ignored("cluster-store", Text),
        ignored("cluster-store-opts", Map),
        ignored("cluster-advertise", Text),
        ignored("disable-legacy-registry", Switch).idle(BOTH),
    ]
};
