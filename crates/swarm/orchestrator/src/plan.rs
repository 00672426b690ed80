//! A service as it will be once the changes decided so far are applied. The rules read and write this view.

use crate::dirty::{Difference, difference, misses_routes};
use crate::drain::{self, Moves};
use crate::enforcer::{self, CapacityCache, Misfit};
use crate::silence::{self, WaitEnd};
use crate::suits::NodeRequirements;
use crate::{Context, Decision};
use model::canary::Canary;
use model::node::Away;
use model::service::UpdateStatus;
use model::task::{PENDING_MESSAGE, ReplaceReason};
use model::{
    Availability, Change, DesiredState, NewTask, Node, NodeState, Service, ServiceSpec, SlotKey,
    Task, TaskId, TaskState, TaskStatus, Timestamp,
};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// One task of a slot, as it will be.
pub(crate) struct Member {
    pub(crate) id: TaskId,
    /// Absent for a task that this decision creates.
    pub(crate) task: Option<Arc<Task>>,
    pub(crate) desired: DesiredState,
    pub(crate) start_after: Option<Timestamp>,
    /// Whether its template differs from the one that its slot should have.
    pub(crate) dirty: bool,
    /// Whether it has exactly the service's template.
    pub(crate) current: bool,
    pub(crate) counted: bool,
    /// Whether it keeps running although it is not wanted. Decided by [`crate::stop_delay`].
    pub(crate) is_stop_delayed: bool,
    pub(crate) placement: PlacementState,
    /// See [`Task::predecessor`].
    pub(crate) predecessor: Option<TaskId>,
    /// Whether its node has changed so that the task must leave it.
    unfit: bool,
}

impl Member {
    pub(crate) fn state(&self) -> TaskState {
        self.task
            .as_ref()
            .map_or(TaskState::New, |t| t.status.state)
    }
    /// As [`Task::is_wanted`]. A job's task that is complete is wanted, too.
    pub(crate) fn is_wanted(&self) -> bool {
        self.desired <= DesiredState::Complete
    }
    pub(crate) fn is_over(&self) -> bool {
        self.state().is_terminal()
    }
    pub(crate) fn is_running(&self) -> bool {
        self.state() == TaskState::Running
    }
    /// Whether it runs, and is not being stopped.
    pub(crate) fn is_in_service(&self) -> bool {
        self.is_wanted() && self.is_running()
    }
    pub(crate) fn has_run(&self) -> bool {
        self.task.as_ref().is_some_and(|t| t.running_at.is_some())
    }
    /// See [`Task::is_refused`].
    pub(crate) fn is_refused(&self) -> bool {
        self.task.as_ref().is_some_and(|t| t.is_refused())
    }
    /// Whether it waits for its turn to leave its node, or for its successor.
    pub(crate) fn is_leaving(&self) -> bool {
        self.is_wanted() && !self.is_over() && self.placement == PlacementState::Leaving
    }
    /// Whether it is marked for replacement although its template is current.
    pub(crate) fn is_marked(&self) -> bool {
        self.task.as_ref().is_some_and(|t| t.replace.is_some())
    }
    /// Whether a rebalance has chosen it.
    pub(crate) fn is_rebalanced(&self) -> bool {
        let reason = self.task.as_ref().and_then(|t| t.replace);
        self.is_wanted() && reason == Some(ReplaceReason::Rebalance)
    }
    /// Whether it is to get a successor on another node.
    pub(crate) fn is_moving(&self) -> bool {
        self.is_leaving() || self.is_rebalanced()
    }
    /// Whether it must be replaced, for any reason.
    pub(crate) fn is_stale(&self) -> bool {
        self.dirty || self.is_marked() || self.placement == PlacementState::Leaving
    }
    /// Whether it must leave its node immediately because the node has changed.
    pub(crate) fn is_evicted(&self) -> bool {
        self.unfit && self.is_wanted() && self.placement != PlacementState::Leaving
    }
    /// Whether it has, or may yet have, a process on a node that is not lost.
    pub(crate) fn may_run(&self) -> bool {
        !self.is_over() && !matches!(self.placement, PlacementState::None | PlacementState::Lost)
    }
    /// Whether it has this spec version.
    pub(crate) fn is_of(&self, spec_version: u64) -> bool {
        self.task
            .as_ref()
            .is_none_or(|t| t.spec_version == spec_version)
    }
}

