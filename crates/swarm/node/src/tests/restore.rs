//! `swarm restore`: what it refuses, and how the recovered swarm answers nodes.

use super::rotation::shut_down;
use super::*;
use crate::swarm::{Restore, SwarmError};
use model::trust::CaChange;
use tonic::Code;
use wire::pb::dispatcher::dispatcher_client::DispatcherClient;

async fn recover(archive: &[u8]) -> Result<TestNode, SwarmError> {
    recover_on(TestNode::new().await, archive).await
}

pub(super) async fn recover_on(node: TestNode, archive: &[u8]) -> Result<TestNode, SwarmError> {
    let request = Restore {
        archive: archive.into(),
        clone: false,
        dry_run: false,
        listen: LOOPBACK,
        advertise: LOOPBACK,
        data_path: None,
        availability: Availability::default(),
        node_wait: Duration::ZERO,
        hosts_lost: None,
        until: None,
        found_at: None,
        host: Default::default(),
    };
    node.swarm.restore_backup(request).await?;
    Ok(node)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_manager_prevents_a_recovery_during_and_after_a_rotation() {
    let manager = TestNode::first_manager().await;
    let absent = TestNode::joined(&manager, Role::Worker).await;
    absent.swarm.shutdown().await;
    let archive = manager.swarm.backup(false).await.unwrap();
    let is_refused = async || {
        let error = recover(&archive).await.err().unwrap().to_string();
        assert!(error.contains("is running at"), "{error}");
    };
    is_refused().await;
    let root = manager.rotate(false).await;
    is_refused().await;
    manager.change_ca(CaChange::Continue, true).await;
    manager.trusts_only(&root).await;
    is_refused().await;
    // An overloaded manager accepts connections and does not answer in time.
    let addr = manager.addr();
    shut_down([manager]).await;
    let _silent = manager::listen(&addr).await.unwrap();
    is_refused().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joined_after_the_backup_is_not_told_that_it_was_removed() {
    let lost = TestNode::first_manager().await;
    let removed = TestNode::joined(&lost, Role::Worker).await;
    let archive = lost.swarm.backup(false).await.unwrap();
    let late = TestNode::joined(&lost, Role::Worker).await;
    lost.swarm.shutdown().await;
    let manager = recover(&archive).await.unwrap();
    let id = removed.membership().node;
    let remove = Write::RemoveNode { id, force: true };
    manager.swarm.write(remove).await.unwrap();

    // An agent removes its containers only if it is denied permission.
    for (node, code) in [
        (&late, Code::FailedPrecondition),
        (&removed, Code::PermissionDenied),
    ] {
        let channel = node.membership().connector.channel(&manager.addr()).await;
        let mut client = DispatcherClient::new(channel.unwrap());
        let refusal = client.session(tokio_stream::empty()).await.unwrap_err();
        assert_eq!(refusal.code(), code, "{refusal}");
    }
    late.swarm.note_managers(vec![manager.addr()]);
    let says_why = || late.swarm.info().error.contains("is not in the backup");
    test_support::eventually("the reason in info", says_why).await;
    shut_down([manager, removed, late]).await;
}
