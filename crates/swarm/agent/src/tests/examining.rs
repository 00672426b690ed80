//! The leader requests probes of the paths to other nodes.

use super::dispatcher::{Manager, SessionResponse};
use super::fakes::Node;
use model::doctor::Examination;
use test_support::in_time;
use wire::pb::dispatcher::Examine;
use wire::pb::dispatcher::to_agent::Message as ToAgent;
use wire::pb::dispatcher::to_manager::Message as ToManager;

#[tokio::test]
async fn probe_responses_carry_the_request_number() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let (mut session, _) = manager.session().await;
    // An invalid request is skipped and does not close the session.
    session.send(ToAgent::Examine(Examine::default())).await;
    let examination = Examination {
        former_keys: Vec::new(),
        number: 7,
        place: 0,
        hosts: vec!["10.0.0.1".parse().unwrap()],
        data_port: 4789,
        encrypted: false,
        connect: Vec::new(),
    };
    let examine = ToAgent::Examine((&examination).into());
    session.send(examine).await;
    let answer = loop {
        let message = in_time("an answer", session.inbound.message()).await;
        match message.unwrap().unwrap().message.unwrap() {
            ToManager::Examined(examined) => break examined,
            _ => continue,
        }
    };
    assert_eq!((answer.number, answer.resolvers), (7, 1));
}
