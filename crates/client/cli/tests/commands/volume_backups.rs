//! `volume backup`, and the backups in `volume ls` and `swarm doctor`.

use super::daemon::{MockResponse, error, json, start};
use super::{RunResult, assert_success, run};

const OLD: &str = r#""LastGood":{"Run":"r1","ID":"old"},"Failure":{"Run":"r2","Error":"old"}"#;
const NEW: &str = r#""LastGood":{"Run":"r4","ID":"0123456789","Size":5000000,"Added":1000}"#;
const REQUESTED: &str = r#""Requested":"2026-01-01T00:00:00Z""#;

fn overview(state: &str) -> MockResponse {
    json(&format!(
        r#"{{"Target":{{}},"Volumes":[{{"Name":"data","Backups":{{{state}}}}}],"Repositories":["data","gone"]}}"#
    ))
}

/// Runs `create` against these states, the first of which precedes the request. `election` is an error.
fn create(name: &str, states: &[&str]) -> RunResult {
    let mut states = Vec::from_iter(states.iter().map(|it| it.to_string())).into_iter();
    let daemon = start(name, move |request| match request.path.as_str() {
        "/volume-backups/data/run" => json(""),
        "/whoami" => json(r#"{"Spec":{"Role":"admin"}}"#),
        _ => match states.next().unwrap().as_str() {
            "election" => error(503, "no leader"),
            state => overview(state),
        },
    });
    run(&daemon, &["volume", "backup", "create", "data"])
}

#[test]
fn create_ignores_earlier_runs_and_survives_an_election() {
    let queued = format!(r#"{REQUESTED},"Run":{{"ID":"r3"}}"#);
    let running =
        r#""Failure":{"Run":"r3"},"Run":{"ID":"r4","Phase":"saving","Bytes":1000,"Total":2000}"#;
    let cmd = create("backup", &[OLD, &queued, "election", running, NEW]);
    let line = "backed up data as 01234567 (5MB, 1kB added)\n";
    assert_eq!((cmd.code, cmd.out.as_str()), (0, line), "{}", cmd.err);
    assert!(
        cmd.err.contains("data: saving, 1kB of 2kB\n"),
        "{}",
        cmd.err
    );
}

#[test]
fn create_fails_with_the_reason_of_its_own_run() {
    let failed = r#""Failure":{"Run":"r4","Error":"full"}"#;
    for (state, why) in [
        (failed, "cannot back up data: full"),
        (&format!("{NEW},{failed}"), "not pruned: full"),
        (OLD, "the request was canceled"),
    ] {
        let cmd = create("failed-backup", &[OLD, state]);
        assert_eq!((cmd.code, cmd.out.as_str()), (1, ""));
        assert!(cmd.err.contains(why), "{}", cmd.err);
    }
}

#[test]
fn a_restore_or_a_check_succeeds_only_with_its_last_line() {
    for (last, code) in [("", 1), (r#"{"Error":"full"}"#, 1), (r#"{"Done":true}"#, 0)] {
        let first = r#"{"Backup":{"ID":"0123456789","Time":"2020-01-01T00:00:00.5Z"}}"#;
        let daemon = start("restore", move |_| json(&format!("{first}\n{last}\n")));
        let args = "volume backup restore data --as copy --at 2021-01-01T00:00Z -f";
        let cmd = run(&daemon, &Vec::from_iter(args.split(' ')));
        assert_eq!((cmd.code, cmd.out == "copy\n"), (code, code == 0));
        let named = "taking backup 01234567 of 2020-01-01T00:00:00Z (";
        assert!(cmd.err.contains(named), "{}", cmd.err);
        let request = "POST /volume-backups/copy/restore?at=1609459200.000000000&from=data&force=1";
        assert_eq!(daemon.request_lines(), [request]);
        assert_eq!(
            run(
                &daemon,
                &["volume", "backup", "verify", "--read-data", "data"]
            )
            .code,
            code
        );
    }
}

#[test]
fn ls_lists_a_repository_or_all_volumes_and_repositories() {
    let daemon = start("backup-ls", |request| match request.path.as_str() {
        "/volume-backups/data/list?damaged=1" => json(r#"[{"ID":"0123456789"}]"#),
        _ => overview(OLD),
    });
    let ls = |args: &[&str]| run(&daemon, &[&["volume", "backup", "ls"], args].concat()).out;
    assert_eq!(ls(&["-q", "data"]), "01234567\n");
    assert_eq!(ls(&["-q"]), "data\ngone\n");
    assert_eq!(
        ls(&["--format", "{{.Status}}"]),
        "failed: old\nonly a repository\n"
    );
}

#[test]
fn volume_ls_has_a_column_for_backups_only_with_a_destination() {
    let claims = r#","Starling":{"Claims":[{"Volume":"data","Local":true}]}"#;
    let destination = r#","StarlingBackups":{"data":{"Overdue":true}}"#;
    for more in ["", claims, destination, &format!("{claims}{destination}")] {
        let answer = format!(r#"{{"Volumes":[{{"Name":"data"}}]{more}}}"#);
        let daemon = start("ls-backups", move |_| json(&answer));
        let ls = |args: &[&str]| run(&daemon, &[&["volume", "ls"], args].concat()).out;
        let has_destination = more.contains(destination);
        assert_eq!(ls(&[]).contains("BACKUP\n"), has_destination);
        assert!(!ls(&["--format", "json"]).contains("Backup"));
        let shown = if has_destination {
            "none (overdue)\n"
        } else {
            "none\n"
        };
        assert_eq!(ls(&["--format", "{{.Backup}}"]), shown);
    }
}

#[test]
fn the_doctor_shows_notes_and_succeeds() {
    let notes = r#"{"Notes":[{"Problem":"data has no backups","Remedy":"add a label"}]}"#;
    let cmd = run(&start("notes", move |_| json(notes)), &["swarm", "doctor"]);
    assert_success(&cmd);
    assert!(
        cmd.out
            .ends_with("\nNote: data has no backups: add a label\n")
    );
}
