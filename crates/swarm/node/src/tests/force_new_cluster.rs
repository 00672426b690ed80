//! `swarm init --force-new-cluster`: recovery from a lost quorum.

use super::*;
use crate::swarm::{LocalState, Recover, SwarmError};
use model::{Node, NodeId};

async fn node(manager: &TestNode, id: &NodeId) -> Arc<Node> {
    let selector = Selector::Id(id.clone());
    let found = manager.swarm.query(Query::Nodes(selector)).await.unwrap();
    Arc::clone(&found.nodes[0].node)
}

async fn refusal(node: &TestNode) -> String {
    match node.swarm.force_new_cluster(Recover::default()).await {
        Err(SwarmError::Refused(text)) => text,
        other => panic!("it was not refused: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_keeps_the_state_and_demotes_the_other_managers() {
    let first_manager = TestNode::first_manager().await;
    let second = TestNode::joined(&first_manager, Role::Manager).await;
    let third = TestNode::joined(&first_manager, Role::Manager).await;
    first_manager.create_service("before").await;
    let cluster = first_manager.swarm.info().cluster.unwrap();
    let me = first_manager.swarm.info().node.unwrap();
    let lost = [&second, &third].map(|node| node.swarm.info().node.unwrap());
    second.swarm.shutdown().await;
    third.swarm.shutdown().await;

    let alone = first_manager
        .swarm
        .force_new_cluster(Recover::default())
        .await;
    assert_eq!(alone, Ok(me.clone()));
    assert_eq!(first_manager.service_names().await, ["before"]);
    first_manager.create_service("after").await;
    let now = first_manager.swarm.info();
    assert_eq!((now.state, now.manager_count), (LocalState::Active, 1));
    let now = now.cluster.unwrap();
    assert_eq!(
        (&now.id, &now.ca, &now.worker_token, &now.manager_token),
        (
            &cluster.id,
            &cluster.ca,
            &cluster.worker_token,
            &cluster.manager_token
        )
    );
    for id in &lost {
        let node = node(&first_manager, id).await;
        assert_eq!((node.spec.role, node.role), (Role::Worker, Role::Worker));
    }
    // Add a new manager and restart. The lost managers no longer count.
    let fourth = TestNode::joined(&first_manager, Role::Manager).await;
    let first_manager = first_manager.restarted().await;
    first_manager.create_service("two").await;
    assert_eq!(fourth.service_names().await, ["after", "before", "two"]);

    // These two are a majority of the old group. They learn that it no longer exists.
    let back = [second.restarted().await, third.restarted().await];
    for (node, id) in back.iter().zip(&lost) {
        eventually_some("a worker", async || {
            let info = node.swarm.info();
            (info.state == LocalState::Active && info.role == Some(Role::Worker)).then_some(())
        })
        .await;
        assert_eq!(node.swarm.info().node.as_ref(), Some(id));
    }
    assert_eq!(
        first_manager.service_names().await,
        ["after", "before", "two"]
    );
    for node in back.into_iter().chain([first_manager, fourth]) {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_manager_becomes_a_worker_of_a_leader_that_only_its_agent_knows() {
    let first_manager = TestNode::first_manager().await;
    let lost = TestNode::joined(&first_manager, Role::Manager).await;
    lost.create_service("web").await;
    lost.swarm.shutdown().await;
    let elsewhere = Recover {
        listen: Some(LOOPBACK),
        advertise: Some(LOOPBACK),
    };
    let alone = first_manager.swarm.force_new_cluster(elsewhere).await;
    alone.unwrap();

    let lost = lost.restarted().await;
    lost.swarm.note_leader(Some(first_manager.addr()));
    promotion::deliver_role(&first_manager, &lost, Role::Worker).await;
    assert_eq!(lost.membership().managers[0], first_manager.addr());
    for node in [lost, first_manager] {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_is_refused_while_there_is_a_quorum() {
    let outside = TestNode::new().await;
    assert_eq!(refusal(&outside).await, "This node is not part of a swarm");
    let first_manager = TestNode::first_manager().await;
    let worker = TestNode::joined(&first_manager, Role::Worker).await;
    let text = refusal(&worker).await;
    assert!(text.contains("this node is a worker"), "{text}");
    let second = TestNode::joined(&first_manager, Role::Manager).await;
    for node in [&first_manager, &second] {
        let text = refusal(node).await;
        assert!(text.contains("the swarm has a leader"), "{text}");
    }
    // Nothing was touched.
    second.create_service("web").await;
    assert_eq!(first_manager.service_names().await, ["web"]);
    assert_eq!(first_manager.swarm.info().manager_count, 2);
    for node in [worker, second, first_manager] {
        node.swarm.shutdown().await;
    }
}

/// Covers a host whose address changed, and data that was copied from another host.
#[tokio::test(flavor = "multi_thread")]
async fn the_only_manager_can_force_a_new_cluster_at_another_address() {
    let first_manager = TestNode::first_manager().await;
    first_manager.create_service("web").await;
    let before = first_manager.addr();
    let request = Recover {
        listen: Some(LOOPBACK),
        advertise: Some(LOOPBACK),
    };
    first_manager
        .swarm
        .force_new_cluster(request)
        .await
        .unwrap();
    assert_ne!(first_manager.addr(), before);
    assert_eq!(first_manager.service_names().await, ["web"]);
    let worker = TestNode::joined(&first_manager, Role::Worker).await;
    for node in [worker, first_manager] {
        node.swarm.shutdown().await;
    }
}
