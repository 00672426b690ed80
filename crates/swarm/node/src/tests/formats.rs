//! The format of the log, which all managers have to read.

use super::*;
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

    // A 0.1.0 manager does not report which formats it reads.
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
        ..JoinRequest::default()
    };
    let refused = MembershipClient::new(channel).join(request).await;
    let text = refused.unwrap_err().message().to_owned();
    assert!(
        text.contains("install the version of the other managers"),
        "{text}"
    );
    assert_eq!(first_manager.swarm.info().managers.len(), 2);
    for node in [second, first_manager] {
        node.swarm.shutdown().await;
    }
}
