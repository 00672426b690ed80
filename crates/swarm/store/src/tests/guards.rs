//! One test per guard: each fails when its guard is taken out.

use crate::testing::*;
use crate::{MAX_REQUESTS, Store};
use model::cluster::JoinSecret;
use model::control::Written;
use model::node::{Availability, ManagerStatus, NodeState};
use model::service::{RevisionCause, UpdateState, UpdateStatus};
use model::{
    Change, ClusterSpec, DesiredState, NewTask, NodeSpec, Proposal, Refusal, TaskState, Timestamp,
};
use std::sync::Arc;

fn update(version: u64, name: &str) -> Change {
    Change::UpdateService {
        id: "s".into(),
        if_version: version,
        spec: spec(name),
        cause: RevisionCause::Update,
        status: None,
    }
}

#[test]
fn a_cluster_is_created_once_and_updated_from_its_version() {
    let mut fixture = Fixture::new();
    let update = |version| Change::UpdateCluster {
        if_version: version,
        spec: ClusterSpec::default(),
        worker_token: Some(JoinSecret("new".into())),
        manager_token: None,
    };
    fixture.assert_refused([update(1)], "cluster default not found");
    fixture.must_apply([cluster()]);
    fixture.assert_refused([cluster()], "cluster c already exists");
    let version = fixture.store.cluster().unwrap().meta.version;
    fixture.assert_refused([update(version - 1)], "update out of sequence");
    fixture.must_apply([update(version)]);
    let cluster = fixture.store.cluster().unwrap();
    assert_eq!(cluster.worker_token.0, "new");
    assert_eq!(cluster.manager_token.0, "m");
    assert!(cluster.meta.version > version);
}

#[test]
fn service_names_are_unique_without_case() {
    let mut fixture = Fixture::new();
    let create = |id: &str, name: &str| Change::CreateService {
        id: id.into(),
        spec: spec(name),
    };
    fixture.assert_refused(
        [create("s2", "WEB")],
        "name conflicts with an existing object: service WEB already exists",
    );
    fixture.assert_refused([create("s", "other")], "service s already exists");
    fixture.assert_refused([create("a", "same"), create("b", "Same")], "already exists");
    fixture.must_apply([Change::RemoveService { id: "s".into() }]);
    fixture.must_apply([create("s2", "WEB")]);
    assert_eq!(
        fixture.store.service_by_name("web").unwrap().id.as_str(),
        "s2"
    );
}

#[test]
fn a_service_is_updated_from_its_version_only() {
    let mut fixture = Fixture::new();
    fixture.assert_refused([update(0, "web")], "update out of sequence");
    fixture.assert_refused([update(1, "WEB")], "renaming services is not supported");
    fixture.must_apply([update(1, "web")]);
    let service = fixture.store.service(&"s".into()).unwrap().clone();
    assert_eq!(service.meta.version, fixture.store.index());
    assert_eq!(service.spec_version, fixture.store.index());
    assert!(service.previous_spec.is_some());
    fixture.assert_refused([update(1, "web")], "update out of sequence");
}

#[test]
fn progress_of_a_superseded_update_is_refused() {
    let mut fixture = Fixture::new();
    let progress = |version| Change::SetUpdateStatus {
        id: "s".into(),
        if_spec_version: version,
        status: Some(UpdateStatus {
            state: UpdateState::Updating,
            started_at: None,
            completed_at: None,
            message: String::new(),
            reason: None,
            total_slots: 1,
            failures: 0,
            replaced_at: None,
            progressed_at: None,
        }),
    };
    fixture.must_apply([progress(1)]);
    let service = fixture.store.service(&"s".into()).unwrap().clone();
    assert_eq!(
        service.meta.version, 1,
        "a status does not touch the version"
    );
    fixture.must_apply([update(1, "web")]);
    let service = fixture.store.service(&"s".into()).unwrap().clone();
    assert_eq!(service.update_status, None, "an update resets the progress");
    fixture.assert_refused([progress(1)], "has been superseded");
}

#[test]
fn tasks_are_created_for_the_present_spec_only() {
    let mut fixture = Fixture::new();
    fixture.must_apply([update(1, "web")]);
    let new = |change: &dyn Fn(&mut NewTask)| {
        let mut task = new_task("t", "s", 3);
        change(&mut task);
        [Change::CreateTask(task)]
    };
    fixture.assert_refused(new(&|t| t.spec_version = 1), "no longer has");
    fixture.assert_refused(new(&|t| t.service = "x".into()), "service x not found");
    fixture.assert_refused(new(&|t| t.slot = 0), "counted from 1");
    fixture.assert_refused(
        new(&|t| t.desired = DesiredState::Shutdown),
        "desired state shutdown or remove",
    );
    fixture.must_apply(new(&|_| {}));
    fixture.assert_refused(new(&|_| {}), "task t already exists");
}

