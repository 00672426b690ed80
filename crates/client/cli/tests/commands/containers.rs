//! The requests that container commands send to the daemon.

use super::daemon::{error, json, start};
use super::run;
use serde_json::{Value, json};

/// Removes zero values, which Go's decoder treats like absent fields.
fn without_zero_values(value: Value) -> Value {
    const POINTERS: [&str; 5] = [
        "MaskedPaths",
        "ReadonlyPaths",
        "StopTimeout",
        "Init",
        "MemorySwappiness",
    ];
    let Value::Object(fields) = value else {
        return value;
    };
    let empty = [
        json!(null),
        json!(false),
        json!(0),
        json!(""),
        json!([]),
        json!({}),
    ];
    let fields = fields
        .into_iter()
        .map(|(key, value)| (key, without_zero_values(value)));
    let is_significant = |(key, value): &(String, Value)| {
        !empty.contains(value)
            || key.contains('/')
            || POINTERS.contains(&key.as_str()) && !value.is_null()
    };
    Value::Object(fields.filter(is_significant).collect())
}

#[test]
fn container_request_bodies_match_docker() {
    let daemon = start("container-bodies", |_| error(500, "seen"));
    let captures = include_str!("../fixtures/docker-container-bodies.txt").lines();
    let captures: Vec<_> = captures.filter_map(|line| line.split_once('\t')).collect();
    assert!(captures.len() > 40);
    let read = |text: &str| {
        let mut body: Value = serde_json::from_str(text).unwrap();
        // The size depends on the terminal that runs the test.
        body["HostConfig"]["ConsoleSize"].take();
        body["ConsoleSize"].take();
        // Docker's client sends the variables in any order.
        if let Some(env) = body["Env"].as_array_mut() {
            env.sort_by_key(Value::to_string);
        }
        without_zero_values(body)
    };
    for (line, expected) in captures {
        for group in ["", "container"] {
            let words = commands::parse::words::split(&format!("{group} {line}")).unwrap();
            let cmd = run(
                &daemon,
                &words.iter().map(String::as_str).collect::<Vec<_>>(),
            );
            assert!(cmd.err.contains("seen"), "{line}: {}", cmd.err);
            assert_eq!(read(&daemon.last_body("POST")), read(expected), "{line}");
        }
    }
}

#[test]
fn pull_progress_goes_to_stderr() {
    for (policy, code, out, expected) in [
        (
            "missing",
            0,
            "c1\n",
            "containers images containers containers",
        ),
        ("always", 0, "c1\n", "images containers containers"),
        ("never", 125, "", "containers"),
    ] {
        let mut pulled = false;
        let daemon = start(&format!("pull-{policy}"), move |request| {
            pulled |= request.path == "/images/create?fromImage=app&tag=latest";
            match pulled {
                true => json(r#"{"Id":"c1"}"#),
                false => error(404, "No such image: app:latest"),
            }
        });
        let cmd = run(&daemon, &["run", "-d", "--pull", policy, "app"]);
        assert_eq!((cmd.code, cmd.out.as_str()), (code, out), "{}", cmd.err);
        assert_eq!(
            cmd.err
                .contains("Unable to find image 'app:latest' locally"),
            policy == "missing"
        );
        let requests = daemon.request_lines();
        let kinds: Vec<_> = requests
            .iter()
            .filter_map(|line| line.split('/').nth(1))
            .collect();
        assert_eq!(kinds.join(" "), expected);
    }
}

#[test]
fn invalid_flags_are_refused_before_any_request() {
    let daemon = start("container-conflicts", |_| error(500, "seen"));
    for (line, why) in [
        ("run --rm --restart always i", "--restart and --rm"),
        ("run -d -a stdout i", "--attach and --detach"),
        ("run --network-alias a i", "user-defined"),
        ("run --network n --network n i", "multiple times"),
        ("run --network name=n,ip=10.0.0.1 --ip 10.0.0.2 i", "--ip"),
        ("run --label-file missing i", "label file missing"),
        ("run --security-opt seccomp=Cargo.toml i", "not valid JSON"),
        ("run Big", "must be lowercase"),
    ] {
        let cmd = run(&daemon, &line.split(' ').collect::<Vec<_>>());
        assert!(
            cmd.code == 125 && cmd.err.contains(why),
            "{line}: {}",
            cmd.err
        );
    }
    assert!(daemon.request_lines().is_empty());
}
