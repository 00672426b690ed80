use super::modes::current_tasks;
use super::*;
use api_types::service::{
    GlobalService, ReplicatedService, ServiceMode, UpdateConfig, UpdateStatus,
};
use api_types::task::TaskStatus;
use client::{Client, Host};
use console::Console;
use test_support::Output;

fn task(slot: i64, desired: &str, state: &str, err: &str) -> Task {
    let status = TaskStatus {
        state: state.into(),
        err: err.into(),
        ..TaskStatus::default()
    };
    Task {
        slot,
        desired_state: desired.into(),
        status,
        node_id: "n1".into(),
        ..Task::default()
    }
}

fn seen(replicas: u64, tasks: Vec<Task>, update: Option<(&str, &str)>) -> Snapshot {
    let mut service = Service::default();
    service.spec.mode.replicated = Some(ReplicatedService {
        replicas: Some(replicas),
    });
    service.spec.update_config = Some(UpdateConfig {
        monitor: 1,
        ..UpdateConfig::default()
    });
    service.update_status = update.map(|(state, message)| UpdateStatus {
        state: state.into(),
        message: message.into(),
        ..UpdateStatus::default()
    });
    Snapshot {
        service,
        tasks,
        active: ["n1".to_owned()].into(),
        given_up: None,
    }
}

fn session(out: &Output) -> Session {
    Session {
        client: Client::new(Host::parse("/nowhere").unwrap(), None),
        console: Console::new(out.clone(), std::io::sink()),
        config: None,
    }
}

fn play(snapshots: &[Snapshot]) -> (String, Option<Result<()>>) {
    let out = Output::default();
    let mut session = session(&out);
    let mut watch = Watch::new(Wait::new("web", false));
    let mut end = None;
    for snapshot in snapshots {
        end = watch.judge(&mut session, snapshot).unwrap();
    }
    (out.text(), end)
}

#[test]
fn until_it_stays_up() {
    let up = || seen(1, vec![task(1, "running", "running", "")], None);
    let (text, end) = play(&[
        seen(1, vec![], None),
        seen(1, vec![task(1, "running", "preparing", "")], None),
        up(),
        up(),
    ]);
    assert!(matches!(end, Some(Ok(()))), "{text}");
    // Whether there is still something to wait for depends on the clock.
    let printed: Vec<&str> = text
        .lines()
        .filter(|line| !line.contains("Waiting"))
        .collect();
    assert_eq!(
        printed,
        [
            "overall progress: 0 out of 1 tasks",
            "1/1: preparing",
            "1/1: running",
            "overall progress: 1 out of 1 tasks",
            "verify: Service web converged"
        ]
    );
}

#[test]
fn healthy_canaries_end_the_wait_with_success() {
    let with = |canary: &str, update| {
        let mut snapshot = seen(1, vec![task(1, "running", "running", "")], Some(update));
        snapshot.service.starling.get_or_insert_default().canary = canary.into();
        snapshot
    };
    let starting = || with("starting", ("updating", "starting canaries"));
    let (text, end) = play(&[starting(), starting(), starting()]);
    assert!(end.is_none(), "{text}");
    let (text, end) = play(&[starting(), with("healthy", ("paused", "awaits promotion"))]);
    assert!(matches!(end, Some(Ok(()))), "{text}");
    assert!(text.ends_with("canary: awaits promotion\n"), "{text}");
    let (text, end) = play(&[starting(), with("failed", ("paused", "due to failure"))]);
    assert!(matches!(end, Some(Err(_))), "{text}");
}

#[test]
fn without_tasks_there_is_nothing_to_verify() {
    let snapshot = || {
        let mut snapshot = seen(0, vec![], None);
        snapshot.service.spec.update_config = None;
        snapshot
    };
    let (text, end) = play(&[snapshot(), snapshot()]);
    assert!(matches!(end, Some(Ok(()))), "{text}");
    assert!(!text.contains("Waiting"), "{text}");
}

