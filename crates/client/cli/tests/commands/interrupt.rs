//! Ctrl-C interrupts a wait cleanly.

use super::daemon::{json, start};
use super::volume_copies::{changes, replicas, swarm};
use client::Environment;
use console::Console;
use std::process::Command;
use test_support::Output;

/// Set in the process that may receive the signal.
const ALONE: &str = "STARLING_TEST_ALONE";

/// Runs a command whose waits see no task, and interrupts it after a few polls. Returns its exit code, its output and
/// its write requests.
fn interrupted(words: &[&str], tasks: &'static str) -> (i32, String, Vec<String>) {
    let mut polls = 0;
    let daemon = start("interrupt", move |request| {
        let path = request.path.as_str();
        match () {
            () if request.method == "POST" => json(r#"{"Warnings":null}"#),
            () if path.starts_with("/services/") => {
                json(r#"{"ID":"s1","Spec":{"Name":"web","Mode":{"Replicated":{"Replicas":1}}}}"#)
            }
            () if path.starts_with("/tasks") => {
                polls += 1;
                // By now the command has installed its signal handler.
                if polls == 3 {
                    interrupt();
                }
                json(tasks)
            }
            () => json("[]"),
        }
    });
    let environment = Environment {
        starling_host: Some(daemon.socket.to_str().unwrap().to_owned()),
        ..Environment::default()
    };
    let words = std::iter::once(&"starling").chain(words);
    let matches = cli::command().try_get_matches_from(words).unwrap();
    let out = Output::default();
    let code = cli::run_in(
        &matches,
        &environment,
        Console::new(out.clone(), out.clone()),
    );
    let text = out.text();
    let requests = daemon.request_lines().into_iter();
    let written = requests.filter(|line| line.starts_with("POST")).collect();
    (code, text, written)
}

const END: &str =
    "Operation continuing in background.\nUse `starling service ps web` to check progress.\n";

/// Runs the test in a process of its own, unless this is that process. The signal would end the waits of other tests.
fn has_run_alone(test: &str) -> bool {
    if std::env::var_os(ALONE).is_some() {
        return false;
    }
    let mut alone = Command::new(std::env::current_exe().unwrap());
    let ran = alone
        .args(["--exact", &format!("interrupt::{test}")])
        .env(ALONE, "1")
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&ran.stdout);
    assert!(
        ran.status.success() && report.contains("running 1 test"),
        "{report}"
    );
    true
}

fn interrupt() {
    let pid = std::process::id().to_string();
    Command::new("kill").args(["-INT", &pid]).status().unwrap();
}

#[test]
fn an_interrupted_switch_of_a_volume_starts_its_service_again() {
    if has_run_alone("an_interrupted_switch_of_a_volume_starts_its_service_again") {
        return;
    }
    let mut updates = 0;
    let daemon = swarm("interrupted-use", move |request| {
        // The signal comes while the stop is under way.
        updates += usize::from(request.path.contains("/update"));
        if updates == 1 && request.method == "POST" {
            interrupt();
        }
        let running = r#"[{"NodeID":"n1","Status":{"State":"running"}}]"#;
        request.path.starts_with("/tasks").then(|| json(running))
    });
    let cmd = super::run(&daemon, &["volume", "use", "data", "w2:ab"]);
    assert!(
        cmd.code == 1 && cmd.err.contains("unchanged"),
        "{}",
        cmd.err
    );
    assert_eq!(changes(&daemon), ["/services/s1/update"; 2]);
    assert_eq!(replicas(&daemon), 1);
}

#[test]
fn an_interrupted_wait_prints_how_to_check_progress() {
    if has_run_alone("an_interrupted_wait_prints_how_to_check_progress") {
        return;
    }

    let (code, text, written) = interrupted(&["service", "scale", "web=1", "db=1"], "[]");
    assert_eq!((code, written.len()), (0, 2), "{text}");
    // One signal ends all waits of the command.
    assert!(text.ends_with(END), "{text}");

    const RUNNING: &str = r#"[{"ID":"t1","Status":{"State":"running"}}]"#;
    let (code, text, written) = interrupted(&["service", "stop", "web", "db"], RUNNING);
    assert_eq!((code, written.len()), (0, 2), "{text}");
    assert!(
        text.starts_with("web\ndb\nstopping: 1 tasks left\n"),
        "{text}"
    );
    assert!(text.ends_with(END), "{text}");

    let (code, text, written) = interrupted(&["service", "restart", "web", "worker"], "[]");
    assert_eq!((code, written.len()), (0, 2), "{text}");
    assert!(text.ends_with(END), "{text}");
}
