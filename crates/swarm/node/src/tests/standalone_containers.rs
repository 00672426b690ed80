//! Addresses of standalone containers.

use super::*;
use manager::StandaloneContainerClient;
use model::network::OVERLAY;
use model::{Driver, NetworkId, NetworkSpec};

async fn network(leader: &TestNode, name: &str, attachable: bool) -> NetworkId {
    let driver = Driver {
        name: OVERLAY.into(),
        ..Driver::default()
    };
    let spec = Arc::new(NetworkSpec {
        name: name.into(),
        driver,
        attachable,
        ..NetworkSpec::default()
    });
    // A new cluster raises its format shortly after it starts.
    let create = async || {
        leader
            .swarm
            .write(Write::CreateNetwork(spec.clone()))
            .await
            .ok()
    };
    match eventually_some("a network", create).await {
        Written::Network(id) => id,
        other => panic!("no id: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_keeps_its_address_until_it_leaves_or_its_node_is_removed() {
    let leader = TestNode::first_manager().await;
    let worker = TestNode::joined(&leader, Role::Worker).await;
    let (open, closed) = (
        network(&leader, "open", true).await,
        network(&leader, "closed", false).await,
    );
    let client = async |node: &TestNode| {
        StandaloneContainerClient::connect(&node.membership().connector, &leader.addr())
            .await
            .unwrap()
    };
    let join = async |node, network, container: &str, requested: &[IpAddr]| {
        let standalone_container = client(node)
            .await
            .join(network, container, &[], requested)
            .await;
        standalone_container
            .map(|standalone_container| standalone_container.addresses[0].addr())
            .map_err(|error| error.to_string())
    };
    let (a, b) = ("a".repeat(64), "b".repeat(64));
    let subnet = client(&worker)
        .await
        .find("open")
        .await
        .unwrap()
        .subnets
        .remove(0);
    let first = join(&worker, &open, &a, &[]).await.unwrap();
    assert_eq!(join(&worker, &open, &a, &[]).await, Ok(first));
    // This node cannot release another node's address.
    client(&leader).await.leave(&open, &a).await.unwrap();
    for (network, container, requested, expected) in [
        (&closed, b.as_str(), vec![], "not manually attachable"),
        (&open, &a, vec![], "another node"),
        (&open, "task", vec![], "invalid container ID"),
        (&open, &b, vec![first], "already in use"),
        (&open, &b, vec![subnet.gateway], "already in use"),
        (&open, &b, vec![subnet.net.broadcast()], "no subnet"),
    ] {
        let refusal = join(&leader, network, container, &requested)
            .await
            .unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
    let id = worker.membership().node;
    leader
        .swarm
        .write(Write::RemoveNode { id, force: true })
        .await
        .unwrap();
    assert_eq!(join(&leader, &open, &b, &[first]).await, Ok(first));
    client(&leader).await.leave(&open, &b).await.unwrap();
    assert_eq!(join(&leader, &open, &a, &[first]).await, Ok(first));
    for node in [&leader, &worker] {
        node.swarm.shutdown().await;
    }
}
