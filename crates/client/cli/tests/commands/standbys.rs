//! The failover of `volume use`, and the standbys in `volume ls`.

use super::daemon::{Daemon, MockResponse, json, start};
use super::run;

/// The claims of `data`, with these fields of its standbys, and of `logs`, which has none.
fn claims(standbys: &str) -> MockResponse {
    json(&format!(
        r#"{{"Starling":{{"Claims":[{{"Volume":"data","Standbys":{{{standbys}}}}},{{"Volume":"logs","Unprotected":true}}]}}}}"#
    ))
}

/// A swarm in which `data` is on w1, which works, and has a standby on w2. Once a failover has begun, the claim has these
/// fields of it, one after the other.
fn swarm(name: &str, phases: Vec<&'static str>) -> Daemon {
    let mut polls = None;
    start(name, move |request| match request.path.as_str() {
        "/info" => json(r#"{"Swarm":{"LocalNodeState":"active"}}"#),
        "/swarm/claims/data/failover?node=n2&force=1" => {
            polls = Some(0);
            json(r#"{"ID":"f"}"#)
        }
        path if path.starts_with("/volumes?") => {
            let claim = match &mut polls {
                None => r#""NodeID":"n1","Host":"w1","Standbys":{"Members":[{"NodeID":"n2","Host":"w2","Reachable":true,"Age":1}]}"#.into(),
                Some(polls) => {
                    *polls = phases.len().min(*polls + 1);
                    let fields = phases[*polls - 1];
                    format!(r#""NodeID":"n2","Host":"w2","Standbys":{{"Failover":{{"From":"w1","To":"w2",{fields}}}}}"#)
                }
            };
            json(&format!(
                r#"{{"Starling":{{"Claims":[{{"Volume":"data","Status":"ready",{claim}}}]}}}}"#
            ))
        }
        _ => json("[]"),
    })
}

const FAIL_OVER: [&str; 6] = [
    "volume",
    "use",
    "--failover",
    "--force",
    "data",
    "w2:standby",
];

#[test]
fn a_failover_from_a_host_that_is_up_is_followed_to_its_end_and_says_what_was_lost() {
    let phases = vec![
        r#""ID":"f","Phase":"waiting""#,
        r#""ID":"f","Phase":"done","Age":64200000000"#,
    ];
    let cmd = run(&swarm("failover", phases), &FAIL_OVER);
    assert_eq!(cmd.code, 0, "{}", cmd.err);
    assert!(cmd.err.starts_with("data: waiting for w2"), "{}", cmd.err);
    for text in [
        "Lost: the writes since",
        "failed over data from w1 to w2; the copy was 1m5s old\n",
        "is kept on w1",
    ] {
        assert!(cmd.out.contains(text), "{}", cmd.out);
    }
}

#[test]
fn a_failover_from_a_host_that_is_up_needs_force_and_a_standby() {
    let daemon = swarm("unforced", Vec::new());
    for (flags, why) in [
        (["--yes", "w2:standby"], "--force"),
        (["--force", "w1"], "--failover needs a standby"),
    ] {
        let line = [&["volume", "use", "--failover", "data"][..], &flags].concat();
        let cmd = run(&daemon, &line);
        assert!(cmd.code != 0 && cmd.err.contains(why), "{}", cmd.err);
    }
    assert!(
        daemon
            .request_lines()
            .iter()
            .all(|it| it.starts_with("GET "))
    );
}

#[test]
fn neither_a_failure_nor_another_failover_counts_as_success() {
    for (fields, text) in [
        (
            r#""ID":"f","Phase":"failed","Error":"w1 is back""#,
            "cannot fail over data: w1 is back",
        ),
        (
            r#""ID":"g","Phase":"done""#,
            "another failover, to w2, has taken its place",
        ),
    ] {
        let cmd = run(&swarm("no-failover", vec![fields]), &FAIL_OVER);
        assert!(cmd.code == 1 && !cmd.out.contains("failed over"));
        assert!(cmd.err.contains(text), "{}", cmd.err);
    }
}

#[test]
fn volume_ls_shows_ages_and_unprotected_volumes_but_not_to_scripts() {
    let members =
        r#""Copies":3,"Members":[{"Host":"w2","Reachable":true,"Age":9000000000},{"Host":"w3"}]"#;
    let daemon = start("ls-standbys", move |_| claims(members));
    let ls = |args: &[&str]| run(&daemon, &[&["volume", "ls"], args].concat());
    let shown = "9s on w2, no copy yet on w3 (unreachable), 1 missing\n";
    for cmd in [ls(&[]), ls(&["--cluster"])] {
        assert!(cmd.out.contains(shown), "{}", cmd.out);
        assert!(cmd.err.ends_with("nor a standby: logs\n"), "{}", cmd.err);
    }
    let cmd = ls(&["--cluster", "--format", "json"]);
    assert!(!cmd.out.contains("Standby") && cmd.err.is_empty());
    let cmd = ls(&["--cluster", "--format", "{{.Standby}}"]);
    assert_eq!(cmd.out, format!("{shown}none\n"));
}
