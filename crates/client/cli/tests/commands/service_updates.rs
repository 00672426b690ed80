//! Creates and updates services, and waits until they converge.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::daemon::{MockResponse, Request, error, json, start};
use super::{SERVICE, assert_success, run};

#[test]
fn create_pins_the_image_and_prints_the_id() {
    let daemon = start("create", |request| match request.path.as_str() {
        "/distribution/nginx:latest/json" => json(
            r#"{"Descriptor":{"mediaType":"x","digest":"sha256:bb","size":1},"Platforms":[{"architecture":"amd64","os":"linux"}]}"#,
        ),
        "/networks/host?scope=swarm" => json(r#"{"Name":"host","Id":"h0st"}"#),
        "/services/create?knownLabels=1" => MockResponse {
            status: 201,
            ..json(r#"{"ID":"s1","Warnings":["careful"]}"#)
        },
        other => error(500, other),
    });
    let cmd = run(
        &daemon,
        &[
            "service",
            "create",
            "-d",
            "--name",
            "web",
            "--network",
            "host",
            "nginx",
        ],
    );
    assert_eq!(
        (cmd.code, cmd.out.as_str(), cmd.err.as_str()),
        (0, "s1\n", "careful\n")
    );
    assert_eq!(
        daemon.request_lines(),
        [
            "GET /networks/host?scope=swarm",
            "GET /distribution/nginx:latest/json",
            "POST /services/create?knownLabels=1"
        ]
    );
    assert_eq!(
        daemon.last_body("POST"),
        r#"{"Name":"web","Labels":{},"TaskTemplate":{"ContainerSpec":{"Image":"nginx:latest@sha256:bb","Init":false,"DNSConfig":{}},"Resources":{"Limits":{},"Reservations":{}},"Placement":{"Platforms":[{"Architecture":"amd64","OS":"linux"}]},"Networks":[{"Target":"h0st"}],"ForceUpdate":0},"Mode":{"Replicated":{}},"EndpointSpec":{"Mode":"vip"}}"#
    );
}

#[test]
fn a_failed_digest_lookup_is_only_a_warning() {
    let daemon = start("unpinned", |request| match request.path.as_str() {
        "/services/create?knownLabels=1" => MockResponse {
            status: 201,
            ..json(r#"{"ID":"s1","Warnings":null}"#)
        },
        _ => error(404, "no such manifest"),
    });
    let cmd = run(&daemon, &["service", "create", "-d", "nginx"]);
    assert_eq!((cmd.code, cmd.out.as_str()), (0, "s1\n"));
    assert!(cmd.err.contains("nginx:latest could not be pinned to a digest (Error response from daemon: no such manifest)"), "{}", cmd.err);
    let requests = daemon.request_lines().len();
    assert_success(&run(
        &daemon,
        &["service", "create", "-d", "--no-resolve-image", "nginx"],
    ));
    assert_eq!(daemon.request_lines().len(), requests + 1);
}

#[test]
fn credentials_are_sent_only_with_registry_auth() {
    let daemon = start("auth", |request| match request.method.as_str() {
        "GET" if request.path == "/services/web?insertDefaults=false" => json(SERVICE),
        "GET" => error(404, "no such manifest"),
        _ => json(r#"{"ID":"s1","Warnings":null}"#),
    });
    assert_success(&run(&daemon, &["service", "update", "-d", "web"]));
    assert!(daemon.authenticated_requests().is_empty());
    run(
        &daemon,
        &["service", "create", "-d", "--with-registry-auth", "nginx"],
    );
    assert_eq!(
        daemon.authenticated_requests(),
        [
            "GET /distribution/nginx:latest/json e30=",
            "POST /services/create?knownLabels=1 e30="
        ]
    );
    assert_success(&run(
        &daemon,
        &["service", "update", "-d", "--with-registry-auth", "web"],
    ));
    assert_eq!(
        daemon.request_lines().last().unwrap(),
        "POST /services/s1/update?accept=unprotected&knownLabels=1&version=11"
    );
}

#[test]
fn force_increments_force_update() {
    let daemon = start("force", |request| match request.method.as_str() {
        "GET" => json(SERVICE),
        _ => json(r#"{"Warnings":null}"#),
    });
    let cmd = run(&daemon, &["service", "update", "-f", "-d", "web"]);
    assert_success(&cmd);
    assert_eq!(cmd.out, "web\n");
    assert_eq!(
        daemon.request_lines(),
        [
            "GET /services/web?insertDefaults=false",
            "POST /services/s1/update?registryAuthFrom=spec&accept=unprotected&knownLabels=1&version=11"
        ]
    );
    assert_eq!(
        daemon.last_body("POST"),
        r#"{"Name":"web","Labels":{"keep":"me"},"TaskTemplate":{"ContainerSpec":{"Image":"nginx:1@sha256:aa","Init":false},"ForceUpdate":5},"Mode":{"Replicated":{"Replicas":2}}}"#
    );
}

#[test]
fn scale_and_rollback() {
    let daemon = start("scale", |request| match request.method.as_str() {
        "GET" => json(SERVICE),
        _ => json(r#"{"Warnings":null}"#),
    });
    let cmd = run(
        &daemon,
        &["service", "scale", "-d", "web=5", "web=x", "web"],
    );
    assert_eq!((cmd.code, cmd.out.as_str()), (1, "web scaled to 5\n"));
    assert!(
        cmd.err.contains("invalid replicas value x")
            && cmd.err.contains("invalid scale specifier 'web'"),
        "{}",
        cmd.err
    );
    assert_eq!(
        daemon.request_lines()[1],
        "POST /services/s1/update?knownLabels=1&version=11"
    );
    assert!(daemon.last_body("POST").contains(r#""Replicas":5"#));
    assert_success(&run(
        &daemon,
        &["service", "update", "--rollback", "-d", "web"],
    ));
    assert_eq!(
        daemon.request_lines().last().unwrap(),
        "POST /services/s1/update?rollback=previous&accept=other-volumes&knownLabels=1&version=11"
    );
    let cmd = run(
        &daemon,
        &["service", "update", "--rollback", "--replicas", "3", "web"],
    );
    assert_eq!(
        (cmd.code, cmd.err.as_str()),
        (1, "other flags may not be combined with --rollback\n")
    );
}

fn converging(
    states: &'static [&'static str],
    last: &'static str,
) -> impl FnMut(&Request) -> MockResponse + Send + 'static {
    let poll_count = AtomicUsize::new(0);
    move |request| {
        let path = request.path.as_str();
        match () {
            () if request.method == "POST" => json(r#"{"ID":"s1","Warnings":null}"#),
            () if path.starts_with("/services/") => {
                let status = if poll_count.load(Ordering::SeqCst) >= states.len() {
                    last
                } else {
                    ""
                };
                json(&format!(
                    r#"{{"ID":"s1","Version":{{"Index":1}},"Spec":{{"Name":"web","TaskTemplate":{{"ForceUpdate":0}},"Mode":{{"Replicated":{{"Replicas":1}}}},"UpdateConfig":{{"Monitor":1000000}}}}{status}}}"#
                ))
            }
            () if path.starts_with("/tasks") => {
                assert_eq!(
                    path,
                    r#"/tasks?filters={"_up-to-date":{"true":true},"service":{"s1":true}}"#
                );
                let state = states[poll_count
                    .fetch_add(1, Ordering::SeqCst)
                    .min(states.len() - 1)];
                json(&format!(
                    r#"[{{"ID":"t1","Slot":1,"NodeID":"n1","DesiredState":"running","Status":{{"State":"{state}"}}}}]"#
                ))
            }
            () => json(r#"[{"ID":"n1","Status":{"State":"ready"}}]"#),
        }
    }
}

#[test]
fn create_waits_until_the_service_runs() {
    let daemon = start(
        "wait",
        converging(&["pending", "running", "running", "running"], ""),
    );
    let cmd = run(
        &daemon,
        &["service", "create", "--no-resolve-image", "nginx"],
    );
    assert_success(&cmd);
    let lines: Vec<&str> = cmd
        .out
        .lines()
        .filter(|line| !line.contains("Waiting"))
        .collect();
    assert_eq!(
        lines,
        [
            "s1",
            "overall progress: 0 out of 1 tasks",
            "1/1: pending",
            "1/1: running",
            "overall progress: 1 out of 1 tasks",
            "verify: Service s1 converged"
        ]
    );
    let quiet = start("quiet", converging(&["running"], ""));
    let cmd = run(
        &quiet,
        &["service", "create", "-q", "--no-resolve-image", "nginx"],
    );
    assert_success(&cmd);
    assert_eq!(cmd.out, "s1\n");
}

#[test]
fn an_update_that_paused_fails() {
    let daemon = start(
        "paused",
        converging(
            &["failed"],
            r#","UpdateStatus":{"State":"paused","Message":"update paused due to failure"}"#,
        ),
    );
    let cmd = run(&daemon, &["service", "update", "--env-add", "A=1", "web"]);
    assert_eq!(
        (cmd.code, cmd.err.as_str()),
        (1, "service update paused: update paused due to failure\n")
    );
}

#[test]
fn a_wait_survives_a_leader_change() {
    let failures = AtomicUsize::new(0);
    let mut inner = converging(&["running"], "");
    let daemon = start("leader", move |request| {
        if request.path.starts_with("/tasks") && failures.fetch_add(1, Ordering::SeqCst) < 3 {
            return error(
                500,
                "rpc error: code = Unknown desc = The swarm does not have a leader.",
            );
        }
        inner(request)
    });
    assert_success(&run(
        &daemon,
        &["service", "create", "-q", "--no-resolve-image", "nginx"],
    ));
}