#[test]
fn a_crash_loop_says_why() {
    let named = |id: &str, at: i64, task: Task| Task {
        id: id.into(),
        created_at: api_types::Timestamp::new(at, 0),
        ..task
    };
    let failed = |id: &str, at| {
        let failed = task(1, "shutdown", "failed", "task: non-zero exit (3)");
        named(id, at, failed)
    };
    let next = |id: &str, at, state: &str, err: &str| named(id, at, task(1, "ready", state, err));
    let waits = "restart in 5s (restart 1 of this replica)";
    let later = "restart in 4s (restart 2 of this replica)";
    let (text, end) = play(&[
        seen(
            1,
            vec![named("a", 1, task(1, "running", "starting", ""))],
            None,
        ),
        seen(1, vec![failed("a", 1), next("b", 2, "ready", waits)], None),
        seen(1, vec![failed("a", 1), next("b", 2, "starting", "")], None),
        seen(
            1,
            vec![failed("b", 2), failed("a", 1), next("c", 3, "ready", later)],
            None,
        ),
    ]);
    assert!(end.is_none());
    assert_eq!(
        text,
        "overall progress: 0 out of 1 tasks\n1/1: starting\n1/1: non-zero exit (3), restart in 5s\n1/1: non-zero exit (3), starting\n"
    );
}

#[test]
fn of_many_tasks_the_newest_failure_is_shown() {
    let failed = task(7, "shutdown", "rejected", "No such image: a");
    let (text, _) = play(&[seen(50, vec![failed], None)]);
    assert!(text.contains("last failure: No such image: a\n"), "{text}");
}

#[test]
fn failures_are_shown_and_a_pause_ends_it() {
    let (text, end) = play(&[
        seen(
            2,
            vec![
                task(1, "running", "running", ""),
                task(
                    2,
                    "ready",
                    "pending",
                    "no suitable node (1 node not available for new tasks)",
                ),
            ],
            None,
        ),
        seen(
            2,
            vec![],
            Some((
                "paused",
                "update paused due to failure or early termination of task x",
            )),
        ),
    ]);
    assert!(
        text.contains("2/2: no suitable node (1 node not available for new tasks)\n"),
        "{text}"
    );
    assert_eq!(
        end.unwrap().unwrap_err().to_string(),
        "service update paused: update paused due to failure or early termination of task x"
    );
}

#[test]
fn of_two_tasks_in_a_slot_the_new_one_counts() {
    let tasks = [
        task(1, "running", "running", ""),
        task(1, "running", "starting", ""),
        task(1, "shutdown", "shutdown", ""),
        task(2, "remove", "running", ""),
    ];
    let all: Vec<&Task> = tasks.iter().collect();
    let chosen = current_tasks(&all, |task| task.slot, |_| true);
    assert_eq!(chosen.len(), 1);
    assert_eq!(chosen[&1].status.state, "starting");
    let (_, end) = play(&[seen(1, tasks.to_vec(), None)]);
    assert!(end.is_none());
}

#[test]
fn tasks_on_lost_nodes_do_not_count() {
    let mut lost = task(1, "running", "running", "");
    lost.node_id = "gone".into();
    let (text, end) = play(&[seen(1, vec![lost], None)]);
    assert!(
        end.is_none() && text.ends_with("overall progress: 0 out of 1 tasks\n"),
        "{text}"
    );
}

#[test]
fn an_update_that_was_done_before_we_looked() {
    assert!(matches!(
        play(&[seen(1, vec![], Some(("completed", "update completed")))]).1,
        Some(Ok(()))
    ));
}

fn job_look(mode: api_types::service::ServiceMode, tasks: Vec<Task>) -> Snapshot {
    let mut snapshot = seen(1, tasks, None);
    snapshot.service.spec.mode = mode;
    snapshot.service.job_status = Some(Default::default());
    for task in &mut snapshot.tasks {
        task.job_iteration = Some(Default::default());
    }
    snapshot
}

fn replicated_job(total: u64, concurrent: u64) -> api_types::service::ServiceMode {
    let job = api_types::service::ReplicatedJob {
        max_concurrent: Some(concurrent),
        total_completions: Some(total),
    };
    api_types::service::ServiceMode {
        replicated_job: Some(job),
        ..Default::default()
    }
}

