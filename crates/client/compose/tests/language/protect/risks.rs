//! What a deploy would expose, or do otherwise than its files say.

use api_types::network::Network;
use api_types::stack_record::StackVolumes;

use super::{Swarm, has, service};

const TRAEFIK: &str = "traefik.http.routers.a.rule: 'Host(`a.org`)', traefik.http.routers.a.entrypoints: websecure, traefik.http.routers.a.tls: 'true'";

/// Its networks `closed` and `sealed` exist, and are neither internal nor encrypted.
fn swarm() -> Swarm {
    let mut swarm = Swarm::with(&["!.env=KEY=production", "!staging.env=ENV_FILE=staging.env"]);
    let network = |name: &str| Network {
        name: name.into(),
        scope: "swarm".into(),
        ..Network::default()
    };
    swarm.facts.networks = vec![network("app_closed"), network("app_sealed")];
    swarm
}

/// `keys` are refused for the risk `name` until they are accepted, which lasts. `cured` are not.
#[track_caller]
fn asks_once(flags: &str, name: &str, keys: &str, cured: &str) {
    let file = |keys: &str| format!("web: {{image: i, {keys}}}");
    let (mut first, accept) = (swarm(), format!("--accept web:{name}"));
    has(&first.deploy(&file(keys), flags).unwrap_err(), &accept);
    let accepted = format!("{flags} {}", accept.replace(' ', "="));
    for flags in [&accepted, flags] {
        first.deploy(&file(keys), flags).unwrap();
    }
    let mut second = swarm();
    second.deploy(&file(cured), flags).unwrap();
    assert_eq!(second.label("web", "stack.accepted"), "");
}

#[test]
fn any_stack_is_asked_before_it_is_more_open_than_its_files() {
    for protect in ["", "--protect"] {
        let ask = |flags: &str, name, keys: &str, cured: &str| {
            asks_once(&format!("{protect} {flags}"), name, keys, cured);
        };
        let cured = "env_file: '${ENV_FILE:-.env}'";
        ask(
            "--env-file=staging.env",
            "other-variables",
            "env_file: .env",
            cured,
        );
        let cured = "ports: ['127.0.0.1:3000:80', '2222:22']";
        ask(
            "--https=web=a.org:80",
            "plain-port",
            "ports: ['3000:80']",
            cured,
        );
        let labels = |more: &str| format!("labels: {{{TRAEFIK}, {more}}}");
        ask(
            "--traefik-routes",
            "traefik-route",
            &labels(""),
            &labels("traefik.enable: 'true'"),
        );
        for key in ["closed", "sealed"] {
            ask(
                "",
                "open-network",
                &format!("networks: [{key}]"),
                "init: true",
            );
        }
        ask(
            "",
            "x-schedule",
            "labels: {x-schedule: '@daily'}",
            "x-schedule: '@daily'",
        );
    }
}

#[test]
fn a_protected_stack_is_asked_about_what_it_cannot_keep() {
    let ask = |name, keys, cured| asks_once("--protect", name, keys, cured);
    ask("ignored-keys", "runtime: runsc", "runtime: runc");
    ask("ignored-keys", "pre_stop: [{command: dump}]", "init: true");
    let share = "volumes: ['share:/d']";
    ask(
        "shared-writer",
        share,
        "volumes: ['share:/d'], x-host-wait: forever",
    );
    ask("shared-writer", share, "volumes: ['share:/d:ro']");
    ask(
        "ports",
        "ports: ['${BIND}:5432:5432']",
        "ports: ['${BIND:-}:5432:5432']",
    );
    ask(
        "ports",
        "ports: [{target: 1, published: 1, host_ip: $BIND}]",
        "ports: ['$PORT:5432']",
    );
}

#[test]
fn a_running_service_keeps_a_risk_without_a_question_but_gets_no_new_one() {
    let (mut swarm, flags) = (swarm(), "--https=web=a.org:80");
    let file = |ports: &str| format!("web: {{image: i, ports: [{ports}]}}");
    (swarm.deploy(
        &file("'3000:80'"),
        &format!("{flags} --accept=web:plain-port"),
    ))
    .unwrap();
    // As 0.7.0 has deployed it.
    swarm.facts.deployed[0]
        .spec
        .labels
        .remove("starling.stack.accepted")
        .unwrap();
    has(
        &swarm.deploy(&file("'3000:80', '3001:80'"), "").unwrap_err(),
        "port 3001 without TLS",
    );
    swarm.deploy(&file("'3000:80'"), "").unwrap();
    assert_eq!(swarm.label("web", "stack.accepted"), "plain-port");
}

#[test]
fn volumes_that_would_get_no_standby_are_refused() {
    let db = service("db", "named:/d");
    let mut split = swarm();
    split.facts.swarm.data = Some(StackVolumes {
        split: vec!["app_named".into()],
        ..StackVolumes::default()
    });
    let refusal = split.deploy(&db, "--protect").unwrap_err();
    has(&refusal, "`starling volume claim app_named NODE`");
    split
        .deploy(&db, "--protect --accept=db:split-volume")
        .unwrap();
    for cure in ["--protect=rounds", "--protect --accept=no-standbys"] {
        let mut full = swarm();
        full.facts.swarm.sync_room = Some(0);
        has(
            &full.deploy(&db, "--protect").unwrap_err(),
            "`--accept no-standbys`",
        );
        full.deploy(&db, cure).unwrap();
    }
    let mut last = swarm();
    last.facts.swarm.sync_room = Some(1);
    last.deploy(&db, "--protect").unwrap();
}

#[test]
fn accepted_files_are_remembered() {
    let mut swarm = swarm();
    for flags in ["--protect --accept=web:files", ""] {
        swarm.deploy("web: {image: i}", flags).unwrap();
        assert_eq!(swarm.label("web", "stack.accepted"), "files");
    }
}

#[test]
fn a_plain_deploy_keeps_the_braces_of_a_password_unless_it_runs_without_them() {
    let mut swarm = swarm();
    let web = r#"web: {image: i, environment: ['A=a{{1}}b', 'B={{.Node.ID}}', 'C={{"{{"}}']}"#;
    let first = |swarm: &Swarm| {
        swarm
            .spec("web")
            .task_template
            .container_spec
            .clone()
            .unwrap()
            .env
    };
    for _ in 0..2 {
        swarm.deploy(web, "").unwrap();
        assert_eq!(
            first(&swarm),
            [r#"A=a{{"{{"}}1}}b"#, "B={{.Node.ID}}", r#"C={{"{{"}}"#]
        );
    }
    let running = &mut swarm.facts.deployed[0].spec.task_template.container_spec;
    running.as_mut().unwrap().env[0] = "A=a{{1}}b".into();
    swarm.deploy(web, "").unwrap();
    assert_eq!(first(&swarm)[0], "A=a{{1}}b");
}
