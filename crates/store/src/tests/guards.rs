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
    fixture.refused([update(1)], "cluster default not found");
    fixture.must([cluster()]);
    fixture.refused([cluster()], "cluster c already exists");
    let version = fixture.store.cluster().unwrap().meta.version;
    fixture.refused([update(version - 1)], "update out of sequence");
    fixture.must([update(version)]);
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
    fixture.refused(
        [create("s2", "WEB")],
        "name conflicts with an existing object: service WEB already exists",
    );
    fixture.refused([create("s", "other")], "service s already exists");
    fixture.refused([create("a", "same"), create("b", "Same")], "already exists");
    fixture.must([Change::RemoveService { id: "s".into() }]);
    fixture.must([create("s2", "WEB")]);
    assert_eq!(
        fixture.store.service_by_name("web").unwrap().id.as_str(),
        "s2"
    );
}

#[test]
fn a_service_is_updated_from_its_version_only() {
    let mut fixture = Fixture::new();
    fixture.refused([update(0, "web")], "update out of sequence");
    fixture.refused([update(1, "WEB")], "renaming services is not supported");
    fixture.must([update(1, "web")]);
    let service = fixture.store.service(&"s".into()).unwrap().clone();
    assert_eq!(service.meta.version, fixture.store.index());
    assert_eq!(service.spec_version, fixture.store.index());
    assert!(service.previous_spec.is_some());
    fixture.refused([update(1, "web")], "update out of sequence");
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
            total_slots: 1,
            failures: 0,
            replaced_at: None,
            progressed_at: None,
        }),
    };
    fixture.must([progress(1)]);
    let service = fixture.store.service(&"s".into()).unwrap().clone();
    assert_eq!(
        service.meta.version, 1,
        "a status does not touch the version"
    );
    fixture.must([update(1, "web")]);
    let service = fixture.store.service(&"s".into()).unwrap().clone();
    assert_eq!(service.update_status, None, "an update resets the progress");
    fixture.refused([progress(1)], "has been superseded");
}

#[test]
fn tasks_are_created_for_the_present_spec_only() {
    let mut fixture = Fixture::new();
    fixture.must([update(1, "web")]);
    let new = |change: &dyn Fn(&mut NewTask)| {
        let mut task = new_task("t", "s", 3);
        change(&mut task);
        [Change::CreateTask(task)]
    };
    fixture.refused(new(&|t| t.spec_version = 1), "no longer has");
    fixture.refused(new(&|t| t.service = "x".into()), "service x not found");
    fixture.refused(new(&|t| t.slot = 0), "counted from 1");
    fixture.refused(
        new(&|t| t.desired = DesiredState::Shutdown),
        "desired state shutdown or remove",
    );
    fixture.must(new(&|_| {}));
    fixture.refused(new(&|_| {}), "task t already exists");
}

#[test]
fn a_slot_has_one_task_and_its_replacement_at_most() {
    let mut fixture = Fixture::new();
    let create = |id: &str| Change::CreateTask(new_task(id, "s", 1));
    fixture.must([create("a"), create("b")]);
    fixture.refused([create("c")], "more than one task and its replacement");
    fixture.must([create("c"), set_desired("a", DesiredState::Shutdown)]);
}

#[test]
fn observed_and_desired_states_only_advance() {
    let mut fixture = Fixture::new();
    fixture.running("t", "n1");
    fixture.refused([set_state("t", TaskState::Starting)], "never goes back");
    fixture.must([set_state("t", TaskState::Failed)]);
    fixture.refused([set_state("t", TaskState::Complete)], "never goes back");
    fixture.must([set_desired("t", DesiredState::Shutdown)]);
    fixture.refused([set_desired("t", DesiredState::Running)], "never goes back");
    fixture.refused([set_state("x", TaskState::Failed)], "task x not found");
    fixture.refused([set_desired("x", DesiredState::Remove)], "task x not found");
}

#[test]
fn a_task_without_a_node_does_not_run() {
    let mut fixture = Fixture::new();
    fixture.pending("t");
    fixture.refused([set_state("t", TaskState::Running)], "without a node");
    fixture.refused([set_state("t", TaskState::Assigned)], "without a node");
    fixture.must([set_state("t", TaskState::Shutdown)]);
}

