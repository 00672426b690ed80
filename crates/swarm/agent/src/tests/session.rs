//! Finding the leader and keeping the session.

use super::dispatcher::{Manager, SessionResponse};
use super::fakes::Node;
use crate::Leave;
use std::time::{Duration, Instant};
use test_support::in_time;
use tokio::net::TcpListener;
use wire::pb::dispatcher::to_agent::Message as ToAgent;
use wire::pb::dispatcher::to_manager::Message as ToManager;
use wire::pb::dispatcher::{self as pb, Managers, NotLeader, RoleChanged};

#[tokio::test]
async fn a_session_sends_the_node_description_and_then_heartbeats() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let agent = node.start(&[&manager.addr]).await;
    let (mut session, hello) = manager.session().await;
    assert_eq!(hello.description.unwrap().hostname, "box");
    assert_eq!(hello.last_index, 0);
    let started = Instant::now();
    for _ in 0..5 {
        session.heartbeat().await;
    }
    assert!(started.elapsed() >= Duration::from_millis(100));
    let mut status = agent.status();
    let up = in_time("status", status.wait_for(|status| status.leader.is_some())).await;
    assert_eq!(up.unwrap().leader, Some(manager.addr.clone()));
}

#[tokio::test]
async fn the_agent_asks_once_for_all_facts_after_a_change_that_it_cannot_decode() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let agent = Node::default().start(&[&manager.addr]).await;
    let facts = |chunks| {
        let end = Some(pb::BatchesEnd {
            index: 2,
            ..Default::default()
        });
        ToAgent::FactBatches(pb::FactBatches { chunks, end })
    };
    let (first, _) = manager.session().await;
    first.send(facts(Vec::new())).await;
    first.send(facts(vec!["damaged".into()])).await;
    let (second, hello) = manager.session().await;
    assert_eq!(hello.held_facts, Some(pb::HeldFacts::default()));
    for _ in 0..2 {
        second.send(facts(vec!["damaged".into()])).await;
    }
    let addrs = vec![manager.addr.clone(); 3];
    second.send(ToAgent::Managers(Managers { addrs })).await;
    let mut status = agent.status();
    let read = status.wait_for(|it| it.managers.len() == 3);
    in_time("the session goes on", read).await.unwrap();
}

#[tokio::test]
async fn the_agent_never_returns_to_a_lower_epoch() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let agent = Node::default().start(&[&manager.addr]).await;
    manager.session_in(7).await.0.heartbeat().await;
    // This session stays open, so there is a next one only if the agent refuses it.
    let (_outdated, hello) = manager.session_in(6).await;
    assert_eq!(hello.epoch, 7);
    let (mut session, hello) = manager.session_in(8).await;
    session.heartbeat().await;
    assert_eq!((hello.epoch, agent.status().borrow().epoch), (7, 8));
}

#[tokio::test]
async fn the_agent_waits_for_its_turn_at_another_manager_but_not_at_the_same() {
    let first = Manager::start(SessionResponse::Lead).await;
    let second = Manager::start(SessionResponse::Lead).await;
    let _agent = Node::default().start(&[&first.addr]).await;
    let (mut session, _) = first.session_with(0, Duration::from_secs(3600)).await;
    session.heartbeat().await;
    drop(session);
    // The first attempt to return fails.
    drop(first.hello().await);
    let delay = Duration::from_millis(300);
    let (mut session, _) = first.session_with(0, delay).await;
    session.heartbeat().await;
    let (leader, began) = (second.addr.clone(), Instant::now());
    session.send(ToAgent::NotLeader(NotLeader { leader })).await;
    second.session().await;
    assert!(began.elapsed() >= delay);
}

#[tokio::test]
async fn the_agent_asks_its_last_leader_again_after_its_turn_has_passed() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let _agent = Node::default().start(&[&manager.addr]).await;
    let (session, _) = manager.session().await;
    let pace = pb::Pace {
        reconnect_window: Some(Duration::from_secs(3600).into()),
        ..pb::Pace::default()
    };
    session.send(ToAgent::Pace(pace)).await;
    drop(session);
    let began = Instant::now();
    drop(manager.hello().await);
    manager.session().await;
    assert!(began.elapsed() < Duration::from_secs(60));
}

#[tokio::test]
async fn the_leader_can_shorten_the_wait_for_a_turn() {
    let first = Manager::start(SessionResponse::Lead).await;
    let second = Manager::start(SessionResponse::Lead).await;
    let _agent = Node::default().start(&[&first.addr]).await;
    let (session, hello) = first.session_with(0, Duration::from_secs(3600)).await;
    assert!(hello.follows_pace);
    session.send(ToAgent::Pace(pb::Pace::default())).await;
    let (leader, began) = (second.addr.clone(), Instant::now());
    session.send(ToAgent::NotLeader(NotLeader { leader })).await;
    second.session().await;
    assert!(began.elapsed() < Duration::from_secs(60));
}

#[tokio::test]
async fn in_a_large_swarm_the_agent_asks_one_manager_and_then_the_leader_that_it_names() {
    let first = Manager::start(SessionResponse::Lead).await;
    let leader = Manager::start(SessionResponse::Lead).await;
    let follower = Manager::start(SessionResponse::Redirect(leader.addr.clone())).await;
    let unasked = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let _agent = Node::default().start(&[&first.addr]).await;
    let (session, _) = first.session_with(0, Duration::from_millis(1)).await;
    let other = unasked.local_addr().unwrap().to_string();
    let addrs = vec![follower.addr.clone(), other, leader.addr.clone()];
    session.send(ToAgent::Managers(Managers { addrs })).await;
    session.send(ToAgent::NotLeader(NotLeader::default())).await;
    let (mut session, _) = leader.session().await;
    session.heartbeat().await;
    assert!(unasked.into_std().unwrap().accept().is_err());
}

