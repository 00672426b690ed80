//! Each rule that was widened for a seed has a history just inside its exemption, and one just outside.

mod moves;
mod pace;

use super::balance::Balance;
use super::failures::Failures;
use super::pace::Pace;
use super::turns::GradualDrains;
use super::updates::Updates;
use super::{CheckResult, Step, VIEW_AGE, at_rest, canaries, slots};
use crate::volumes::database::cluster;
use crate::volumes::workload::add_volumes;
use crate::what_if::{Outages, Prediction, WATCHED, answered, lacks_replicas};
use leader::what_if::{Facts, answer};
use model::node::{DrainConfig, NodeStatus};
use model::service::{
    RevisionCause, Service, UpdateConfig, UpdateOrder, UpdateState, UpdateStatus,
};
use model::task::{Placement, ReplaceReason, RestartCondition, RestartPolicy};
use model::volume::backup::BACKUP_LABEL;
use model::what_if::EffectKind;
use model::{
    Availability, Change, Claim, ClaimState, DesiredState, Meta, Mode, NewTask, Node, NodeState,
    Proposal, Role, ServiceSpec, TaskState, TaskStatus, Timestamp,
};
use std::sync::Arc;
use store::Store;

const NOW: Timestamp = Timestamp(0);
const SERVICE: &str = "service";

/// A log with the nodes `a` and `b` and one service, under the rules of slots, of drains, of the balance, and of updates with their pace and failures.
struct History {
    store: Store,
    updates: Updates,
    pace: Pace,
    drains: GradualDrains,
    failures: Failures,
}

fn spec(name: &str, replicas: u64, order: UpdateOrder) -> ServiceSpec {
    let mut spec = ServiceSpec {
        name: name.into(),
        mode: Mode::Replicated {
            replicas: Some(replicas),
        },
        ..ServiceSpec::default()
    };
    spec.update = Some(UpdateConfig {
        order: Some(order),
        ..spec.update_config()
    });
    Arc::make_mut(&mut spec.task).restart = Some(RestartPolicy {
        condition: RestartCondition::None,
        ..spec.task.restart_policy()
    });
    add_volumes(&mut spec);
    spec
}

fn node_status(state: NodeState) -> NodeStatus {
    NodeStatus {
        state,
        ..NodeStatus::default()
    }
}

fn set_state(task: &str, state: TaskState) -> Change {
    let (id, status) = (task.into(), TaskStatus::new(state, NOW, ""));
    Change::SetTaskStatus { id, status }
}

fn set_desired(task: &str, desired: DesiredState) -> Change {
    let id = task.into();
    Change::SetDesired { id, desired }
}

#[track_caller]
fn assert_verdict(result: CheckResult, is_accepted: bool, why: &str) {
    match result {
        Ok(()) => assert!(is_accepted, "the rule accepts too much"),
        Err(what) => assert!(!is_accepted && what.contains(why), "{what}"),
    }
}

/// A swarm with these nodes, which are ready.
pub(crate) fn swarm_of(nodes: &[&str]) -> Store {
    let format = model::feature::Release::CURRENT.format();
    let mut changes = vec![
        Change::CreateCluster(Box::new(cluster())),
        Change::RaiseFormat { format },
    ];
    changes.extend(nodes.iter().map(|id| {
        Change::CreateNode(Box::new(Node {
            id: (*id).into(),
            meta: Meta::default(),
            spec: Default::default(),
            role: Role::Worker,
            description: Some(model::NodeDescription {
                hostname: (*id).into(),
                features: model::feature::Release::CURRENT.features(),
                ..Default::default()
            }),
            status: node_status(NodeState::Ready),
            certificate: None,
            manager: None,
            copies: Default::default(),
        }))
    }));
    let proposal = Proposal {
        request: None,
        at: NOW,
        changes,
    };
    let mut store = Store::new();
    assert_eq!(store.apply(1, &[proposal]).outcomes, [Ok(())]);
    store
}

fn constrain(spec: &mut ServiceSpec, constraint: &str) {
    Arc::make_mut(&mut spec.task).placement = Some(Placement {
        constraints: vec![constraint.into()],
        ..Placement::default()
    });
}

impl History {
    /// The task `first` has been running in slot 1 on `a` for a while.
    fn new(spec: ServiceSpec) -> History {
        let mut history = History::without_tasks(spec);
        history.place("first", 1, DesiredState::Running, TaskState::Running);
        history.idle(VIEW_AGE + 1);
        history
    }