/// The state of a task's placement on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlacementState {
    /// Not placed yet.
    None,
    /// On a node that keeps it.
    Held,
    /// On a node that shuts down or does not keep it during a drain, or with a volume that is paused for a move or a backup:
    /// it must leave at once.
    Draining,
    /// On a node that is being drained, or that no longer meets its constraints: it leaves when its turn comes.
    Leaving,
    /// On a down node that the service waits for: it may still run there, and is not given up.
    Silent,
    /// On a node that is down or removed: its process no longer counts.
    Lost,
}

fn placement_of(now: Timestamp, view: &Store, service: &Service, task: &Task) -> PlacementState {
    let Some(node) = task.placed_on() else {
        return PlacementState::None;
    };
    let is_claimed = || !view.claims_held_by(task).is_empty();
    match view.node(node) {
        None => PlacementState::Lost,
        Some(node) if node.status.state == NodeState::Down => {
            match is_claimed() || silence::wait(service, node, now).is_some() {
                true => PlacementState::Silent,
                false => PlacementState::Lost,
            }
        }
        Some(_) if task.may_run() && view.claims_held_by(task).iter().any(|it| it.is_paused()) => {
            PlacementState::Draining
        }
        // The host stops its tasks, whatever the node's availability is.
        Some(node) if node.status.away == Away::Host => PlacementState::Draining,
        Some(node) if node.spec.availability == Availability::Drain => {
            match drain::leaves_in_turn(view, service, node, task) {
                true => PlacementState::Leaving,
                false => PlacementState::Draining,
            }
        }
        Some(_) => PlacementState::Held,
    }
}

/// All slots of one service, and the pending changes.
pub(crate) struct ServicePlan<'a> {
    pub(crate) now: Timestamp,
    pub(crate) view: &'a Store,
    pub(crate) service: &'a Service,
    /// What its template requires of a node.
    pub(crate) needs: NodeRequirements<'a>,
    /// The same for the stable template, until an update is promoted.
    stable_needs: Option<NodeRequirements<'a>>,
    /// The only slots that get the service's template, until an update is promoted.
    pub(crate) canaries: Option<BTreeSet<SlotKey>>,
    /// The members of each slot, oldest first. The store orders them by log index, because leaders' clocks differ.
    pub(crate) slots: BTreeMap<SlotKey, Vec<Member>>,
    pub(crate) decision: &'a mut Decision,
    pub(crate) moves: &'a mut Moves,
    /// The earlier spec version that some slots keep while their tasks move.
    kept_versions: BTreeMap<SlotKey, u64>,
    /// For the spec versions that [`crate::replace::order`] has examined, whether their tasks must not overlap.
    pub(crate) exclusive: RefCell<BTreeMap<u64, bool>>,
    status: Option<UpdateStatus>,
}

