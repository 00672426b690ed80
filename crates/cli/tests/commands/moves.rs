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