#[test]
fn a_slot_has_one_task_and_its_replacement_at_most() {
    let mut fixture = Fixture::new();
    let create = |id: &str| Change::CreateTask(new_task(id, "s", 1));
    fixture.must_apply([create("a"), create("b")]);
    fixture.assert_refused([create("c")], "more than one task and its replacement");
    fixture.must_apply([create("c"), set_desired("a", DesiredState::Shutdown)]);
}

#[test]
fn observed_and_desired_states_only_advance() {
    let mut fixture = Fixture::new();
    fixture.running("t", "n1");
    fixture.assert_refused([set_state("t", TaskState::Starting)], "never goes back");
    fixture.must_apply([set_state("t", TaskState::Failed)]);
    fixture.assert_refused([set_state("t", TaskState::Complete)], "never goes back");
    fixture.must_apply([set_desired("t", DesiredState::Shutdown)]);
    fixture.assert_refused([set_desired("t", DesiredState::Running)], "never goes back");
    fixture.assert_refused([set_state("x", TaskState::Failed)], "task x not found");
    fixture.assert_refused([set_desired("x", DesiredState::Remove)], "task x not found");
}

#[test]
fn a_task_without_a_node_does_not_run() {
    let mut fixture = Fixture::new();
    fixture.pending("t");
    fixture.assert_refused([set_state("t", TaskState::Running)], "without a node");
    fixture.assert_refused([set_state("t", TaskState::Assigned)], "without a node");
    fixture.must_apply([set_state("t", TaskState::Shutdown)]);
}

#[test]
fn only_pending_wanted_tasks_are_assigned() {
    let mut fixture = Fixture::new();
    fixture.must_apply([Change::CreateTask(new_task("t", "s", 1))]);
    fixture.assert_refused([assign("t", "n1")], "only a pending task");
    fixture.must_apply([set_state("t", TaskState::Pending)]);
    fixture.assert_refused([assign("t", "x")], "node x not found");
    let mut wrong = assign("t", "n1");
    if let Change::AssignTask { status, .. } = &mut wrong {
        status.state = TaskState::Running;
    }
    fixture.assert_refused([wrong], "must have the state assigned");
    fixture.must_apply([assign("t", "n1")]);
    fixture.assert_refused([assign("t", "n2")], "only a pending task");
    fixture.pending("u");
    fixture.must_apply([set_desired("u", DesiredState::Shutdown)]);
    fixture.assert_refused([assign("u", "n1")], "not wanted any more");
}

#[test]
fn a_node_that_is_not_ready_or_not_active_gets_no_task() {
    let mut fixture = Fixture::new();
    fixture.pending("t");
    for state in [NodeState::Down, NodeState::Unknown, NodeState::Disconnected] {
        fixture.change_node("n1", Availability::Active, state);
        fixture.assert_refused([assign("t", "n1")], "is not ready");
    }
    for availability in [Availability::Drain, Availability::Pause] {
        fixture.change_node("n1", availability, NodeState::Ready);
        fixture.assert_refused([assign("t", "n1")], "accepts no new tasks");
    }
    fixture.change_node("n1", Availability::Active, NodeState::Ready);
    fixture.must_apply([assign("t", "n1")]);
}

#[test]
fn a_node_is_never_above_its_reservations() {
    let mut fixture = Fixture::with(heavy("web", 600));
    fixture.running("a", "n1");
    fixture.pending("b");
    fixture.assert_refused([assign("b", "n1")], "not have enough resources");
    fixture.must_apply([set_state("a", TaskState::Failed)]);
    fixture.must_apply([assign("b", "n1")]);
    assert_eq!(
        fixture.store.node_usage(&"n1".into()).reserved.memory_bytes,
        600
    );
}

#[test]
fn a_task_that_may_run_is_not_removed() {
    let mut fixture = Fixture::new();
    let remove = |id: &str| [Change::RemoveTask { id: id.into() }];
    fixture.running("t", "n1");
    fixture.assert_refused(remove("t"), "may still run on its node");
    fixture.must_apply([set_state("t", TaskState::Shutdown)]);
    fixture.must_apply(remove("t"));
    fixture.assert_refused(remove("t"), "task t not found");
    fixture.pending("u");
    fixture.must_apply(remove("u"));
    fixture.running("v", "n1");
    fixture.change_node("n1", Availability::Active, NodeState::Disconnected);
    fixture.assert_refused(remove("v"), "may still run on its node");
    fixture.change_node("n1", Availability::Active, NodeState::Down);
    fixture.must_apply(remove("v"));
}