    fn without_tasks(spec: ServiceSpec) -> History {
        let mut history = History {
            store: swarm_of(&["a", "b"]),
            updates: Updates::default(),
            pace: Pace::default(),
            drains: GradualDrains::default(),
            failures: Failures::default(),
        };
        let (id, spec) = (SERVICE.into(), spec.into());
        (history.commit(vec![Change::CreateService { id, spec }])).unwrap();
        history
    }

    fn service(&self) -> &Service {
        self.store.service(&SERVICE.into()).unwrap()
    }

    fn commit(&mut self, changes: Vec<Change>) -> CheckResult {
        let (index, at) = (self.store.index() + 1, NOW);
        let proposal = Proposal {
            request: None,
            at,
            changes,
        };
        let applied = self.store.apply(index, std::slice::from_ref(&proposal));
        assert_eq!(applied.outcomes, [Ok(())], "{proposal:?}");
        let step = Step {
            index,
            now: NOW,
            at,
            view: &self.store,
            changes: &proposal.changes,
            events: &applied.events,
        };
        self.updates.note(&step);
        slots::check(&step, &self.updates)?;
        self.updates.check(&step)?;
        self.pace.check(&step)?;
        self.drains.check(&step)?;
        Balance::default().check(&step)?;
        self.failures.check(&step)
    }

    fn idle(&mut self, entries: u64) {
        (0..entries).for_each(|_| self.commit(Vec::new()).unwrap());
    }

    fn create(&self, task: &str, slot: u64, desired: DesiredState) -> Change {
        Change::CreateTask(NewTask {
            id: task.into(),
            service: SERVICE.into(),
            spec_version: self.service().spec_version,
            slot,
            node: self.service().spec.mode.is_global().then(|| "a".into()),
            desired,
            start_after: None,
            restarts: Vec::new(),
        })
    }

    /// Creates a task on `a`.
    fn place(&mut self, task: &str, slot: u64, desired: DesiredState, state: TaskState) {
        let changes = vec![
            self.create(task, slot, desired),
            Change::AttachTask {
                id: task.into(),
                attachments: Vec::new(),
                status: TaskStatus::new(TaskState::Pending, NOW, ""),
            },
            Change::AssignTask {
                id: task.into(),
                node: "a".into(),
                generic: Vec::new(),
                status: TaskStatus::new(TaskState::Assigned, NOW, ""),
            },
            set_state(task, state),
        ];
        self.commit(changes).unwrap();
    }

    fn change_spec(&self, spec: ServiceSpec, cause: RevisionCause) -> Change {
        Change::UpdateService {
            id: SERVICE.into(),
            if_version: self.service().meta.version,
            spec: spec.into(),
            cause,
            status: None,
        }
    }

    fn update(&mut self, spec: ServiceSpec) {
        let change = self.change_spec(spec, RevisionCause::Update);
        self.commit(vec![change]).unwrap();
    }

    fn update_image(&mut self) {
        let mut spec = ServiceSpec::clone(&self.service().spec);
        Arc::make_mut(&mut spec.task).container.image = "next".into();
        self.update(spec);
    }

    fn set_update_state(&mut self, state: UpdateState) -> CheckResult {
        let status = UpdateStatus {
            state,
            started_at: Some(NOW),
            completed_at: None,
            message: String::new(),
            reason: None,
            total_slots: 1,
            failures: 0,
            replaced_at: None,
            progressed_at: Some(NOW),
        };
        self.commit(vec![Change::SetUpdateStatus {
            id: SERVICE.into(),
            if_spec_version: self.service().spec_version,
            status: Some(status),
        }])
    }

    /// What must follow from the loss of `a`. What-if has said that the service needs a person.
    #[track_caller]
    fn predict_stop(&self) -> Prediction {
        let facts = Facts {
            now: NOW,
            limits: Default::default(),
            voters: Vec::new(),
            standbys: Default::default(),
        };
        let view = answered(&self.store);
        let loss = answer(&view, &facts, Some(&"a".into()))
            .unwrap()
            .hosts
            .remove(0);
        let mut effects = loss.effects.iter();
        assert!(
            effects.any(|it| it.kind == EffectKind::Service && it.needs_person),
            "{loss:?}"
        );
        Prediction::new(&view, &facts, loss)
    }