#[tokio::test]
async fn a_follower_redirects_the_agent() {
    let leader = Manager::start(SessionResponse::Lead).await;
    let follower = Manager::start(SessionResponse::Redirect(leader.addr.clone())).await;
    let node = Node::default();
    let agent = node.start(&[&follower.addr]).await;
    leader.session().await;
    let mut status = agent.status();
    let knows = in_time(
        "managers",
        status.wait_for(|s| s.managers == [leader.addr.clone()]),
    );
    knows.await.unwrap();
}

#[tokio::test]
async fn the_leader_is_found_among_unreachable_managers() {
    // Accepts but never responds, like a partitioned host.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent_addr = silent.local_addr().unwrap().to_string();
    let leader = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node
        .start(&[&silent_addr, "127.0.0.1:1", &leader.addr])
        .await;
    leader.session().await;
}

#[tokio::test]
async fn a_lost_session_is_opened_again_and_a_deposed_leader_names_its_successor() {
    let first = Manager::start(SessionResponse::Lead).await;
    let second = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&first.addr]).await;
    let (session, _) = first.session().await;
    drop(session);
    let (session, _) = first.session().await;
    let leader = second.addr.clone();
    session.send(ToAgent::NotLeader(NotLeader { leader })).await;
    second.session().await;
}

#[tokio::test]
async fn the_agent_learns_of_managers() {
    let first = Manager::start(SessionResponse::Lead).await;
    let second = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let agent = node.start(&[&first.addr]).await;
    let (session, _) = first.session().await;
    let addrs = vec![second.addr.clone()];
    session.send(ToAgent::Managers(Managers { addrs })).await;
    let mut status = agent.status();
    let learned = status.wait_for(|status| status.managers == [second.addr.clone()]);
    in_time("managers", learned).await.unwrap();
    drop(first);
    drop(session);
    second.session().await;
}

#[tokio::test]
async fn a_removed_node_detects_its_removal() {
    let manager = Manager::start(SessionResponse::Refuse).await;
    let node = Node::default();
    let agent = node.start(&[&manager.addr]).await;
    let started = Instant::now();
    let mut status = agent.status();
    let refused = in_time("refusal", status.wait_for(|status| status.refused)).await;
    let error = refused.unwrap().error.clone();
    assert!(error.contains("node1 is not a member"), "{error}");
    // One refusal is not enough: removal is irreversible.
    assert!(
        started.elapsed() >= Duration::from_secs(1),
        "{:?}",
        started.elapsed()
    );
    agent.shutdown().await;
}

#[tokio::test]
async fn a_digest_mismatch_requests_the_complete_set() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let (mut session, _) = manager.session().await;
    session.assign(3, true, &[]).await;
    let wrong = model::assignment::Assignments {
        index: 4,
        complete: false,
        changes: vec![],
        digest: 99,
    };
    session.send(ToAgent::Assignments((&wrong).into())).await;
    let message = session.next_message().await;
    assert!(matches!(message, ToManager::NeedComplete(_)), "{message:?}");
}

#[tokio::test]
async fn the_status_shows_the_assigned_role() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let agent = node.start(&[&manager.addr]).await;
    let mut status = agent.status();
    assert_eq!(status.borrow().role, None);
    let (session, _) = manager.session().await;
    for role in [model::Role::Worker, model::Role::Manager] {
        let knows = status.wait_for(|status| status.role == Some(role));
        in_time("its role", knows).await.unwrap();
        let role = wire::dispatcher::role(model::Role::Manager);
        session
            .send(ToAgent::RoleChanged(RoleChanged { role }))
            .await;
    }
}

#[tokio::test]
async fn a_stopping_daemon_waits_until_its_shutdown_is_committed() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let agent = node.start(&[&manager.addr]).await;
    let (mut session, _) = manager.session().await;
    let mut status = agent.status();
    let up = status.wait_for(|status| status.leader.is_some());
    in_time("status", up).await.unwrap();
    for (reason, expected) in [
        (Leave::Host, pb::Leave::Host),
        (Leave::Daemon, pb::Leave::Daemon),
    ] {
        let leaving = agent.leave(reason);
        let answered = async {
            while session.beat().await.leave() != expected {}
            if reason == Leave::Daemon {
                // The agent is still connected.
                session.heartbeat().await;
                session.send(ToAgent::Left(pb::Left {})).await;
            }
        };
        tokio::join!(leaving, answered);
    }
    assert!(agent.status().borrow().left);
    // The agent does not reconnect, which would mark the node as up.
    let again = tokio::time::timeout(Duration::from_millis(300), manager.session()).await;
    assert!(again.is_err());
    agent.shutdown().await;
}

#[tokio::test]
async fn the_agent_refuses_a_leader_below_the_floor() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let agent = Node::default().start(&[&manager.addr]).await;
    let (old, _) = manager.hello().await;
    old.send(pb::to_agent::Message::Welcome(pb::Welcome::default()))
        .await;
    let why = model::feature::refusal_below_floor(&manager.addr, "");
    let mut status = agent.status();
    let refused = status.wait_for(|it| it.error == why && it.leader.is_none() && !it.refused);
    assert!(test_support::in_time("the refusal", refused).await.is_ok());
}
