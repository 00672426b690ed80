//! Which statuses that agents report are written, and when.

use super::*;
use model::task::ContainerStatus;

impl Harness {
    fn report(&mut self, node: &str, updates: Vec<(TaskId, TaskStatus)>) {
        self.step(Input::Report {
            node: node.into(),
            session: self.session(node),
            sequence: 1,
            updates,
        });
    }

    /// Returns the tasks of a new service, which are assigned to `a` and not started.
    fn assigned(replicas: u64) -> (Harness, Vec<TaskId>) {
        let mut h = Harness::new(&["a", "b"]);
        h.create(claims::on(&replicated("web", replicas), "a"));
        while h.commit() {}
        let ids = h.store.tasks().map(|it| it.id.clone()).collect();
        (h, ids)
    }
}

#[test]
fn only_news_from_the_tasks_own_node_is_written() {
    type Edit = fn(&mut TaskStatus);
    let reports: [(&str, Edit, bool); 7] = [
        ("b", |it| it.state = TaskState::Running, false),
        ("a", |it| it.state = TaskState::Running, true),
        ("a", |it| it.timestamp = Timestamp(1), false),
        ("a", |it| it.message = "healthy".into(), true),
        ("a", |it| it.error = "unhealthy".into(), true),
        (
            "a",
            |it| {
                it.container = Some(ContainerStatus {
                    id: "c".into(),
                    pid: 1,
                    exit_code: 0,
                    details: None,
                })
            },
            true,
        ),
        ("a", |it| it.state = TaskState::Starting, false),
    ];
    let (mut h, ids) = Harness::assigned(1);
    for (at, (node, edit, is_written)) in reports.into_iter().enumerate() {
        let mut status = h.store.task(&ids[0]).unwrap().status.clone();
        edit(&mut status);
        h.report(node, vec![(ids[0].clone(), status)]);
        assert_eq!(h.commit(), is_written, "{at}");
    }
}

#[test]
fn progress_waits_for_more_and_a_stopped_task_keeps_its_reason() {
    let (mut h, ids) = Harness::assigned(1);
    let report = |h: &mut Harness, state, error: &str| {
        let status = TaskStatus {
            error: error.into(),
            ..TaskStatus::new(state, h.now, "")
        };
        h.report("a", vec![(ids[0].clone(), status)]);
        h.commit()
            .then(|| h.store.task(&ids[0]).unwrap().status.error.clone())
    };
    assert_eq!(report(&mut h, TaskState::Ready, "slow"), None);
    assert_eq!(h.wake, Some(h.now + Duration::from_millis(200)));
    assert_eq!(report(&mut h, TaskState::Running, "").unwrap(), "");
    report(&mut h, TaskState::Running, "evicted");
    h.write(vec![Change::SetDesired {
        id: ids[0].clone(),
        desired: DesiredState::Shutdown,
    }]);
    assert_eq!(report(&mut h, TaskState::Shutdown, "").unwrap(), "evicted");
    assert_eq!(
        report(&mut h, TaskState::Failed, "killed").unwrap(),
        "killed"
    );
}

#[test]
fn long_errors_are_shortened_and_spread_over_several_entries() {
    let (mut h, ids) = Harness::assigned(600);
    let status = |at: usize| TaskStatus {
        error: "x".repeat(4096 + at),
        ..TaskStatus::new(TaskState::Running, h.now, "")
    };
    h.report(
        "a",
        ids.iter()
            .enumerate()
            .map(|(at, id)| (id.clone(), status(at)))
            .collect(),
    );
    assert_eq!(h.queue[0].1.changes.len(), 512);
    h.commit();
    let ends = [0, 1].map(|at| h.store.task(&ids[at]).unwrap().status.error[4095..].to_owned());
    assert_eq!(ends, ["x", "x…"]);
}

/// Reports that the task's container listens on port 80.
fn report_port(h: &mut Harness, id: &TaskId) {
    let mut status = h.store.task(id).unwrap().status.clone();
    status.container = Some(ContainerStatus {
        details: Some(model::task::ContainerDetails {
            ports: vec![80],
            ..Default::default()
        }),
        ..Default::default()
    });
    h.report("a", vec![(id.clone(), status)]);
    h.settle();
}

#[test]
fn ports_that_were_reported_under_a_hold_reach_the_successor_after_it() {
    let mut h = super::routing::current(&["a"]);
    let mut spec = replicated("web", 1);
    spec.endpoint = Some(model::service::EndpointSpec {
        mode: None,
        ports: vec![model::network::Port {
            name: String::new(),
            protocol: model::network::Protocol::Tcp,
            target: 80,
            published: 8080,
            mode: model::network::PublishMode::Host,
            address: None,
        }],
    });
    let web = h.create(spec.clone());
    h.settle();
    let old = h.running(&web).pop_first().unwrap();
    let has_details = |h: &Harness| {
        let container = h.store.task(&old).unwrap().status.container.as_ref();
        container.unwrap().details.is_some()
    };
    report_port(&mut h, &old);
    assert!(!has_details(&h));
    let format = model::Feature::ContainerDetails.format();
    h.write(vec![Change::RaiseFormat { format }]);
    h.settle();
    assert!(has_details(&h));
    h.update(&web, changed(&spec, |it| it.force_update += 1))
        .unwrap();
    h.settle();
    let new = h.agents["a"].tasks.values().find(|it| it.id != old);
    assert_eq!(new.unwrap().awaited.required, [80]);
}