#[test]
fn nodes_are_created_once_and_updated_from_their_version() {
    let mut fixture = Fixture::new();
    fixture.assert_refused(
        [Change::CreateNode(Box::new(node("n1")))],
        "node n1 already exists",
    );
    let update = |version| Change::UpdateNodeSpec {
        id: "n1".into(),
        if_version: version,
        spec: NodeSpec::default(),
    };
    fixture.assert_refused([update(1)], "update out of sequence");
    fixture.change_node("n1", Availability::Drain, NodeState::Ready);
    let version = fixture.store.node(&"n1".into()).unwrap().meta.version;
    assert_eq!(version, fixture.store.index());
    fixture.must_apply([update(version)]);
}

#[test]
fn a_node_is_removed_only_without_live_tasks_and_membership() {
    let mut fixture = Fixture::new();
    let remove = Change::RemoveNode { id: "n1".into() };
    fixture.running("t", "n1");
    fixture.assert_refused([remove.clone()], "tasks that have not ended");
    let member = |manager| Change::SetNodeManager {
        id: "n1".into(),
        manager,
    };
    fixture.must_apply([member(Some(ManagerStatus::default()))]);
    let orphaned = set_state("t", TaskState::Orphaned);
    fixture.assert_refused([orphaned.clone(), remove.clone()], "Raft group");
    fixture.must_apply([member(None)]);
    fixture.must_apply([orphaned, remove]);
    assert!(fixture.store.node(&"n1".into()).is_none());
    assert_eq!(fixture.store.tasks_on_node(&"n1".into()).count(), 1);
    fixture.must_apply([Change::RemoveTask { id: "t".into() }]);
    assert_eq!(fixture.store.tasks_on_node(&"n1".into()).count(), 0);
}

#[test]
fn a_repeated_request_is_applied_once_and_known() {
    let mut fixture = Fixture::new();
    let create = |id: &str, name: &str| {
        [Change::CreateService {
            id: id.into(),
            spec: spec(name),
        }]
    };
    assert_eq!(fixture.propose(Some(7), create("a", "x")), Ok(()));
    assert_eq!(fixture.propose(Some(7), create("b", "x")), Ok(()));
    assert_eq!(fixture.last.events, []);
    assert!(fixture.store.service(&"b".into()).is_none());
    let restored = Store::restore(fixture.store.snapshot());
    for store in [&fixture.store, &restored] {
        let known = store.applied_request(model::change::RequestId(7)).unwrap();
        assert_eq!(known.written, Written::Service("a".into()));
    }
    let taken = fixture.propose(Some(8), create("c", "x"));
    assert!(matches!(taken, Err(Refusal::NameTaken { .. })));
    assert_eq!(
        fixture.propose(Some(8), create("c", "y")),
        Ok(()),
        "a refused request may be retried"
    );
}

#[test]
fn the_memory_of_requests_is_bounded() {
    let mut store = Store::new();
    let proposals: Vec<_> = (0..=MAX_REQUESTS as u128)
        .map(|id| Proposal {
            request: Some(model::change::RequestId(id)),
            at: Timestamp(0),
            changes: vec![],
        })
        .collect();
    store.apply(1, &proposals);
    assert_eq!(store.snapshot().requests.len(), MAX_REQUESTS);
    assert!(store.applied_request(model::change::RequestId(0)).is_none());
    assert!(store.applied_request(model::change::RequestId(1)).is_some());
}

#[test]
fn proposals_of_one_entry_are_refused_one_by_one() {
    let mut fixture = Fixture::new();
    let proposal = |changes: Vec<Change>| Proposal {
        request: None,
        at: Timestamp(5),
        changes,
    };
    let entry = [
        proposal(vec![update(1, "web")]),
        proposal(vec![update(1, "web")]),
        proposal(vec![
            Change::RemoveService { id: "s".into() },
            update(1, "web"),
        ]),
        proposal(vec![Change::CreateNode(Box::new(node("n3")))]),
    ];
    let applied = fixture.store.apply(9, &entry);
    let ok: Vec<bool> = applied.outcomes.iter().map(Result::is_ok).collect();
    assert_eq!(ok, [true, false, false, true]);
    assert_eq!(applied.events.len(), 2);
    let web = fixture.store.service_by_name("web").map(Arc::as_ref);
    assert_eq!(web.unwrap().spec_version, 9);
}
