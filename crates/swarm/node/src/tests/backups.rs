//! Scheduled backups.

use super::*;
use model::backup::{BackupChange, S3Access, Schedule, Setup};
use model::volume::backup::Location;
use test_support::{eventually, in_time};

const PASSPHRASE: &str = "a long passphrase";
const RECIPIENT: &str = "age1ek9akpu53mkl5qs3kv8sn35px8g0w0u88tc3cmjm6xww3jmepsqsh397j2";

#[tokio::test(flavor = "multi_thread")]
async fn a_new_schedule_cancels_a_backup_that_hangs() {
    let node = TestNode::first_manager().await;
    let manager = node.swarm.manager().unwrap();
    let set = async |destination: String, s3| {
        let schedule = Schedule {
            every: Duration::from_secs(3600),
            keep: 1,
            recipients: vec![RECIPIENT.into()],
            destination,
            s3,
            ..Schedule::default()
        };
        let change = BackupChange::SetSchedule(Box::new(schedule));
        node.swarm.write(Write::Backup(change)).await.unwrap();
    };
    let server = tokio::net::TcpListener::bind(LOOPBACK).await.unwrap();
    let s3 = S3Access {
        endpoint: format!("http://{}", server.local_addr().unwrap()),
        access_key: "access".into(),
        secret_key: "secret".into(),
        ..S3Access::default()
    };
    set("s3://bucket".into(), Some(s3)).await;
    let _unanswered = in_time("the upload", server.accept()).await.unwrap();

    let dir = tempfile::tempdir().unwrap();
    set(dir.path().display().to_string(), None).await;
    let last_run = || manager.local(|view| view.cluster()?.backups.last_run.clone());
    eventually("the new backup", || last_run().is_some()).await;
    let run = last_run().unwrap();
    assert!(
        dir.path().join(&run.file).metadata().unwrap().is_file(),
        "{run:?}"
    );
    node.swarm.shutdown().await;
}

/// The number of services in each saved state, oldest first.
async fn saved_services(location: &Location) -> Vec<usize> {
    let (client, mut counts) = (backup::DestinationClient::at(location).unwrap(), Vec::new());
    for state in client.states().await.unwrap() {
        let file = client.read(&state.name, backup::MAX_BYTES).await;
        let archive = backup::open_state(&state.name, &file.unwrap().unwrap(), PASSPHRASE).unwrap();
        counts.push(backup::Archive::decode(&archive).unwrap().header.services);
    }
    counts
}

/// Waits until the last backup has all that is deployed.
async fn all_is_saved(node: &TestNode) {
    let is_saved = |view: &store::Store| {
        let saved = view.cluster().map(|cluster| cluster.backups.saved_specs);
        saved == Some(crate::swarm::backups::specs_digest(&view.snapshot()))
    };
    let has_saved = || (node.swarm.manager()).is_some_and(|manager| manager.local(is_saved));
    eventually("the backup", has_saved).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deploys_are_saved_also_by_the_next_leader() {
    let (node, dir) = (
        TestNode::first_manager().await,
        tempfile::tempdir().unwrap(),
    );
    let location = Location {
        destination: dir.path().display().to_string(),
        s3: None,
    };
    let destination = backup::open_destination(location.clone(), PASSPHRASE)
        .await
        .unwrap();
    let setup = Setup {
        state_key: backup::state_key(&destination, PASSPHRASE).await.unwrap(),
        destination,
        every: Duration::from_secs(3600),
    };
    let set_up = Write::Backup(BackupChange::SetUp(Box::new(setup)));
    node.swarm.write(set_up).await.unwrap();
    all_is_saved(&node).await;
    for name in ["a", "b", "c"] {
        node.create_service(name).await;
    }
    all_is_saved(&node).await;
    assert_eq!(saved_services(&location).await.last(), Some(&3));

    node.create_service("d").await;
    let node = node.restarted().await;
    all_is_saved(&node).await;
    assert_eq!(saved_services(&location).await.last(), Some(&4));
    node.swarm.shutdown().await;
}
