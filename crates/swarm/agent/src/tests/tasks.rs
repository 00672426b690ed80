//! Tasks from assignment to removal, through restarts of the agent.

use super::dispatcher::{Manager, Session, SessionResponse};
use super::fakes::{Node, task};
use crate::actions::{Actions, STARTS_PER_CORE};
use crate::driver::Event;
use crate::worker::tests::fixture::{secret_or_config, task_with};
use crate::worker::{Action, Health};
use model::DesiredState::{Ready, Running, Shutdown};
use model::secret_or_config::SecretOrConfigData;
use model::service::RegistryAuth;
use model::{SecretOrConfig, SecretOrConfigSpec, TaskState};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use test_support::{DEADLINE, eventually};
use tokio::sync::watch;

async fn open_session(manager: &Manager) -> Session {
    manager.session().await.0
}

#[tokio::test]
async fn a_task_runs_is_stopped_and_removed() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &[task("a", Ready)]).await;
    session.wait_for_state("a", TaskState::Ready).await;
    assert!(!node.host.called("start a"));
    session.assign(2, false, &[task("a", Running)]).await;
    let status = session.wait_for_state("a", TaskState::Running).await;
    assert_eq!(status.container.unwrap().id, "c-a");
    session.assign(3, false, &[task("a", Shutdown)]).await;
    let status = session.wait_for_state("a", TaskState::Shutdown).await;
    assert_eq!(status.container.unwrap().exit_code, 143);
    session.assign(4, true, &[]).await;
    eventually("removal", || node.host.called("remove a")).await;
    eventually("an empty journal", || {
        node.journal.rows.lock().unwrap().len() == 1
    })
    .await;
}

#[tokio::test]
async fn exits_and_rejections_are_reported_with_their_reason() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    node.host.without_image.lock().unwrap().insert("b".into());
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session
        .assign(1, true, &[task("a", Running), task("b", Running)])
        .await;
    let mut seen = vec![];
    while seen.len() < 2 {
        let status = session
            .report(|_, status| status.state >= TaskState::Running)
            .await;
        seen.push((status.state, status.error));
    }
    seen.sort();
    // Control characters are replaced.
    let rejected = (TaskState::Rejected, "No such image: web?[2K?:9".to_owned());
    assert_eq!(seen, [(TaskState::Running, String::new()), rejected]);
    node.host.exit("a", 3);
    let failed = session.wait_for_state("a", TaskState::Failed).await;
    assert_eq!(failed.error, "task: non-zero exit (3)");
}

#[tokio::test]
async fn a_stop_cancels_a_stuck_preparation() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    node.host.stuck.lock().unwrap().insert("a".into());
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &[task("a", Running)]).await;
    eventually("the preparation", || node.host.called("prepare a")).await;
    session.assign(2, true, &[task("a", Shutdown)]).await;
    session.wait_for_state("a", TaskState::Shutdown).await;
}

#[tokio::test]
async fn tasks_start_concurrently_and_share_journal_writes() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    let tasks: Vec<_> = (0..100)
        .map(|n| task(&format!("t{n:03}"), Running))
        .collect();
    session.assign(1, true, &tasks).await;
    eventually("all to run", || node.host.running().len() == tasks.len()).await;
    // One report may carry any number of the statuses.
    let running = std::cell::RefCell::new(std::collections::BTreeSet::new());
    session
        .report(|id, status| {
            if status.state == TaskState::Running {
                running.borrow_mut().insert(id.clone());
            }
            running.borrow().len() == tasks.len()
        })
        .await;
    let most = node.host.most_starting.load(Ordering::SeqCst);
    let cores = std::thread::available_parallelism().unwrap().get();
    assert!(
        most > 1 && most <= cores * STARTS_PER_CORE,
        "{most} concurrent starts"
    );
    let writes = node.journal.writes.load(Ordering::SeqCst);
    assert!(writes < tasks.len(), "{writes} journal writes");
}

#[tokio::test]
async fn progress_waits_for_other_starts_but_not_forever() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    node.host.stuck_starts.lock().unwrap().insert("a".into());
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    let (a, b) = (task("a", Running), task("b", Running));
    session.assign(1, true, std::slice::from_ref(&a)).await;
    eventually("the start", || node.host.called("start a")).await;
    let assigned = std::time::Instant::now();
    session.assign(2, true, &[a, b]).await;
    session.wait_for_state("b", TaskState::Running).await;
    assert!(assigned.elapsed() >= crate::driver::PROGRESS_HOLD);
}