#[test]
fn only_pending_wanted_tasks_are_assigned() {
    let mut fixture = Fixture::new();
    fixture.must([Change::CreateTask(new_task("t", "s", 1))]);
    fixture.refused([assign("t", "n1")], "only a pending task");
    fixture.must([set_state("t", TaskState::Pending)]);
    fixture.refused([assign("t", "x")], "node x not found");
    let mut wrong = assign("t", "n1");
    if let Change::AssignTask { status, .. } = &mut wrong {
        status.state = TaskState::Running;
    }
    fixture.refused([wrong], "must have the state assigned");
    fixture.must([assign("t", "n1")]);
    fixture.refused([assign("t", "n2")], "only a pending task");
    fixture.pending("u");
    fixture.must([set_desired("u", DesiredState::Shutdown)]);
    fixture.refused([assign("u", "n1")], "not wanted any more");
}

#[test]
fn a_node_that_is_not_ready_or_not_active_gets_no_task() {
    let mut fixture = Fixture::new();
    fixture.pending("t");
    for state in [NodeState::Down, NodeState::Unknown, NodeState::Disconnected] {
        fixture.change_node("n1", Availability::Active, state);
        fixture.refused([assign("t", "n1")], "is not ready");
    }
    for availability in [Availability::Drain, Availability::Pause] {
        fixture.change_node("n1", availability, NodeState::Ready);
        fixture.refused([assign("t", "n1")], "accepts no new tasks");
    }
    fixture.change_node("n1", Availability::Active, NodeState::Ready);
    fixture.must([assign("t", "n1")]);
}

#[test]
fn a_node_is_never_above_its_reservations() {
    let mut fixture = Fixture::with(heavy("web", 600));
    fixture.running("a", "n1");
    fixture.pending("b");
    fixture.refused([assign("b", "n1")], "not have enough resources");
    fixture.must([set_state("a", TaskState::Failed)]);
    fixture.must([assign("b", "n1")]);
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
    fixture.refused(remove("t"), "may still run on its node");
    fixture.must([set_state("t", TaskState::Shutdown)]);
    fixture.must(remove("t"));
    fixture.refused(remove("t"), "task t not found");
    fixture.pending("u");
    fixture.must(remove("u"));
    fixture.running("v", "n1");
    fixture.change_node("n1", Availability::Active, NodeState::Disconnected);
    fixture.refused(remove("v"), "may still run on its node");
    fixture.change_node("n1", Availability::Active, NodeState::Down);
    fixture.must(remove("v"));
}

#[test]
fn nodes_are_created_once_and_updated_from_their_version() {
    let mut fixture = Fixture::new();
    fixture.refused(
        [Change::CreateNode(Box::new(node("n1")))],
        "node n1 already exists",
    );
    let update = |version| Change::UpdateNodeSpec {
        id: "n1".into(),
        if_version: version,
        spec: NodeSpec::default(),
    };
    fixture.refused([update(1)], "update out of sequence");
    fixture.change_node("n1", Availability::Drain, NodeState::Ready);
    let version = fixture.store.node(&"n1".into()).unwrap().meta.version;
    assert_eq!(version, fixture.store.index());
    fixture.must([update(version)]);
}

#[test]
fn a_node_is_removed_only_without_live_tasks_and_membership() {
    let mut fixture = Fixture::new();
    let remove = Change::RemoveNode { id: "n1".into() };
    fixture.running("t", "n1");
    fixture.refused([remove.clone()], "tasks that have not ended");
    let member = |manager| Change::SetNodeManager {
        id: "n1".into(),
        manager,
    };
    fixture.must([member(Some(ManagerStatus::default()))]);
    let orphaned = set_state("t", TaskState::Orphaned);
    fixture.refused([orphaned.clone(), remove.clone()], "Raft group");
    fixture.must([member(None)]);
    fixture.must([orphaned, remove]);
    assert!(fixture.store.node(&"n1".into()).is_none());
    assert_eq!(fixture.store.tasks_on_node(&"n1".into()).count(), 1);
    fixture.must([Change::RemoveTask { id: "t".into() }]);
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
        "a refused one may be tried again"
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
