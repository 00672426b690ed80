//! The format of the log, which all managers have to read.

use super::*;
use model::feature::Release;
use wire::log::formats;
use wire::pb::membership::JoinRequest;
use wire::pb::membership::membership_client::MembershipClient;

fn format(node: &TestNode) -> u32 {
    let manager = node.swarm.manager();
    manager.map_or(0, |manager| manager.local(|view| view.format()))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_format_is_raised_and_older_managers_cannot_join() {
    let first_manager = TestNode::first_manager().await;
    let second = TestNode::joined(&first_manager, Role::Manager).await;
    for node in [&first_manager, &second] {
        let newest = async || (format(node) == formats::NEWEST).then_some(());
        eventually_some("the newest format", newest).await;
    }

    let membership = second.swarm.membership().borrow().clone().unwrap();
    let channel = membership
        .connector
        .channel(&first_manager.addr())
        .await
        .unwrap();
    let request = JoinRequest {
        node: second.swarm.info().node.unwrap().as_str().into(),
        raft_id: 7,
        addr: "127.0.0.1:1".into(),
        reads: Release::V0_6.format(),
        ..JoinRequest::default()
    };
    let refused = MembershipClient::new(channel).join(request).await;
    let text = refused.unwrap_err().message().to_owned();
    assert!(text.contains("cannot share a swarm with"), "{text}");
    assert_eq!(first_manager.swarm.info().managers.len(), 2);
    for node in [second, first_manager] {
        node.swarm.shutdown().await;
    }
}

async fn reaches(node: &TestNode, wanted: u32) {
    let has_it = async || (format(node) == wanted).then_some(());
    eventually_some("the format", has_it).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_held_manager_keeps_the_format_until_its_hold_ends() {
    let held = TestNode::held().await;
    held.swarm.init(loopback()).await.unwrap();
    reaches(&held, Release::OLDEST_HOLD.format()).await;
    let second = TestNode::joined(&held, Role::Manager).await;
    let third = TestNode::joined(&held, Role::Manager).await;
    // The others elect a leader, which must not take the absence for the end of the hold.
    held.swarm.shutdown().await;
    let has_leader = async || (second.leads() || third.leads()).then_some(());
    eventually_some("another leader", has_leader).await;
    let leader = if second.leads() { &second } else { &third };
    leader.create_service("web").await;
    assert_eq!(format(leader), Release::OLDEST_HOLD.format());

    let first = held.restarted().await;
    for node in [&first, &second, &third] {
        reaches(node, formats::NEWEST).await;
    }
    let late = TestNode::held().await;
    let refusal = late.swarm.join(leader.join_request(Role::Manager)).await;
    let refusal = refusal.unwrap_err().to_string();
    assert!(refusal.contains("remove hold-version"), "{refusal}");
    for node in [&late, &first, &second, &third] {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_host_restores_only_a_state_that_its_release_reads_and_keeps_its_format() {
    let lost = TestNode::held().await;
    lost.swarm.init(loopback()).await.unwrap();
    reaches(&lost, Release::OLDEST_HOLD.format()).await;
    let older = lost.swarm.backup(false).await.unwrap();
    let lost = lost.restarted().await;
    reaches(&lost, formats::NEWEST).await;
    let newer = lost.swarm.backup(false).await.unwrap();
    lost.swarm.shutdown().await;

    let refusal = restore::recover_on(TestNode::held().await, &newer).await;
    let refusal = refusal.err().unwrap().to_string();
    assert!(refusal.contains("held at version 0.7.0"), "{refusal}");
    let restored = restore::recover_on(TestNode::held().await, &older)
        .await
        .unwrap();
    restored.create_service("web").await;
    assert_eq!(format(&restored), Release::OLDEST_HOLD.format());
    restored.swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_below_the_floor_is_refused_by_name_and_nothing_is_written() {
    use wire::pb::dispatcher::{self as pb, dispatcher_client::DispatcherClient, to_manager};
    let leader = TestNode::first_manager().await;
    let worker = TestNode::joined(&leader, Role::Worker).await;
    let (me, addr) = (worker.membership(), leader.addr());
    let description = model::NodeDescription {
        hostname: "old".into(),
        engine_version: "0.6.0".into(),
        features: Release::V0_6.features(),
        ..Default::default()
    };
    let message = Some(to_manager::Message::Hello(pb::Hello {
        description: Some((&description).into()),
        ..Default::default()
    }));
    let mut client = DispatcherClient::new(me.connector.channel(&addr).await.unwrap());
    let hello = tokio_stream::iter([pb::ToManager { message }]);
    let refusal = client.session(hello).await.unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::FailedPrecondition);
    let named = "node old runs starling 0.6.0";
    assert!(refusal.message().contains(named), "{refusal}");
    let manager = leader.swarm.manager().unwrap();
    assert!(manager.local(|view| view.node(&me.node).unwrap().description.is_none()));

    let request = wire::pb::ca::IssueRequest {
        token: leader.join_request(Role::Worker).token,
        ..Default::default()
    };
    let channel = me.connector.channel(&addr).await.unwrap();
    let mut ca = wire::pb::ca::ca_client::CaClient::new(channel);
    let root = ca.root(wire::pb::ca::RootRequest {}).await.unwrap();
    assert_eq!(root.into_inner().newest_format, formats::NEWEST);
    let refusal = ca.issue(request).await.unwrap_err();
    assert!(
        refusal.message().contains("node 127.0.0.1 runs"),
        "{refusal}"
    );
    assert_eq!(manager.local(|view| view.nodes().len()), 2);

    let found = leader.swarm.query(Query::Diagnosis).await.unwrap();
    let findings = found.diagnosis.unwrap().findings;
    assert!(
        findings.iter().any(|it| it.problem.contains(named)),
        "{findings:?}"
    );
    for node in [worker, leader] {
        node.swarm.shutdown().await;
    }
}
