//! The call about volumes.

use super::*;
use ::agent::AgentStatus;
use futures_util::TryStreamExt;
use manager::LeaderMessages;
use model::volume::copies::{Copies, VolumeCopy};
use model::volume::orders::{Answer, FromLeader, Part, Report};
use model::{NodeId, volume::backup as volume_backup, volume::moves, volume::standby};
use std::collections::BTreeMap;
use test_support::{eventually, in_time};
use tokio::sync::watch;
use tonic::Code;
use volume_agent::VolumeLink;

fn copies(name: &str) -> Part {
    let copy = VolumeCopy {
        name: name.into(),
        volume: name.into(),
        mark: "mark".into(),
        ..VolumeCopy::default()
    };
    Part::Copies(Copies {
        list: [copy].into(),
        ..Copies::default()
    })
}

fn unordered_prune() -> Part {
    let progress = volume_backup::Progress::default();
    Part::Backup(volume_backup::Report {
        id: "run".into(),
        volume: "data".into(),
        news: volume_backup::News::Progress(volume_backup::Phase::Pruning, progress),
    })
}

fn stale_move() -> Part {
    Part::Move(moves::Report {
        id: "move".into(),
        volume: "data".into(),
        news: moves::News::Gone,
    })
}

fn standbys() -> Part {
    Part::Standbys(standby::Report::default())
}

fn recorded_copies(manager: &TestNode, node: &NodeId) -> Vec<String> {
    manager.swarm.manager().unwrap().local(|view| {
        let copies = view.node(node).unwrap().copies.list.iter();
        copies.map(|copy| copy.name.clone()).collect()
    })
}

async fn next(messages: &mut LeaderMessages) -> FromLeader {
    let message = in_time("a message", messages.try_next()).await;
    message.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_part_gets_its_answer() {
    let manager = TestNode::first_manager().await;
    let worker = TestNode::joined(&manager, Role::Worker).await;
    let (member, addr) = (worker.membership(), manager.addr());
    let (report, reports) = watch::channel(Report::default());
    let call = member.connector.report_volumes(&addr, reports);
    let (mut messages, volume) = (call.await.unwrap(), "data");
    let list = next(&mut messages).await;
    assert!(matches!(list, FromLeader::Orders(list) if list.index > 0));
    let granted = Answer::Standbys(standby::Orders::default());
    let cases = [
        (copies(volume), Answer::Recorded),
        (unordered_prune(), Answer::Refused),
        (stale_move(), Answer::Recorded),
        (standbys(), granted),
    ];
    for (number, (part, expected)) in (1..).zip(cases) {
        report.send_modify(|report| drop(report.parts.insert(number, Arc::new(part))));
        let answer = loop {
            if let answer @ FromLeader::Answer(..) = next(&mut messages).await {
                break answer;
            }
        };
        assert_eq!(answer, FromLeader::Answer(number, expected));
    }
    assert_eq!(recorded_copies(&manager, &member.node), [volume]);
    assert!(recorded_copies(&manager, &manager.membership().node).is_empty());
    worker.swarm.shutdown().await;
    manager.swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_has_one_call_about_volumes_at_a_time() {
    let manager = TestNode::first_manager().await;
    let (connector, addr) = (manager.membership().connector, manager.addr());
    let parts = BTreeMap::from([(1, Arc::new(stale_move()))]);
    let (_report, reports) = watch::channel(Report { port: 0, parts });
    let mut calls = Vec::new();
    for _ in 0..2 {
        let call = connector.report_volumes(&addr, reports.clone());
        let mut messages = call.await.unwrap();
        while next(&mut messages).await != FromLeader::Answer(1, Answer::Recorded) {}
        calls.push(messages);
    }
    let rest = calls.remove(0).try_collect::<Vec<_>>();
    let ended = in_time("the end of the first call", rest).await;
    assert_eq!(ended.unwrap_err().code(), Code::Aborted);
    manager.swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_waits_for_a_leader_and_one_without_a_quorum_grants_nothing() {
    let first = TestNode::first_manager().await;
    let second = TestNode::joined(&first, Role::Manager).await;
    let (link, agent) = (
        VolumeLink::default(),
        watch::Sender::<AgentStatus>::default(),
    );
    let connector = first.membership().connector;
    let following = tokio::spawn(link.clone().follow(connector, agent.subscribe(), 0));
    let mut pruning = Box::pin(link.ask(unordered_prune()));
    assert!(futures_util::FutureExt::now_or_never(&mut pruning).is_none());
    eventually("a leader", || first.leads() || second.leads()).await;
    let (leader, follower) = match first.leads() {
        true => (first, second),
        false => (second, first),
    };
    agent.send_modify(|status| status.leader = Some(leader.addr()));
    assert_eq!(in_time("an answer", pruning).await, Answer::Refused);
    let ask = async || in_time("an answer", link.ask(standbys())).await;
    let is_granted = async || matches!(ask().await, Answer::Standbys(_)).then_some(());
    eventually_some("orders about standbys", is_granted).await;
    follower.swarm.shutdown().await;
    assert_eq!(ask().await, Answer::Refused);
    following.abort();
    leader.swarm.shutdown().await;
}