impl<'a> ServicePlan<'a> {
    pub(crate) fn new(
        now: Timestamp,
        view: &'a Store,
        service: &'a Service,
        decision: &'a mut Decision,
        moves: &'a mut Moves,
        capacity: &mut CapacityCache,
    ) -> ServicePlan<'a> {
        let needs = NodeRequirements::of(&service.spec.task);
        let canary = service.canary.as_ref();
        let stable_needs = canary.map(|canary| NodeRequirements::of(&canary.stable.task));
        let mut differences: BTreeMap<u64, Difference> = BTreeMap::new();
        let mut slots: BTreeMap<SlotKey, Vec<Member>> = BTreeMap::new();
        for (key, tasks) in view.slots_of_service(&service.id) {
            let members = tasks.iter().map(|task| {
                let difference = differences
                    .entry(task.spec_version)
                    .or_insert_with(|| difference(service, task));
                let node = task.placed_on().and_then(|id| view.node(id));
                let difference = match misses_routes(service, task) {
                    true => Difference::Whole,
                    false => *difference,
                };
                let down = node.filter(|n| n.status.state == NodeState::Down && task.may_run());
                if let Some(WaitEnd::Time(end)) = down.and_then(|n| silence::wait(service, n, now))
                {
                    decision.wake_at(&service.id, end);
                }
                let rules = match canary.zip(stable_needs.as_ref()) {
                    Some((canary, needs)) if task.spec_version < canary.since => {
                        (canary.stable_version, needs)
                    }
                    _ => (service.spec_version, &needs),
                };
                let misfit = enforcer::misfit(view, capacity, rules.0, rules.1, task);
                let placement = match placement_of(now, view, service, task) {
                    PlacementState::Held
                        if misfit == Some(Misfit::Constraints)
                            && drain::is_worth_keeping(service, task) =>
                    {
                        PlacementState::Leaving
                    }
                    placement => placement,
                };
                Member {
                    id: task.id.clone(),
                    desired: task.desired,
                    start_after: task.start_after,
                    dirty: match difference {
                        Difference::None => false,
                        // If the node has changed instead, the task moves without an update.
                        Difference::Placement => {
                            misfit.is_none() && !node.is_some_and(|node| needs.allow(node))
                        }
                        Difference::Whole => true,
                    },
                    current: difference == Difference::None,
                    counted: task.failure_counted,
                    is_stop_delayed: false,
                    placement,
                    predecessor: task.predecessor.clone(),
                    unfit: misfit.is_some(),
                    task: Some(task.clone()),
                }
            });
            slots.insert(key, members.collect());
        }
        ServicePlan {
            now,
            view,
            service,
            needs,
            stable_needs,
            canaries: None,
            slots,
            decision,
            moves,
            kept_versions: BTreeMap::new(),
            exclusive: RefCell::default(),
            status: service.update_status.clone(),
        }
    }

    /// The service's canary, if this slot is not part of it.
    fn stable_in(&self, slot: &SlotKey) -> Option<&'a Canary> {
        let is_stable = !self.canaries.as_ref()?.contains(slot);
        self.service.canary.as_ref().filter(|_| is_stable)
    }

    /// Whether the slot keeps the stable spec until the update is promoted.
    pub(crate) fn is_stable(&self, slot: &SlotKey) -> bool {
        self.stable_in(slot).is_some()
    }

    /// The spec version of a slot's new tasks.
    pub(crate) fn version_of(&self, slot: &SlotKey) -> u64 {
        let stable = self.stable_in(slot).map(|canary| canary.stable_version);
        let kept = self.kept_versions.get(slot).copied();
        kept.or(stable).unwrap_or(self.service.spec_version)
    }

    /// The spec that a slot follows: the service's, or the stable one.
    pub(crate) fn spec_of(&self, slot: &SlotKey) -> &'a ServiceSpec {
        let stable = self.stable_in(slot);
        stable.map_or(&self.service.spec, |canary| &canary.stable)
    }

    /// Makes the tasks of an earlier spec version the up-to-date ones of a slot, for this pass.
    pub(crate) fn keep_spec(&mut self, slot: &SlotKey, version: u64) {
        self.kept_versions.insert(slot.clone(), version);
        for member in self.slots.get_mut(slot).into_iter().flatten() {
            member.dirty = !member.is_of(version);
        }
    }

    /// What a global service requires of this node.
    pub(crate) fn needs_on(&self, node: &Node) -> &NodeRequirements<'a> {
        let is_stable = |_: &_| self.is_stable(&SlotKey::Node(node.id.clone()));
        let stable = self.stable_needs.as_ref().filter(is_stable);
        stable.unwrap_or(&self.needs)
    }

    /// The node of a task that is placed.
    pub(crate) fn node(&self, member: &Member) -> Option<&'a Arc<Node>> {
        let placed_on = member.task.as_ref().and_then(|t| t.placed_on());
        placed_on.and_then(|id| self.view.node(id))
    }

    /// Keys of all slots, for passes that change them.
    pub(crate) fn keys(&self) -> Vec<SlotKey> {
        self.slots.keys().cloned().collect()
    }

    /// Requests another pass over the service at this time.
    pub(crate) fn wake_at(&mut self, at: Timestamp) {
        self.decision.wake_at(&self.service.id, at);
    }

    /// The desired state of a task whose turn has come.
    pub(crate) fn active_state(&self) -> DesiredState {
        if self.service.spec.mode.is_job() {
            DesiredState::Complete
        } else {
            DesiredState::Running
        }
    }

    /// Progress of the update, as decided so far.
    pub(crate) fn status(&self) -> Option<&UpdateStatus> {
        self.status.as_ref()
    }

    /// Writes the update's progress. A decision contains only the last status that was set.
    pub(crate) fn set_status(&mut self, status: UpdateStatus) {
        if self.status.as_ref() == Some(&status) {
            return;
        }
        let id = self.service.id.clone();
        self.decision.changes.retain(
            |change| !matches!(change, Change::SetUpdateStatus { id: other, .. } if *other == id),
        );
        if self.service.update_status.as_ref() != Some(&status) {
            self.decision.changes.push(Change::SetUpdateStatus {
                id,
                if_spec_version: self.service.spec_version,
                status: Some(status.clone()),
            });
        }
        self.status = Some(status);
    }

    /// Raises the desired state of one task of a slot.
    pub(crate) fn set_desired(&mut self, slot: &SlotKey, index: usize, desired: DesiredState) {
        let Some(member) = self
            .slots
            .get_mut(slot)
            .and_then(|members| members.get_mut(index))
        else {
            return;
        };
        if member.desired >= desired {
            return;
        }
        // A task with an error gets no requests, so the reason is recorded only now.
        let task = member
            .task
            .as_deref()
            .filter(|_| member.unfit && member.is_wanted());
        let task = task.filter(|_| desired == DesiredState::Shutdown);
        self.decision.changes.extend(task.map(enforcer::notice));
        member.desired = desired;
        self.decision.changes.push(Change::SetDesired {
            id: member.id.clone(),
            desired,
        });
    }

    /// Raises the desired state of all wanted tasks of a slot except `kept`.
    pub(crate) fn dismiss(&mut self, slot: &SlotKey, desired: DesiredState, kept: Option<usize>) {
        let Some(members) = self.slots.get(slot) else {
            return;
        };
        let wanted = members.iter().enumerate().filter(|(_, m)| m.is_wanted());
        let others: Vec<usize> = wanted
            .map(|(i, _)| i)
            .filter(|i| kept != Some(*i))
            .collect();
        for index in others {
            self.set_desired(slot, index, desired);
        }
    }

    /// Stops and removes all tasks of a slot.
    pub(crate) fn remove_all(&mut self, slot: &SlotKey) {
        for index in 0..self.slots.get(slot).map_or(0, Vec::len) {
            self.set_desired(slot, index, DesiredState::Remove);
        }
    }

    /// Creates a task in `slot`, from the spec that the slot should have. It runs immediately, unless an older task may
    /// still be running there or its start time is in the future; then it is only prepared.
    pub(crate) fn create(&mut self, ctx: &mut Context<'_>, slot: &SlotKey, start: Start) {
        let start_after = start.after.filter(|at| *at > ctx.now);
        let blocked = !start.beside_the_old
            && self
                .slots
                .get(slot)
                .is_some_and(|members| members.iter().any(Member::may_run));
        let desired = if start_after.is_some() || blocked {
            DesiredState::Ready
        } else {
            self.active_state()
        };
        let (number, node) = match slot {
            SlotKey::Replica(number) => (*number, None),
            SlotKey::Node(node) => (0, Some(node.clone())),
        };
        let id = TaskId::generate(ctx.ids);
        self.decision.changes.push(Change::CreateTask(NewTask {
            id: id.clone(),
            service: self.service.id.clone(),
            spec_version: self.version_of(slot),
            slot: number,
            node,
            desired,
            start_after,
            restarts: start.restarts,
        }));
        if let Some(predecessor) = start.predecessor.clone() {
            let id = id.clone();
            let change = Change::SetPredecessor { id, predecessor };
            self.decision.changes.push(change);
        }
        let (spec, is_copy) = (self.spec_of(slot), self.kept_versions.contains_key(slot));
        let lends = self.service.handover.lent_ports().next().is_some();
        let current = !is_copy && !self.is_stable(slot);
        if !lends
            && !is_copy
            && !spec.joins_ingress()
            && spec.task.joined_networks().next().is_none()
        {
            // The task needs no allocation, so the scheduler need not wait for another write.
            self.decision.changes.push(Change::SetTaskStatus {
                id: id.clone(),
                status: TaskStatus::new(TaskState::Pending, ctx.now, PENDING_MESSAGE),
            });
        }
        if let Some(at) = start_after {
            self.wake_at(at);
        }
        self.slots.entry(slot.clone()).or_default().push(Member {
            id,
            task: None,
            desired,
            start_after,
            dirty: false,
            current,
            counted: false,
            is_stop_delayed: false,
            placement: PlacementState::None,
            predecessor: start.predecessor,
            unfit: false,
        });
    }
}

/// How a new task starts.
#[derive(Default)]
pub(crate) struct Start {
    /// Not before this time.
    pub(crate) after: Option<Timestamp>,
    /// The slot's restart history, which the task carries.
    pub(crate) restarts: Vec<Timestamp>,
    /// Whether it starts without waiting for the task that it replaces.
    pub(crate) beside_the_old: bool,
    /// The task that keeps running until this one is prepared.
    pub(crate) predecessor: Option<TaskId>,
}

/// A status that the orchestrator writes for a task on which no agent reports.
pub(crate) fn closing_status(
    task: &Task,
    state: TaskState,
    now: Timestamp,
    message: &str,
    error: &str,
) -> Change {
    let status = TaskStatus {
        state,
        timestamp: now,
        applied_at: now,
        message: message.into(),
        error: error.into(),
        container: task.status.container.clone(),
        unready: false,
    };
    Change::SetTaskStatus {
        id: task.id.clone(),
        status,
    }
}
