//! `backup`, and the stored schedule with keys of age.

use super::daemon::{Daemon, json, start};
use super::{assert_success, run};

const WITH_AGE: &str = r#"{"Schedule":{"Destination":"/old","Recipients":["age1"]}}"#;
const OF_SETUP: &str = r#"{"Schedule":{"Destination":"/new"},"UsesTarget":true}"#;

fn swarm(name: &str, schedule: &'static str, overview: &'static str) -> Daemon {
    start(name, move |request| match &*request.path {
        "/info" => json(r#"{"Swarm":{"LocalNodeState":"active"}}"#),
        "/swarm/backup/schedule" => json(schedule),
        _ => json(overview),
    })
}

#[test]
fn rm_ends_either_kind_of_schedule() {
    let (schedule, target) = (
        "DELETE /swarm/backup/schedule",
        "DELETE /volume-backups/target",
    );
    let with_target = r#"{"Target":{"Destination":"/new"}}"#;
    for (stored, overview, expected) in [
        (WITH_AGE, "{}", &[schedule][..]),
        (WITH_AGE, with_target, &[schedule, target]),
        (OF_SETUP, with_target, &[target]),
    ] {
        let daemon = swarm("backup-rm", stored, overview);
        assert_success(&run(&daemon, &["backup", "rm"]));
        let mut lines = daemon.request_lines();
        lines.retain(|it| !it.starts_with("GET "));
        assert_eq!(lines, expected);
    }
}

#[test]
fn the_flags_of_a_file_need_a_file() {
    let daemon = swarm("backup-flags", OF_SETUP, "{}");
    for flags in ["--stale", "--passphrase-file a", "-r age1", "-R a"] {
        let line = format!("backup create {flags}");
        let cmd = run(&daemon, &Vec::from_iter(line.split(' ')));
        assert!(cmd.code != 0 && cmd.err.contains("--output"), "{}", cmd.err);
    }
    assert_eq!(daemon.request_lines(), [""; 0]);
}