    fn drain_start_first(&mut self) {
        let node = self.store.node(&"a".into()).unwrap();
        let (id, if_version, mut spec) = (node.id.clone(), node.meta.version, node.spec.clone());
        spec.availability = Availability::Drain;
        spec.drain = Some(DrainConfig {
            parallelism: 1,
            order: Some(UpdateOrder::StartFirst),
        });
        let change = Change::UpdateNodeSpec {
            id,
            if_version,
            spec,
        };
        self.commit(vec![change]).unwrap();
        self.idle(VIEW_AGE + 1);
    }

    fn at_rest(&self) -> CheckResult {
        at_rest::check_service(&self.store, self.service(), NOW)
    }
}

/// The entries since a change that the leader may have missed, and one more.
const DELAYS: [(u64, bool); 2] = [(VIEW_AGE, true), (VIEW_AGE + 1, false)];

#[test]
fn tasks_overlap_only_just_after_the_spec_became_stop_first() {
    for (delay, is_accepted) in DELAYS {
        let mut history = History::new(spec("web", 1, UpdateOrder::StartFirst));
        history.update(spec("web", 1, UpdateOrder::StopFirst));
        history.idle(delay);
        let second = history.create("second", 1, DesiredState::Running);
        assert_verdict(history.commit(vec![second]), is_accepted, "may run while");
    }
}

#[test]
fn tasks_overlap_only_just_after_a_drained_node_went_down() {
    for (delay, is_accepted) in DELAYS {
        let mut history = History::new(spec("web", 1, UpdateOrder::StopFirst));
        history.drain_start_first();
        let (id, status) = ("a".into(), node_status(NodeState::Down));
        (history.commit(vec![Change::SetNodeStatus { id, status }])).unwrap();
        history.idle(delay);
        let second = history.create("second", 1, DesiredState::Running);
        assert_verdict(history.commit(vec![second]), is_accepted, "1 task running");
    }
}

#[test]
fn tasks_overlap_only_just_after_the_task_of_a_drained_node_ended() {
    for (delay, is_accepted) in DELAYS {
        let mut history = History::new(spec("web", 1, UpdateOrder::StopFirst));
        history.drain_start_first();
        let dismissed = set_desired("first", DesiredState::Shutdown);
        (history.commit(vec![dismissed, set_state("first", TaskState::Shutdown)])).unwrap();
        history.idle(delay);
        let both = ["second", "third"].map(|id| history.create(id, 1, DesiredState::Running));
        assert_verdict(history.commit(both.into()), is_accepted, "1 task running");
    }
}

#[test]
fn under_stop_first_an_old_task_stays_only_if_its_own_successor_has_failed() {
    for is_successor in [true, false] {
        let mut history = History::new(spec("web", 1, UpdateOrder::StopFirst));
        history.update_image();
        let mut changes = vec![history.create("second", 1, DesiredState::Ready)];
        changes.extend(is_successor.then(|| Change::SetPredecessor {
            id: "second".into(),
            predecessor: "first".into(),
        }));
        changes.push(set_state("second", TaskState::Rejected));
        changes.push(set_desired("second", DesiredState::Shutdown));
        history.commit(changes).unwrap();
        assert_verdict(history.at_rest(), is_successor, "runs an old task");
    }
}

#[test]
fn a_drain_exceeds_its_parallelism_only_for_a_task_that_has_exited() {
    for has_exited in [true, false] {
        let mut history = History::new(spec("web", 2, UpdateOrder::StartFirst));
        history.place("second", 2, DesiredState::Running, TaskState::Running);
        if has_exited {
            (history.commit(vec![set_state("second", TaskState::Failed)])).unwrap();
            history.place("late", 2, DesiredState::Running, TaskState::Running);
            (history.commit(vec![set_desired("late", DesiredState::Shutdown)])).unwrap();
        }
        history.drain_start_first();
        let moving = history.create("moving", 1, DesiredState::Running);
        history.commit(vec![moving]).unwrap();
        let mut changes = vec![history.create("next", 2, DesiredState::Ready)];
        changes.extend(has_exited.then(|| set_desired("second", DesiredState::Shutdown)));
        assert_verdict(history.commit(changes), has_exited, "2 tasks leave");
    }
}

