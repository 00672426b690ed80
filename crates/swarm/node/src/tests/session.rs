//! Sessions, queries and events, through any manager.

use super::agent::FakeAgent;
use super::*;
use model::secret_or_config::SecretOrConfigData;
use model::{NodeId, SecretOrConfigKind, SecretOrConfigSpec};
use test_support::expect_within;
use wire::pb::dispatcher::to_agent;

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_is_notified_of_a_role_change() {
    let leader = TestNode::first_manager().await;
    let worker = TestNode::joined(&leader, Role::Worker).await;
    let membership = worker.swarm.membership().borrow().clone().unwrap();
    let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
    let found = leader
        .swarm
        .query(Query::Nodes(Selector::Id(membership.node.clone())));
    let node = found.await.unwrap().nodes[0].node.clone();
    let mut spec = node.spec.clone();
    spec.role = Role::Manager;
    let write = Write::UpdateNode {
        id: node.id.clone(),
        version: node.meta.version,
        spec,
    };
    leader.swarm.write(write).await.unwrap();
    loop {
        if let to_agent::Message::RoleChanged(changed) = agent.next().await {
            let role = wire::dispatcher::read_role(changed.role).unwrap();
            assert_eq!(role, Role::Manager);
            break;
        }
    }
    for node in [worker, leader] {
        node.swarm.shutdown().await;
    }
}

async fn secret_or_config(node: &TestNode, kind: SecretOrConfigKind, name: &str) {
    let spec = SecretOrConfigSpec {
        name: name.into(),
        data: SecretOrConfigData(b"hunter2".as_slice().into()),
        ..SecretOrConfigSpec::default()
    };
    let spec = Arc::new(spec);
    let written = node
        .swarm
        .write(Write::CreateSecretOrConfig { kind, spec })
        .await;
    assert!(
        matches!(written, Ok(Written::SecretOrConfig(_))),
        "{written:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn any_manager_hides_secret_data_and_serves_plans_and_events() {
    let leader = TestNode::first_manager().await;
    let follower = TestNode::joined(&leader, Role::Manager).await;
    secret_or_config(&follower, SecretOrConfigKind::Secret, "key").await;
    secret_or_config(&follower, SecretOrConfigKind::Config, "conf").await;
    for node in [&leader, &follower] {
        let bytes = |kind| async move {
            let query = Query::SecretsAndConfigs(kind, Selector::All);
            let found = node.swarm.query(query).await.unwrap().secrets_and_configs;
            found
                .iter()
                .map(|p| p.spec.data.0.to_vec())
                .collect::<Vec<_>>()
        };
        assert_eq!(bytes(SecretOrConfigKind::Secret).await, [b""]);
        assert_eq!(bytes(SecretOrConfigKind::Config).await, [b"hunter2"]);
        let by_name = Selector::Reference("KEY".into());
        let found = node.swarm.query(Query::SecretsAndConfigs(
            SecretOrConfigKind::Secret,
            by_name,
        ));
        assert_eq!(found.await.unwrap().secrets_and_configs[0].spec.name, "key");

        let create = Write::CreateService(Arc::new(service("planned", 2)));
        let plan = node
            .swarm
            .query(Query::Plan(model::Actor::root().into(), Box::new(create)));
        let plan = plan.await.unwrap().plan.unwrap();
        assert_eq!(
            (plan.unplaced.len(), plan.start.len()),
            (2, 0),
            "no node is ready"
        );
        assert!(
            plan.unplaced[0].reason.starts_with("no suitable node"),
            "{plan:?}"
        );
    }
    assert!(
        leader.service_names().await.is_empty(),
        "a plan creates nothing"
    );

    let id = leader.create_service("web").await;
    follower.service_names().await;
    let indexes = |node: &TestNode| {
        let manager = node.swarm.manager().unwrap();
        let mut reader = manager.events_from(1).unwrap();
        let ready = reader.take_ready();
        ready
            .iter()
            .map(|batch| (batch.index, batch.events.len()))
            .collect::<Vec<_>>()
    };
    let last = |node: &TestNode| {
        let manager = node.swarm.manager().unwrap();
        manager.local(|view| view.service(&id).map(|service| service.meta.version))
    };
    let created = eventually_some("the follower has it", async || last(&follower)).await;
    assert_eq!(last(&leader), Some(created));
    let (of_leader, of_follower) = (indexes(&leader), indexes(&follower));
    let common = |all: &[(u64, usize)]| {
        all.iter()
            .filter(|(index, _)| *index <= created)
            .copied()
            .collect::<Vec<_>>()
    };
    assert_eq!(common(&of_leader), common(&of_follower));
    // After a daemon restart, the log is replayed.
    let follower = follower.restarted().await;
    let again = || async { (last(&follower) == Some(created)).then(|| indexes(&follower)) };
    let again = eventually_some("the log is applied again", again).await;
    assert_eq!(common(&again), common(&of_leader));
    for node in [follower, leader] {
        node.swarm.shutdown().await;
    }
}

/// The leader no longer receives from its followers, but they still receive from it. They would forward requests to it
/// forever unless it reports the lost quorum.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_quorum_is_reported_within_seconds() {
    let first = TestNode::first_manager().await;
    let mut nodes = vec![first];
    for _ in 0..2 {
        let next = TestNode::joined(&nodes[0], Role::Manager).await;
        nodes.push(next);
    }
    let at = eventually_some("a leader", async || nodes.iter().position(TestNode::leads)).await;
    let survivor = nodes.remove(at);
    for node in nodes {
        node.swarm.shutdown().await;
    }
    let started = tokio::time::Instant::now();
    let write = Write::CreateService(Arc::new(service("web", 1)));
    let error = survivor.swarm.write(write).await.unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("The swarm does not have a leader."),
        "{error}"
    );
    let took = started.elapsed();
    expect_within("the refusal", took, Duration::from_secs(10));
    let query = Query::Nodes(Selector::Id(NodeId::from("x")));
    assert!(survivor.swarm.query(query).await.is_err());
    survivor.swarm.shutdown().await;
}

/// The stalled connections stand for the agents of a large swarm, which all come back at once.
#[tokio::test(flavor = "multi_thread")]
async fn managers_reach_each_other_while_other_handshakes_queue_up() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let first = TestNode::first_manager().await;
    let second = TestNode::joined(&first, Role::Manager).await;
    let stall = |addr: String| async move {
        let mut tcp = tokio::net::TcpStream::connect(addr).await?;
        // The first byte of a client hello.
        tcp.write_all(&[0x16]).await?;
        Ok::<_, std::io::Error>(tcp)
    };
    let mut stalled = tokio::task::JoinSet::new();
    for _ in 0..200 {
        let addr = first.addr();
        let mut tcp = stall(addr.clone()).await.unwrap();
        stalled.spawn(async move {
            loop {
                let _ = tcp.read_to_end(&mut Vec::new()).await;
                let Ok(next) = stall(addr.clone()).await else {
                    return;
                };
                tcp = next;
            }
        });
    }
    let second = second.restarted().await;
    eventually_some("a query is answered", async || {
        second.swarm.query(Query::Cluster).await.ok()
    })
    .await;
    stalled.shutdown().await;
    for node in [first, second] {
        node.swarm.shutdown().await;
    }
}