#[test]
fn a_job_ends_when_all_its_tasks_did() {
    // The slot numbers may start at 0 or 1.
    for first in [0, 1] {
        let snapshot = |tasks| job_look(replicated_job(2, 1), tasks);
        let (text, end) = play(&[
            snapshot(vec![]),
            snapshot(vec![task(first, "complete", "running", "")]),
            snapshot(vec![
                task(first, "complete", "complete", ""),
                task(first + 1, "complete", "failed", "task: non-zero exit (1)"),
                task(first + 1, "complete", "preparing", ""),
            ]),
            snapshot(vec![
                task(first, "complete", "complete", ""),
                task(first + 1, "complete", "complete", ""),
            ]),
        ]);
        assert!(matches!(end, Some(Ok(()))), "{text}");
        let expected = [
            "job progress: 0 out of 2 complete",
            "active tasks: 0 out of 1 tasks",
            "1/2: running",
            "active tasks: 1 out of 1 tasks",
            "1/2: complete",
            "2/2: preparing",
            "job progress: 1 out of 2 complete",
            "2/2: complete",
            "job progress: 2 out of 2 complete",
            "active tasks: 0 out of 0 tasks",
            "job complete",
            "",
        ];
        assert_eq!(text, expected.join("\n"));
    }
}

#[test]
fn an_abandoned_slot_ends_the_wait_at_the_second_poll() {
    let last = |id: &str| Task {
        id: id.into(),
        ..task(1, "shutdown", "failed", "task: non-zero exit (1)")
    };
    let snapshot = |id: &str| Snapshot {
        given_up: Some(last(id)),
        ..seen(1, vec![last(id)], None)
    };
    let other = || seen(1, vec![task(1, "running", "starting", "")], None);
    let end = |snapshots: &[Snapshot]| play(snapshots).1;
    assert!(end(&[snapshot("a")]).is_none());
    assert!(end(&[snapshot("a"), snapshot("b")]).is_none());
    assert!(end(&[snapshot("a"), other(), snapshot("a")]).is_none());
    let why = end(&[snapshot("a"), snapshot("a")]).unwrap().unwrap_err();
    assert!(
        why.to_string().ends_with(
            "a failed and will not be started again (restart policy): task: non-zero exit (1)"
        ),
        "{why}"
    );
}

#[test]
fn a_slot_that_is_given_up_after_a_rollback_ends_the_wait() {
    let last = || Task {
        id: "a".into(),
        ..task(1, "shutdown", "failed", "")
    };
    let snapshot = |state: &str| Snapshot {
        given_up: (state == "rollback_completed").then(last),
        ..seen(1, vec![last()], Some((state, "because of b")))
    };
    let (_, end) = play(&[
        snapshot("rollback_started"),
        snapshot("rollback_completed"),
        snapshot("rollback_completed"),
    ]);
    let why = end.unwrap().unwrap_err().to_string();
    assert!(
        why.starts_with("service update rolled back: because of b; task "),
        "{why}"
    );
    assert!(
        why.ends_with("a failed and will not be started again (restart policy)"),
        "{why}"
    );
}

#[test]
fn a_global_job_waits_for_the_nodes_of_its_beginning() {
    let mode = || api_types::service::ServiceMode {
        global_job: Some(Default::default()),
        ..Default::default()
    };
    let on = |node: &str, state: &str| Task {
        node_id: node.into(),
        ..task(0, "complete", state, "")
    };
    let (text, end) = play(&[
        job_look(mode(), vec![]),
        job_look(mode(), vec![on("n1", "running")]),
        job_look(mode(), vec![on("n1", "complete"), on("n2", "running")]),
    ]);
    assert!(matches!(end, Some(Ok(()))), "{text}");
    let expected = [
        "job progress: waiting for tasks",
        "job progress: 0 out of 1 complete",
        "n1: running",
        "n1: complete",
        "job progress: 1 out of 1 complete",
        "job complete",
        "",
    ];
    assert_eq!(text, expected.join("\n"));
}

