//! Three managers.

use super::agent::FakeAgent;
use super::*;
use crate::swarm::LocalState;
use model::NodeState;
use model::control::ControlError;

async fn three_managers() -> Vec<TestNode> {
    let first = TestNode::first_manager().await;
    let second = TestNode::joined(&first, Role::Manager).await;
    // Join through a follower.
    let third = TestNode::joined(&second, Role::Manager).await;
    vec![first, second, third]
}

async fn leader(nodes: &[TestNode]) -> usize {
    eventually_some("a leader", async || nodes.iter().position(TestNode::leads)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn any_manager_serves_requests_and_writes_survive_the_leader() {
    let mut nodes = three_managers().await;
    for (at, node) in nodes.iter().enumerate() {
        node.create_service(&format!("before-{at}")).await;
    }
    for node in &nodes {
        assert_eq!(
            node.service_names().await,
            ["before-0", "before-1", "before-2"]
        );
        assert_eq!(node.swarm.info().manager_count, 3);
    }
    let statuses = nodes[2]
        .swarm
        .query(Query::Nodes(Selector::All))
        .await
        .unwrap()
        .nodes;
    assert_eq!(statuses.iter().filter(|n| n.reachable).count(), 3);
    assert_eq!(statuses.iter().filter(|n| n.leader).count(), 1);

    let dead = nodes.remove(leader(&nodes).await);
    dead.swarm.shutdown().await;
    // Call immediately: the call waits for the new leader.
    nodes[0].create_service("after-0").await;
    nodes[1].create_service("after-1").await;
    for node in &nodes {
        let names = ["after-0", "after-1", "before-0", "before-1", "before-2"];
        assert_eq!(node.service_names().await, names);
    }
    let back = dead.restarted().await;
    assert_eq!(back.service_names().await.len(), 5);
    nodes.push(back);
    for node in nodes {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_are_forwarded_together_get_their_own_answers() {
    let nodes = three_managers().await;
    let follower = &nodes[(leader(&nodes).await + 1) % nodes.len()];
    // A refusal waits for the read barrier, so the answers are not in the order of the writes.
    let write = |at: usize| async move {
        let name = format!("s{at}");
        if at.is_multiple_of(3) {
            let remove = Write::RemoveService(name.as_str().into());
            let missing = ControlError::NotFound(format!("service {name} not found"));
            assert_eq!(follower.swarm.write(remove).await, Err(missing));
            return None;
        }
        let create = Write::CreateService(Arc::new(service(&name, 0)));
        Some((name, follower.swarm.write(create).await.unwrap()))
    };
    let written = futures_util::future::join_all((0..60).map(write)).await;
    let found = follower.swarm.query(Query::Services(Selector::All)).await;
    let services = found.unwrap().services;
    assert_eq!(services.len(), 40);
    for (name, written) in written.into_iter().flatten() {
        let service = services.iter().find(|it| it.spec.name == name).unwrap();
        assert_eq!(written, Written::Service(service.id.clone()));
    }
    for node in nodes {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_in_flight_when_the_leader_fails_are_applied_once() {
    let mut nodes = three_managers().await;
    let dead = nodes.remove(leader(&nodes).await);
    let writer = nodes[0].swarm.clone();
    let writing = tokio::spawn(async move {
        for at in 0..40 {
            let spec = Arc::new(service(&format!("s{at:02}"), 0));
            // A name conflict would mean that an earlier attempt of this request was also applied.
            writer.write(Write::CreateService(spec)).await.unwrap();
        }
    });
    tokio::time::sleep(Duration::from_millis(100)).await;
    dead.swarm.shutdown().await;
    writing.await.unwrap();
    let expected: Vec<_> = (0..40).map(|at| format!("s{at:02}")).collect();
    assert_eq!(nodes[1].service_names().await, expected);
    for node in nodes {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_continues_after_a_manager_leaves() {
    let mut nodes = three_managers().await;
    let error = nodes[0].swarm.leave(false).await.unwrap_err().to_string();
    assert!(
        error.contains("Doing so may lose the consensus of your cluster."),
        "{error}"
    );
    let gone = nodes.remove(leader(&nodes).await);
    let id = gone.swarm.info().node.unwrap();
    gone.swarm.leave(true).await.unwrap();
    assert_eq!(gone.swarm.info().state, LocalState::Inactive);
    nodes[0].create_service("after").await;
    let count = || async {
        let found = nodes[1]
            .swarm
            .query(Query::Nodes(Selector::All))
            .await
            .unwrap();
        let managers = found
            .nodes
            .iter()
            .filter(|n| n.node.manager.is_some())
            .count();
        (managers == 2).then_some(())
    };
    eventually_some("two managers", count).await;
    // The node is no longer a manager, so it can be removed.
    let write = Write::RemoveNode { id, force: true };
    nodes[0].swarm.write(write).await.unwrap();
    for node in nodes {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_is_down_can_be_removed_by_force() {
    let mut nodes = three_managers().await;
    let gone = nodes.remove(leader(&nodes).await);
    let id = gone.swarm.info().node.unwrap();
    gone.swarm.shutdown().await;
    let remove = || async {
        let write = Write::RemoveNode {
            id: id.clone(),
            force: true,
        };
        // The new leader waits for the node to come back before marking it down.
        nodes[0].swarm.write(write).await.ok()
    };
    eventually_some("the node is removed", remove).await;
    let found = nodes[1].swarm.query(Query::Nodes(Selector::All)).await;
    let left = found.unwrap().nodes;
    assert!(
        left.iter()
            .all(|n| n.node.id != id && n.node.manager.is_some())
    );
    assert_eq!(left.len(), 2);
    nodes[1].create_service("after").await;
    for node in nodes {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_the_group_cannot_be_removed_as_nodes() {
    let nodes = three_managers().await;
    let id = nodes[1].swarm.info().node.unwrap();
    let write = Write::RemoveNode {
        id: id.clone(),
        force: true,
    };
    let error = nodes[2].swarm.write(write).await.unwrap_err();
    let expected = "is a cluster manager and is a member of the raft cluster".to_owned();
    assert!(
        matches!(&error, ControlError::FailedPrecondition(text) if text.contains(&expected)),
        "{error}"
    );
    for node in nodes {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn agents_find_the_new_leader() {
    let mut nodes = three_managers().await;
    let worker = TestNode::joined(&nodes[1], Role::Worker).await;
    let membership = worker.swarm.membership().borrow().clone().unwrap();
    assert_eq!(membership.managers.len(), 3);
    let follower = (leader(&nodes).await + 1) % 3;
    let agent = FakeAgent::open(&membership.connector, &nodes[follower].addr()).await;
    let ready = |node: &TestNode| {
        let manager = node.swarm.manager().unwrap();
        let id = membership.node.clone();
        manager.local(|view| {
            view.node(&id)
                .is_some_and(|n| n.status.state == NodeState::Ready)
        })
    };
    eventually_some("ready", async || nodes.iter().all(ready).then_some(())).await;
    let dead = nodes.remove(leader(&nodes).await);
    dead.swarm.shutdown().await;
    drop(agent);
    let mut agent = FakeAgent::open(&membership.connector, &nodes[0].addr()).await;
    nodes[0].create_service("web").await;
    while agent.tasks.len() < 2 {
        agent.next().await;
    }
    for node in nodes {
        node.swarm.shutdown().await;
    }
    worker.swarm.shutdown().await;
}
