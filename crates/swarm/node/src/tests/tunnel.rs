//! Tunnels to nodes, over real TLS.

use super::agent::FakeAgent;
use super::*;
use manager::connect_with;
use manager::tunnel::{Side, call};
use model::control::ControlError;
use pki::tls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tonic::Code;
use wire::pb::dispatcher::to_agent;

async fn ticket(agent: &mut FakeAgent) -> u64 {
    loop {
        if let to_agent::Message::OpenTunnel(open) = agent.next().await {
            return open.ticket;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tunnel_supports_half_close_and_only_its_target_may_answer() {
    let leader = TestNode::first_manager().await;
    let worker = TestNode::joined(&leader, Role::Worker).await;
    let (me, addr) = (worker.membership(), leader.addr());
    let mut agent = FakeAgent::open(&me.connector, &addr).await;
    let manager = leader.membership().connector;
    let mut open = async || {
        let answer = async {
            let ticket = ticket(&mut agent).await;
            assert!(manager.answer_tunnel(&addr, ticket).await.is_err());
            let tunnel = me.connector.answer_tunnel(&addr, ticket).await.unwrap();
            assert!(me.connector.answer_tunnel(&addr, ticket).await.is_err());
            tunnel
        };
        // Open the tunnel through the leader, as a follower does.
        let asked = call(
            manager.bulk_channel(&addr).await.unwrap(),
            Side::Open(&me.node),
        );
        let (near, far) = tokio::join!(asked, answer);
        (near.unwrap(), far)
    };
    let ((mut near, mut far), (gone, mut left)) = (open().await, open().await);
    // More than all flow control windows on the path can hold.
    let sent: Vec<u8> = (0..3u32 << 20).map(|at| (at % 251) as u8).collect();
    tokio::spawn(async move {
        let mut all = Vec::new();
        far.read_to_end(&mut all).await.unwrap();
        far.write_all(&all).await.unwrap();
    });
    let talk = async {
        near.write_all(&sent).await.unwrap();
        near.shutdown().await.unwrap();
        let mut back = Vec::new();
        near.read_to_end(&mut back).await.unwrap();
        assert!(back == sent, "{} bytes came back", back.len());
        drop(gone);
        while left.write_all(&sent).await.is_ok() {}
    };
    timeout(DEADLINE, talk).await.unwrap();
    for node in [leader, worker] {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tunnels_are_refused_to_non_managers() {
    let leader = TestNode::first_manager().await;
    let worker = TestNode::joined(&leader, Role::Worker).await;
    let (me, addr) = (worker.membership(), leader.addr());
    let root = leader.swarm.info().cluster.unwrap().ca.cert_pem.clone();
    let stranger = connect_with(&addr, tls::anonymous(&root).unwrap()).await;
    for (channel, code) in [
        (
            me.connector.bulk_channel(&addr).await,
            Code::PermissionDenied,
        ),
        (stranger, Code::Unauthenticated),
    ] {
        let refusal = call(channel.unwrap(), Side::Open(&leader.membership().node)).await;
        assert_eq!(refusal.unwrap_err().code(), code);
    }
    let refusal = worker.swarm.tunnel(&me.node).await.unwrap_err();
    assert!(matches!(refusal, ControlError::NotManager(_)), "{refusal}");
    for node in [leader, worker] {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_node_with_a_monitor_task_reaches_the_monitors_api() {
    let leader = TestNode::first_manager().await;
    let (api, mut served) = tokio::sync::mpsc::channel(1);
    leader.swarm.manager().unwrap().serve_monitors(api);
    let worker = TestNode::joined(&leader, Role::Worker).await;
    let (me, addr) = (worker.membership(), leader.addr());
    let root = leader.swarm.info().cluster.unwrap().ca.cert_pem.clone();
    let stranger = connect_with(&addr, tls::anonymous(&root).unwrap()).await;
    let member = me.connector.bulk_channel(&addr).await;
    for (channel, code) in [
        (member, Code::PermissionDenied),
        (stranger, Code::Unauthenticated),
    ] {
        let refusal = call(channel.unwrap(), Side::Monitor).await;
        assert_eq!(refusal.unwrap_err().code(), code);
    }
    assert!(served.try_recv().is_err());
    for node in [leader, worker] {
        node.swarm.shutdown().await;
    }
}
