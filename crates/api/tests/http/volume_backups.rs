//! `/volume-backups` and `/repositories`.

use crate::client::{Server, TestResponse};
use crate::fake::{self, Fake, NOW};
use api::backend::{Error, Findings, Local, LocalState, OnProgress, StoredBackups, VolumeBackups};
use async_trait::async_trait;
use futures_util::stream;
use http::StatusCode;
use model::actor::UserRole;
use model::control::Write;
use model::volume::backup::{
    Access, ClaimBackups, Departure, Destination, Failure, KeyBytes, Location, Progress,
    StoredBackup, VolumeBackupChange,
};
use model::{Claim, ClaimState, NodeState, Timestamp};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::io::AsyncRead;

/// The state of the backend for backups. Only the volume `data` has a repository.
#[derive(Default)]
pub(crate) struct FakeBackups {
    destination: Option<Destination>,
    states: BTreeMap<String, ClaimBackups>,
    /// The repositories that this host has listed.
    opened: Vec<Access>,
    /// The swarm that has made the backup.
    maker: String,
    /// The backups that were made after it.
    later: Vec<StoredBackup>,
    is_read_only: bool,
    /// What restores have written to the repository.
    written: Vec<String>,
    saved_states: Vec<api_types::backup::SavedState>,
}

#[async_trait]
impl VolumeBackups for Fake {
    async fn open_destination(&self, location: Location, _: &str) -> Result<Destination, Error> {
        let key = KeyBytes(b"hunter2".into());
        Ok(Destination {
            location,
            key,
            ..Destination::default()
        })
    }
    async fn state_key(&self, _: &Destination, _: &str) -> Result<KeyBytes, Error> {
        Ok(KeyBytes(b"hunter2 of the state".into()))
    }
    async fn states(&self, _: Location) -> Result<Vec<api_types::backup::SavedState>, Error> {
        Ok(self.state().backups.saved_states.clone())
    }
    fn access(&self, destination: &Destination, name: &str) -> Access {
        Access {
            location: destination.location.clone(),
            name: name.into(),
            master_key: KeyBytes(name.into()),
            key_file: Vec::new(),
        }
    }
    async fn repositories(&self, _: Location) -> Result<Vec<String>, Error> {
        Ok(vec![".images".into(), "data".into()])
    }
    async fn list(&self, access: Access, _: bool) -> Result<StoredBackups, Error> {
        self.state().backups.opened.push(access.clone());
        let backup = StoredBackup {
            id: "ab12".into(),
            at: Timestamp(NOW),
            swarm: self.state().backups.maker.clone(),
            ..StoredBackup::default()
        };
        match access.name.as_str() {
            "data" => Ok(StoredBackups {
                backups: [vec![backup], self.state().backups.later.clone()].concat(),
                damaged: vec!["cd34".into()],
            }),
            _ => Err(Error::Status(StatusCode::NOT_FOUND, "no repository".into())),
        }
    }
    /// Only reading the data finds the damage.
    async fn check(
        &self,
        access: Access,
        read_data: bool,
        progress: OnProgress,
    ) -> Result<Findings, Error> {
        VolumeBackups::list(self, access, true).await?;
        progress(Progress::default());
        Ok(Findings {
            damage: read_data.then(|| "damaged".into()),
            deleted: Vec::new(),
        })
    }
    async fn repair(&self, _: Access, _: bool, _: OnProgress) -> Result<Findings, Error> {
        Ok(Findings::default())
    }
    fn local_lineage(&self, _: &str) -> Option<String> {
        None
    }
    async fn read(
        &self,
        _: Access,
        _: String,
        _: Option<u64>,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error> {
        unreachable!("there is no engine to read it")
    }
    async fn read_path(
        &self,
        _: Access,
        _: String,
        _: String,
        _: bool,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error> {
        unreachable!("only refusals are tested")
    }
    async fn read_entry(
        &self,
        _: Access,
        _: String,
        _: String,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error> {
        unreachable!("only refusals are tested")
    }
    async fn files(
        &self,
        _: Access,
        _: String,
        _: String,
    ) -> Result<api_types::volume_backup::Files, Error> {
        unreachable!("only refusals are tested")
    }
    async fn search(&self, _: Access, _: Vec<String>, _: String) -> Result<Option<String>, Error> {
        unreachable!("only refusals are tested")
    }
    async fn hold(&self, _: Access, _: Vec<String>, _: bool) -> Result<(), Error> {
        unreachable!("only refusals are tested")
    }
    async fn pass_over(&self, _: Access, ids: Vec<String>) -> Result<(), Error> {
        let backups = &mut self.state().backups;
        if backups.is_read_only {
            return Err(Error::Status(
                StatusCode::INTERNAL_SERVER_ERROR,
                "read-only".into(),
            ));
        }
        backups.written.push(format!("hold {}", ids.concat()));
        Ok(())
    }
    async fn record_restore(&self, _: Access, departure: Departure) -> Result<(), Error> {
        let from = departure.restore.from.unwrap_or_default();
        self.state().backups.written.push(format!("record {from}"));
        Ok(())
    }
    async fn forget(&self, _: Access, _: Vec<String>, _: OnProgress) -> Result<(), Error> {
        unreachable!("only refusals are tested")
    }
    async fn add_passphrase(
        &self,
        _: Destination,
        _: KeyBytes,
        _: &str,
    ) -> Result<api::backend::NewKeys, Error> {
        unreachable!("only refusals are tested")
    }
    fn local_destination(&self) -> Result<Option<Destination>, Error> {
        Ok(self.state().backups.destination.clone())
    }
    async fn change_local(&self, change: VolumeBackupChange) -> Result<(), Error> {
        let backups = &mut self.state().backups;
        match change {
            VolumeBackupChange::SetDestination(destination) => {
                backups.destination = Some(*destination)
            }
            VolumeBackupChange::Request(volume) => {
                backups.states.entry(volume).or_default().requested = Some(Timestamp(NOW));
            }
            VolumeBackupChange::Checked { volume, damage } => {
                backups.states.entry(volume).or_default().damage = damage;
            }
            _ => backups.destination = None,
        }
        Ok(())
    }
    fn local_states(&self) -> BTreeMap<String, ClaimBackups> {
        self.state().backups.states.clone()
    }
}

async fn set_destination(server: &Server) -> TestResponse {
    let s3 = json!({"Endpoint": "https://s3.test", "AccessKey": "hunter2", "SecretKey": "hunter2"});
    let destination =
        json!({"Destination": "s3://b/v", "S3": s3, "Passphrase": "hunter2", "Paused": true});
    server.post("/volume-backups/target", destination).await
}

/// A swarm with a destination, in which `data` is claimed on the worker `beta`.
async fn swarm() -> (Server, Fake) {
    let (server, fake) = crate::start();
    set_destination(&server).await.expect(204);
    let Write::VolumeBackups(VolumeBackupChange::SetDestination(destination)) = fake.last_write()
    else {
        panic!("the destination was not written");
    };
    assert!(!destination.paused);
    let mut state = fake.state();
    let cluster = Arc::make_mut(state.cluster.as_mut().expect("a cluster"));
    cluster.volume_backups.destination = Some(*destination);
    let beta = &state.nodes[1].node;
    let claim = Claim::with_mark("data".into(), "t1".into(), "db", beta, ClaimState::Marked);
    state.claims.push(Arc::new(claim));
    state.backups.opened.clear();
    drop(state);
    (server, fake)
}

fn last_line(response: TestResponse) -> Value {
    let text = response.expect(200).text();
    serde_json::from_str(text.lines().last().expect("a line")).expect("JSON")
}

#[tokio::test]
async fn the_state_is_shown_without_keys() {
    let (server, fake) = swarm().await;

    let backups = ClaimBackups {
        failure: Failure::after(None, "run".into(), Timestamp(0), Some("full".into())),
        ..ClaimBackups::default()
    };
    Arc::make_mut(&mut fake.state().claims[0]).backups = Some(Box::new(backups));
    let all = server
        .get("/volume-backups?repositories=1")
        .await
        .expect(200)
        .json();
    let s3 = json!({"Endpoint": "https://s3.test", "Region": ""});
    assert_eq!(all["Target"], json!({"Destination": "s3://b/v", "S3": s3}));
    assert_eq!(all["Repositories"], json!(["data"]));
    assert_eq!(all["Volumes"][0]["Backups"]["Failure"]["Error"], "full");
    let listed = server.get("/volumes?claims=1").await.expect(200).json();
    assert_eq!(
        listed["Starling"]["Claims"][0]["Backups"],
        all["Volumes"][0]["Backups"]
    );
    assert_eq!(listed["StarlingBackups"], json!({}));
    let empty = json!({"Destination": "/backups"});
    server
        .post("/volume-backups/target", empty)
        .await
        .expect(400);
    let labels = json!({"starling.backup": "hourly"});
    server
        .post("/volume-backups/labels", labels)
        .await
        .expect(400);
}

#[tokio::test]
async fn a_host_without_a_swarm_has_the_same_routes_and_a_worker_has_none() {
    let (server, fake) = crate::start();
    fake.state().local = Some(Local {
        state: LocalState::Active,
        ..Local::default()
    });
    set_destination(&server).await.expect(503);
    server.get("/volume-backups/data/list").await.expect(503);

    fake.state().local = Some(Local::default());
    server.get("/volume-backups/data/list").await.expect(409);
    server
        .post("/volumes/create", json!({"Name": "data"}))
        .await
        .expect(201);
    let states = async || server.get("/volumes?claims=1").await.json()["StarlingBackups"].take();
    assert_eq!(states().await, Value::Null);
    set_destination(&server).await.expect(204);
    server
        .post("/volume-backups/data/run", json!({}))
        .await
        .expect(204);
    assert!(states().await["data"]["Requested"].is_string());
    assert_eq!(
        server.get("/volume-backups/data/list").await.json()[0]["ID"],
        "ab12"
    );
    server
        .get("/volume-backups/..%2Fdata/list")
        .await
        .expect(400);

    let check = async |path: &str| {
        server
            .post(&format!("/volume-backups/{path}"), json!({}))
            .await
    };
    assert_eq!(last_line(check("data/check").await)["Done"], true);
    let damaged = last_line(check("data/check?readData=1").await);
    assert_eq!(damaged["Error"], "damaged");
    assert_eq!(last_line(check("data/check").await)["Done"], true);
    assert_eq!(states().await["data"]["Damage"], "damaged");
    assert_eq!(last_line(check("data/repair").await)["Done"], true);
    assert_eq!(states().await["data"]["Damage"], Value::Null);
    let listed = server.get("/volume-backups/data/list?damaged=1").await;
    assert_eq!(listed.json()[0]["Damaged"], true);
    check("other/check").await.expect(404);
    // The backup that cannot be read may be that old.
    check("data/restore?at=1h").await.expect(500);

    fake.state().local = None;
    let removed = server.delete("/volume-backups/target?local=1").await;
    removed.expect(204);
    assert!(fake.state().backups.destination.is_none());
    let is_record = |it: &Write| matches!(it, Write::Record { .. });
    assert!(fake.state().writes.iter().all(is_record));
}

#[tokio::test]
async fn only_a_manager_sends_the_key_of_a_repository_to_a_node() {
    let (server, fake) = swarm().await;
    fake.state().node_answer = Some("[]".into());
    assert_eq!(
        server.get("/volume-backups/data/list").await.json(),
        json!([])
    );
    let (uri, access) = fake.state().node_requests.remove(0);
    let access: Value = serde_json::from_slice(&access).expect("JSON");
    for action in ["list", "check", "repair", "restore"] {
        for node in ["", "/nodes/beta/engine", "/nodes/beta/engine/v1.41"] {
            let path = format!("{node}/repositories/data/{action}");
            server.post(&path, access.clone()).await.expect(403);
        }
    }
    assert!(fake.state().node_requests.is_empty() && fake.state().backups.opened.is_empty());

    let directory = tempfile::tempdir().expect("a directory");
    let (api, node) = fake::api(directory.path());
    let tunnel = Server::with(directory, |listener, stop| {
        let accept = move |cx: &mut std::task::Context<'_>| {
            listener.poll_accept(cx).map_ok(|it| it.0).map(Some)
        };
        let manager = api::Peer::Manager {
            allows_privileged: false,
        };
        api::serve_connections(api, stream::poll_fn(accept), manager, stop)
    });
    tunnel.post(&uri, access).await.expect(200);
    tunnel.get("/volume-backups").await.expect(403);
    let destination = fake
        .state()
        .cluster
        .as_ref()
        .and_then(|it| it.volume_backups.destination.clone());
    let expected = fake.access(&destination.expect("a destination"), "data");
    assert_eq!(node.state().backups.opened, [expected]);
}

#[tokio::test]
async fn only_damage_that_a_node_reports_is_recorded() {
    let (server, fake) = swarm().await;
    for (answer, expected) in [
        ("{\"Error\":\"timeout\"}\n", 0),
        ("{\"Done\":true}\n", 0),
        ("{\"Error\":\"cut\",\"Damaged\":true}\n", 1),
    ] {
        fake.state().node_answer = Some(answer.into());
        let path = "/volume-backups/data/check?readData=1";
        last_line(server.post(path, json!({})).await);
        let checked = Write::VolumeBackups(VolumeBackupChange::Checked {
            volume: "data".into(),
            damage: Some("on beta: cut".into()),
        });
        let writes = fake.state().writes.clone();
        assert_eq!(writes.iter().filter(|it| **it == checked).count(), expected);
    }
}

#[tokio::test]
async fn the_destination_of_another_swarm_needs_force_and_a_clone_repairs_nothing() {
    let (server, fake) = swarm().await;
    fake.state().backups.maker = "other".into();
    set_destination(&server).await.expect(204);
    let elsewhere = json!({"Destination": "/backups", "Passphrase": "hunter2"});
    let refusal = server
        .post("/volume-backups/target", elsewhere.clone())
        .await;
    assert!(refusal.expect(409).message().contains("the swarm other"));
    let forced = server
        .post("/volume-backups/target?force=1", elsewhere)
        .await;
    forced.expect(204);

    let mut cluster = fake.state().cluster.clone().expect("a cluster");
    let destination = Arc::make_mut(&mut cluster)
        .volume_backups
        .destination
        .as_mut();
    destination.expect("a destination").paused = true;
    fake.state().cluster = Some(cluster);
    assert!(
        set_destination(&server)
            .await
            .expect(409)
            .message()
            .contains("a clone of")
    );
    let repair = server.post("/volume-backups/data/repair", json!({})).await;
    repair.expect(409);
}

#[tokio::test]
async fn a_viewer_cannot_have_a_key_sent_to_a_node_of_its_choice() {
    let (server, _fake) = crate::routes::start(UserRole::Viewer);
    let refusal = server.get("/volume-backups/data/list?node=beta").await;
    assert!(refusal.expect(403).message().contains("omit --node"));
}

#[tokio::test]
async fn a_restore_takes_the_claim_of_a_lost_node_only_with_force_and_after_the_last_line() {
    let (server, fake) = swarm().await;
    Arc::make_mut(&mut fake.state().claims[0]).node = "n1".into();
    Arc::make_mut(&mut fake.state().nodes[0].node).status.state = NodeState::Down;
    let restore = async |query: &str, answer: &str| {
        fake.state().node_answer = Some(answer.into());
        server
            .post(&format!("/volume-backups/data/restore?{query}"), json!({}))
            .await
    };
    let claims = || {
        let writes = fake.state().writes.clone().into_iter();
        writes
            .filter(|it| matches!(it, Write::ClaimVolume { replace: true, .. }))
            .count()
    };
    assert!(
        restore("", "")
            .await
            .expect(409)
            .message()
            .contains("--force --node")
    );
    restore("node=beta", "").await.expect(409);
    assert!(fake.state().node_requests.is_empty());

    let forced = "node=beta&force=1";
    for (answer, why) in [
        ("{}\n", "sent no result"),
        ("{}\n{\"Error\":\"full\"}\n", "on beta: full"),
    ] {
        let last = last_line(restore(forced, answer).await);
        assert!(
            last["Error"].to_string().contains(why) && last["Done"].is_null(),
            "{last}"
        );
    }
    assert_eq!(claims(), 0);
    let last = last_line(restore(forced, "{}\n{\"Done\":true}\n").await);
    assert_eq!(
        (&last["Imported"]["ClaimedOn"], claims()),
        (&json!("beta"), 1)
    );
}

#[tokio::test]
async fn the_key_of_the_state_reaches_only_the_log() {
    let (server, fake) = swarm().await;
    let destination =
        |passphrase: &str| json!({"Destination": "/backups", "Passphrase": passphrase});
    let set_up = async |passphrase: &str| {
        let setup = json!({"Target": destination(passphrase), "Every": 60_000_000_000_i64});
        server.post("/swarm/backup/setup", setup).await
    };
    let long = "a long passphrase";
    assert!(
        set_up("short")
            .await
            .expect(400)
            .message()
            .contains("at least 16")
    );
    fake.state().backups.saved_states = vec![api_types::backup::SavedState {
        swarm: "other".into(),
        ..Default::default()
    }];
    assert!(
        set_up(long)
            .await
            .expect(409)
            .message()
            .contains("the swarm other")
    );
    fake.state().backups.saved_states.clear();
    set_up(long).await.expect(204);
    let written = fake.last_write();
    let Write::Backup(model::backup::BackupChange::SetUp(setup)) = written.clone() else {
        panic!("{written:?}");
    };
    let mut cluster = fake.state().cluster.clone().expect("a cluster");
    Arc::make_mut(&mut cluster).backups.schedule = Some(model::backup::Schedule {
        every: setup.every,
        state_key: setup.state_key,
        ..Default::default()
    });
    fake.state().cluster = Some(cluster);

    // The route for volumes changes both kinds now, and so has the same rule.
    server
        .post("/volume-backups/target", destination("short"))
        .await
        .expect(400);
    server
        .post("/volume-backups/target", destination(long))
        .await
        .expect(204);
    assert_eq!(fake.last_write(), written);
    for path in ["/swarm/backup/schedule", "/swarm", "/volume-backups"] {
        let text = server.get(path).await.expect(200).text();
        assert!(
            !text.contains("hunter2") && !text.contains("aHVudGVy"),
            "{text}"
        );
    }
    server
        .get("/volume-backups/.state/list?node=beta")
        .await
        .expect(400);
    for path in [
        ".state/check?node=beta",
        ".state/repair?node=beta",
        ".state/restore?node=beta",
        "data/restore?node=beta&from=.state",
    ] {
        let path = format!("/volume-backups/{path}");
        server.post(&path, json!({})).await.expect(400);
    }
}

#[tokio::test]
async fn a_clone_rules_out_holds_removals_and_a_new_passphrase() {
    let (server, fake) = swarm().await;
    {
        let mut state = fake.state();
        let cluster = Arc::make_mut(state.cluster.as_mut().expect("a cluster"));
        let destination = cluster.volume_backups.destination.as_mut();
        destination.expect("a destination").paused = true;
    }
    for path in [
        "data/hold?ids=ab12ab12",
        "data/removal?ids=ab12ab12",
        "passphrase",
    ] {
        let body = json!({"Passphrase": "sixteen letters."});
        let answer = server.post(&format!("/volume-backups/{path}"), body).await;
        let text = answer.expect(409).text();
        assert!(text.contains("clone"), "{text}");
    }
    for path in ["data/removal", "data/removal?ids=ab12", "passphrase"] {
        server
            .post(
                &format!("/volume-backups/{path}"),
                json!({"Passphrase": "short"}),
            )
            .await
            .expect(400);
    }
}

/// As [`swarm`], with two backups of the claim.
async fn with_history() -> (Server, Fake) {
    let (server, fake) = swarm().await;
    let mut state = fake.state();
    state.backups.later = Vec::from(["old", "new"].map(|id| StoredBackup {
        id: id.into(),
        lineage: "t1".into(),
        ..StoredBackup::default()
    }));
    state.node_answer = Some(r#"{"Backup":{"ID":"old"},"Done":true}"#.into());
    drop(state);
    (server, fake)
}

#[tokio::test]
async fn the_node_keeps_the_history_of_a_restore_unless_the_swarm_is_a_clone() {
    for is_clone in [false, true] {
        let (server, fake) = with_history().await;
        let mut cluster = fake.state().cluster.clone().expect("a cluster");
        let destination = Arc::make_mut(&mut cluster)
            .volume_backups
            .destination
            .as_mut();
        destination.expect("a destination").paused = is_clone;
        fake.state().cluster = Some(cluster);
        let path = "/volume-backups/data/restore?force=1&id=old";
        let last = last_line(server.post(path, json!({})).await);
        let (_, sent) = fake.state().node_requests.remove(0);
        let sent: Value = serde_json::from_slice(&sent).expect("JSON");
        assert_eq!(sent["KeepsHistory"] == true, !is_clone);
        assert!(fake.state().backups.written.is_empty());
        assert!(!last.to_string().contains("leaves behind"), "{last}");
    }
}

#[tokio::test]
async fn a_switch_to_a_copy_holds_the_later_backups_or_says_that_it_cannot() {
    for (is_read_only, said, written) in [
        (
            false,
            "leaves behind backup new",
            &["hold new", "record old"][..],
        ),
        (true, "are not held", &["record old"][..]),
    ] {
        let (server, fake) = with_history().await;
        fake.state().backups.is_read_only = is_read_only;
        let path = "/volumes/data/reinstate?node=beta&copy=data.retired-1&backup=old";
        server
            .post(&format!("{path}&dryRun=1"), json!({}))
            .await
            .expect(200);
        assert!(fake.state().backups.written.is_empty());
        let answer = server.post(path, json!({})).await.expect(200).text();
        assert!(answer.contains(said), "{answer}");
        assert_eq!(fake.state().backups.written, written);
    }
}