#[test]
fn a_global_service_is_shown_node_by_node() {
    let mut snapshot = seen(1, vec![], None);
    snapshot.service.spec.mode = api_types::service::ServiceMode {
        global: Some(Default::default()),
        ..Default::default()
    };
    let empty = || Snapshot {
        service: snapshot.service.clone(),
        tasks: vec![],
        active: snapshot.active.clone(),
        given_up: None,
    };
    let with = |state: &str| Snapshot {
        tasks: vec![task(0, "running", state, "")],
        ..empty()
    };
    let (text, _) = play(&[empty(), with("preparing"), with("running")]);
    let printed: Vec<&str> = text
        .lines()
        .filter(|line| !line.contains("Waiting"))
        .collect();
    let expected = [
        "overall progress: waiting for new tasks",
        "overall progress: 0 out of 1 tasks",
        "n1: preparing",
        "n1: running",
        "overall progress: 1 out of 1 tasks",
    ];
    assert_eq!(printed, expected);
}

#[test]
fn many_tasks_are_only_counted() {
    let tasks = |state: &str| {
        (1..=21)
            .map(|slot| task(slot, "running", state, ""))
            .collect()
    };
    let (text, _) = play(&[
        seen(21, tasks("starting"), None),
        seen(21, tasks("running"), None),
    ]);
    let printed: Vec<&str> = text
        .lines()
        .filter(|line| !line.contains("Waiting"))
        .collect();
    let expected = [
        "overall progress: 0 out of 21 tasks",
        "overall progress: 21 out of 21 tasks",
    ];
    assert_eq!(printed, expected);
}

#[test]
fn tasks_that_are_replaced_do_not_count() {
    let mut watch = Watch::new(Wait::new("web", true).replacing(vec!["old".into()]));
    let out = Output::default();
    let mut session = Session {
        client: Client::new(Host::parse("/nowhere").unwrap(), None),
        console: Console::new(out, std::io::sink()),
        config: None,
    };
    let named = |id: &str| Task {
        id: id.into(),
        ..task(1, "running", "running", "")
    };
    // An update that paused long ago is irrelevant.
    let snapshot = |id: &str| seen(1, vec![named(id)], Some(("paused", "long ago")));
    assert!(
        watch
            .judge(&mut session, &snapshot("old"))
            .unwrap()
            .is_none()
    );
    assert!(!watch.converged);
    assert!(
        watch
            .judge(&mut session, &snapshot("new"))
            .unwrap()
            .is_none()
    );
    assert!(watch.converged);
}

#[test]
fn a_stopped_service_is_not_waited_for() {
    let mut snapshot = seen(0, vec![], None);
    snapshot
        .service
        .spec
        .starling
        .get_or_insert_default()
        .stopped = api_types::starling::Change::Set(Default::default());
    let (text, end) = play(&[snapshot]);
    assert!(matches!(end, Some(Ok(()))));
    assert_eq!(
        text,
        "stopped: nothing runs until 'starling service start web'\n"
    );
}

#[test]
fn a_global_service_without_tasks_asks_why_after_some_time() {
    let mut snapshot = seen(0, vec![], None);
    snapshot.service.spec.mode = ServiceMode {
        global: Some(GlobalService {}),
        ..ServiceMode::default()
    };
    let out = Output::default();
    let mut session = session(&out);
    let mut watch = Watch::new(Wait::new("web", false));
    watch.judge(&mut session, &snapshot).unwrap();
    assert!(!watch.lacks_tasks(), "the orchestrator has its time");
    let before = Instant::now().checked_sub(NO_TASK_PATIENCE).unwrap();
    watch.no_task_since = Some(before);
    watch.judge(&mut session, &snapshot).unwrap();
    assert!(watch.lacks_tasks());
    watch.judge(&mut session, &snapshot).unwrap();
    assert!(!watch.lacks_tasks(), "asked again at once");
    watch.no_task_since = Some(before);
    snapshot.tasks = vec![task(0, "running", "preparing", "")];
    watch.judge(&mut session, &snapshot).unwrap();
    assert!(!watch.lacks_tasks(), "there is a task");
}
