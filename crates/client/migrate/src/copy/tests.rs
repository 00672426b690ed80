//! The imports that a run sends for the volume `data`, which goes to `w1`.

use super::*;
use crate::decide::DockerHost;
use crate::mock::{self, ABSENT, Files, archive, json, of};
use serde_json::json;
use test_support::Output;

const NONE: [&str; 0] = [];
const PLAIN: [&str; 1] = ["node=w1&label=a=b"];
const FORCED: [&str; 1] = ["node=w1&force=1&label=a=b"];

struct Case {
    ours: Files,
    theirs: Files,
    /// The volume and the node of Starling's claim.
    claim: (&'static str, &'static str),
    flags: &'static str,
    claims: bool,
    keeps_ours: bool,
    is_share: bool,
    /// Docker's events during the copy.
    events: &'static str,
}

/// Starling has a claimed volume with these files.
fn with(ours: Files) -> Case {
    Case {
        ours,
        theirs: Ok("docker"),
        claim: ("data", "w1"),
        flags: "",
        claims: true,
        keeps_ours: false,
        is_share: false,
        events: "",
    }
}

impl Case {
    fn but(mut self, change: impl FnOnce(&mut Case)) -> Case {
        change(&mut self);
        self
    }

    /// Expects complete imports with these queries, and these words in the output or the report.
    async fn sends<const N: usize>(self, queries: [&str; N], words: &str) -> Report {
        let starling = mock::start(move |path| match path {
            "/volumes/data/export" => archive(self.ours),
            _ => json("{}"),
        });
        let docker = mock::start(move |path| match path {
            "/containers/reader/archive" => archive(self.theirs),
            "/info" => json(r#"{"SystemTime": "2026-01-01T00:00:00Z"}"#),
            "/events" => json(self.events),
            _ => json("[]"),
        });
        let mut swarms = Swarms::default();
        swarms.source.hosts.push(DockerHost::default());
        let (volume, node) = self.claim;
        let claim = json!({"Volume": volume, "NodeID": node, "Host": node});
        swarms.target.claims.push(of(claim));
        let output = Output::default();
        let mut run = Run {
            session: &mut starling.session(&output),
            args: &mock::args(self.flags),
            dockers: &[Docker::new("old", docker.host())],
            swarms: &swarms,
            report: Report::default(),
            ids: BTreeMap::new(),
            missing_labels: BTreeSet::new(),
            tagged: BTreeMap::new(),
        };
        let transfer = Transfer {
            volume: &of(json!({"Name": "data", "Labels": {"a": "b"}})),
            host: 0,
            node: &of(json!({"ID": "w1", "Description": {"Hostname": "w1"}})),
            claims: self.claims,
            keeps_ours: self.keeps_ours,
            reader: (!self.is_share).then_some(("reader", "/data")),
        };
        run.volumes(&[transfer]).await.unwrap();
        let (text, mut sent) = (output.text() + &run.report.text(), starling.request_lines());
        sent.retain(|it| !it.starts_with("GET "));
        let expected = queries.map(|it| format!("POST /volumes/data/import?{it}"));
        assert_eq!(sent, expected, "{text}");
        assert!(text.contains(words), "{words}: {text}");
        if N > 0 {
            let tar = mock::tar(self.theirs.unwrap());
            assert_eq!(starling.last_body("POST").as_bytes(), tar);
        }
        run.report
    }

    /// Expects no import, and a problem with these words.
    async fn refuses(self, words: &str) {
        let report = self.sends(NONE, words).await;
        assert!(report.holds_back("volume data"), "{}", report.text());
    }
}

#[tokio::test]
async fn a_volume_without_files_is_filled_without_force() {
    for ours in [ABSENT, Ok("")] {
        with(ours).sends(PLAIN, "w1: copied and claimed (").await;
    }
    let unclaimed = with(ABSENT).but(|it| it.claims = false);
    let query = "node=w1&noClaim=1&label=a=b";
    unclaimed.sends([query], "w1: copied (").await;
}

#[tokio::test]
async fn other_files_are_replaced_only_if_overwrite_names_their_volume() {
    let other = |flags| with(Ok("starling")).but(|it| it.flags = flags);
    other("").refuses("pass --overwrite data").await;
    (other("--overwrite logs").refuses("pass --overwrite data")).await;
    other("--overwrite data").sends(FORCED, "copied").await;
    (other("--overwrite data --check").sends(NONE, "would be copied")).await;
}

#[tokio::test]
async fn the_same_files_are_imported_again_only_for_a_missing_claim() {
    with(Ok("docker")).sends(NONE, "unchanged").await;
    let unclaimed = || with(Ok("docker")).but(|it| it.claim = ("logs", "m1"));
    unclaimed().sends(FORCED, "copied and claimed").await;
    let needs_none = unclaimed().but(|it| it.claims = false);
    needs_none.sends(NONE, "unchanged").await;
}

#[tokio::test]
async fn a_claim_on_another_node_is_not_taken_away() {
    let elsewhere = || with(ABSENT).but(|it| it.claim.1 = "m1");
    let overwrites = elsewhere().but(|it| it.flags = "--overwrite data");
    overwrites.refuses("has claimed one on m1").await;
    let unclaimed = elsewhere().but(|it| it.claims = false);
    let query = "node=w1&noClaim=1&label=a=b";
    unclaimed.sends([query], "copied").await;
}

#[tokio::test]
async fn a_volume_that_cannot_be_compared_is_left_alone() {
    with(Err(500)).refuses("refused").await;
    let unread = with(Ok("starling")).but(|it| it.theirs = Err(500));
    let unread = unread.but(|it| it.flags = "--overwrite data");
    unread.refuses("Docker at old: refused").await;
}

#[tokio::test]
async fn the_volume_of_a_users_service_is_kept_in_spite_of_overwrite() {
    let kept = |ours| with(ours).but(|it| (it.keeps_ours, it.flags) = (true, "--overwrite data"));
    let large = "x".repeat(256 << 10).leak();
    for case in [
        kept(Ok("starling")),
        kept(Ok(large)),
        kept(Ok("")).but(|it| it.theirs = Ok("")),
    ] {
        let report = case.sends(NONE, "is kept").await;
        assert!(!report.holds_back("volume data"));
    }
    kept(Ok("")).refuses("Starling's is empty").await;
    kept(ABSENT).sends(PLAIN, "copied").await;
}

#[tokio::test]
async fn a_share_is_never_imported_and_must_exist_with_its_options() {
    let share = |ours| with(ours).but(|it| (it.is_share, it.claims) = (true, false));
    share(Err(400)).sends(NONE, "unchanged").await;
    for ours in [ABSENT, Ok("")] {
        share(ours).refuses("starling volume create").await;
    }
    share(Err(500)).refuses("refused").await;
}

#[tokio::test]
async fn an_import_never_ends_if_a_writer_has_started() {
    let event = r#"{"Action": "mount", "Actor": {"ID": "data", "Attributes": {"container": "job"}}}
"#;
    let written = with(ABSENT).but(|it| it.events = event);
    written.refuses("container job started during").await;
}
