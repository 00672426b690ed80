//! Logs from a node through the leader to a follower.

use super::agent::{FakeAgent, wrap};
use super::*;
use futures_util::StreamExt;
use model::logs::{LogOptions, LogSelector, LogStream};
use model::task::ContainerStatus;
use model::{TaskId, TaskState, TaskStatus, Timestamp};
use wire::pb::dispatcher::dispatcher_client::DispatcherClient;
use wire::pb::dispatcher::{LogFrames, to_agent, to_manager};

fn options(follow: bool) -> LogOptions {
    LogOptions {
        stdout: true,
        stderr: true,
        follow,
        tail: Some(7),
        ..LogOptions::default()
    }
}

/// Answers one log request with a line for each task.
async fn send_lines(agent: &mut FakeAgent) {
    loop {
        if let to_agent::Message::LogsStart(start) = agent.next().await {
            assert_eq!(start.options.unwrap().tail, Some(7));
            let frame = |task: &String| {
                let task = TaskId::from(task.as_str());
                wire::logs::frame(&task, LogStream::Stderr, Timestamp(9), b"hello\n".to_vec())
            };
            let frames = LogFrames {
                subscription: start.subscription,
                frames: start.tasks.iter().map(frame).collect(),
            };
            let mut client = DispatcherClient::new(agent.channel.clone());
            client
                .publish_logs(tokio_stream::iter([frames]))
                .await
                .unwrap();
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_come_from_all_tasks_and_missing_logs_are_reported() {
    let leader = TestNode::first_manager().await;
    let follower = TestNode::joined(&leader, Role::Manager).await;
    let membership = follower.swarm.membership().borrow().clone().unwrap();
    let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
    let service = leader.create_service("web").await;
    while agent.tasks.len() < 2 {
        agent.next().await;
    }
    let sequence = agent.report_all().await;
    while agent.reported < sequence {
        agent.next().await;
    }
    let selector = LogSelector {
        services: vec![service.clone()],
        tasks: vec![TaskId::from("none")],
    };
    let read = follower
        .swarm
        .logs(selector.clone(), options(false))
        .await
        .unwrap();
    let (lines, ()) = tokio::join!(read.collect::<Vec<_>>(), send_lines(&mut agent));
    let (notice, lines) = lines.split_last().unwrap();
    assert_eq!(lines.len(), 2);
    for line in lines {
        let line = line.as_ref().unwrap();
        assert!(agent.tasks.contains_key(&line.task));
        assert_eq!((&line.service, &line.node), (&service, &membership.node));
        assert_eq!(
            (line.stream, line.time, &line.data[..]),
            (LogStream::Stderr, Timestamp(9), &b"hello\n"[..])
        );
    }
    let notice = notice.as_ref().unwrap_err();
    assert_eq!(
        notice,
        "warning: incomplete log stream. some logs could not be retrieved for the following reasons: task none not found"
    );

    // The node disconnects. The reader gets a notice instead of waiting.
    drop(agent);
    let sessions_end = || async {
        let read = follower
            .swarm
            .logs(selector.clone(), options(false))
            .await
            .unwrap();
        let lines = tokio::time::timeout(DEADLINE, read.collect::<Vec<_>>())
            .await
            .unwrap();
        // It is a line once the node's tasks have been replaced.
        let mut texts = lines.into_iter().map(|line| match line {
            Ok(line) => String::from_utf8_lossy(&line.data).into_owned(),
            Err(notice) => notice,
        });
        texts
            .any(|text| text.contains("node fake is not available"))
            .then_some(())
    };
    eventually_some("the node is missing", sessions_end).await;
    for node in [follower, leader] {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn following_includes_new_tasks_and_stops_with_its_reader() {
    let leader = TestNode::first_manager().await;
    let membership = leader.swarm.membership().borrow().clone().unwrap();
    let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
    let service = leader.create_service("web").await;
    let selector = LogSelector {
        services: vec![service],
        tasks: Vec::new(),
    };
    let mut read = leader.swarm.logs(selector, options(true)).await.unwrap();
    while agent.tasks.len() < 2 {
        agent.next().await;
    }
    agent.report_all().await;
    let next = async {
        for _ in 0..2 {
            let line = tokio::time::timeout(DEADLINE, read.next()).await.unwrap();
            line.unwrap().unwrap();
        }
    };
    tokio::join!(next, send_lines(&mut agent));
    drop(read);
    leader.swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_starts_while_the_reader_stalls_is_followed() {
    let leader = TestNode::first_manager().await;
    let membership = leader.swarm.membership().borrow().clone().unwrap();
    let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
    let selector = LogSelector {
        services: vec![leader.create_service("web").await],
        tasks: Vec::new(),
    };
    let mut read = leader.swarm.logs(selector, options(true)).await.unwrap();
    while agent.tasks.len() < 2 {
        agent.next().await;
    }
    let late = agent.tasks.pop_last();
    agent.report_all().await;
    // More lines than the buffer holds, for longer than the reader keeps its subscription.
    follow_with(&mut agent, 1..1000).await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    agent.tasks.extend(late);
    let sequence = agent.report_all().await;
    while agent.reported < sequence {
        agent.next().await;
    }
    let all = async {
        for time in 1..=1000 {
            assert_eq!(next_line(&mut read).await.0, time);
        }
    };
    tokio::join!(all, follow(&mut agent, 1000));
    drop(read);
    leader.swarm.shutdown().await;
}

/// Answers a follow request with a line at `time` and keeps the stream open. Returns the requested options.
async fn follow(agent: &mut FakeAgent, time: i64) -> LogOptions {
    follow_with(agent, time..time + 1).await
}

async fn follow_with(agent: &mut FakeAgent, times: std::ops::Range<i64>) -> LogOptions {
    loop {
        let to_agent::Message::LogsStart(start) = agent.next().await else {
            continue;
        };
        let line = |task: &String, time| {
            let task = TaskId::from(task.as_str());
            wire::logs::frame(
                &task,
                LogStream::Stdout,
                Timestamp(time),
                b"line\n".to_vec(),
            )
        };
        let frames = LogFrames {
            subscription: start.subscription,
            frames: times
                .flat_map(|time| start.tasks.iter().map(move |task| line(task, time)))
                .collect(),
        };
        let mut client = DispatcherClient::new(agent.channel.clone());
        let endless = futures_util::stream::iter([frames]).chain(futures_util::stream::pending());
        tokio::spawn(async move { client.publish_logs(endless).await });
        return start.options.unwrap().into();
    }
}

async fn next_line(read: &mut manager::LogStream) -> (i64, String) {
    let line = tokio::time::timeout(DEADLINE, read.next()).await.unwrap();
    let line = line.unwrap().unwrap();
    (line.time.0, String::from_utf8(line.data).unwrap())
}

/// A service of one task that runs on the agent.
async fn one_task(node: &TestNode, agent: &mut FakeAgent) -> LogSelector {
    let write = Write::CreateService(Arc::new(service("one", 1)));
    let Written::Service(id) = node.swarm.write(write).await.unwrap() else {
        panic!("no id")
    };
    while agent.tasks.is_empty() {
        agent.next().await;
    }
    let sequence = agent.report_all().await;
    while agent.reported < sequence {
        agent.next().await;
    }
    LogSelector {
        services: vec![id],
        tasks: Vec::new(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn following_reports_an_unavailable_node_and_resumes_when_it_is_back() {
    let leader = TestNode::first_manager().await;
    let membership = leader.swarm.membership().borrow().clone().unwrap();
    let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
    let selector = one_task(&leader, &mut agent).await;
    let mut read = leader.swarm.logs(selector, options(true)).await.unwrap();
    let requested = follow(&mut agent, 100).await;
    assert_eq!((requested.tail, requested.since), (Some(7), None));
    assert_eq!(next_line(&mut read).await, (100, "line\n".into()));
    drop(agent);
    let (_, notice) = next_line(&mut read).await;
    let expected = "[starling] node fake is not available";
    assert!(notice.starts_with(expected), "{notice}");
    let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
    let requested = follow(&mut agent, 200).await;
    assert_eq!(
        (requested.tail, requested.since),
        (None, Some(Timestamp(101)))
    );
    assert_eq!(next_line(&mut read).await, (200, "line\n".into()));
    drop(read);
    leader.swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_daemon_restarts_is_waited_for() {
    let leader = TestNode::first_manager().await;
    let membership = leader.swarm.membership().borrow().clone().unwrap();
    let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
    let selector = one_task(&leader, &mut agent).await;
    drop(agent);
    let manager = leader.swarm.manager().unwrap();
    let state = || manager.local(|view| view.nodes().next().unwrap().status.state);
    let away = || async { (state() == model::NodeState::Disconnected).then_some(()) };
    eventually_some("disconnected", away).await;
    let read = leader.swarm.logs(selector, options(false)).await.unwrap();
    let back = async {
        let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
        send_lines(&mut agent).await;
    };
    let (lines, ()) = tokio::join!(read.collect::<Vec<_>>(), back);
    assert_eq!(lines.len(), 1, "one line and no notice: {lines:?}");
    assert!(lines[0].is_ok(), "{lines:?}");
    leader.swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_resume_after_a_leader_change() {
    let mut nodes = vec![TestNode::first_manager().await];
    for _ in 0..2 {
        let next = TestNode::joined(&nodes[0], Role::Manager).await;
        nodes.push(next);
    }
    let worker = TestNode::joined(&nodes[0], Role::Worker).await;
    let membership = worker.swarm.membership().borrow().clone().unwrap();
    let mut agent = FakeAgent::open(&membership.connector, &nodes[0].addr()).await;
    let selector = one_task(&nodes[0], &mut agent).await;
    let at = eventually_some("a leader", async || nodes.iter().position(TestNode::leads)).await;
    let dead = nodes.remove(at);
    let mut read = nodes[0].swarm.logs(selector, options(true)).await.unwrap();
    follow(&mut agent, 100).await;
    assert_eq!(next_line(&mut read).await.0, 100);
    dead.swarm.shutdown().await;
    drop(agent);
    let mut agent = FakeAgent::open(&membership.connector, &nodes[1].addr()).await;
    let requested = follow(&mut agent, 200).await;
    assert_eq!(
        (requested.tail, requested.since),
        (None, Some(Timestamp(101)))
    );
    let resumed = async {
        loop {
            let (time, text) = next_line(&mut read).await;
            if !text.starts_with("[starling]") {
                return time;
            }
        }
    };
    assert_eq!(resumed.await, 200);
    drop(read);
    for node in nodes {
        node.swarm.shutdown().await;
    }
    worker.swarm.shutdown().await;
}

/// Answers a log request with lines at these times, after other nodes have answered theirs.
async fn lines_at(agent: &mut FakeAgent, times: &[i64]) {
    loop {
        let to_agent::Message::LogsStart(start) = agent.next().await else {
            continue;
        };
        let task = TaskId::from(start.tasks[0].as_str());
        let line = |time: &i64| {
            let data = format!("{time}\n").into_bytes();
            wire::logs::frame(&task, LogStream::Stdout, Timestamp(*time), data)
        };
        // Send each line separately, so that arrival order would interleave the nodes' lines.
        let messages: Vec<LogFrames> = times
            .iter()
            .map(|time| LogFrames {
                subscription: start.subscription,
                frames: vec![line(time)],
            })
            .collect();
        let mut client = DispatcherClient::new(agent.channel.clone());
        let call = client.publish_logs(tokio_stream::iter(messages)).await;
        call.unwrap();
        return;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_of_several_nodes_are_ordered_by_time() {
    let leader = TestNode::first_manager().await;
    let worker = TestNode::joined(&leader, Role::Worker).await;
    let mut agents = Vec::new();
    for node in [&leader, &worker] {
        let membership = node.swarm.membership().borrow().clone().unwrap();
        agents.push(FakeAgent::open(&membership.connector, &leader.addr()).await);
    }
    let service = leader.create_service("web").await;
    for agent in &mut agents {
        while agent.tasks.is_empty() {
            agent.next().await;
        }
        let sequence = agent.report_all().await;
        while agent.reported < sequence {
            agent.next().await;
        }
    }
    let selector = LogSelector {
        services: vec![service],
        tasks: Vec::new(),
    };
    let read = leader.swarm.logs(selector, options(false)).await.unwrap();
    let (first, second) = agents.split_at_mut(1);
    let answers = async {
        // One after the other: by arrival, all lines of the second node would be first.
        lines_at(&mut second[0], &[20, 30, 60]).await;
        lines_at(&mut first[0], &[10, 40, 50]).await;
    };
    let (lines, ()) = tokio::join!(read.collect::<Vec<_>>(), answers);
    let times: Vec<i64> = lines.iter().map(|l| l.as_ref().unwrap().time.0).collect();
    assert_eq!(times, [10, 20, 30, 40, 50, 60]);
    for node in [worker, leader] {
        node.swarm.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_is_not_healthy_yet_has_logs() {
    let leader = TestNode::first_manager().await;
    let membership = leader.swarm.membership().borrow().clone().unwrap();
    let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
    let service = leader.create_service("web").await;
    while agent.tasks.len() < 2 {
        agent.next().await;
    }
    let status = TaskStatus {
        container: Some(ContainerStatus::default()),
        ..TaskStatus::new(TaskState::Starting, Timestamp(1), "checking")
    };
    let task = agent.tasks.keys().next().unwrap().clone();
    let report = wire::dispatcher::report(1, &[(task.clone(), status)]);
    let report = wrap(to_manager::Message::Report(report));
    agent.outgoing.send(report).await.unwrap();
    while agent.reported < 1 {
        agent.next().await;
    }
    let of_service = LogSelector {
        services: vec![service],
        tasks: Vec::new(),
    };
    let of_task = LogSelector {
        services: Vec::new(),
        tasks: vec![task.clone()],
    };
    for selector in [of_service, of_task] {
        let read = leader.swarm.logs(selector, options(false)).await.unwrap();
        let (lines, ()) = tokio::join!(read.collect::<Vec<_>>(), send_lines(&mut agent));
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert_eq!(lines[0].as_ref().unwrap().task, task);
    }
    leader.swarm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kept_logs_are_read_from_the_nodes_that_list_them_and_never_waited_for() {
    use wire::pb::dispatcher::{KeptLog, KeptLogs};
    let leader = TestNode::first_manager().await;
    let membership = leader.swarm.membership().borrow().clone().unwrap();
    let mut agent = FakeAgent::open(&membership.connector, &leader.addr()).await;
    let write = Write::CreateService(Arc::new(service("none", 0)));
    let Written::Service(id) = leader.swarm.write(write).await.unwrap() else {
        panic!("no id")
    };
    let log = |task: &str, service: &str| KeptLog {
        origin: None,
        task: task.into(),
        service: service.into(),
        slot: 3,
        removed_at: 1,
    };
    let logs = vec![
        log("kept", id.as_str()),
        log("not,valid", id.as_str()),
        log("other", "removed"),
    ];
    let mut client = DispatcherClient::new(agent.channel.clone());
    let removed = client.list_kept_logs(KeptLogs { logs }).await.unwrap();
    assert_eq!(removed.into_inner().services, ["removed"]);
    let selector = LogSelector {
        services: vec![id],
        tasks: Vec::new(),
    };
    let read = async || {
        let lines = leader.swarm.logs(selector.clone(), options(false)).await;
        lines.unwrap().collect::<Vec<_>>().await
    };
    let find = async |id: &str| {
        let selector = model::control::TaskSelector::Reference(id.into());
        leader.swarm.query(Query::Tasks(selector)).await
    };
    assert!(find("kept").await.is_err(), "no client has its lines");
    let (lines, ()) = tokio::join!(read(), send_lines(&mut agent));
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert_eq!(lines[0].as_ref().unwrap().task.as_str(), "kept");
    drop(agent);
    assert_eq!(read().await, [], "no notice about the node");
    let found = find("kep")
        .await
        .expect("a client may still be printing it");
    let task = &found.tasks[0].task;
    assert_eq!(task.name(), "none.3.kept");
    assert_eq!(task.node, Some(membership.node));
    assert!(find("other").await.is_err());
    leader.swarm.shutdown().await;
}
