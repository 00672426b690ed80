//! Tests with realistic configurations.

use super::options::{FOREIGN, Kind, SETTINGS};
use super::*;

fn configure(args: &[&str], file: &[u8]) -> anyhow::Result<Config> {
    let args = std::iter::once("daemon").chain(args.iter().copied());
    let flags = given::of_flags(&command().try_get_matches_from(args)?)?;
    understand(given::merge(flags, given::of_file(file)?)?)
}

#[track_caller]
fn check(args: &[&str], file: &str, expected: Result<fn(&Config) -> bool, &str>) {
    match (configure(args, file.as_bytes()), expected) {
        (Ok(config), Ok(holds)) => assert!(holds(&config), "{config:?}"),
        (Err(error), Err(text)) => assert!(format!("{error:#}").contains(text), "{error:#}"),
        (actual, _) => panic!("{actual:?}"),
    }
}

/// The configuration, and the warnings about settings that have no effect.
#[track_caller]
fn warned(args: &[&str], file: &str) -> (Config, String) {
    let config = configure(args, file.as_bytes()).expect("it starts");
    let said = config.warnings.join("\n");
    (config, said)
}

#[test]
fn a_wrong_flag_names_the_command_as_it_is_typed() {
    let error = command()
        .try_get_matches_from(["daemon", "--bogus"])
        .unwrap_err();
    let text = error.to_string();
    assert!(text.contains("Usage: starling daemon [OPTIONS]"), "{text}");
}

#[test]
fn help_shows_defaults_and_only_implemented_flags() {
    command().debug_assert();
    let help = command().render_help().to_string();
    for default in [options::DATA_ROOT, options::HOST, options::LOG_LEVEL] {
        assert!(help.contains(&format!("[default: {default}]")), "{help}");
    }
    assert!(
        help.contains("--log-opt <NAME=VALUE>") && !help.contains("--selinux-enabled"),
        "{help}"
    );
}

