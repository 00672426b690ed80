//! Daemons that are too old for this client, and those that are not Starling's.

use super::daemon::{Daemon, error, json, start_as};
use super::{RunResult, assert_success, run};

const SERVICE: &str = r#"{"ID":"s1","Spec":{"Name":"web","Mode":{"Replicated":{}},"TaskTemplate":{"ContainerSpec":{"Image":"i"}}}}"#;

fn typed(daemon: &Daemon, line: &str) -> RunResult {
    run(daemon, &Vec::from_iter(line.split(' ')))
}

#[track_caller]
fn refuses(daemon: &Daemon, line: &str, why: &str) {
    let cmd = typed(daemon, line);
    assert!(
        cmd.code != 0 && cmd.err.contains(why),
        "{line}: {}",
        cmd.err
    );
}

#[test]
fn an_older_starling_gets_only_the_requests_that_its_upgrade_needs() {
    let daemon = start_as("Starling/0.6.0 (linux)", "too-old", |_| json("{}"));
    for line in ["ps", "service rm web", "volume backup verify --repair data"] {
        refuses(&daemon, line, "runs Starling 0.6.0, but this client needs");
    }
    assert_eq!(daemon.request_lines(), [""; 0]);
    for line in ["version", "info"] {
        assert_success(&typed(&daemon, line));
    }
}

#[test]
fn the_previous_release_is_served() {
    let daemon = start_as("Starling/0.7.0 (linux)", "previous", |_| json("[]"));
    assert_success(&typed(&daemon, "route ls"));
}

#[test]
fn a_swarm_with_older_nodes_gets_no_protected_stack() {
    let daemon = start_as("Starling/0.7.0 (linux)", "mixed", |request| {
        let path = request.path.split('?').next().unwrap();
        let is_object = path.starts_with("/stacks/") || path == "/info";
        json(if is_object { "{}" } else { "[]" })
    });
    let file = daemon.socket.with_file_name("compose.yaml");
    std::fs::write(&file, "services: {web: {image: i}}").unwrap();
    let line = format!("stack deploy --protect -c {} shop", file.display());
    refuses(&daemon, &line, "0.7.0 or later on all nodes");
    let lines = daemon.request_lines();
    assert!(lines.iter().all(|it| it.starts_with("GET ")), "{lines:?}");
}

#[test]
fn docker_gets_no_write_that_it_would_misread() {
    let daemon = start_as("Docker/26.1.5 (linux)", "misread", |request| match request
        .path
        .split('?')
        .next()
        .unwrap()
    {
        "/version" => json(r#"{"Platform":{"Name":"Docker Engine - Community"}}"#),
        "/services/web" | "/services/s1" => json(SERVICE),
        "/nodes/n1" => json(r#"{"ID":"n1"}"#),
        _ => error(404, "page not found"),
    });
    for (line, what) in [
        ("route ls", "this command"),
        ("address ls", "this command"),
        ("service create --no-resolve-image --dry-run i", "a dry run"),
        ("service update --dry-run --force web", "a dry run"),
        ("node update --dry-run --availability drain n1", "a dry run"),
        ("service rollback --code-only web", "--code-only"),
        ("service rollback --to 1 web", "--to"),
        ("service create --route http://a i", "--route"),
        ("service update --route-add http://a web", "--route-add"),
        ("service update --unhealthy unready web", "--unhealthy"),
        ("swarm init --acme-email a@b", "--acme-email"),
        ("swarm update --trusted-proxy ::1", "--trusted-proxy"),
        ("swarm update --encrypt", "--encrypt"),
        ("provider rm a", "'provider'"),
    ] {
        refuses(&daemon, line, &format!("{what} needs Starling's daemon"));
    }
    let lines = daemon.request_lines();
    assert!(lines.iter().all(|it| it.starts_with("GET ")), "{lines:?}");
}

#[test]
fn starling_is_recognized_behind_a_proxy() {
    let daemon = start_as("nginx", "proxied", |request| match &*request.path {
        "/version" => json(r#"{"Platform":{"Name":"Starling"}}"#),
        _ => json(r#"{"Version":11}"#),
    });
    assert_success(&typed(
        &daemon,
        "service create --no-resolve-image --dry-run i",
    ));
}
