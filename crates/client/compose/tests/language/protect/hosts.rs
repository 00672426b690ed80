//! Which services share the stack's host.

use super::swarm::Swarm;
use super::{SYNC, has, service};

const SAME_HOST: &str = "/.starling-same-host app_same-host";
const BY_PORT: &str = "proxy: {image: i, network_mode: host, command: 'to localhost:80'}, web: {image: i, ports: ['127.0.0.1:80:80']}";

fn hosts(swarm: &Swarm, services: &str) -> String {
    let labels = services.split(' ').map(|it| swarm.label(it, "stack.host"));
    Vec::from_iter(labels).join(" ")
}

fn is_tied(swarm: &Swarm, service: &str) -> bool {
    swarm.mounts(service).iter().any(|it| it == SAME_HOST)
}

#[test]
fn a_new_stack_shares_a_host_except_for_services_with_rules_of_their_own() {
    let all = [
        service("db", "named:/data"),
        service("reader", "'named:/data:ro'"),
        service("web", ""),
        service("bound", "other:/data"),
        "placed: {image: i, volumes: ['other:/data'], deploy: {placement: {constraints: [node.role==worker]}}}".into(),
        "labelled: {image: i, volumes: [/data], deploy: {labels: {starling.standby: copies=2}}}".into(),
        "many: {image: i, deploy: {replicas: 2}}, each: {image: i, deploy: {mode: global}}".into(),
        "job: {image: i, volumes: ['named:/data'], deploy: {mode: replicated-job}}".into(),
    ];
    let mut swarm = Swarm::with(&[]);
    for flags in ["--protect", ""] {
        swarm.deploy(&all.join(","), flags).unwrap();
        assert_eq!(hosts(&swarm, "db reader web"), "shared shared shared");
        assert_eq!(
            hosts(&swarm, "bound placed labelled many each job"),
            ["own"; 6].join(" ")
        );
        has(
            &swarm.said,
            "run on one host, and leave it together, except bound, each, job,",
        );
    }
    assert_eq!(
        ["reader", "web"].map(|it| swarm.label(it, "standby")),
        [SYNC, ""]
    );
    assert!(swarm.mounts("web").is_empty());
    for flags in ["--spread", ""] {
        swarm.deploy(&all.join(","), flags).unwrap();
        assert_eq!(hosts(&swarm, "db web job"), "any any any");
        assert!(!swarm.said.contains("one host"), "{}", swarm.said);
    }
    has(
        &Swarm::with(&[]).deploy(&all[0], "--spread").unwrap_err(),
        "needs --protect",
    );
}

#[test]
fn a_stack_from_before_the_upgrade_is_unchanged_until_it_is_gathered() {
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(BY_PORT, "--protect").unwrap();
    swarm.drop_label("stack.host");
    swarm.deploy(BY_PORT, "").unwrap();
    let before = swarm.facts.deployed.clone();
    assert!(is_tied(&swarm, "proxy") && hosts(&swarm, "web").is_empty());
    swarm.deploy(BY_PORT, "").unwrap();
    assert_eq!(swarm.facts.deployed, before);
    has(&swarm.said, "deploy with `--spread=false`");
    for flags in ["--spread=false", ""] {
        swarm.deploy(BY_PORT, flags).unwrap();
        assert_eq!(hosts(&swarm, "proxy web"), "shared shared");
        for (old, new) in before.iter().zip(&swarm.facts.deployed) {
            assert_eq!(old.spec.task_template, new.spec.task_template);
        }
    }
}

#[test]
fn services_that_meet_on_their_host_stay_together_also_in_a_spread_stack() {
    let both = |a: &str, b: &str| [service("proxy", a), service("web", b)].join(",");
    for (file, needs_one_host) in [
        (BY_PORT.into(), true),
        (both("memory:/run", "'memory:/run:ro'"), true),
        (both("/run/postgresql:/s", "/var/run/postgresql/:/s"), true),
        (both("/run/app:/s", "/run/app/app.sock:/s"), true),
        (
            both("/var/run/docker.sock:/s", "/var/run/docker.sock:/s"),
            false,
        ),
        (both("/var/run:/s", "/run/app:/s"), false),
        (both("'/run/app:/s:ro'", "'/run/app:/s:ro'"), false),
    ] {
        let mut swarm = Swarm::with(&[]);
        swarm.deploy(&file, "--protect").unwrap();
        assert_eq!(hosts(&swarm, "proxy web"), "shared shared");
        assert!(
            !is_tied(&swarm, "proxy") && !is_tied(&swarm, "web"),
            "{file}"
        );
        swarm.deploy(&file, "--spread").unwrap();
        assert_eq!(
            ["proxy", "web"].map(|it| is_tied(&swarm, it)),
            [needs_one_host; 2],
            "{file}"
        );
    }
    // A mount could not keep replicas with another service.
    let replicas = "proxy: {image: i, volumes: ['memory:/run'], deploy: {replicas: 2}}";
    let file = format!("{replicas}, {}", service("web", "memory:/run"));
    let mut swarm = Swarm::with(&[]);
    let refusal = swarm.deploy(&file, "--protect").unwrap_err();
    has(&refusal, "share app_memory only with the tasks of web");
    for flags in ["--protect --accept=proxy:shared-socket", ""] {
        swarm.deploy(&file, flags).unwrap();
        assert!(!is_tied(&swarm, "web"));
    }
}

#[test]
fn a_path_outside_the_project_gets_one_warning() {
    let mut swarm = Swarm::with(&["../keys/k=1", "conf/a=2"]);
    let web = service(
        "web",
        "'../keys:/keys:ro', ../certs:/certs, './conf:/conf:ro', ./data:/data",
    );
    swarm.deploy(&web, "--protect").unwrap();
    for path in ["../keys", "../certs"] {
        has(
            &swarm.said,
            &format!("{path} is outside the project, and no longer shared"),
        );
    }
    assert_eq!(swarm.said.matches("no longer shared").count(), 2);
    swarm.deploy(&web, "").unwrap();
    assert!(!swarm.said.contains("no longer shared"), "{}", swarm.said);
}

#[test]
fn the_volume_that_keeps_services_together_is_not_recorded_as_data() {
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(BY_PORT, "--protect --spread").unwrap();
    assert_eq!(swarm.mounts("web"), [SAME_HOST]);
    assert!(swarm.facts.swarm.record.unwrap().mounts.is_empty());
}
