//! Scheduled backups.

use super::*;
use model::backup::{BackupChange, S3Access, Schedule};
use test_support::{eventually, in_time};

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
    assert!(dir.path().join(&run.file).is_file(), "{run:?}");
    node.swarm.shutdown().await;
}
