//! Modes, revisions, runs of jobs, slots that are nodes, generic resources, and marks.

use crate::testing::*;
use model::cluster::{JoinSecret, LabelledToken, MAX_LABELLED_TOKENS};
use model::service::{JobStatus, MAX_REVISIONS, Mode, RevisionCause, UpdateState, UpdateStatus};
use model::task::{GenericResource, GenericValue, ReplaceReason, ResourceRequirements};
use model::{
    Change, DesiredState, Labels, NewTask, NodeDescription, Role, Service, ServiceSpec, SlotKey,
    TaskSpec, TaskState,
};
use std::sync::Arc;

fn with_mode(mode: Mode) -> Arc<ServiceSpec> {
    Arc::new(ServiceSpec {
        mode,
        ..ServiceSpec::clone(&spec("web"))
    })
}

fn service(fixture: &Fixture) -> &Arc<Service> {
    fixture.store.service(&"s".into()).expect("service")
}

fn update(fixture: &Fixture, spec: ServiceSpec, cause: RevisionCause) -> Change {
    Change::UpdateService {
        id: "s".into(),
        if_version: service(fixture).meta.version,
        spec: Arc::new(spec),
        cause,
        status: None,
    }
}

fn forced(fixture: &Fixture, force_update: u64) -> ServiceSpec {
    let old = &service(fixture).spec;
    ServiceSpec {
        task: Arc::new(TaskSpec {
            force_update,
            ..TaskSpec::clone(&old.task)
        }),
        ..ServiceSpec::clone(old)
    }
}

#[test]
fn only_changes_that_affect_tasks_start_a_revision() {
    let mut fixture = Fixture::new();
    let numbers = |fixture: &Fixture| -> Vec<(u64, RevisionCause)> {
        let history = service(fixture).history.iter();
        history.map(|r| (r.number, r.cause)).collect()
    };
    assert_eq!(numbers(&fixture), [(1, RevisionCause::Create)]);
    let scaled = ServiceSpec {
        mode: Mode::Replicated { replicas: Some(9) },
        ..ServiceSpec::clone(&service(&fixture).spec)
    };
    fixture.must_apply([update(&fixture, scaled, RevisionCause::Update)]);
    assert_eq!(numbers(&fixture), [(1, RevisionCause::Create)]);
    assert!(Arc::ptr_eq(
        &service(&fixture).history[0].spec,
        &service(&fixture).spec
    ));
    assert_eq!(service(&fixture).spec_version, fixture.store.index());

    let before = service(&fixture).spec.clone();
    let next = forced(&fixture, 1);
    fixture.must_apply([update(&fixture, next, RevisionCause::FailedUpdate)]);
    assert_eq!(numbers(&fixture)[1..], [(2, RevisionCause::FailedUpdate)]);
    assert_eq!(service(&fixture).previous_spec, Some(before));
    assert_eq!(
        service(&fixture).history[1].created_at,
        seconds(fixture.store.index())
    );
    for n in 2..15 {
        let next = forced(&fixture, n);
        fixture.must_apply([update(&fixture, next, RevisionCause::Update)]);
    }
    assert_eq!(numbers(&fixture).len(), MAX_REVISIONS);
    assert_eq!(numbers(&fixture)[0].0, 6);
    assert_eq!(numbers(&fixture)[MAX_REVISIONS - 1].0, 15);
}

#[test]
fn an_update_comes_with_its_status_and_keeps_the_modes_kind() {
    let mut fixture = Fixture::new();
    let status = UpdateStatus {
        state: UpdateState::RollbackStarted,
        started_at: None,
        completed_at: None,
        message: "manually requested rollback".into(),
        reason: None,
        total_slots: 0,
        failures: 0,
        replaced_at: None,
        progressed_at: None,
    };
    fixture.must_apply([Change::UpdateService {
        id: "s".into(),
        if_version: 1,
        spec: spec("web"),
        cause: RevisionCause::Rollback(0),
        status: Some(status.clone()),
    }]);
    assert_eq!(service(&fixture).update_status, Some(status));
    let global = ServiceSpec::clone(&with_mode(Mode::Global));
    fixture.assert_refused(
        [update(&fixture, global, RevisionCause::Update)],
        "service mode change is not allowed",
    );
}

#[test]
fn each_update_of_a_job_is_another_run() {
    let mut fixture = Fixture::with(with_mode(Mode::ReplicatedJob {
        max_concurrent: None,
        total_completions: None,
    }));
    let run = |at: u64| {
        Some(JobStatus {
            iteration: at,
            last_execution: seconds(at),
            is_skipped: false,
        })
    };
    assert_eq!(service(&fixture).job, run(1));
    let create = |id: &str, version| {
        Change::CreateTask(NewTask {
            desired: DesiredState::Complete,
            ..new_task(id, "s", version)
        })
    };
    fixture.must_apply([create("a", 1)]);
    assert_eq!(fixture.task("a").job_iteration, Some(1));
    assert!(fixture.task("a").is_wanted());
    let next = forced(&fixture, 1);
    fixture.must_apply([update(&fixture, next, RevisionCause::Update)]);
    let version = fixture.store.index();
    assert_eq!(service(&fixture).job, run(version));
    fixture.must_apply([create("b", version)]);
    assert_eq!(fixture.task("b").job_iteration, Some(version));
    let mut plain = Fixture::new();
    assert_eq!(service(&plain).job, None);
    plain.assert_refused([create("a", 1)], "only a task of a job");
}