#[test]
fn a_replica_waits_for_the_host_of_an_unclaimed_volume_only_if_it_is_protected() {
    for is_protected in [true, false] {
        let mut db = spec("db", 1, UpdateOrder::StopFirst);
        constrain(&mut db, "node.hostname==b");
        let label = (BACKUP_LABEL.to_owned(), "every=1h".to_owned());
        db.labels = is_protected.then_some(label).into_iter().collect();
        let mut history = History::new(db);
        let changes = vec![
            set_desired("first", DesiredState::Shutdown),
            set_state("first", TaskState::Shutdown),
            history.create("second", 1, DesiredState::Running),
            Change::AttachTask {
                id: "second".into(),
                attachments: Vec::new(),
                status: TaskStatus {
                    error: "no suitable node".into(),
                    ..TaskStatus::new(TaskState::Pending, NOW, "")
                },
            },
        ];
        history.commit(changes).unwrap();
        assert_verdict(history.at_rest(), is_protected, "has task second");
    }
}

#[test]
fn a_task_is_starting_at_rest_only_just_after_its_restart_delay() {
    for (seconds, is_accepted) in [(8, true), (9, false)] {
        let mut history = History::without_tasks(spec("web", 1, UpdateOrder::StopFirst));
        let mut task = history.create("first", 1, DesiredState::Running);
        if let Change::CreateTask(task) = &mut task {
            task.start_after = Some(NOW);
        }
        history.commit(vec![task]).unwrap();
        let now = NOW + std::time::Duration::from_secs(seconds);
        let verdict = at_rest::check_service(&history.store, history.service(), now);
        assert_verdict(verdict, is_accepted, "has task first");
    }
}

#[test]
fn a_prepared_successor_waits_only_while_another_slot_is_held_up() {
    for is_held_up in [true, false] {
        let mut history = History::new(spec("web", 2, UpdateOrder::StopFirst));
        history.update_image();
        history.place("second", 1, DesiredState::Ready, TaskState::Ready);
        let mut waiting = history.create("other", 2, DesiredState::Ready);
        if let Change::CreateTask(task) = &mut waiting {
            task.start_after = Some(NOW);
        }
        match is_held_up {
            true => history.commit(vec![waiting]).unwrap(),
            false => history.place("other", 2, DesiredState::Running, TaskState::Running),
        }
        assert_verdict(history.at_rest(), is_held_up, "has two tasks");
    }
}

#[test]
fn a_slot_whose_task_has_ended_counts_only_if_it_keeps_a_volume() {
    for (name, removed, is_accepted) in [
        ("queue", &["third"][..], true),
        ("queue", &["third", "first"], false),
        ("web", &["third"], false),
    ] {
        let mut history = History::new(spec(name, 2, UpdateOrder::StopFirst));
        history.place("second", 2, DesiredState::Running, TaskState::Failed);
        history.place("third", 3, DesiredState::Running, TaskState::Running);
        (history.commit(vec![set_desired("second", DesiredState::Shutdown)])).unwrap();
        history.idle(VIEW_AGE);
        let removals = removed
            .iter()
            .map(|id| set_desired(id, DesiredState::Remove));
        assert_verdict(
            history.commit(removals.collect()),
            is_accepted,
            "scaled down",
        );
    }
}

#[test]
fn a_healthy_task_is_stopped_only_if_it_reads_a_claim_on_another_node() {
    // The first of these services only reads its volume.
    for (name, holder, is_accepted) in [("job", "b", true), ("job", "a", false), ("db", "b", false)]
    {
        let mut history = History::new(spec(name, 1, UpdateOrder::StopFirst));
        let node = history.store.node(&holder.into()).unwrap();
        let claim = Claim::with_mark("data".into(), "mark".into(), "db", node, ClaimState::Marked);
        (history.commit(vec![Change::CreateClaim(Box::new(claim))])).unwrap();
        let stop = set_desired("first", DesiredState::Shutdown);
        assert_verdict(history.commit(vec![stop]), is_accepted, "is up to date");
    }
}