#[tokio::test]
async fn the_end_of_each_start_wakes_the_driver_once() {
    let node = Node::default();
    node.host.unreachable.lock().unwrap().insert("slow".into());
    let (events, mut inbox) = tokio::sync::mpsc::channel(4);
    let mut actions = Actions::new(node.host.clone(), events, 1);
    for (id, is_reachable) in [("quick", true), ("slow", false)] {
        actions.begin(Action::Start(id.into()));
        let event = tokio::time::timeout(DEADLINE, inbox.recv()).await;
        let has_outcome = matches!(event.unwrap().unwrap(), Event::Outcome(..));
        assert_eq!(has_outcome, is_reachable, "{id}");
        assert!(!actions.is_starting(), "{id}");
    }
}

#[tokio::test]
async fn a_restarted_agent_adopts_running_containers() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session
        .assign(7, true, &[task("a", Running), task("b", Running)])
        .await;
    eventually("both to run", || node.host.running() == ["a", "b"]).await;
    session.wait_for_state("b", TaskState::Running).await;
    agent.shutdown().await;
    drop(session);
    assert_eq!(node.host.running(), ["a", "b"]);
    node.host.exit("a", 1);
    node.host.calls.lock().unwrap().clear();
    let _agent = node.start(&[&manager.addr]).await;
    let (mut session, hello) = manager.session().await;
    assert_eq!(hello.last_index, 7);
    session.wait_for_state("a", TaskState::Failed).await;
    session
        .assign(7, true, &[task("a", Running), task("b", Running)])
        .await;
    node.host.exit("b", 0);
    session.wait_for_state("b", TaskState::Complete).await;
    assert_eq!(node.host.calls.lock().unwrap().as_slice(), [] as [&str; 0]);
}

#[tokio::test]
async fn tasks_survive_a_lost_session() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &[task("a", Running)]).await;
    session.wait_for_state("a", TaskState::Running).await;
    drop(session);
    let mut session = open_session(&manager).await;
    // Reported again: the new leader may not have the status.
    session.wait_for_state("a", TaskState::Running).await;
    assert_eq!(node.host.running(), ["a"]);
}

#[tokio::test]
async fn no_action_starts_before_the_journal_is_written() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    node.journal.failures.store(1, Ordering::SeqCst);
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &[task("a", Running)]).await;
    eventually("a failed write", || {
        node.journal.failures.load(Ordering::SeqCst) == 0
    })
    .await;
    assert!(!node.host.called("prepare a"));
    session.wait_for_state("a", TaskState::Running).await;
    assert!(node.journal.writes.load(Ordering::SeqCst) > 0);
}

#[tokio::test]
async fn a_task_is_stopped_and_removed_while_the_journal_cannot_be_written() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &[task("a", Running)]).await;
    session.wait_for_state("a", TaskState::Running).await;
    node.journal.failures.store(usize::MAX, Ordering::SeqCst);
    session.assign(2, true, &[task("a", Shutdown)]).await;
    eventually("the stop", || node.host.called("stop a")).await;
    session.assign(3, true, &[]).await;
    eventually("the removal", || node.host.called("remove a")).await;
}

#[tokio::test]
async fn tasks_report_journal_write_failures() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &[task("old", Running)]).await;
    session.wait_for_state("old", TaskState::Running).await;
    node.journal.failures.store(usize::MAX, Ordering::SeqCst);
    let why = |status: &model::TaskStatus| status.error.ends_with(": disk full");
    let (old, a, b) = (task("old", Running), task("a", Running), task("b", Running));
    session.assign(2, true, &[old.clone(), a.clone()]).await;
    let reported =
        |id: &model::TaskId, status: &model::TaskStatus| id.as_str() == "a" && why(status);
    let status = session.report(reported).await;
    assert_eq!(status.state, TaskState::Preparing);
    // The agent accepts further assignments and reports only states that the manager already has.
    session.assign(3, true, &[old, a, b]).await;
    let reported =
        |id: &model::TaskId, status: &model::TaskStatus| id.as_str() == "b" && why(status);
    session.report(reported).await;
    node.host.exit("old", 1);
    let reported =
        |id: &model::TaskId, status: &model::TaskStatus| id.as_str() == "old" && why(status);
    let status = session.report(reported).await;
    assert_eq!(status.state, TaskState::Running);
    assert!(!node.host.called("prepare a"));
    node.journal.failures.store(0, Ordering::SeqCst);
    let last = std::cell::RefCell::new(std::collections::BTreeMap::new());
    let ends = |id: &model::TaskId, status: &model::TaskStatus| {
        let reported = (status.state, status.error.clone());
        let mut last = last.borrow_mut();
        last.insert(id.to_string(), reported);
        let ran = |id| last.get(id) == Some(&(TaskState::Running, String::new()));
        let failed = (TaskState::Failed, "task: non-zero exit (1)".to_owned());
        ran("a") && ran("b") && last.get("old") == Some(&failed)
    };
    session.report(ends).await;
}

