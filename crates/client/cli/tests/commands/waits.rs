//! The notices and outcomes of waits.

use super::daemon::{MockResponse, Request, error, json, start};
use super::{Output, SERVICE, assert_success, run};
use client::Environment;
use console::Console;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Runs a command whose stderr is a terminal, and returns its exit code and stderr.
fn on_terminal(socket: &str, args: &[&str]) -> (i32, String) {
    let stderr = Output::default();
    let mut console = Console::new(Output::default(), stderr.clone());
    console.stderr_is_terminal = true;
    let environment = Environment {
        starling_host: Some(socket.to_owned()),
        ..Environment::default()
    };
    let args = std::iter::once(&"starling").chain(args);
    let matches = cli::command().try_get_matches_from(args).unwrap();
    let code = cli::run_in(&matches, &environment, console);
    (code, stderr.text())
}

#[test]
fn slow_requests_are_reported_on_a_terminal() {
    let slow = |_: &Request| {
        // Longer than the one second after which a notice is printed.
        std::thread::sleep(Duration::from_millis(1500));
        json(r#"{"Version":11}"#)
    };
    let daemon = start("slow", slow);
    let socket = daemon.socket.to_str().unwrap();
    let plan = ["service", "create", "--dry-run", "--no-resolve-image", "a"];
    let stderr = (0, "Computing the dry run...\n".to_owned());
    assert_eq!(on_terminal(socket, &plan), stderr);
    // Scripts and logs want results only.
    assert_success(&run(&daemon, &plan));
}

#[test]
fn fast_requests_are_not_reported() {
    let daemon = start("quick", |_| json(r#"{"Version":11}"#));
    let socket = daemon.socket.to_str().unwrap();
    let plan = ["service", "create", "--dry-run", "--no-resolve-image", "a"];
    assert_eq!(on_terminal(socket, &plan), (0, String::new()));
}

#[test]
fn a_global_service_without_an_eligible_node_ends_the_wait() {
    const AGENT: &str = r#"{"ID":"s1","Version":{"Index":3},"Spec":{"Name":"agent","Mode":{"Global":{}},"TaskTemplate":{"Placement":{"Constraints":["node.labels.disk==ssd"]}}}}"#;
    let daemon = start("nowhere", |request| match request.path.as_str() {
        "/services/create?knownLabels=1" => json(r#"{"ID":"s1","Warnings":null}"#),
        "/services/s1/update?registryAuthFrom=spec&dryRun=1&knownLabels=1&version=3" => {
            json(r#"{"Version":3}"#)
        }
        path if path.starts_with("/services/s1?") => json(AGENT),
        path if path.starts_with("/tasks?") => json("[]"),
        "/nodes" => json(
            r#"[{"ID":"n1","Spec":{"Availability":"active"},"Status":{"State":"ready"}},{"ID":"n2","Spec":{"Availability":"drain"},"Status":{"State":"ready"}}]"#,
        ),
        other => error(404, other),
    });
    let create = ["service", "create", "--mode", "global", "-q"];
    let cmd = run(
        &daemon,
        &[&create[..], &["--no-resolve-image", "a"]].concat(),
    );
    assert_eq!((cmd.code, cmd.out.as_str()), (1, "s1\n"));
    let why = "no node runs a task of agent (nodes paused or drained: 1, not satisfying node.labels.disk==ssd: 1). The service is kept";
    assert!(cmd.err.starts_with(why), "{}", cmd.err);
}

#[test]
fn no_dry_run_is_sent_to_a_docker_daemon() {
    let version_requested = std::sync::Arc::new(AtomicBool::new(false));
    let seen = version_requested.clone();
    let daemon = super::daemon::start_as("Docker/26.1.5 (linux)", "docker", move |request| {
        match request.path.as_str() {
            "/services/create?knownLabels=1" => json(r#"{"ID":"s1","Warnings":null}"#),
            "/version" => {
                seen.store(true, Ordering::SeqCst);
                json(r#"{"Platform":{"Name":"Docker Engine - Community"}}"#)
            }
            // The node joins after that request.
            path if path.starts_with("/tasks?") && seen.load(Ordering::SeqCst) => json(
                r#"[{"ID":"t1","NodeID":"n1","DesiredState":"running","Status":{"State":"running"}}]"#,
            ),
            path if path.starts_with("/tasks?") => json("[]"),
            path if path.starts_with("/services/s1?") => json(
                r#"{"ID":"s1","Spec":{"Name":"agent","Mode":{"Global":{}},"UpdateConfig":{"Monitor":1}}}"#,
            ),
            "/nodes" => json(r#"[{"ID":"n1","Status":{"State":"ready"}}]"#),
            other => error(500, other),
        }
    });
    let create = ["service", "create", "--mode", "global", "-q"];
    assert_success(&run(
        &daemon,
        &[&create[..], &["--no-resolve-image", "a"]].concat(),
    ));
    assert!(version_requested.load(Ordering::SeqCst));
    let updates = daemon
        .request_lines()
        .into_iter()
        .filter(|line| line.contains("/update"));
    assert_eq!(updates.count(), 0);
}

#[test]
fn an_unavailable_daemon_ends_the_wait() {
    let daemon = start("gone", |request| match request.method.as_str() {
        "GET" if request.path.starts_with("/services/web") => json(SERVICE),
        "POST" => json(r#"{"Warnings":null}"#),
        _ => MockResponse {
            hang_up: true,
            ..error(503, "the swarm has no leader")
        },
    });
    let socket = daemon.socket.to_str().unwrap();
    let started_at = std::time::Instant::now();
    let (code, stderr) = on_terminal(socket, &["service", "update", "-q", "web"]);
    assert_eq!(code, 1);
    assert!(started_at.elapsed() < Duration::from_secs(30));
    let lines: Vec<&str> = stderr.lines().collect();
    let why = "Error response from daemon: the swarm has no leader";
    assert!(
        lines[0].starts_with(&format!("{why}; retrying for 1")),
        "{stderr}"
    );
    assert_eq!(lines[1..], [why], "{stderr}");
}