#[test]
fn a_failed_update_keeps_an_unpromoted_spec_but_never_returns_to_one() {
    for is_kept in [true, false] {
        let history = History::new(spec("web", 1, UpdateOrder::StopFirst));
        let (mut old, mut new) = (history.service().clone(), history.service().clone());
        old.history
            .iter_mut()
            .for_each(|it| it.is_unpromoted = true);
        new.spec_version += u64::from(!is_kept);
        let rollback =
            history.change_spec(ServiceSpec::clone(&new.spec), RevisionCause::FailedUpdate);
        let step = Step {
            index: history.store.index(),
            now: NOW,
            at: NOW,
            view: &history.store,
            changes: &[rollback],
            events: &[],
        };
        let verdict = canaries::transition(&step, &old, &new).map_err(String::from);
        assert_verdict(verdict, is_kept, "was not promoted");
    }
}

#[test]
fn an_update_completes_after_an_exit_with_zero_only_if_the_earlier_task_had_exited() {
    for earlier in [TaskState::Complete, TaskState::Shutdown] {
        let mut history = History::new(spec("web", 1, UpdateOrder::StopFirst));
        history.update_image();
        history.set_update_state(UpdateState::Updating).unwrap();
        let dismissed = set_desired("first", DesiredState::Shutdown);
        (history.commit(vec![set_state("first", earlier), dismissed])).unwrap();
        history.place("second", 1, DesiredState::Running, TaskState::Running);
        (history.commit(vec![set_state("second", TaskState::Complete)])).unwrap();
        history.idle(VIEW_AGE);
        let verdict = history.set_update_state(UpdateState::Completed);
        assert_verdict(verdict, earlier == TaskState::Complete, "more failures");
    }
}

#[test]
fn a_former_canary_is_stopped_at_once_only_if_the_stable_spec_excludes_its_node() {
    for (stable_on, is_accepted) in [("b", true), ("a", false)] {
        let mut spec = spec("web", 1, UpdateOrder::StartFirst);
        (spec.mode, spec.update_canary) = (Mode::Global, 1);
        constrain(&mut spec, &format!("node.hostname=={stable_on}"));
        let mut history = History::without_tasks(spec.clone());
        Arc::make_mut(&mut spec.task).placement = None;
        history.update(spec);
        history.place("canary", 0, DesiredState::Running, TaskState::Running);
        history.update_image();
        history.idle(VIEW_AGE + 1);
        let stop = set_desired("canary", DesiredState::Shutdown);
        assert_verdict(
            history.commit(vec![stop]),
            is_accepted,
            "before its successor",
        );
    }
}

#[test]
fn a_former_canary_stays_where_only_the_new_spec_runs_only_while_another_slot_is_held_up() {
    for is_held_up in [true, false] {
        let mut spec = spec("web", 1, UpdateOrder::StartFirst);
        (spec.mode, spec.update_canary) = (Mode::Global, 1);
        constrain(&mut spec, "node.hostname==b");
        let mut history = History::without_tasks(spec.clone());
        Arc::make_mut(&mut spec.task).placement = None;
        history.update(spec);
        history.place("canary", 0, DesiredState::Running, TaskState::Running);
        history.update_image();
        history.set_update_state(UpdateState::Updating).unwrap();
        if is_held_up {
            let mut waiting = history.create("other", 0, DesiredState::Ready);
            if let Change::CreateTask(task) = &mut waiting {
                (task.node, task.start_after) = (Some("b".into()), Some(NOW));
            }
            history.commit(vec![waiting]).unwrap();
        }
        assert_verdict(history.at_rest(), is_held_up, "should be empty");
    }
}

/// The service `web` has stopped for a moment.
fn short_outage() -> Outages {
    [((EffectKind::Service, "web".into()), WATCHED / 10)].into()
}

#[test]
fn what_if_needs_a_person_in_vain_only_for_the_spec_of_an_update() {
    for state in [UpdateState::Updating, UpdateState::Paused] {
        // Without room, the prediction has a reason other than the spec.
        for (constraint, is_accepted) in [("node.role==worker", true), ("node.hostname==a", false)]
        {
            let mut spec = spec("web", 1, UpdateOrder::StopFirst);
            constrain(&mut spec, constraint);
            let mut history = History::new(spec);
            history.update_image();
            history.set_update_state(state).unwrap();
            let verdict = history.predict_stop().check(&short_outage(), WATCHED);
            assert_verdict(verdict, is_accepted, "what-if has predicted");
        }
    }
}

