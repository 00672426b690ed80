//! What is made of a task that a node reports after a restore.

use super::*;
use crate::tests::facts::publishing;
use model::network::PublishMode;

type Reported = (AssignedTask, TaskStatus);

/// A restored swarm whose backup has `saved`, and a task of it with the ID `new`, as its node reports it.
fn restored(saved: ServiceSpec) -> (Harness, Reported) {
    let mut h = Harness::new(&["a"]);
    h.start(saved);
    let lost = h.restore(h.store.snapshot());
    let (_, mut task) = inventory(&lost, &"a".into()).tasks.pop_first().unwrap();
    task.0.id = "new".into();
    (h, task)
}

impl Harness {
    #[track_caller]
    fn adopt(&mut self, task: &Reported) -> Arc<model::Task> {
        self.write(adopt(&self.store, &"a".into(), task, self.now).unwrap());
        self.store.task(&task.0.id).unwrap().clone()
    }
}

#[test]
fn an_unknown_service_is_made_from_its_task_under_a_name_that_is_free() {
    let job = Mode::ReplicatedJob {
        max_concurrent: None,
        total_completions: None,
    };
    for (slot, desired, mode) in [
        (0, DesiredState::Complete, Mode::GlobalJob),
        (0, DesiredState::Running, Mode::Global),
        (1, DesiredState::Complete, job),
        (
            1,
            DesiredState::Running,
            Mode::Replicated { replicas: Some(1) },
        ),
    ] {
        let (mut h, (mut has, status)) = restored(replicated(&"x".repeat(63), 1));
        (has.service, has.slot, has.desired) = ("0123456789".into(), slot, desired);
        has.service_labels = Arc::new([("tier".into(), "1".into())].into());
        let labels = has.service_labels.clone();
        let task = h.adopt(&(has, status));
        let spec = &h.service(&task.service).spec;
        assert_eq!(spec.name, "x".repeat(54) + "-01234567");
        assert_eq!(
            (&spec.mode, &*spec.labels, &spec.endpoint),
            (&mode, &*labels, &task.endpoint)
        );
    }
}

#[test]
fn only_a_task_that_already_runs_displaces_the_one_from_the_backup() {
    use TaskState::{Assigned, Failed, New, Running};
    for (reported, stored, displaces) in [(Running, Running, true), (New, Assigned, false)] {
        let (mut h, (has, mut status)) = restored(replicated("web", 1));
        let is_adopted = |has: &AssignedTask, state| {
            adopt(
                &h.store,
                &"a".into(),
                &(has.clone(), TaskStatus::new(state, h.now, "")),
                h.now,
            )
            .is_some()
        };
        assert!(!is_adopted(&has, Failed));
        assert!(!is_adopted(
            &AssignedTask {
                desired: DesiredState::Shutdown,
                ..has.clone()
            },
            Running
        ));
        h.now = h.now + WAIT / 2;
        status.state = reported;
        let task = h.adopt(&(has, status));
        assert_eq!((task.status.state, task.status.applied_at), (stored, h.now));
        assert_eq!(task.running_at.is_some(), displaces);
        assert_eq!(h.store.tasks().any(|it| !it.is_wanted()), displaces);
    }
}

#[test]
fn tasks_share_a_spec_version_only_if_they_have_the_same_template_and_ports() {
    let with_port = |published| {
        let mut spec = publishing("web", published);
        spec.endpoint.as_mut().unwrap().ports[0].mode = PublishMode::Host;
        spec
    };
    let (mut h, (has, status)) = restored(with_port(80));
    let saved = h.service(&has.service).spec_version;
    let mut slot = 2;
    let versions = [(0, 80), (0, 81), (1, 81), (1, 81), (1, 82)].map(|(force_update, port)| {
        slot += 1;
        let spec = changed(&with_port(port), |it| it.force_update = force_update);
        let (id, ports) = (slot.to_string().into(), spec.endpoint.unwrap().ports);
        h.adopt(&(
            AssignedTask {
                id,
                slot,
                ports,
                spec: spec.task,
                ..has.clone()
            },
            status.clone(),
        ))
        .spec_version
    });
    assert_eq!(
        versions,
        [saved, EPOCH - 1, EPOCH - 2, EPOCH - 2, EPOCH - 3]
    );
    assert_eq!(
        h.service(&has.service).spec_version,
        saved,
        "the service keeps its replicas"
    );
}

#[test]
fn a_task_that_has_lost_its_addresses_is_replaced_and_an_updated_service_is_not_frozen_again() {
    let (mut h, (mut has, status)) = restored(publishing("web", 80));
    h.update(&has.service, publishing("web", 81)).unwrap();
    has.attachments.clear();
    Arc::make_mut(&mut has.spec).networks =
        Vec::from(
            ["host", "gone"].map(|target| model::task::NetworkAttachment {
                target: target.into(),
                ..Default::default()
            }),
        );
    let task = h.adopt(&(has, status));
    assert!(task.replace.is_some() && !h.store.is_frozen(&task.service));
    assert!(task.spec.uses_host_network() && task.spec.networks.len() == 1);
}

#[test]
fn a_task_that_was_told_to_stop_after_the_backup_stays_stopped() {
    let (h, (mut has, status)) = restored(replicated("web", 1));
    has.id = h.store.tasks().next().unwrap().id.clone();
    for (desired, changes) in [(DesiredState::Running, 0), (DesiredState::Remove, 1)] {
        let tasks = [(
            has.id.clone(),
            (
                AssignedTask {
                    desired,
                    ..has.clone()
                },
                status.clone(),
            ),
        )]
        .into();
        assert_eq!(
            stopped_tasks(&h.store, &"a".into(), &Inventory { tasks }, h.now).len(),
            changes
        );
    }
}

#[test]
fn a_restoring_host_takes_the_name_and_labels_of_the_node_that_it_replaces() {
    let mut old = node("a");
    (old.spec.name, old.spec.labels) = ("first".into(), [("disk".into(), "ssd".into())].into());
    let mut h = Harness::with(vec![old.clone(), node("b")]);
    let new = h.store.node(&"b".into()).unwrap().clone();
    h.write(crate::recovery::take_place(
        &h.store,
        &old,
        &new,
        &[],
        h.now,
    ));
    assert_eq!(
        Vec::from_iter(h.store.nodes().map(|it| &it.spec)),
        [&old.spec]
    );
}