#[tokio::test]
async fn the_task_state_follows_the_health_check() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let check = watch::Sender::new(Health::Starting(String::new()));
    let checks = || node.host.health.lock().unwrap();
    checks().insert("a".into(), check.clone());
    let agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &[task("a", Running)]).await;
    let why = "health probe failed 2 of 3 times: no";
    check.send_replace(Health::Starting(why.into()));
    let waits = |_: &model::TaskId, status: &model::TaskStatus| status.error == why;
    let status = session.report(waits).await;
    assert_eq!(status.state, TaskState::Starting);
    check.send_replace(Health::Healthy);
    let status = session.wait_for_state("a", TaskState::Running).await;
    assert_eq!(status.error, "");
    // A new agent resumes watching.
    agent.shutdown().await;
    drop(session);
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &[task("a", Running)]).await;
    let why = "health probe failed 3 of 3 times: no";
    check.send_replace(Health::Unhealthy(why.into()));
    let status = session.wait_for_state("a", TaskState::Failed).await;
    let text =
        "task: non-zero exit (143): unhealthy container: health probe failed 3 of 3 times: no";
    assert_eq!(
        (status.error.as_str(), status.message.as_str()),
        (text, why)
    );
    assert!(node.host.called("stop a"));
}

#[tokio::test]
async fn secrets_reach_the_executor_and_not_the_journal() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    let secret = SecretOrConfig {
        spec: Arc::new(SecretOrConfigSpec {
            name: "password".into(),
            data: SecretOrConfigData(Arc::from(*b"hunter2")),
            ..SecretOrConfigSpec::default()
        }),
        ..(*secret_or_config("s")).clone()
    };
    let mut task = task_with("a", Running, &["s"]);
    task.registry_auth = Some(RegistryAuth("hunter3".into()));
    session.assign_with(1, &task, Arc::new(secret)).await;
    session.wait_for_state("a", TaskState::Running).await;
    assert!(node.host.called("give s"));
    for (key, value) in node.journal.rows.lock().unwrap().iter() {
        let value = String::from_utf8_lossy(value);
        assert!(!value.contains("hunter"), "{key:?}");
    }
}

#[tokio::test]
async fn a_long_preparation_reports_its_progress() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    node.host.stuck.lock().unwrap().insert("a".into());
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &[task("a", Running)]).await;
    let is_pulling =
        |_: &model::TaskId, status: &model::TaskStatus| status.message.contains("pulling");
    let status = session.report(is_pulling).await;
    assert_eq!(status.state, TaskState::Preparing);
    assert_eq!(status.message, "pulling image web:9");
}

#[tokio::test]
async fn tasks_waiting_for_networks_report_it_and_do_not_block_others() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let waiting = (0..=cores * STARTS_PER_CORE).map(|n| task(&format!("w{n}"), Running));
    let mut all: Vec<_> = waiting.collect();
    let ids = all.iter().map(|task| task.id.clone());
    node.host.without_networks.send_replace(ids.collect());
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(1, true, &all).await;
    let status = session.report(|_, status| !status.error.is_empty()).await;
    assert_eq!(status.state, TaskState::Starting);
    assert_eq!(status.error, "waiting for its networks");

    all.push(task("other", Running));
    session.assign(2, true, &all).await;
    session.wait_for_state("other", TaskState::Running).await;
    all[0].desired = Shutdown;
    session.assign(3, true, &all).await;
    session.wait_for_state("w0", TaskState::Shutdown).await;
    assert_eq!(node.host.running(), ["other"]);

    node.host.without_networks.send_replace(Default::default());
    assert_eq!(
        session.wait_for_state("w1", TaskState::Running).await.error,
        ""
    );
    assert!(!node.host.called("start w0"));
}

#[tokio::test]
async fn a_new_session_lists_the_assigned_tasks() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    session.assign(7, true, &[task("a", Running)]).await;
    session.wait_for_state("a", TaskState::Running).await;
    drop(session);
    let (_session, hello) = manager.session().await;
    let held = model::assignment::HeldAssignments::try_from(hello.held.unwrap()).unwrap();
    assert_eq!(held.tasks, [("a".into(), Running)].into());
}

#[tokio::test]
async fn a_panic_of_the_executor_fails_only_its_task() {
    let manager = Manager::start(SessionResponse::Lead).await;
    let node = Node::default();
    let _agent = node.start(&[&manager.addr]).await;
    let mut session = open_session(&manager).await;
    for (number, id, state) in [
        (1, "panics-in-prepare", TaskState::Rejected),
        (2, "panics-in-start", TaskState::Failed),
        (3, "a", TaskState::Running),
    ] {
        session.assign(number, true, &[task(id, Running)]).await;
        let error = session.wait_for_state(id, state).await.error;
        assert_eq!(error.starts_with("internal error"), id != "a", "{error}");
    }
}