#[test]
fn a_doubt_about_a_spec_excuses_only_its_own_service() {
    let mut history = History::new(spec("web", 1, UpdateOrder::StopFirst));
    history.update_image();
    history.set_update_state(UpdateState::Paused).unwrap();
    let prediction = history.predict_stop();
    for (kind, name, is_accepted) in [
        (EffectKind::Replicas, "web", true),
        (EffectKind::Replicas, "other", false),
        (EffectKind::Service, "other", false),
        (EffectKind::Route, "other.example.com", false),
    ] {
        let mut outages = short_outage();
        outages.insert((kind, name.into()), WATCHED);
        let verdict = prediction.check(&outages, WATCHED);
        assert_verdict(verdict, is_accepted, "what-if has predicted");
    }
}

#[test]
fn a_task_is_lost_without_a_prediction_only_if_it_was_a_surplus() {
    let history = History::new(spec("web", 2, UpdateOrder::StartFirst));
    assert!(!lacks_replicas(history.service(), 3, 2));
    assert!(lacks_replicas(history.service(), 3, 1));
    assert!(lacks_replicas(history.service(), 2, 1));
}

#[test]
fn a_drain_fills_a_second_slot_only_if_its_task_was_stopped_for_a_rejected_one() {
    for is_stopped in [true, false] {
        let mut history = History::new(spec("web", 2, UpdateOrder::StartFirst));
        history.place("other", 2, DesiredState::Running, TaskState::Running);
        history.drain_start_first();
        let successor = history.create("rejected", 1, DesiredState::Running);
        let mut changes = vec![successor];
        changes.extend(is_stopped.then(|| set_desired("first", DesiredState::Shutdown)));
        history.commit(changes).unwrap();
        let rejection = vec![
            set_state("rejected", TaskState::Rejected),
            set_desired("rejected", DesiredState::Shutdown),
        ];
        history.commit(rejection).unwrap();
        let next = history.create("next", 2, DesiredState::Running);
        history.commit(vec![next]).unwrap();
        let again = history.create("again", 1, DesiredState::Running);
        assert_verdict(history.commit(vec![again]), is_stopped, "at once");
    }
}

#[test]
fn a_needless_move_is_accepted_only_if_its_task_has_just_changed() {
    for (entries_since, is_accepted) in [(VIEW_AGE - 1, true), (VIEW_AGE, false)] {
        let mut history = History::new(spec("web", 1, UpdateOrder::StopFirst));
        let failure = set_state("first", TaskState::Failed);
        history.commit(vec![failure]).unwrap();
        history.idle(entries_since);
        let (id, reason) = ("first".into(), Some(ReplaceReason::Rebalance));
        let verdict = history.commit(vec![Change::SetReplace { id, reason }]);
        assert_verdict(verdict, is_accepted, "without improving the spread");
    }
}

#[test]
fn a_task_with_a_volume_may_be_stopped_only_just_after_claims_were_turned_off() {
    for (name, entries_since, is_accepted) in [
        ("queue", VIEW_AGE - 1, true),
        ("queue", VIEW_AGE, false),
        ("web", 0, false),
    ] {
        let mut history = History::new(spec(name, 1, UpdateOrder::StopFirst));
        let cluster = history.store.cluster().unwrap();
        let mut spec = cluster.spec.clone();
        spec.volume_claims = false;
        let update = Change::UpdateCluster {
            if_version: cluster.meta.version,
            spec,
            worker_token: None,
            manager_token: None,
        };
        history.commit(vec![update]).unwrap();
        history.idle(entries_since);
        let verdict = history.commit(vec![set_desired("first", DesiredState::Shutdown)]);
        assert_verdict(verdict, is_accepted, "although it is up to date");
    }
}

#[test]
fn an_old_task_outlasts_a_rollback_only_if_that_has_started_its_successor_first() {
    for order in [UpdateOrder::StartFirst, UpdateOrder::StopFirst] {
        let mut spec = spec("web", 1, UpdateOrder::StopFirst);
        spec.rollback = Some(UpdateConfig {
            order: Some(order),
            ..spec.rollback_config()
        });
        let mut history = History::new(spec);
        history.update_image();
        let changes = vec![
            history.create("second", 1, DesiredState::Ready),
            set_state("second", TaskState::Rejected),
            set_desired("second", DesiredState::Shutdown),
        ];
        history.commit(changes).unwrap();
        // Only the rule at rest is under test.
        let _ = history.set_update_state(UpdateState::RollbackCompleted);
        let is_accepted = order == UpdateOrder::StartFirst;
        assert_verdict(history.at_rest(), is_accepted, "runs an old task");
    }
}