#[test]
fn flags_and_file_are_merged_and_checked() {
    check(
        &[],
        "{}",
        Ok(|c| c.data_root.as_os_str() == "/var/lib/starling" && c.sockets.len() == 1),
    );
    check(
        &["-H", "unix:///a", "-H", "unix:///b"],
        "{}",
        Ok(|c| c.sockets.len() == 2),
    );
    check(
        &[],
        r#"{"data-root":"/d","labels":["a=b"]}"#,
        Ok(|c| c.labels["a"] == "b"),
    );
    check(
        &["--data-root", "/x"],
        r#"{"data-root":"/d"}"#,
        Err(
            "the following directives are specified both as a flag and in the configuration file: \
             data-root: (from flag: /x, from file: /d)",
        ),
    );
    check(
        &["--label", "a=1", "--label", "b=2", "-l", "warn"],
        r#"{"labels":[],"log-level":"warn"}"#,
        Err(
            "labels: (from flag: [a=1 b=2], from file: []), log-level: (from flag: warn, from file: warn)",
        ),
    );
    check(&["--data-root", "x"], "{}", Err("absolute"));
    check(&["-H", "tcp://0.0.0.0:2375"], "{}", Err("--tls=false"));
    check(&["-H", "/run/x.sock"], "{}", Err("use unix://"));
    check(
        &["-H", "fd://", "-H", "unix:///a"],
        "{}",
        Ok(|c| c.systemd_sockets && c.sockets.len() == 1),
    );
    check(
        &["--absence-limit", "1m30s"],
        "{}",
        Ok(|c| c.absence_limit == Some(Duration::from_secs(90))),
    );
    check(&[], r#"{"absence-limit":"10"}"#, Err("use for example 90s"));
    check(&[], r#"{"absence-limit":"10ms"}"#, Err("at least 1s"));
    check(
        &["--unlock-key-command", "cat /a"],
        "{}",
        Ok(|c| c.unlock_key == Some(node::swarm::KeySource::Command("cat /a".into()))),
    );
    check(
        &["--unlock-key-command", "cat /a"],
        r#"{"unlock-key-file":"/a"}"#,
        Err("not both"),
    );
    check(&["--label", "novalue"], "{}", Err("NAME=VALUE"));
    check(
        &["--label", "a=1", "--label", "a=2"],
        "{}",
        Err("two values"),
    );
    check(&[], r#"{"labels":"a=b"}"#, Err("labels must be a list"));
    check(
        &[],
        r#"{"log-level":"loud"}"#,
        Err("not one of trace, debug"),
    );
    check(&[], "{}", Ok(|c| !c.allow_privileged_services));
    check(
        &["--allow-privileged-services"],
        "{}",
        Ok(|c| c.allow_privileged_services),
    );
    check(
        &["--allow-privileged-services"],
        r#"{"allow-privileged-services":false}"#,
        Err("allow-privileged-services: (from flag: true, from file: false)"),
    );
}

#[test]
fn a_slice_as_cgroup_parent_stays_a_path_with_a_warning() {
    let (config, said) = warned(&["--cgroup-parent", "app-web.slice"], "{}");
    assert_eq!(config.cgroup_parent, "app-web.slice");
    assert!(said.contains("/app.slice/app-web.slice"), "{said}");
    assert_eq!(warned(&["--cgroup-parent", "app.slice"], "{}").1, "");
}

#[test]
fn an_ordinary_daemon_json_of_docker_works() {
    let file = r#"{
        "storage-driver": "overlay2", "log-driver": "json-file",
        "log-opts": {"max-size": "10m", "max-file": 3, "labels": "team"},
        "live-restore": true, "exec-opts": ["native.cgroupdriver=systemd"],
        "default-ulimits": {"nofile": {"Name": "nofile", "Hard": 64, "Soft": 32}},
        "labels": ["rack=7"], "insecure-registries": ["10.0.0.0/8"], "registry-mirrors": ["https://mirror.example"],
        "debug": true, "hosts": ["unix://"], "group": "wheel", "icc": true, "iptables": true, "userns-remap": "",
        "features": {"containerd-snapshotter": true}, "dns": ["9.9.9.9"], "max-concurrent-downloads": 10
    }"#;
    let (config, said) = warned(&[], file);
    let defaults = &config.defaults;
    assert_eq!(
        (defaults.log.max_size, defaults.log.max_files),
        (10 << 20, 3)
    );
    assert_eq!(
        (defaults.ulimits[0].soft, defaults.ulimits[0].hard),
        (32, 64)
    );
    assert_eq!(defaults.dns.nameservers, ["9.9.9.9"]);
    assert_eq!(
        config.registry_mirrors[0].to_string(),
        "https://mirror.example/"
    );
    assert_eq!(config.log_level, "debug");
    assert_eq!(config.group.as_deref(), Some("wheel"));
    assert_eq!(config.sockets, [PathBuf::from("/run/starling.sock")]);
    for missing in ["native.cgroupdriver=systemd", "features"] {
        assert!(said.contains(missing), "no word of {missing}: {said}");
    }
    assert_eq!(said.lines().count(), 3, "{said}");

    // The same as flags.
    let (same, _) = warned(
        &[
            "-s",
            "overlay2",
            "--log-driver=json-file",
            "--log-opt",
            "max-size=10m",
            "--log-opt",
            "max-file=3",
            "--log-opt=labels=team",
            "--live-restore",
            "--exec-opt",
            "native.cgroupdriver=cgroupfs",
            "--default-ulimit",
            "nofile=32:64",
            "--label",
            "rack=7",
            "--registry-mirror",
            "https://mirror.example",
            "--insecure-registry",
            "10.0.0.0/8",
            "-D",
            "-H",
            "unix://",
            "-G",
            "wheel",
            "--icc=true",
            "--dns",
            "9.9.9.9",
        ],
        "",
    );
    let warnings = config.warnings.clone();
    assert_eq!(config, Config { warnings, ..same });
}

#[test]
fn unimplemented_security_options_prevent_startup() {
    for (args, file, name) in [
        (&[][..], r#"{"selinux-enabled": true}"#, "selinux-enabled"),
        (
            &[],
            r#"{"seccomp-profile": "/etc/p.json"}"#,
            "seccomp-profile",
        ),
        (
            &[],
            r#"{"authorization-plugins": ["opa"]}"#,
            "authorization-plugins",
        ),
        (&["--selinux-enabled"], "", "selinux-enabled"),
        (&["--iptables=false"], "", "iptables"),
        (
            &[],
            r#"{"default-network-opts": {"bridge": {"com.docker.network.bridge.host_binding_ipv4": "127.0.0.1"}}}"#,
            "default-network-opts",
        ),
    ] {
        let error = configure(args, file.as_bytes()).unwrap_err().to_string();
        assert!(
            error.contains(&format!("not built yet: {name}. ")),
            "{error}"
        );
    }
    check(
        &[],
        r#"{"no-new-privileges": true}"#,
        Ok(|c| c.defaults.no_new_privileges),
    );
    let (_, said) = warned(&[], r#"{"seccomp-profile": "unconfined"}"#);
    assert!(said.contains("built-in profile"), "{said}");
}

#[test]
fn invalid_values_and_typos_are_reported() {
    check(
        &[],
        r#"{"storage-driver":"zfs"}"#,
        Err("'zfs' is not built"),
    );
    check(
        &[],
        r#"{"log-driver":"jsonfile"}"#,
        Err("no log driver named 'jsonfile'"),
    );
    check(
        &[],
        r#"{"log-opts":{"max-sizes":"1m"}}"#,
        Err("unknown log opt 'max-sizes'"),
    );
    check(
        &[],
        r#"{"log-opts":{"max-size":"big"}}"#,
        Err("log-opts: invalid value \"big\""),
    );
    check(
        &[],
        r#"{"exec-opts":["cgroupdriver=x"]}"#,
        Err("unknown option: 'cgroupdriver'"),
    );
    check(
        &["--default-ulimit", "nofiles=1"],
        "",
        Err("invalid ulimit type: nofiles"),
    );
    check(
        &["--default-ulimit", "nofile=x"],
        "",
        Err("--default-ulimit nofile=1024:2048"),
    );
    for limit in [
        r#"{"Soft":1,"Hard":"n/a"}"#,
        r#"{"Soft":1,"Hrd":2}"#,
        r#"{"Name":"core","Soft":1}"#,
        "{}",
    ] {
        let file = format!(r#"{{"default-ulimits":{{"nofile":{limit}}}}}"#);
        check(&[], &file, Err("is not valid: use"));
    }
    check(
        &[],
        r#"{"dns":["resolver"]}"#,
        Err("'resolver' is not an IP address"),
    );
    check(
        &[],
        r#"{"log-opt":{}, "live_restore":true, "colour":"red"}"#,
        Err(
            "don't match any configuration option: colour, live_restore (did you mean live-restore?), \
             log-opt (did you mean log-opts?)",
        ),
    );
    let (config, said) = warned(&[], r#"{"log-driver":"splunk","log-opts":{"tag":"x"}}"#);
    assert!(
        said.contains("log-driver splunk is not built yet"),
        "{said}"
    );
    assert_eq!(config.defaults.log.name(), "json-file");
    let (config, said) = warned(&[], r#"{"log-driver":"gelf"}"#);
    assert!(said.contains("gelf-address is a required"), "{said}");
    assert_eq!(config.defaults.log.name(), "json-file");
    let (config, said) = warned(&[], r#"{"log-opts":{"mode":"fast","max-file":"7"}}"#);
    assert!(said.contains("not supported: fast"), "{said}");
    assert_eq!(config.defaults.log.max_files, 7);
}

#[test]
fn peer_addr_is_a_port_with_an_optional_address() {
    check(&[], "", Ok(|c| c.peer_addr.to_string() == "[::]:2378"));
    let file = r#"{"peer-addr": ":1"}"#;
    check(&[], file, Ok(|c| c.peer_addr.to_string() == "[::]:1"));
    let flag = ["--peer-addr", "10.0.0.1:2"];
    check(&flag, "", Ok(|c| c.peer_addr.to_string() == "10.0.0.1:2"));
    for wrong in ["2378", "10.0.0.1", ":65536", "eth0:1"] {
        check(&["--peer-addr", wrong], "", Err("is not [IP]:PORT"));
    }
}

#[test]
fn metrics_addr_and_log_format_are_checked() {
    check(&[], "", Ok(|c| c.metrics_addr.is_none() && !c.json_log));
    let file = r#"{"metrics-addr": ":9323", "log-format": "json"}"#;
    check(
        &[],
        file,
        Ok(|c| c.metrics_addr == Some((String::new(), 9323)) && c.json_log),
    );
    let flag = ["--metrics-addr", "[::1]:1"];
    check(
        &flag,
        "",
        Ok(|c| c.metrics_addr == Some(("[::1]".into(), 1))),
    );
    for wrong in [
        "9323",
        "localhost",
        "http://a:1",
        "a:1/metrics",
        "a:0",
        "::1:9323",
    ] {
        check(&["--metrics-addr", wrong], "", Err("is not HOST:PORT"));
    }
    check(
        &["--log-format", "xml"],
        "",
        Err("is not one of text, json"),
    );
}

#[test]
fn every_option_of_docker_is_known() {
    // dockerd's flags, version 29, without those that only its help or version need.
    let flags = "add-runtime allow-direct-routing authorization-plugin bip bip6 bridge bridge-accept-fwmark cdi-spec-dir \
        cgroup-parent containerd containerd-namespace containerd-plugins-namespace cpu-rt-period cpu-rt-runtime cri-containerd \
        data-root debug default-address-pool default-cgroupns-mode default-gateway default-gateway-v6 default-ipc-mode \
        default-network-opt default-runtime default-shm-size default-stop-timeout default-ulimit dns dns-opt dns-search exec-opt \
        exec-root experimental feature firewall-backend fixed-cidr fixed-cidr-v6 group host host-gateway-ip http-proxy https-proxy \
        icc init init-path insecure-registry ip ip-forward ip-forward-no-drop ip-masq ip6tables iptables ipv6 label live-restore \
        log-driver log-format log-level log-opt max-concurrent-downloads max-concurrent-uploads max-download-attempts \
        metrics-addr mtu network-control-plane-mtu network-diagnostic-port no-new-privileges no-proxy node-generic-resource \
        nri-opts pidfile raw-logs registry-mirror restart rootless seccomp-profile selinux-enabled shutdown-timeout storage-driver \
        storage-opt swarm-default-advertise-addr tls tlscacert tlscert tlskey tlsverify userland-proxy userland-proxy-path \
        userns-remap";
    for flag in flags.split_whitespace() {
        let known =
            SETTINGS.iter().any(|s| s.flag == flag) || FOREIGN.iter().any(|f| f.flag == flag);
        assert!(known, "--{flag}");
    }
    // Each flag is accepted with a neutral value, and none is reported as unknown.
    for option in FOREIGN {
        let idle = option.idle.first().copied();
        let value = match option.kind {
            Kind::Switch => (idle == Some("true")).to_string(),
            Kind::Text => format!("{:?}", idle.unwrap_or_default()),
            Kind::Number => "0".into(),
            Kind::List => "[]".into(),
            Kind::Map | Kind::Ulimits => "{}".into(),
        };
        let (_, said) = warned(&[], &format!("{{{:?}: {value}}}", option.key));
        assert_eq!(said, "", "{}", option.key);
    }
}

#[test]
fn files_of_windows_and_empty_ones_are_read() {
    let text = "{\r\n\"labels\": [\"a=b\"]\r\n}\r\n";
    let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes);
    for file in [
        [b"\xef\xbb\xbf", text.as_bytes()].concat(),
        [0xff, 0xfe].into_iter().chain(utf16).collect(),
    ] {
        assert_eq!(configure(&[], &file).unwrap().labels["a"], "b");
    }
    for empty in ["", "\r\n \n", "\u{feff}"] {
        assert!(configure(&[], empty.as_bytes()).unwrap().labels.is_empty());
    }
    check(
        &[],
        r#"{"log-level": "", "data-root": "", "pidfile": null, "group": ""}"#,
        Ok(|c| c.log_level == "info" && c.group.as_deref() == Some("")),
    );
    check(&[], "{'labels': []}", Err("key must be a string at line 1"));
}

#[test]
fn generic_resources_are_read() {
    use model::task::GenericValue;
    check(
        &[
            "--node-generic-resource",
            "gpu=a,gpu=b",
            "--node-generic-resource",
            "fpga=2",
        ],
        "{}",
        Ok(|c| {
            let named = |name: &str| GenericValue::Named(name.into());
            let values = c.generic_resources.iter().map(|r| r.value.clone());
            values.eq([named("a"), named("b"), GenericValue::Discrete(2)])
        }),
    );
    for (bad, text) in [
        ("gpu", "missing '='"),
        ("gpu=-1", "negative"),
        ("gpu=1,gpu=a", "mixed"),
        ("gpu=1,gpu=2", "mixed"),
        ("gpu=a,gpu=a", "twice"),
    ] {
        check(&["--node-generic-resource", bad], "{}", Err(text));
    }
}

#[test]
fn a_reload_changes_what_is_live_and_names_the_rest() {
    let now = configure(
        &["-l", "warn"],
        br#"{"labels":["a=1"],"hosts":["unix:///a"]}"#,
    )
    .unwrap();
    let file = br#"{"labels":["a=2"],"hosts":["unix:///b"],"log-opts":{"max-size":"1m"}}"#;
    let next = configure(&["-l", "warn"], file).unwrap();
    let new = reload(&now, next.clone());
    assert_eq!(new.changed, ["labels", "log-opts"]);
    assert_eq!(new.later, ["hosts"]);
    assert_eq!(new.config.sockets, now.sockets);
    assert_eq!(
        new.config,
        Config {
            sockets: now.sockets.clone(),
            ..next
        }
    );
    let same = reload(&now, now.clone());
    assert!(same.changed.is_empty() && same.later.is_empty());
}

#[test]
fn flags_have_the_syntax_of_go_programs() {
    let hosts = ["--tls=false", "-H", "127.0.0.1:2375", "-H=:7", "-H", ""];
    let (config, _) = warned(&hosts, "");
    assert_eq!(config.tcp.addresses, ["127.0.0.1:2375", "localhost:7"]);
    assert_eq!(config.sockets, [Path::new("/run/starling.sock")]);
    check(&["-H", "127.0.0.1:2375"], "", Err("root access"));
    check(&["-H", "/run/a.sock"], "", Err("use unix://"));

    let words =
        "--feature cdi --oom-score-adjust -500 --dns 192.0.2.1,192.0.2.2 -Dl warn --dns-search -a";
    let (config, said) = warned(&Vec::from_iter(words.split(' ')), "");
    assert!(said.contains("features") && said.contains("oom-score-adjust"));
    assert_eq!(config.defaults.dns.nameservers, ["192.0.2.1", "192.0.2.2"]);
    assert_eq!(config.log_level, "debug");

    let words = "daemon --config-file a --validate --config-file b --validate=false";
    let matches = command().try_get_matches_from(words.split(' ')).unwrap();
    assert_eq!(matches.get_one("config-file"), Some(&PathBuf::from("b")));
    assert_eq!(matches.get_one("validate"), Some(&false));
}

#[test]
fn a_hold_names_a_release_and_outlasts_a_reload() {
    check(&[], "{}", Ok(|c| c.release == Release::CURRENT));
    check(
        &["--hold-version", "0.6.0"],
        "",
        Ok(|c| c.release == Release::V0_6),
    );
    check(
        &["--hold-version", env!("CARGO_PKG_VERSION")],
        "",
        Ok(|c| c.release == Release::CURRENT),
    );
    for bad in ["", "0.6", "v0.6.0", "0.6.1", "9.0.0", "true"] {
        check(
            &["--hold-version", bad],
            "",
            Err("hold-version must be 0.7.0 or"),
        );
    }
    check(&[], r#"{"hold-version": 0.6}"#, Err("a string in quotes"));
    let held = configure(&[], br#"{"hold-version": "0.6.0"}"#).unwrap();
    let reloaded = reload(&held, configure(&[], b"").unwrap());
    assert_eq!(reloaded.later, ["hold-version"]);
    assert_eq!(reloaded.config.release, Release::V0_6);
}
