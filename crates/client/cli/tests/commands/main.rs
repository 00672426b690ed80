//! Runs whole commands against a mock daemon, and checks their requests, output and exit codes.

mod backups;
mod bodies;
mod client_only;
mod config;
mod containers;
mod daemon;
mod deploy;
mod flags;
mod interrupt;
mod json_progress;
mod machines;
mod moves;
mod nodes;
mod other_daemons;
mod registry;
mod routes;
mod service_updates;
mod services;
mod slots;
mod standbys;
mod volume_backups;
mod volume_copies;
mod waits;

use client::Environment;
use console::Console;
use daemon::{Daemon, MockResponse, error, json, start};
use test_support::Output;

struct RunResult {
    code: i32,
    out: String,
    err: String,
}

fn run_at(host: &str, args: &[&str]) -> RunResult {
    let environment = Environment {
        starling_host: Some(host.to_owned()),
        ..Environment::default()
    };
    run_in(&environment, args)
}

fn run_in(environment: &Environment, args: &[&str]) -> RunResult {
    let (out, err) = (Output::default(), Output::default());
    let words: Vec<_> = ["starling"].iter().chain(args).map(Into::into).collect();
    let matches = match cli::read(&words) {
        Ok(matches) => matches,
        Err(usage) => {
            let (code, err) = (usage.exit_code(), usage.to_string());
            return RunResult {
                code,
                out: String::new(),
                err,
            };
        }
    };
    let code = cli::run_in(
        &matches,
        environment,
        Console::new(out.clone(), err.clone()),
    );
    RunResult {
        code,
        out: out.text(),
        err: err.text(),
    }
}

fn run(daemon: &Daemon, args: &[&str]) -> RunResult {
    run_at(daemon.socket.to_str().unwrap(), args)
}

fn assert_success(cmd: &RunResult) {
    assert_eq!((cmd.code, cmd.err.as_str()), (0, ""), "{}", cmd.out);
}

const SERVICE: &str = r#"{"ID":"s1","Version":{"Index":11},"Spec":{"Name":"web","Labels":{"keep":"me"},"TaskTemplate":{"ContainerSpec":{"Image":"nginx:1@sha256:aa","Init":false},"ForceUpdate":4},"Mode":{"Replicated":{"Replicas":2}}},"Endpoint":{"Spec":{}}}"#;

#[test]
fn ui_needs_a_daemon_and_the_port_that_it_was_given() {
    let cmd = run_at("/nowhere/starling.sock", &["ui"]);
    assert_eq!((cmd.code, cmd.out.as_str()), (1, ""));
    assert!(cmd.err.contains("Cannot connect"), "{}", cmd.err);

    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let cmd = run(&start("ui", |_| json("")), &["ui", "--port", &port]);
    assert_eq!((cmd.code, cmd.out.as_str()), (1, ""));
    assert!(cmd.err.contains("choose another port"), "{}", cmd.err);
}

fn frame(stream: u8, text: &str) -> Vec<u8> {
    let mut bytes = vec![stream, 0, 0, 0];
    bytes.extend((text.len() as u32).to_be_bytes());
    bytes.extend(text.as_bytes());
    bytes
}

