//! `volume copies` and `volume use`.

use super::daemon::{Daemon, MockResponse, Request, error, json, start};
use super::{RunResult, run};
use serde_json::{Value, json as value};

const LIST: &str = "/volume-backups/data/list";
const REINSTATE: &str = "/volumes/data/reinstate";

/// A swarm in which `db` runs with `data` on w1, and w2 has a retired copy. `special` answers first.
pub(super) fn swarm(
    name: &str,
    mut special: impl FnMut(&Request) -> Option<MockResponse> + Send + 'static,
) -> Daemon {
    let mut node = "n1";
    let mut spec = value!({"Name": "db", "Mode": {"Replicated": {"Replicas": 1}}});
    start(name, move |request| {
        if let Some(response) = special(request) {
            return response;
        }
        let service = value!({"ID": "s1", "Spec": spec});
        let host = |n: u8| {
            value!({"ID": format!("n{n}"), "Description": {"Hostname": format!("w{n}")},
                "Status": {"State": "ready"}, "Spec": {"Availability": "active"}})
        };
        let answer = match request.path.split('?').next().unwrap() {
            "/volumes" => value!({"Starling": {
                "Claims": [{"Volume": "data", "NodeID": node, "Host": "w1", "Status": "ready", "Services": ["db"],
                    "Backups": {"LastGood": {"ID": "4f2a91c300", "Time": "2020-01-02T00:00:00Z"}}}],
                "Copies": [{"Name": "data.retired-ab", "Volume": "data", "State": "retired", "NodeID": "n2", "Host": "w2",
                    "Status": "ready", "Size": 2000, "WrittenAt": "2020-01-01T00:00:00Z", "Relation": "older"}],
            }}),
            LIST => value!([{"ID": "0123456789", "Time": "2019-01-01T00:00:00Z"},
                {"ID": "4f2a91c300", "Time": "2020-01-02T00:00:00Z"}]),
            "/info" => value!({"Swarm": {"LocalNodeState": "active"}}),
            "/nodes" => value!([host(1), host(2)]),
            "/nodes/n1" => host(1),
            "/nodes/n2" => host(2),
            "/services" => value!([service]),
            "/services/db" => service,
            "/services/s1/update" => {
                spec = serde_json::from_slice(&request.body).unwrap();
                value!({})
            }
            "/tasks" if spec["Mode"]["Replicated"]["Replicas"] == 0 => value!([]),
            "/tasks" => value!([{"ID": "t", "Slot": 1, "NodeID": node, "DesiredState": "running",
                "Status": {"State": "running"}}]),
            REINSTATE if request.path.contains("dryRun") => value!({}),
            REINSTATE => {
                node = if request.path.contains("node=n2") {
                    "n2"
                } else {
                    "n1"
                };
                value!({"ClaimedOn": "w", "Retired": "data.retired-cd"})
            }
            restore if restore.ends_with("/restore") => return json("{\"Done\":true}\n"),
            other => return error(404, other),
        };
        json(&answer.to_string())
    })
}

/// The requests that change something, without their queries.
pub(super) fn changes(daemon: &Daemon) -> Vec<String> {
    let lines = daemon.request_lines().into_iter();
    // This daemon does not know the route for a switch by the swarm, so the client takes the steps itself.
    let is_change = |line: &String| !line.contains("dryRun") && !line.contains("/switch?");
    let changes = lines.filter(|line| line.starts_with("POST") && is_change(line));
    Vec::from_iter(changes.map(|line| line.split([' ', '?']).nth(1).unwrap().to_owned()))
}

/// The replicas of `db` in its last update.
pub(super) fn replicas(daemon: &Daemon) -> Value {
    let spec: Value = serde_json::from_str(&daemon.last_body("POST")).unwrap();
    spec["Mode"]["Replicated"]["Replicas"].clone()
}

fn volume(daemon: &Daemon, line: &str) -> RunResult {
    run(
        daemon,
        &Vec::from_iter(["volume"].into_iter().chain(line.split(' '))),
    )
}

fn failing(path: &'static str, status: u16) -> impl FnMut(&Request) -> Option<MockResponse> {
    move |request| {
        request
            .path
            .contains(path)
            .then(|| error(status, "no luck"))
    }
}