fn on_node(id: &str, node: &str) -> NewTask {
    NewTask {
        slot: 0,
        node: Some(node.into()),
        ..new_task(id, "s", 1)
    }
}

#[test]
fn global_tasks_use_their_node_as_the_slot() {
    let mut fixture = Fixture::with(with_mode(Mode::Global));
    let create = |task| [Change::CreateTask(task)];
    fixture.assert_refused(create(new_task("a", "s", 1)), "cannot have a slot number");
    let nowhere = NewTask {
        node: None,
        ..on_node("a", "n1")
    };
    fixture.assert_refused(create(nowhere), "needs a node");
    fixture.assert_refused(create(on_node("a", "n9")), "node n9 not found");
    fixture.must_apply([on_node("a", "n1"), on_node("b", "n2")].map(Change::CreateTask));
    fixture.must_apply([
        set_state("a", TaskState::Pending),
        set_state("b", TaskState::Pending),
    ]);
    assert!(
        fixture
            .store
            .global_services()
            .any(|s| s.id.as_str() == "s")
    );
    let slots: Vec<_> = fixture
        .store
        .slots_of_service(&"s".into())
        .map(|(key, tasks)| (key, tasks.len()))
        .collect();
    let key = |node: &str| SlotKey::Node(node.into());
    assert_eq!(slots, [(key("n1"), 1), (key("n2"), 1)]);
    assert_eq!(
        fixture.store.tasks_in_slot(&"s".into(), &key("n2"))[0]
            .id
            .as_str(),
        "b"
    );
    assert_eq!(fixture.store.tasks_on_node(&"n1".into()).count(), 1);
    assert_eq!(
        fixture.store.node_usage(&"n1".into()).active,
        0,
        "the task is not assigned yet"
    );

    fixture.assert_refused([assign("a", "n2")], "cannot be assigned to another");
    fixture.assert_refused([set_state("a", TaskState::Running)], "without a node");
    fixture.must_apply([assign("a", "n1")]);
    assert_eq!(fixture.store.active_on(&"s".into(), &"n1".into()), 1);
    fixture.must_apply([Change::RemoveTask { id: "b".into() }]);
    assert_eq!(fixture.store.tasks_on_node(&"n2".into()).count(), 0);
    fixture.must_apply([
        set_state("a", TaskState::Failed),
        set_desired("a", DesiredState::Shutdown),
    ]);
    assert!(
        fixture
            .store
            .failures_on(&"s".into(), 1, &"n1".into())
            .is_empty()
    );
    fixture.must_apply(create(on_node("c", "n1")));
    fixture.must_apply(create(on_node("d", "n1")));
    fixture.assert_refused(create(on_node("e", "n1")), "one task and its replacement");
    let mut plain = Fixture::new();
    let elsewhere = NewTask {
        slot: 1,
        ..on_node("a", "n1")
    };
    plain.assert_refused(create(elsewhere), "only a task of a global service");
}

fn named(name: &str) -> GenericResource {
    GenericResource {
        kind: "gpu".into(),
        value: GenericValue::Named(name.into()),
    }
}

fn number(kind: &str, count: i64) -> GenericResource {
    GenericResource {
        kind: kind.into(),
        value: GenericValue::Discrete(count),
    }
}

/// A service whose tasks request `asked`, and a node `n1` with two named and three discrete resources.
fn generic_fixture(asked: Vec<GenericResource>) -> Fixture {
    let mut fixture = Fixture::with(Arc::new(ServiceSpec {
        task: Arc::new(TaskSpec {
            resources: Some(ResourceRequirements {
                generic: asked,
                ..Default::default()
            }),
            ..Default::default()
        }),
        ..ServiceSpec::clone(&spec("web"))
    }));
    let old = fixture
        .store
        .node(&"n1".into())
        .expect("node")
        .description
        .clone();
    fixture.must_apply([Change::SetNodeDescription {
        id: "n1".into(),
        description: Box::new(NodeDescription {
            generic: vec![named("g1"), named("g2"), number("disk", 3)],
            ..old.expect("description")
        }),
    }]);
    fixture
}

fn assign_with(id: &str, node: &str, given: Vec<GenericResource>) -> [Change; 1] {
    let Change::AssignTask {
        id, node, status, ..
    } = assign(id, node)
    else {
        unreachable!("assign returns an assignment")
    };
    [Change::AssignTask {
        id,
        node,
        generic: given,
        status,
    }]
}

