//! Ports, host names, addresses and modes, which mean something else in a swarm than under Compose.

use api_types::stack::StackHostName;

use super::swarm::Swarm;
use super::{has, service};

const BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";

/// The ports of a service that has these keys, beside the networks `a` and `b`.
fn ports(keys: &str, a: &str, b: &str) -> Result<String, String> {
    let mut swarm = Swarm::with(&[]);
    let file = format!("db: {{image: i, {keys}}}}}, networks: {{a: {{{a}}}, b: {{{b}}}");
    swarm.deploy(&file, "--protect")?;
    let ports = swarm
        .spec("db")
        .endpoint_spec
        .iter()
        .flat_map(|it| &it.ports);
    let shown = ports.map(|it| {
        assert_eq!(it.publish_mode == "host", !it.host_ip.is_empty());
        format!("{}:{}", it.host_ip, it.published_port)
    });
    Ok(Vec::from_iter(shown).join(" "))
}

#[test]
fn a_port_that_its_network_keeps_private_stays_private() {
    let bound = &*format!("driver_opts: {{{BINDING}: 127.0.0.1}}");
    let routed = "driver_opts: {com.docker.network.bridge.gateway_mode_ipv4: routed}";
    let (internal, open) = (
        "internal: true",
        &*format!("driver_opts: {{{BINDING}: 0.0.0.0}}"),
    );
    let (one, both) = (
        "ports: ['1:1'], networks: [a]",
        "ports: ['1:1'], networks: [a, b]",
    );
    let forms = "ports: [9, '1-2:1-2', '0.0.0.0:3:1', '10.0.0.1:4:4'], networks: [a]";
    let preferred = "ports: ['1:1'], networks: {a: {}, b: {gw_priority: 1}}";
    for (keys, a, b, expected) in [
        (
            forms,
            bound,
            "",
            "127.0.0.1:0 127.0.0.1:1 127.0.0.1:2 :3 10.0.0.1:4",
        ),
        (one, open, "", ":1"),
        (one, internal, "", ""),
        (one, routed, "", ""),
        (both, internal, internal, ""),
        (both, internal, "", ":1"),
        (both, internal, bound, "127.0.0.1:1"),
        (both, bound, "", "127.0.0.1:1"),
        (both, "", bound, ":1"),
        (preferred, "", bound, "127.0.0.1:1"),
    ] {
        assert_eq!(ports(keys, a, b).unwrap(), expected, "{keys} {a} {b}");
    }
    let wrong = format!("driver_opts: {{{BINDING}: localhost}}");
    has(&ports(one, &wrong, "").unwrap_err(), "is not an IP address");
}

#[test]
fn a_fixed_address_is_refused_wherever_it_is_named() {
    let deploy = |keys: &str| {
        let files = [
            "conf/a.yml=server: 10.0.0.2:53",
            "other=110.0.0.2 10.0.0.25",
        ];
        let dns = "dns: {image: i, networks: {default: {ipv4_address: 10.0.0.2}}}";
        Swarm::with(&files).deploy(&format!("{dns}, web: {{image: i, {keys}}}"), "--protect")
    };
    for (keys, said) in [
        ("dns: 10.0.0.2", "publish port 53 of dns"),
        ("extra_hosts: ['ns:10.0.0.2']", "the `aliases` of dns"),
        ("volumes: ['./conf:/c:ro']", "./conf/a.yml names 10.0.0.2"),
        ("volumes: ['./conf:/c']", "./conf/a.yml names 10.0.0.2"),
        (
            "volumes: ['./conf/a.yml:/c']",
            "./conf/a.yml names 10.0.0.2",
        ),
    ] {
        has(&deploy(keys).unwrap_err(), said);
    }
    deploy("volumes: ['./other:/c']").unwrap();
}

fn known(service: &str, name: &str, volume: &str) -> StackHostName {
    StackHostName {
        service: format!("app_{service}"),
        name: name.into(),
        volumes: [("/data".to_owned(), format!("app_{volume}"))].into(),
    }
}

#[test]
fn an_only_replica_keeps_its_host_name_and_no_template_changes_for_that() {
    let mut swarm = Swarm::with(&[]);
    let db = service("db", "named:/data");
    swarm.deploy(&db, "--protect").unwrap();
    swarm.drop_label("stack.hostname");
    let template = swarm.spec("db").task_template.clone();

    swarm.facts.swarm.host_names = vec![
        known("db", "running", "named"),
        known("web", "migrated", "-"),
    ];
    let others = "web: {image: i}, new: {image: i}, many: {image: i, scale: 2}, own: {image: i, hostname: a}";
    swarm.deploy(&format!("{db}, {others}"), "").unwrap();
    assert_eq!(swarm.spec("db").task_template, template);
    let names = ["db", "web", "many", "own"].map(|it| swarm.label(it, "stack.hostname"));
    assert_eq!(names, ["running", "migrated", "", ""]);
    assert_eq!(swarm.label("new", "stack.hostname").len(), 12);
}

#[test]
fn a_renamed_service_keeps_the_host_name_that_its_data_knows() {
    let name_of = |volumes: &str, exists: &str| {
        let mut swarm = Swarm::with(&[]);
        swarm.facts.swarm.volumes = vec![exists.into()];
        swarm.facts.swarm.host_names = vec![
            known("cache", "other", "gone"),
            known("db", "first", "named"),
        ];
        swarm
            .deploy(&service("postgres", volumes), "--protect")
            .unwrap();
        swarm.label("postgres", "stack.hostname").to_owned()
    };
    assert_eq!(name_of("named:/data", "app_named"), "first");
    assert_eq!(name_of("named:/moved", "app_named"), "first");
    // A copy of its volume.
    assert_eq!(name_of("other:/data", "app_other"), "other");
    assert_eq!(name_of("other:/data", "app_named").len(), 12);
}

#[test]
fn a_service_keeps_its_mode_when_another_begins_or_ends_to_wait_for_it() {
    let file = |init: &str, condition: &str| {
        format!(
            "init: {{image: i, {init}}}, web: {{image: i, depends_on: {{init: {{condition: service_{condition}}}}}}}"
        )
    };
    let after = |files: [String; 2]| {
        let mut swarm = Swarm::with(&[]);
        files
            .iter()
            .for_each(|it| swarm.deploy(it, "--protect").unwrap());
        let spec = swarm.spec("init");
        let restart = spec.task_template.restart_policy.clone().unwrap().condition;
        format!("{} {restart}", spec.mode.replicated_job.is_some())
    };
    let (waits, starts) = ("completed_successfully", "started");
    assert_eq!(after([file("", starts), file("", waits)]), "false none");
    assert_eq!(
        after([file("", starts), file("restart: always", waits)]),
        "false on-failure"
    );
    assert_eq!(after([file("", waits), file("", starts)]), "true none");
    assert_eq!(
        after([file("", waits), file("command: serve", starts)]),
        "false on-failure"
    );
}

#[test]
fn nodes_learn_which_uploads_the_file_mounts_writable() {
    let mut swarm = Swarm::with(&["a=1", "b=2", "data/c=3"]);
    let web = service("web", "./a:/a, './b:/b:ro', ./data:/data");
    swarm.deploy(&web, "--protect").unwrap();
    assert_eq!(swarm.label("web", "stack.writable"), r#"["/a"]"#);
}
