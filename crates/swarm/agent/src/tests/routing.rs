//! Updates of routes reach the executor, and the router's status reaches leaders that know it.

use super::dispatcher::{Manager, Session, SessionResponse};
use super::fakes::Node;
use model::routing::{RouterStatus, RoutingUpdate};
use test_support::in_time;
use wire::pb::dispatcher::to_agent::Message as ToAgent;
use wire::pb::dispatcher::to_manager::Message as ToManager;
use wire::pb::routing as pb;

fn update(index: u64) -> RoutingUpdate {
    RoutingUpdate {
        index,
        complete: true,
        ..RoutingUpdate::default()
    }
}

async fn status(session: &mut Session) -> RouterStatus {
    match in_time("a status", session.next_message()).await {
        ToManager::RouterStatus(status) => status.try_into().unwrap(),
        other => panic!("not a status: {other:?}"),
    }
}

#[tokio::test]
async fn each_session_gets_the_status_from_its_first_update_on() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    for index in [1, 2] {
        let (mut session, _) = manager.session().await;
        node.host.router.send_modify(|it| it.failing = true);
        let part = pb::RoutingUpdate {
            continues: true,
            ..Default::default()
        };
        session.send(ToAgent::Routing(part)).await;
        for _ in 0..3 {
            let next = in_time("a message", session.inbound.message()).await;
            let next = next.unwrap().unwrap().message;
            assert!(matches!(next, Some(ToManager::Heartbeat(_))), "{next:?}");
        }
        session
            .send(ToAgent::Routing((&update(index)).into()))
            .await;
        assert!(status(&mut session).await.failing);
        node.host.router.send_modify(|it| it.index = index);
        assert_eq!(status(&mut session).await.index, index);
    }
    assert_eq!(*node.host.routed.lock().unwrap(), [update(1), update(2)]);
}
