//! `volume move` and `node drain --move-volumes`.

use super::daemon::{MockResponse, error, json, start};
use super::{assert_success, run};

fn claims(list: &[String]) -> MockResponse {
    json(&format!(
        r#"{{"Volumes":[],"Starling":{{"Claims":[{}]}}}}"#,
        list.join(",")
    ))
}

fn claim(volume: &str, node: &str, of_move: &str) -> String {
    let moved = format!(r#"{{"ID":"m-{volume}","From":"w1","To":"w2",{of_move}}}"#);
    format!(
        r#"{{"Volume":"{volume}","NodeID":"{node}","Host":"w1","Status":"ready","Service":"db","Move":{moved}}}"#
    )
}

#[test]
fn a_move_shows_its_progress_through_an_election_and_then_the_pause() {
    let mut polls = 0;
    let daemon = start("move", move |request| {
        if request.path == "/swarm/claims/data/move?node=w2" {
            return json(r#"{"ID":"m-data"}"#);
        }
        polls += 1;
        match polls {
            1 => claims(&[claim(
                "data",
                "n1",
                r#""Phase":"copying","Bytes":5000000,"Total":20000000"#,
            )]),
            2 => json(r#"{"Volumes":[],"Warnings":["claims are not shown"]}"#),
            _ => claims(&[claim("data", "n2", r#""Phase":"done","Pause":1304000000"#)]),
        }
    });
    let cmd = run(&daemon, &["volume", "move", "data", "w2"]);
    assert_eq!(cmd.code, 0);
    assert_eq!(
        cmd.out,
        "moved data from w1 to w2; its tasks were paused for 1.3s\n"
    );
    assert!(
        cmd.err.starts_with("data: copying, 5MB of 20MB\n"),
        "{}",
        cmd.err
    );
}

#[test]
fn the_reason_of_a_failed_move_is_printed_and_listed() {
    let daemon = start("failed-move", |request| match request.path.as_str() {
        "/volumes?claims=1" => claims(&[claim(
            "data",
            "n1",
            r#""Phase":"failed","Error":"node w2 is down""#,
        )]),
        _ => json(r#"{"ID":"m-data"}"#),
    });
    let cmd = run(&daemon, &["volume", "move", "data", "w2"]);
    assert_eq!(cmd.code, 1);
    assert!(
        cmd.err
            .ends_with("cannot move data to w2: node w2 is down\n"),
        "{}",
        cmd.err
    );
    for args in [&["volume", "ls"][..], &["volume", "ls", "--cluster"]] {
        let listed = run(&daemon, args).out;
        assert!(
            listed.contains("move to w2 failed: node w2 is down"),
            "{listed}"
        );
    }
    assert_success(&run(&daemon, &["volume", "move", "--cancel", "data"]));
    assert_eq!(
        daemon.request_lines().last().unwrap(),
        "DELETE /swarm/claims/data/move"
    );
}

#[test]
fn a_drain_names_the_volume_that_fits_nowhere_and_leaves_the_node_active() {
    let mut node = "n1";
    let daemon = start("drain-volumes", move |request| {
        match request.path.as_str() {
            "/nodes/w1" => json(r#"{"ID":"n1"}"#),
            "/volumes?claims=1" => claims(&[
                claim("data", node, r#""Phase":"done""#),
                claim("gpu", "n1", r#""Phase":"done""#),
            ]),
            "/swarm/claims/data/move?avoid=n1" => {
                node = "n2";
                json(r#"{"ID":"m-data"}"#)
            }
            _ => error(
                400,
                "rpc error: code = FailedPrecondition desc = no suitable node",
            ),
        }
    });
    let cmd = run(&daemon, &["node", "drain", "--move-volumes", "w1"]);
    assert_eq!(
        (cmd.code, cmd.out.as_str()),
        (1, "moved data from w1 to w2\n")
    );
    assert!(
        cmd.err
            .contains("cannot move gpu: no suitable node\nno node was drained"),
        "{}",
        cmd.err
    );
    assert!(
        !daemon
            .request_lines()
            .iter()
            .any(|line| line.contains("/update"))
    );
}

#[test]
fn a_drain_tries_the_next_node_when_a_receiver_cannot_take_the_volume() {
    let mut state = ("n1", r#""Phase":"done""#);
    let daemon = start("drain-next", move |request| {
        match request.path.as_str() {
            "/volumes?claims=1" => return claims(&[claim("data", state.0, state.1)]),
            "/swarm/claims/data/move?avoid=n1" => {
                state.1 = r#""Phase":"failed","Error":"on w2: full","Avoid":"n2""#;
            }
            "/swarm/claims/data/move?avoid=n1&avoid=n2" => state = ("n3", r#""Phase":"done""#),
            _ => return json(r#"{"ID":"n1"}"#),
        }
        json(r#"{"ID":"m-data"}"#)
    });
    let cmd = run(&daemon, &["node", "drain", "--move-volumes", "w1"]);
    assert_eq!(cmd.code, 0, "{}", cmd.err);
    assert!(cmd.err.contains("full; trying another node"), "{}", cmd.err);
    assert!(cmd.out.starts_with("moved data"), "{}", cmd.out);
}

#[test]
fn volume_release_and_the_removal_of_a_node_name_what_is_given_up() {
    let daemon = start("give-up", |request| match request.path.as_str() {
        "/nodes/w1" => json(r#"{"ID":"n1","Description":{"Hostname":"w1"}}"#),
        _ => json(
            r#"{"Starling":{"Claims":[{"Volume":"data","NodeID":"n1","Host":"w1","Services":["db","dump"],
                "Backups":{"LastGood":{"Time":"2020-01-01T00:00:00Z"}}}],
                "Copies":[{"Name":"wal","State":"released","NodeID":"n1"},{"Name":"logs","State":"retired","NodeID":"n2"}]}}"#,
        ),
    });
    let cmd = run(&daemon, &["volume", "release", "data"]);
    assert_eq!((cmd.code, cmd.out.as_str()), (0, "data\n"));
    let named = "services db, dump will start with an empty volume";
    assert!(cmd.err.contains(named), "{}", cmd.err);
    let backup =
        "years old, in its place, or to go back to this data, see 'starling volume copies data'";
    assert!(cmd.err.contains(backup), "{}", cmd.err);
    let warnings = run(&daemon, &["node", "rm", "--force", "w1"]).err;
    assert!(
        warnings.contains("volume data of") && warnings.contains("the released copy wal is on w1"),
        "{warnings}"
    );
    assert!(!warnings.contains("logs"), "{warnings}");
}