#[test]
fn copies_and_backups_are_one_list() {
    let daemon = swarm("copies", |_| None);
    let cmd = volume(&daemon, "copies -q data");
    super::assert_success(&cmd);
    assert_eq!(cmd.out, "w1\nbackup:4f2a91c3\nw2:ab\nbackup:01234567\n");
    let table = volume(&daemon, "copies data").out;
    let words =
        |n: usize| Vec::from_iter(table.lines().nth(n).unwrap().split_whitespace()).join(" ");
    assert_eq!(words(0), "COPY KIND HOST REACHABLE TIME AGE SIZE NOTE");
    assert!(
        words(3).starts_with("w2:ab old copy w2 yes 2020-01-01T00:00:00Z"),
        "{table}"
    );
    assert!(words(3).ends_with("years 2kB older"), "{table}");
    let lines = volume(&daemon, "copies --format json data").out;
    let old: Value = serde_json::from_str(lines.lines().nth(2).unwrap()).unwrap();
    assert_eq!(old["Name"], "data.retired-ab");
}

#[test]
fn a_part_that_cannot_be_read_is_not_shown_as_absent() {
    // A deployer may not list backups, and the command succeeds.
    for (status, code) in [(500, 1), (404, 1), (403, 0)] {
        let daemon = swarm("unread", failing(LIST, status));
        let cmd = volume(&daemon, "copies -q data");
        assert_eq!(
            (cmd.code, &*cmd.out),
            (code, "w1\nbackup:4f2a91c3\nw2:ab\n")
        );
        assert!(
            cmd.err.contains("only the last one is shown"),
            "{}",
            cmd.err
        );
        let cmd = volume(&daemon, "use data backup:01234567");
        assert!(cmd.err.contains("cannot be listed"), "{}", cmd.err);
    }
    let daemon = swarm("no-leader", |request| {
        (request.path.starts_with("/volumes?")).then(|| json(r#"{"Warnings":["no leader"]}"#))
    });
    for line in ["copies data", "use data backup:01234567"] {
        let cmd = volume(&daemon, line);
        assert!(
            cmd.code == 1 && cmd.err.contains("cannot be listed: no leader"),
            "{}",
            cmd.err
        );
    }
    let cmd = volume(
        &swarm("no-problems", failing("/problems", 503)),
        "ls --cluster",
    );
    assert!(
        cmd.code == 0 && cmd.err.contains("WARNING: cannot tell"),
        "{}",
        cmd.err
    );
}

#[test]
fn a_backup_is_restored_before_the_service_stops_and_replaces_nothing() {
    let daemon = swarm("use-backup", |_| None);
    let cmd = volume(&daemon, "use --dry-run data backup:4f2a91c3");
    assert!(
        cmd.out
            .contains("Lost: the writes since 2020-01-02T00:00:00Z"),
        "{}",
        cmd.err
    );
    assert!(cmd.out.ends_with("Nothing was changed.\n") && changes(&daemon).is_empty());
    let cmd = volume(&daemon, "use data backup:4f2a91c3");
    let end = "volume data is on w1, and db runs\nto go back: starling volume use data w1:cd\n";
    assert!(
        cmd.code == 0 && cmd.out.ends_with(end),
        "{}{}",
        cmd.out,
        cmd.err
    );
    let (restore, update) = (
        "/volume-backups/data.retired-4f2a91c3-1/restore",
        "/services/s1/update",
    );
    assert_eq!(changes(&daemon), [restore, update, REINSTATE, update]);
    assert!(!daemon.request_lines().concat().contains("force"));
}

#[test]
fn the_service_starts_again_after_a_failure_and_is_not_stopped_for_a_refusal() {
    let daemon = swarm("use-fails", |request| {
        let is_switch = request.path.starts_with(REINSTATE) && !request.path.contains("dryRun");
        is_switch.then(|| error(409, "no luck"))
    });
    let cmd = volume(&daemon, "use data w2:ab");
    assert!(
        cmd.code == 1 && cmd.err.ends_with("cannot use w2:ab: no luck\n"),
        "{}",
        cmd.err
    );
    assert_eq!((changes(&daemon).len(), replicas(&daemon)), (3, value!(1)));

    for (status, words) in [(409, "no luck"), (403, "no luck")] {
        let daemon = swarm("use-refused", failing(REINSTATE, status));
        for copy in ["w2:ab", "backup:4f2a91c3"] {
            let cmd = volume(&daemon, &format!("use data {copy}"));
            assert!(cmd.code == 1 && cmd.err.contains(words), "{}", cmd.err);
        }
        assert_eq!(changes(&daemon), [""; 0]);
    }
}

#[test]
fn a_claim_that_is_elsewhere_fails_the_command() {
    let daemon = swarm("use-elsewhere", |request| {
        (request.path.starts_with(REINSTATE)).then(|| json(r#"{"ClaimedOn":"w2"}"#))
    });
    let cmd = volume(&daemon, "use data w2:ab");
    assert!(
        cmd.code == 1 && cmd.err.contains("is not on w2"),
        "{}",
        cmd.err
    );
}
