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
async fn one_manager_goes_on_with_everything_and_the_others_come_back_as_workers() {
    let founder = TestNode::founder().await;
    let second = TestNode::joined(&founder, Role::Manager).await;
    let third = TestNode::joined(&founder, Role::Manager).await;
    founder.create("before").await;
    let cluster = founder.swarm.info().cluster.unwrap();
    let me = founder.swarm.info().node.unwrap();
    let lost = [&second, &third].map(|node| node.swarm.info().node.unwrap());
    second.swarm.shutdown().await;
    third.swarm.shutdown().await;

    let alone = founder.swarm.force_new_cluster(Recover::default()).await;
    assert_eq!(alone, Ok(me.clone()));
    assert_eq!(founder.names().await, ["before"]);
    founder.create("after").await;
    let now = founder.swarm.info();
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
        let node = node(&founder, id).await;
        assert_eq!((node.spec.role, node.role), (Role::Worker, Role::Worker));
    }
    // Add a new manager and restart. The lost managers no longer count.
    let fourth = TestNode::joined(&founder, Role::Manager).await;
    let founder = founder.restarted().await;
    founder.create("two").await;
    assert_eq!(fourth.names().await, ["after", "before", "two"]);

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
    assert_eq!(founder.names().await, ["after", "before", "two"]);
    for node in back.into_iter().chain([founder, fourth]) {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_is_refused_while_there_is_a_quorum() {
    let outside = TestNode::new().await;
    assert_eq!(refusal(&outside).await, "This node is not part of a swarm");
    let founder = TestNode::founder().await;
    let worker = TestNode::joined(&founder, Role::Worker).await;
    let text = refusal(&worker).await;
    assert!(text.contains("this node is a worker"), "{text}");
    let second = TestNode::joined(&founder, Role::Manager).await;
    for node in [&founder, &second] {
        let text = refusal(node).await;
        assert!(text.contains("the swarm has a leader"), "{text}");
    }
    // Nothing was touched.
    second.create("web").await;
    assert_eq!(founder.names().await, ["web"]);
    assert_eq!(founder.swarm.info().manager_count, 2);
    for node in [worker, second, founder] {
        node.swarm.shutdown().await;
    }
}

/// The same host got another address, or its data came from another one.
#[tokio::test(flavor = "multi_thread")]
async fn the_only_manager_can_force_a_new_cluster_at_another_address() {
    let founder = TestNode::founder().await;
    founder.create("web").await;
    let before = founder.addr();
    let request = Recover {
        listen: Some(LOOPBACK),
        advertise: Some(LOOPBACK),
    };
    founder.swarm.force_new_cluster(request).await.unwrap();
    assert_ne!(founder.addr(), before);
    assert_eq!(founder.names().await, ["web"]);
    let worker = TestNode::joined(&founder, Role::Worker).await;
    for node in [worker, founder] {
        node.swarm.shutdown().await;
    }
}