#[test]
fn a_generic_resource_is_assigned_once() {
    let mut fixture = generic_fixture(vec![number("gpu", 1), number("disk", 2)]);
    fixture.pending("a");
    fixture.assert_refused(
        assign_with("a", "n1", vec![]),
        "do not match the task's request",
    );
    fixture.assert_refused(
        assign_with("a", "n1", vec![named("g1"), named("g2"), number("disk", 2)]),
        "do not match the task's request",
    );
    let one = vec![named("g1"), number("disk", 2)];
    fixture.assert_refused(assign_with("a", "n2", one.clone()), "do not exist");
    fixture.assert_refused(
        assign_with("a", "n1", vec![named("g3"), number("disk", 2)]),
        "do not exist",
    );
    fixture.assert_refused(
        assign_with("a", "n1", vec![number("gpu", 1), number("disk", 2)]),
        "do not exist",
    );
    fixture.must_apply(assign_with("a", "n1", one.clone()));
    assert_eq!(fixture.task("a").generic, one);
    fixture.must_apply([set_desired("a", DesiredState::Shutdown)]);
    fixture.pending("b");
    fixture.assert_refused(
        assign_with("b", "n1", one.clone()),
        "in use by another task",
    );
    fixture.assert_refused(
        assign_with("b", "n1", vec![named("g2"), number("disk", 2)]),
        "in use by another task",
    );
    assert!(fixture.store.generic_use(&"n1".into()).is_some());
    fixture.must_apply([set_state("a", TaskState::Shutdown)]);
    assert!(fixture.store.generic_use(&"n1".into()).is_none());
    fixture.must_apply(assign_with("b", "n1", one));
}

#[test]
fn a_claim_takes_the_first_free_names_or_a_number() {
    let mut fixture = generic_fixture(vec![number("gpu", 1)]);
    fixture.pending("a");
    fixture.must_apply(assign_with("a", "n1", vec![named("g1")]));
    let node = fixture.store.node(&"n1".into()).expect("node");
    let used = fixture.store.generic_use(&"n1".into()).expect("use");
    let claim = |asked: &[GenericResource]| used.claim(node, asked);
    assert_eq!(claim(&[number("gpu", 1)]), Some(vec![named("g2")]));
    assert_eq!(claim(&[number("gpu", 2)]), None);
    assert_eq!(claim(&[number("disk", 3)]), Some(vec![number("disk", 3)]));
    assert_eq!(claim(&[number("disk", 2), number("disk", 2)]), None);
    assert_eq!(claim(&[number("fan", 1)]), None);
    assert_eq!(claim(&[number("fan", 0)]), Some(vec![]));
    assert_eq!(claim(&[]), Some(vec![]));
}

#[test]
fn only_wanted_tasks_can_be_marked_for_replacement() {
    let mut fixture = Fixture::new();
    fixture.running("t", "n1");
    let mark = |reason| {
        [Change::SetReplace {
            id: "t".into(),
            reason,
        }]
    };
    fixture.must_apply(mark(Some(ReplaceReason::Restart)));
    assert_eq!(fixture.task("t").replace, Some(ReplaceReason::Restart));
    fixture.must_apply(mark(Some(ReplaceReason::Restart)));
    assert_eq!(fixture.last.events, []);
    fixture.must_apply(mark(None));
    assert_eq!(fixture.task("t").replace, None);
    fixture.must_apply([set_desired("t", DesiredState::Shutdown)]);
    fixture.assert_refused(mark(Some(ReplaceReason::Rebalance)), "not wanted any more");
}

#[test]
fn setting_a_nodes_role_leaves_its_spec_unchanged() {
    let mut fixture = Fixture::new();
    let role = [Change::SetNodeRole {
        id: "n1".into(),
        role: Role::Manager,
    }];
    fixture.must_apply(role.clone());
    let node = fixture.store.node(&"n1".into()).expect("node");
    assert_eq!((node.role, node.spec.role), (Role::Manager, Role::Worker));
    fixture.must_apply(role);
    assert_eq!(fixture.last.events, []);
}

#[test]
fn labelled_tokens_have_unique_names() {
    let mut fixture = Fixture::new();
    let token = |name: &str| LabelledToken {
        name: name.into(),
        role: Role::Worker,
        labels: Labels::new(),
        secret: JoinSecret("x".into()),
    };
    let set = |if_version, tokens| [Change::SetTokens { if_version, tokens }];
    fixture.assert_refused(set(1, vec![]), "cluster default not found");
    fixture.must_apply([cluster()]);
    let version = fixture.store.index();
    fixture.assert_refused(set(version - 1, vec![]), "update out of sequence");
    fixture.assert_refused(set(version, vec![token("a"), token("a")]), "the same name");
    let many = (0..=MAX_LABELLED_TOKENS).map(|n| token(&n.to_string()));
    fixture.assert_refused(set(version, many.collect()), "too many join tokens");
    fixture.must_apply(set(version, vec![token("a"), token("b")]));
    let cluster = fixture.store.cluster().expect("cluster");
    assert_eq!(cluster.tokens.len(), 2);
    assert!(cluster.meta.version > version);
}