#[test]
fn log_lines_are_prefixed_with_task_and_node() {
    let daemon = start("logs", |request| {
        match request.path.split('?').next().unwrap() {
            "/services/web" => json(&SERVICE.replace("\"Replicas\":2", "\"Replicas\":12")),
            "/services/s1" => json(SERVICE),
            "/services/web/logs" if request.path.contains("details=1") => {
                let details = "com.docker.swarm.node.id=n1,com.docker.swarm.service.id=s1,com.docker.swarm.task.id=t1234567890123456 ";
                let body = [
                    frame(1, &format!("{details}hello world\n")),
                    frame(2, &format!("{details}oh\n")),
                ]
                .concat();
                MockResponse { body, ..json("") }
            }
            "/services/web/logs" => MockResponse {
                body: frame(1, "raw\n"),
                ..json("")
            },
            "/nodes/n1" => json(r#"{"ID":"n1","Description":{"Hostname":"h1"}}"#),
            "/tasks/t1234567890123456" => json(r#"{"ID":"t1234567890123456","Slot":3}"#),
            other => error(404, other),
        }
    });
    let cmd = run(&daemon, &["service", "logs", "--tail", "5", "web"]);
    assert_eq!(
        (cmd.code, cmd.out.as_str(), cmd.err.as_str()),
        (
            0,
            "web.3.t12345678901@h1     | hello world\n",
            "web.3.t12345678901@h1     | oh\n"
        )
    );
    assert!(
        daemon
            .request_lines()
            .contains(&"GET /services/web/logs?stdout=1&stderr=1&tail=5&details=1".to_owned()),
        "{:?}",
        daemon.request_lines()
    );
    let cmd = run(&daemon, &["service", "logs", "--raw", "web"]);
    assert_eq!((cmd.code, cmd.out.as_str()), (0, "raw\n"));
    let time_range_args = [
        "service", "logs", "--raw", "--since", "5", "--until", "9", "web",
    ];
    assert_success(&run(&daemon, &time_range_args));
    assert!(
        daemon.request_lines().contains(
            &"GET /services/web/logs?stdout=1&stderr=1&tail=all&since=5&until=9".to_owned()
        )
    );
    let cmd = run(&daemon, &["service", "logs", "nothing"]);
    assert_eq!(
        (cmd.code, cmd.err.as_str()),
        (1, "no such task or service: nothing\n")
    );
}

#[test]
fn a_removed_task_and_a_terminal_do_not_end_a_stack_s_logs() {
    let daemon = start("stack-logs", |request| {
        match request.path.split('?').next().unwrap() {
            "/services" => json(&format!(
                r#"[{SERVICE},{{"ID":"s2","Spec":{{"Name":"tty","TaskTemplate":{{"ContainerSpec":{{"TTY":true}}}}}}}}]"#
            )),
            "/services/s1" => json(SERVICE),
            "/services/s1/logs" if request.path.contains("timestamps=1") => {
                let line = "2027-01-01T00:00:00.000000000Z com.docker.swarm.node.id=n1,com.docker.swarm.service.id=s1,com.docker.swarm.task.id=t1 bye\n";
                MockResponse {
                    body: frame(1, line),
                    ..json("")
                }
            }
            "/services/s2/logs" if !request.path.contains("details") => json("prompt\n"),
            "/nodes/n1" => json(r#"{"ID":"n1","Description":{"Hostname":"h1"}}"#),
            other => error(404, other),
        }
    });
    let cmd = run(&daemon, &["stack", "logs", "shop"]);
    assert_success(&cmd);
    let mut lines = Vec::from_iter(cmd.out.lines());
    lines.sort_unstable();
    assert_eq!(lines, ["prompt", "web.?.t1@h1    | bye"]);
}

#[test]
fn nodes() {
    let daemon = start("nodes", |request| {
        match (request.method.as_str(), request.path.as_str()) {
            ("GET", "/nodes") => json(
                r#"[{"ID":"n2","Spec":{"Role":"worker","Availability":"drain"},"Description":{"Hostname":"w10","Engine":{"EngineVersion":"28.2.2"}},"Status":{"State":"down"}},{"ID":"n1","Version":{"Index":9},"Spec":{"Labels":{},"Role":"manager","Availability":"active"},"Description":{"Hostname":"w9","Engine":{"EngineVersion":"28.2.2"}},"Status":{"State":"ready"},"ManagerStatus":{"Leader":true,"Reachability":"reachable"}}]"#,
            ),
            ("GET", "/info") => json(r#"{"Swarm":{"NodeID":"n1","ControlAvailable":true}}"#),
            ("GET", "/nodes/w9") => json(
                r#"{"ID":"n1","Version":{"Index":9},"Spec":{"Role":"manager","Availability":"active"}}"#,
            ),
            ("POST", _) => json(""),
            (_, other) => error(404, &format!("node {other} not found")),
        }
    });
    let cmd = run(&daemon, &["node", "ls"]);
    assert_success(&cmd);
    let expected = [
        "ID        HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION",
        "n1 *      w9         Ready     Active         Leader           28.2.2",
        "n2        w10        Down      Drain                           28.2.2",
        "",
    ];
    assert_eq!(cmd.out, expected.join("\n"));
    assert_success(&run(
        &daemon,
        &["node", "update", "--label-add", "a=b", "w9"],
    ));
    assert_eq!(
        daemon.request_lines().last().unwrap(),
        "POST /nodes/n1/update?version=9"
    );
    assert_eq!(
        daemon.last_body("POST"),
        r#"{"Labels":{"a":"b"},"Role":"manager","Availability":"active"}"#
    );
    let cmd = run(&daemon, &["node", "rm", "-f", "x", "y"]);
    assert_eq!(
        (cmd.code, cmd.err.as_str()),
        (
            1,
            "Error response from daemon: node /nodes/x?force=1 not found\nError response from daemon: node /nodes/y?force=1 not found\n"
        )
    );
}

#[test]
fn tasks_of_a_service() {
    let daemon = start("ps", |request| match request.path.as_str() {
        r#"/services?filters={"id":{"web":true}}"# => json("[]"),
        r#"/services?filters={"name":{"web":true}}"#
        | r#"/services?filters={"name":{"we":true}}"# => json(&format!("[{SERVICE}]")),
        path if path.starts_with("/services?") => json("[]"),
        r#"/tasks?filters={"desired-state":{"running":true},"service":{"s1":true}}"# => json(
            r#"[{"ID":"old","CreatedAt":"2026-11-21T10:00:00Z","Slot":1,"ServiceID":"s1","NodeID":"n1","DesiredState":"shutdown","Spec":{"ContainerSpec":{"Image":"nginx:1@sha256:aa"}},"Status":{"State":"failed","Err":"task: non-zero exit (1)"}},{"ID":"new","CreatedAt":"2026-11-21T10:00:05Z","Slot":1,"ServiceID":"s1","NodeID":"n1","DesiredState":"running","Spec":{"ContainerSpec":{"Image":"nginx:1@sha256:aa"}},"Status":{"State":"running"}}]"#,
        ),
        "/services/s1" => json(SERVICE),
        "/nodes/n1" => json(r#"{"ID":"n1","Description":{"Hostname":"h1"}}"#),
        other => error(404, other),
    });
    let cmd = run(
        &daemon,
        &[
            "service",
            "ps",
            "--filter",
            "desired-state=running",
            "--format",
            r"{{.ID}}|{{.Name}}|{{.Image}}|{{.Node}}|{{.Error}}",
            "web",
        ],
    );
    assert_success(&cmd);
    assert_eq!(
        cmd.out,
        "new|web.1|nginx:1|h1|\nold|web.1|nginx:1|h1|\"task: non-zero exit (1)\"\n"
    );
    assert_eq!(
        daemon
            .request_lines()
            .iter()
            .filter(|line| line.contains("/nodes/n1"))
            .count(),
        1
    );
    let cmd = run(&daemon, &["service", "ps", "we"]);
    assert_eq!((cmd.code, cmd.err.as_str()), (1, "no such service: we\n"));
}

#[test]
fn init_prints_warnings() {
    let daemon = start("odd", |request| match request.path.as_str() {
        "/swarm/init" => json("\"n1\"\n"),
        "/info" => json(r#"{"Swarm":{"NodeID":"n1","Warnings":["WARNING: no such address"]}}"#),
        "/nodes/n1" => json(r#"{"ID":"n1"}"#),
        _ => json("{}"),
    });
    let cmd = run(
        &daemon,
        &["swarm", "init", "--advertise-addr", "203.0.113.9"],
    );
    assert_eq!(
        (cmd.code, cmd.err.as_str()),
        (0, "WARNING: no such address\n")
    );
}

#[test]
fn a_swarm_is_initialized_and_joined() {
    let daemon = start("swarm", |request| {
        match (request.method.as_str(), request.path.as_str()) {
            ("POST", "/swarm/init") => json("\"n1\"\n"),
            ("POST", "/swarm/join") => error(503, "Timeout was reached before node joined."),
            ("POST", _) => json(""),
            ("GET", "/nodes/n1") => json(r#"{"ID":"n1","ManagerStatus":{"Addr":"10.0.0.1:2377"}}"#),
            ("GET", "/info") => json(r#"{"Swarm":{"NodeID":"n1"}}"#),
            ("GET", "/swarm") => json(
                r#"{"ID":"c","Version":{"Index":7},"Spec":{"Name":"default","Labels":{}},"JoinTokens":{"Worker":"SWMTKN-1-w","Manager":"SWMTKN-1-m"}}"#,
            ),
            (_, other) => error(404, other),
        }
    });
    let cmd = run(&daemon, &["swarm", "init", "--advertise-addr", "10.0.0.1"]);
    assert_success(&cmd);
    assert!(cmd.out.starts_with("Swarm initialized: current node (n1) is now a manager.\n\nTo add a worker to this swarm, run the following command:\n\n    starling swarm join --token SWMTKN-1-w 10.0.0.1:2377\n\n"), "{}", cmd.out);
    assert_eq!(
        daemon.request_lines(),
        [
            "POST /swarm/init",
            "GET /info",
            "GET /nodes/n1",
            "GET /swarm"
        ]
    );
    let cmd = run(&daemon, &["swarm", "init", "--force-new-cluster"]);
    assert_success(&cmd);
    let text = "This node (n1) is now the only manager of the swarm, with all services,";
    assert!(cmd.out.starts_with(text), "{}", cmd.out);
    let cmd = run(
        &daemon,
        &["swarm", "join-token", "-q", "--rotate", "manager"],
    );
    assert_success(&cmd);
    assert_eq!(cmd.out, "SWMTKN-1-m\n");
    assert!(daemon.request_lines().contains(&"POST /swarm/update?rotateManagerToken=true&rotateManagerUnlockKey=false&rotateWorkerToken=false&version=7".to_owned()));
    let cmd = run(&daemon, &["swarm", "update", "--task-history-limit", "3"]);
    assert_eq!(cmd.out, "Swarm updated.\n");
    assert!(
        daemon
            .last_body("POST")
            .contains(r#""Orchestration":{"TaskHistoryRetentionLimit":3}"#)
    );
    let cmd = run(&daemon, &["swarm", "join", "--token", "x", "1.2.3.4:2377"]);
    assert_eq!(
        (cmd.code, cmd.err.as_str()),
        (
            1,
            "Error response from daemon: Timeout was reached before node joined.\n"
        )
    );
    assert_eq!(
        daemon.last_body("POST"),
        r#"{"ListenAddr":"0.0.0.0:2377","AdvertiseAddr":"","DataPathAddr":"","RemoteAddrs":["1.2.3.4:2377"],"JoinToken":"x","Availability":""}"#
    );
    assert_eq!(
        run(&daemon, &["swarm", "leave", "--force"]).out,
        "Node left the swarm.\n"
    );
    assert_eq!(
        daemon.request_lines().last().unwrap(),
        "POST /swarm/leave?force=1"
    );
}

#[test]
fn images_are_loaded_saved_pulled_tagged_and_removed() {
    let daemon = start("images", |request| {
        match (request.method.as_str(), request.path.as_str()) {
            ("POST", "/images/load?quiet=1") if request.body == b"no tar" => json(
                "{\"errorDetail\":{\"message\":\"archive/tar: invalid tar header\"},\"error\":\"archive/tar: invalid tar header\"}\n",
            ),
            ("POST", "/images/load?quiet=1") => json(&format!(
                "{{\"stream\":\"Loaded image: {} bytes\\n\"}}\r\n",
                request.body.len()
            )),
            ("GET", "/images/get?names=a&names=b:1") => json("the archive"),
            ("POST", "/images/create?fromImage=nginx&tag=latest") => json(
                "{\"status\":\"Pulling\",\"id\":\"latest\"}\n{\"status\":\"Downloading\",\"progressDetail\":{\"current\":1,\"total\":2},\"id\":\"l1\"}\n{\"status\":\"Status: done\"}\n",
            ),
            ("DELETE", "/images/a?force=1") => {
                json(r#"[{"Untagged":"a:latest"},{"Deleted":"sha256:aa"}]"#)
            }
            ("POST", "/images/a/tag?repo=localhost:5000/b&tag=2") => MockResponse {
                status: 201,
                ..json("")
            },
            (_, other) => error(404, &format!("No such image: {other}")),
        }
    });
    let file = daemon.socket.with_file_name("archive.tar");
    // More than one chunk.
    std::fs::write(&file, vec![7u8; 200_000]).unwrap();
    let cmd = run(&daemon, &["image", "load", "-i", file.to_str().unwrap()]);
    assert_success(&cmd);
    assert_eq!(cmd.out, "Loaded image: 200000 bytes\n");
    std::fs::write(&file, "no tar").unwrap();
    let cmd = run(&daemon, &["load", "-i", file.to_str().unwrap()]);
    assert_eq!(
        (cmd.code, cmd.err.as_str()),
        (1, "archive/tar: invalid tar header\n")
    );
    assert_success(&run(
        &daemon,
        &["save", "-o", file.to_str().unwrap(), "a", "b:1"],
    ));
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "the archive");
    let cmd = run(&daemon, &["save", "-o", file.to_str().unwrap(), "nothing"]);
    assert_eq!(
        (cmd.code, cmd.err.as_str()),
        (
            1,
            "Error response from daemon: No such image: /images/get?names=nothing\n"
        )
    );
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "the archive");
    assert_eq!(
        run(&daemon, &["pull", "nginx"]).out,
        "Using default tag: latest\nlatest: Pulling\nl1: Downloading\nStatus: done\nnginx:latest\n"
    );
    assert_eq!(
        run(&daemon, &["rmi", "-f", "a"]).out,
        "Untagged: a:latest\nDeleted: sha256:aa\n"
    );
    assert_success(&run(&daemon, &["tag", "a", "localhost:5000/b:2"]));
    assert_eq!(run(&daemon, &["load", "-i", "/does/not/exist"]).code, 1);
}

#[test]
fn inspect_prints_the_daemons_json() {
    let daemon = start("inspect", |request| match request.path.as_str() {
        "/services/web?insertDefaults=true" => {
            json("{\"ID\":\"s1\",\"Spec\":{\"Name\":\"web\",\"Labels\":{}}}\n")
        }
        "/tasks/t1" => json(r#"{"ID":"t1"}"#),
        path if path.starts_with("/nodes") || path.starts_with("/services") => {
            error(503, "This node is not a swarm manager.")
        }
        other => error(404, &format!("{other} not found")),
    });
    let cmd = run(&daemon, &["service", "inspect", "web"]);
    assert_success(&cmd);
    assert_eq!(
        cmd.out,
        "[\n    {\n        \"ID\": \"s1\",\n        \"Spec\": {\n            \"Name\": \"web\",\n            \"Labels\": {}\n        }\n    }\n]\n"
    );
    assert_eq!(
        run(
            &daemon,
            &[
                "service",
                "inspect",
                "-f",
                "{{.Spec.Name}}: {{json .Spec.Labels}}",
                "web"
            ]
        )
        .out,
        "web: {}\n"
    );
    let cmd = run(
        &daemon,
        &["service", "inspect", "-f", "{{.Spec.Nmae}}", "web"],
    );
    assert_eq!(cmd.code, 1);
    assert!(
        cmd.err.contains("map has no entry for key \"Nmae\""),
        "{}",
        cmd.err
    );
    assert_eq!(
        run(&daemon, &["inspect", "-f", "{{.ID}}", "t1"]).out,
        "t1\n"
    );
    let cmd = run(&daemon, &["inspect", "nothing"]);
    assert_eq!(
        (cmd.code, cmd.out.as_str(), cmd.err.as_str()),
        (1, "[]\n", "Error: No such object: nothing\n")
    );
}

#[test]
fn events_are_printed_one_per_line() {
    let daemon = start("events", |_| {
        json(
            "{\"Type\":\"node\",\"Action\":\"update\",\"Actor\":{\"ID\":\"n1\",\"Attributes\":{\"name\":\"h1\"}},\"time\":1}\n{\"Type\":\"node\",\"Action\":\"remove\",\"Actor\":{\"ID\":\"n1\",\"Attributes\":{}},\"time\":2}",
        )
    });
    let cmd = run(
        &daemon,
        &["events", "--filter", "type=node", "--until", "5"],
    );
    assert_success(&cmd);
    assert_eq!(
        cmd.out,
        "1970-01-01T00:00:01.000000000Z node update n1 (name=h1)\n1970-01-01T00:00:02.000000000Z node remove n1\n"
    );
    assert_eq!(
        daemon.request_lines(),
        [r#"GET /events?filters={"type":{"node":true}}&until=5"#]
    );
}

#[test]
fn a_closed_connection_is_reopened() {
    let daemon = start("hangup", |request| match request.path.as_str() {
        "/nodes" => MockResponse {
            hang_up: true,
            ..json(r#"[{"ID":"n1"}]"#)
        },
        _ => MockResponse {
            hang_up: true,
            ..json(r#"{"Swarm":{"NodeID":"n1"}}"#)
        },
    });
    let cmd = run(&daemon, &["node", "ls", "--format", "{{.ID}} {{.Self}}"]);
    assert_success(&cmd);
    assert_eq!(cmd.out, "n1 true\n");
}

#[test]
fn without_a_daemon() {
    let cmd = run_at("unix:///does/not/exist.sock", &["service", "ls"]);
    assert_eq!(cmd.code, 1);
    assert!(cmd.err.starts_with("Cannot connect to the Starling daemon at unix:///does/not/exist.sock. Is `starling daemon` running?"), "{}", cmd.err);
    let cmd = run_at(
        "unix:///does/not/exist.sock",
        &["version", "--format", "{{.Client.DefaultAPIVersion}}"],
    );
    assert_eq!((cmd.code, cmd.out.as_str()), (1, "1.52\n"));
    assert!(run_at("npipe://x", &["ps"]).err.contains("unable to parse"));
}

#[test]
fn daemon_errors_are_printed() {
    let daemon = start("refusals", |request| match request.method.as_str() {
        "GET" => json("{\"ID\":"),
        _ => error(501, "ContainerSpec.Secrets is not implemented"),
    });
    let cmd = run(
        &daemon,
        &["service", "create", "-d", "--no-resolve-image", "nginx"],
    );
    assert_eq!(
        (cmd.code, cmd.err.as_str()),
        (
            1,
            "Error response from daemon: ContainerSpec.Secrets is not implemented\n"
        )
    );
    let cmd = run(&daemon, &["service", "ls"]);
    assert_eq!(cmd.code, 1);
    assert!(
        cmd.err
            .starts_with("cannot read the daemon's response to /services: invalid JSON"),
        "{}",
        cmd.err
    );
    let cmd = run(&daemon, &["service", "inspect", "--pretty", "-f", "x", "x"]);
    assert!(
        cmd.err.starts_with("--format is incompatible"),
        "{}",
        cmd.err
    );
    assert_eq!(run(&daemon, &["service", "rm", ""]).code, 1);
}

#[test]
fn typos_get_suggestions() {
    let refused = |args: &[&str]| {
        cli::command()
            .try_get_matches_from(std::iter::once(&"starling").chain(args))
            .unwrap_err()
            .to_string()
    };
    assert!(refused(&["servce", "ls"]).contains("'service'"));
    assert!(refused(&["service", "creat", "x"]).contains("'create'"));
    assert!(refused(&["deamon"]).contains("'daemon'"));
    assert!(refused(&["service", "create", "--replica", "2", "x"]).contains("'--replicas'"));
    let cmd = run_at("/nowhere", &["daemon", "--data-root", "/x"]);
    assert_eq!(cmd.code, 1);
    assert!(
        cmd.err.contains("flags must follow its name"),
        "{}",
        cmd.err
    );
}
