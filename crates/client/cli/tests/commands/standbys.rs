//! `volume failover`, and the standbys in `volume ls`.

use super::daemon::{MockResponse, json, start};
use super::run;

/// The claims of `data`, with these fields of its standbys, and of `logs`, which has none.
fn claims(standbys: &str) -> MockResponse {
    json(&format!(
        r#"{{"Starling":{{"Claims":[{{"Volume":"data","Standbys":{{{standbys}}}}},{{"Volume":"logs","Unprotected":true}}]}}}}"#
    ))
}

fn failover(fields: &str) -> MockResponse {
    claims(&format!(r#""Failover":{{"From":"w1","To":"w2",{fields}}}"#))
}

#[test]
fn a_failover_is_followed_to_its_end_and_says_what_was_lost() {
    let mut polls = 0;
    let daemon = start("failover", move |request| {
        if request.path == "/swarm/claims/data/failover?node=w2&force=1" {
            return json(r#"{"ID":"f"}"#);
        }
        polls += 1;
        match polls {
            1 => failover(r#""ID":"f","Phase":"waiting""#),
            _ => failover(r#""ID":"f","Phase":"done","Age":64200000000"#),
        }
    });
    let cmd = run(&daemon, &["volume", "failover", "data", "w2", "--force"]);
    assert_eq!(cmd.code, 0, "{}", cmd.err);
    assert!(cmd.err.starts_with("data: waiting for w2"), "{}", cmd.err);
    let first = "failed over data from w1 to w2; the copy was 1m5s old\n";
    assert!(cmd.out.starts_with(first), "{}", cmd.out);
    assert!(cmd.out.contains("is kept on w1"), "{}", cmd.out);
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
        let daemon = start("no-failover", move |request| match request.path.as_str() {
            "/volumes?claims=1" => failover(fields),
            _ => json(r#"{"ID":"f"}"#),
        });
        let cmd = run(&daemon, &["volume", "failover", "data"]);
        assert_eq!((cmd.code, cmd.out.as_str()), (1, ""));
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
