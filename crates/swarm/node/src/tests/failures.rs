//! Transient failures: a manager whose disk briefly failed recovers by itself.

use super::promotion::SmallDisk;
use super::*;
use crate::swarm::LocalState;
use model::control::ControlError;
use model::secret_or_config::SecretOrConfigData;
use model::{SecretOrConfigKind, SecretOrConfigSpec};

/// The size of a config in bytes. A few configs fill a log segment.
const CONFIG: usize = 900 << 10;

async fn config(node: &TestNode, number: usize) -> Result<Written, ControlError> {
    let spec = SecretOrConfigSpec {
        name: format!("c{number}"),
        data: SecretOrConfigData(vec![b'x'; CONFIG].into()),
        ..SecretOrConfigSpec::default()
    };
    let kind = SecretOrConfigKind::Config;
    let spec = Arc::new(spec);
    node.swarm
        .write(Write::CreateSecretOrConfig { kind, spec })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_recovers_from_a_full_disk_and_still_renews_its_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(dir.path().join("disk"));
    let swarm = Swarm::open(SwarmConfig::new(dir.path().join("disk/swarm"))).await;
    let node = TestNode { swarm, dir };
    node.swarm.init(loopback()).await.unwrap();
    node.create_service("web").await;
    let fillers = disk.fill();
    let mut created = 0;
    let error = loop {
        match config(&node, created).await {
            Ok(_) => created += 1,
            Err(error) => break error.to_string(),
        }
        assert!(created < 100, "the disk is not full");
    };
    let failed = async || (node.swarm.info().state == LocalState::Error).then_some(());
    eventually_some("the manager has stopped", failed).await;
    assert!(error.contains("may or may not have been done"), "{error}");
    let info = node.swarm.info();
    assert!(!info.error.is_empty() && info.node.is_some(), "{info:?}");
    let error = node
        .swarm
        .query(Query::Cluster)
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("retries automatically"), "{error}");

    let serial = || {
        let membership = node.swarm.membership().borrow().clone();
        membership.map(|m| m.connector.certificate())
    };
    let before = serial();
    // The certificate cannot be written either, but the node still uses it.
    assert!(node.swarm.renew_now().await.is_err());
    assert_ne!(serial(), before);

    for filler in fillers {
        std::fs::remove_file(filler).unwrap();
    }
    let back = async || (node.swarm.info().state == LocalState::Active).then_some(());
    eventually_some("the manager is back", back).await;
    assert_eq!(node.service_names().await, ["web"]);
    node.create_service("after").await;
    node.swarm.shutdown().await;
    // Unmount before the directory is removed.
    drop(disk);
}
