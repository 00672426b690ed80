//! The invariants that must hold once faults and requests have stopped for a while.

use super::super::world::World;
use super::super::{HOSTS, MANAGERS};
use super::placement::{can_accept, copies, keeps_room, most_per_node, must_leave, satisfies};
use super::secrets_and_configs::needed;
use super::updates::{is_dirty, order_of};
use super::{balance, canaries};
use leader::{Input, Leader, Limits, Output, SessionId};
use model::network::{Fact, FactKey};
use model::node::NodeState;
use model::service::{Mode, Service, UpdateOrder, UpdateState};
use model::task::{ReplaceReason, RestartCondition};
use model::{DesiredState, Node, SlotKey, Task, TaskState, Timestamp, secret_or_config};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// The maximum clock skew between leaders.
const SKEW: Duration = Duration::from_secs(4);
/// The longest start of a simulated container, with its health check.
const START: Duration = Duration::from_secs(5);

/// The maximum time between two rebalancing moves.
const BETWEEN_MOVES: Duration = Duration::from_secs(45);

/// How a slot ended up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SlotOutcome {
    /// Its task runs.
    Runs,
    /// Its last task exited and the restart policy does not restart it, or a job's task is complete.
    Over,
    /// No node can run its task, or a dependency is missing, and the task's status reports that.
    Blocked,
    /// It is backing off after repeated failures.
    Waits,
}

impl World {
    /// Whether a move may be stopping or starting a task. Moves are far apart, so one may begin just before [`END`](crate::END).
    pub(crate) fn is_rebalancing(&self) -> bool {
        let view = &self.checker.reference;
        view.tasks().any(|it| {
            (view.service(&it.service)).is_some_and(|it| it.spec.auto_rebalance)
                && it.holds_resources()
                && it.desired != DesiredState::Ready
                && (!it.is_wanted() || it.status.state < TaskState::Running)
                && self.now < crate::world::START + crate::END + BETWEEN_MOVES
        })
    }

    pub(crate) fn check_at_rest(&mut self) {
        if self.failed.is_some() {
            return;
        }
        let outcome = self.managers_agree().and_then(|()| {
            self.requests_are_answered()?;
            self.volumes_are_at_rest()?;
            self.services_match_their_specs()?;
            self.hosts_run_what_they_should()?;
            super::images::spread(&self.checker.reference)?;
            self.routing_is_settled()?;
            self.hosts_know_their_networks()
        });
        if let Err(what) = outcome {
            self.fail(|| format!("at rest: {what}"));
        }
    }

    fn managers_agree(&mut self) -> Result<(), String> {
        let last = self.log.last();
        for manager in 0..MANAGERS {
            let state = &self.managers[manager];
            if !state.up || state.store.index() != last {
                let (up, index) = (state.up, state.store.index());
                return Err(format!(
                    "manager {manager} is at {index} of {last}, up: {up}"
                ));
            }
            self.check_snapshot(manager);
        }
        let leading = self.managers.iter().filter(|m| m.leading.is_some()).count();
        if leading != 1 {
            return Err(format!("{leading} managers lead"));
        }
        let view = &self.checker.reference;
        match view.nodes().find(|n| n.status.state != NodeState::Ready) {
            Some(node) => Err(format!("node {} is {:?}", node.id, node.status)),
            None => Ok(()),
        }
    }

    /// Checks that each host has exactly the facts that a new leader would send it, and that no address has two owners.
    fn hosts_know_their_networks(&mut self) -> Result<(), String> {
        let mut leader = Leader::new(Limits::default());
        let view = &self.checker.reference;
        leader.step(self.now, Input::BecameLeader, view, &mut self.ids);
        let mut feed = leader::feed::Feed::default();
        let hosts = self.hosts.iter().enumerate();
        for (number, host) in hosts.filter(|(_, host)| view.node(&host.node).is_some()) {
            let opened = Input::SessionOpened {
                node: host.node.clone(),
                session: SessionId(number as u64 + 1),
                description: host.description.clone(),
                addr: format!("10.0.0.{}", number + 1),
                absence_limit: None,
                presence_port: None,
                held: None,
            };
            let session = SessionId(number as u64 + 1);
            feed.open(session, Default::default());
            for output in leader.step(self.now, opened, view, &mut self.ids) {
                if let Output::Inform(update) = output {
                    feed.update(update);
                }
            }
            let sent = feed.read(session).map(|it| it.to_facts());
            let sent = sent.ok_or_else(|| format!("host {number} was sent no network facts"))?;
            let sent = sent.put.into_iter().map(|fact| (fact.key(), fact));
            let sent: BTreeMap<FactKey, Fact> = sent.collect();
            if sent != host.facts {
                let known = &host.facts;
                return Err(format!(
                    "host {number} knows {known:#?} instead of {sent:#?}"
                ));
            }
            let mut owners = BTreeSet::new();
            for fact in sent.values() {
                let Fact::Member(member) = fact else { continue };
                for address in &member.addresses {
                    if !owners.insert((&member.network, *address)) {
                        return Err(format!("{address} has two owners in {sent:#?}"));
                    }
                }
            }
        }
        Ok(())
    }

    fn requests_are_answered(&self) -> Result<(), String> {
        match self.clients.open().next() {
            Some((request, write)) => Err(format!("request {request} has no answer: {write:?}")),
            None => Ok(()),
        }
    }

    fn services_match_their_specs(&self) -> Result<(), String> {
        let view = &self.checker.reference;
        for service in view.services() {
            check_service(view, service, self.now)
                .map_err(|e| format!("service {}: {e}", service.id))?;
        }
        self.checker.memory.deadlines.overdue(view, self.now)?;
        match view
            .services_with_tasks()
            .find(|id| view.service(id).is_none())
        {
            Some(id) => Err(format!("service {id} was removed but still has tasks")),
            None => Ok(()),
        }
    }

    /// Checks that each host runs exactly the tasks that the state shows as running on it.
    fn hosts_run_what_they_should(&self) -> Result<(), String> {
        let view = &self.checker.reference;
        for host in 0..HOSTS {
            let state = &self.hosts[host];
            let running = state.containers.iter().filter(|(_, c)| c.is_running());
            let running: BTreeSet<_> = running.map(|(id, _)| id).collect();
            let shown = view.tasks_on_node(&state.node);
            let shown = shown.filter(|t| t.status.state == TaskState::Running);
            let shown: BTreeSet<_> = shown.map(|t| &t.id).collect();
            if running != shown {
                return Err(format!(
                    "host {host} runs {running:?}, and should run {shown:?}"
                ));
            }
            let uses = needed(view, &state.node);
            let uses: BTreeSet<_> = uses
                .into_iter()
                .filter(|id| view.secret_or_config(id).is_some())
                .collect();
            if let Some(id) = state
                .secrets_and_configs
                .iter()
                .find(|id| !needed(view, &state.node).contains(*id))
            {
                return Err(format!("host {host} keeps {id}, which no task of it uses"));
            }
            if !uses.is_subset(&state.secrets_and_configs) {
                let has = &state.secrets_and_configs;
                return Err(format!("host {host} has {has:?} of {uses:?}"));
            }
            let known = |id: &&model::TaskId| view.task(id).is_some();
            if let Some(id) = state.containers.keys().find(|id| !known(id)) {
                return Err(format!(
                    "host {host} keeps the container of {id}, which was deleted"
                ));
            }
        }
        Ok(())
    }
}

pub(super) fn check_service(view: &Store, service: &Service, now: Timestamp) -> Result<(), String> {
    AtRest { view, service, now }.check()
}

/// A service after the cluster has settled.
struct AtRest<'a> {
    view: &'a Store,
    service: &'a Service,
    now: Timestamp,
}

impl AtRest<'_> {
    fn state(&self) -> Option<UpdateState> {
        self.service.update_status.as_ref().map(|s| s.state)
    }
    fn is_paused(&self) -> bool {
        let paused = [UpdateState::Paused, UpdateState::RollbackPaused];
        self.state().is_some_and(|state| paused.contains(&state))
    }

    fn check(&self) -> Result<(), String> {
        let view = self.view;
        if self.service.spec.schedule.is_some() {
            return super::schedules::rests(view, self.service, self.now);
        }
        let limit = view.cluster().map_or(5, |c| c.spec.task_history_limit);
        let mut outcomes = Vec::new();
        for (slot, tasks) in view.slots_of_service(&self.service.id) {
            self.history_is_bounded(&slot, tasks, limit)?;
            let stopping = tasks
                .iter()
                .find(|t| !t.is_wanted() && !t.status.state.is_terminal());
            if let Some(task) = stopping {
                return Err(format!(
                    "task {} should have stopped but is {}",
                    task.id, task.status.state
                ));
            }
            // Tasks of a job's older runs are only history.
            let run = self.service.job.map(|job| job.iteration);
            let older = tasks.partition_point(|t| t.job_iteration < run);
            let tasks = &tasks[older..];
            if tasks.is_empty() {
                continue;
            }
            if self.should_have(&slot) {
                outcomes.push((slot.clone(), self.slot_outcome(&slot, tasks)?));
            } else if let Some(task) = tasks.iter().find(|t| t.is_wanted() && !is_complete(t)) {
                return Err(format!(
                    "task {} {:?} is in a slot that should be empty",
                    task.id, task.status
                ));
            }
        }
        self.check_slot_count(&outcomes)?;
        canaries::at_rest(view, self.service)?;
        self.nothing_hangs(&outcomes)?;
        self.is_even(&outcomes)
    }

    fn history_is_bounded(
        &self,
        slot: &SlotKey,
        tasks: &[Arc<Task>],
        limit: i64,
    ) -> Result<(), String> {
        if let Some(run) = self.service.job {
            // The tasks of the current run are its result.
            let older = tasks
                .iter()
                .filter(|t| t.job_iteration < Some(run.iteration));
            let older = older.count() as i64;
            return match older > (limit - 1).max(0) {
                true => Err(format!("slot {slot} keeps {older} tasks of older runs")),
                false => Ok(()),
            };
        }
        // The newest task records whether the slot is done, so it is kept regardless of the limit.
        let before = &tasks[..tasks.len() - 1];
        let history = before.iter().filter(|t| !t.is_wanted()).count();
        // The attempts that the restart policy counts are kept, too.
        let attempts = self.service.spec.task.restart_policy().max_attempts as i64;
        let limit = if attempts > 0 { attempts + 1 } else { limit };
        // An update under way reads its progress from the first task that ran.
        let under_way = self.state().is_some_and(|state| state.is_under_way());
        // While a task has yet to move, one that was stopped shows that its slot is out of service.
        let is_due =
            |t: &Arc<Task>| t.is_wanted() && (t.replace.is_some() || must_leave(self.view, t));
        let last_run = tasks.iter().rfind(|t| t.running_at.is_some());
        let is_out = last_run.is_some_and(|t| t.status.state == TaskState::Shutdown)
            && self.view.tasks_of_service(&self.service.id).any(is_due);
        // It also reads its deadline from the first attempt after one of its tasks has run.
        let has_run = |t: &Arc<Task>| t.running_at.is_some() && self.has_current_spec(t);
        let is_retried = under_way
            && before.iter().any(has_run)
            && before.last().is_some_and(|t| t.running_at.is_none());
        let limit = limit.max(1) + i64::from(under_way) + i64::from(is_retried) + i64::from(is_out);
        if history as i64 > limit - 1 {
            let kept: Vec<_> = tasks
                .iter()
                .map(|t| (&t.id, t.desired, t.status.state))
                .collect();
            return Err(format!(
                "slot {slot} keeps more tasks than {limit}: {kept:?}"
            ));
        }
        Ok(())
    }

    /// Whether the slot should have a task.
    fn should_have(&self, slot: &SlotKey) -> bool {
        let stopped = self.service.spec.stopped.is_some();
        match slot {
            _ if stopped => false,
            SlotKey::Replica(_) => true,
            SlotKey::Node(id) => {
                let node = self.view.node(id);
                let tasks = self.view.tasks_in_slot(&self.service.id, slot);
                // A former canary that is to be the next one waits for its turn.
                let waits = |t: &Arc<Task>| {
                    let canary = self.service.canary.as_ref();
                    canary.is_some_and(|it| t.spec_version >= it.since)
                        && self.another_is_held_up(slot)
                        && node.is_some_and(|node| satisfies(&self.service.spec.task, node))
                };
                let is_new =
                    |t: &Arc<Task>| t.is_wanted() && (!is_dirty(self.service, t) || waits(t));
                let spec = match tasks.iter().any(is_new) {
                    true => &self.service.spec,
                    false => self.service.serving_spec(),
                };
                node.is_some_and(|node| satisfies(&spec.task, node))
            }
        }
    }

    fn check_slot_count(&self, outcomes: &[(SlotKey, SlotOutcome)]) -> Result<(), String> {
        if self.service.spec.stopped.is_some() {
            return Ok(());
        }
        match self.service.spec.mode {
            Mode::Replicated { .. } => {
                let asked = self.service.spec.replicas();
                if outcomes.len() as u64 != asked {
                    return Err(format!("{} slots instead of {asked}", outcomes.len()));
                }
            }
            Mode::Global | Mode::GlobalJob => {
                let has = |node: &Node| {
                    outcomes
                        .iter()
                        .any(|(slot, _)| *slot == SlotKey::Node(node.id.clone()))
                };
                let lacking = self
                    .view
                    .nodes()
                    .find(|n| satisfies(&self.service.serving_spec().task, n) && !has(n));
                if let Some(node) = lacking {
                    return Err(format!("node {} has no task", node.id));
                }
            }
            Mode::ReplicatedJob { .. } => {
                let (concurrent, total) = self.service.spec.completions().unwrap_or((1, 1));
                let live = outcomes
                    .iter()
                    .filter(|(_, r)| *r != SlotOutcome::Over)
                    .count() as u64;
                if live < concurrent && (outcomes.len() as u64) < total {
                    return Err(format!(
                        "{outcomes:?} of {total} completions, {concurrent} at once"
                    ));
                }
            }
        }
        Ok(())
    }

    fn nothing_hangs(&self, outcomes: &[(SlotKey, SlotOutcome)]) -> Result<(), String> {
        let held_up = |(_, rest): &(SlotKey, SlotOutcome)| {
            matches!(rest, SlotOutcome::Blocked | SlotOutcome::Waits)
        };
        let under_way = self.state().is_some_and(|state| state.is_under_way());
        if under_way && !outcomes.iter().any(held_up) {
            let status = &self.service.update_status;
            return Err(format!("its update hangs: {status:?}"));
        }
        let marked = self.view.tasks_of_service(&self.service.id);
        // No task moves to the spec of a paused update, even if it is to be restarted as well.
        let moves = |t: &Task| {
            let node = t.placed_on().and_then(|id| self.view.node(id));
            t.replace == Some(ReplaceReason::Rebalance)
                || must_leave(self.view, t)
                || node.is_some_and(|it| !satisfies(&self.service.spec.task, it))
        };
        let stays = |t: &Task| {
            moves(t) && self.is_paused() && is_dirty(self.service, t) && !self.view.may_copy(t)
        };
        let marked = marked
            .into_iter()
            .find(|t| t.is_wanted() && t.may_run() && t.replace.is_some() && !stays(t));
        match marked {
            Some(task) if !outcomes.iter().any(held_up) && !self.service.spec.auto_rebalance => {
                Err(format!("task {} was to be replaced, and is not", task.id))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the service is balanced once no task is moving.
    fn is_even(&self, outcomes: &[(SlotKey, SlotOutcome)]) -> Result<(), String> {
        let view = self.view;
        let settled =
            outcomes.iter().all(|(_, rest)| *rest == SlotOutcome::Runs) && !self.is_paused();
        let mut tasks = view.tasks_of_service(&self.service.id);
        let quiet = tasks.all(|t| t.meta.created_at + BETWEEN_MOVES < self.now);
        match settled && quiet && self.service.canary.is_none() {
            true => balance::is_even(view, self.service),
            false => Ok(()),
        }
    }

    fn slot_outcome(&self, slot: &SlotKey, tasks: &[Arc<Task>]) -> Result<SlotOutcome, String> {
        let iteration = self.service.job.map(|job| job.iteration);
        if tasks
            .iter()
            .any(|t| iteration.is_some() && t.job_iteration == iteration && is_complete(t))
        {
            return Ok(SlotOutcome::Over);
        }
        let mut wanted = tasks.iter().filter(|t| t.is_wanted());
        let Some(task) = wanted.next() else {
            return match tasks.last() {
                Some(last)
                    if is_finished_permanently(last)
                        && (self.is_paused() || self.is_up_to_date(last)) =>
                {
                    Ok(SlotOutcome::Over)
                }
                // The updater replaces it when its turn comes.
                Some(last) if is_finished_permanently(last) && self.another_is_held_up(slot) => {
                    Ok(SlotOutcome::Blocked)
                }
                Some(last) => Err(format!(
                    "slot {slot} is empty; its last task {} is {}, policy {:?}, restarts {}, up to date {}",
                    last.id,
                    last.status.state,
                    last.spec.restart,
                    last.restarts.len(),
                    self.is_up_to_date(last)
                )),
                None => Err(format!("slot {slot} has no task")),
            };
        };
        let Some(other) = wanted.next() else {
            return self.task_outcome(slot, task, tasks);
        };
        // After overlapping updates, the older task may be the one of the present spec.
        let is_due = self.is_up_to_date(task) && !self.is_up_to_date(other);
        let (task, other) = if is_due { (other, task) } else { (task, other) };
        let moves = self.service.spec.auto_rebalance && task.replace.is_some();
        match self.task_outcome(slot, other, tasks) {
            Ok(rest @ (SlotOutcome::Blocked | SlotOutcome::Waits)) => Ok(rest),
            // A prepared successor takes over only when the parallelism allows another slot to be out of service.
            _ if other.status.state == TaskState::Ready && self.another_is_held_up(slot) => {
                Ok(SlotOutcome::Blocked)
            }
            _ if self.is_paused() || moves => Ok(SlotOutcome::Blocked),
            _ => Err(format!(
                "slot {slot} has two tasks: {} {:?} {:?} and {} {:?} {:?}",
                task.id, task.desired, task.status, other.id, other.desired, other.status
            )),
        }
    }

    fn task_outcome(
        &self,
        slot: &SlotKey,
        task: &Arc<Task>,
        tasks: &[Arc<Task>],
    ) -> Result<SlotOutcome, String> {
        let view = self.view;
        let waits = task.start_after.is_some_and(|at| at + SKEW > self.now);
        let has_just_waited = task
            .start_after
            .is_some_and(|at| at + SKEW + START > self.now);
        let lacks = secret_or_config::used_by(&task.spec.container)
            .iter()
            .any(|id| view.secret_or_config(id).is_none());
        match task.status.state {
            TaskState::Running if self.is_up_to_date(task) || self.is_paused() => {
                Ok(SlotOutcome::Runs)
            }
            // Its successor has exited permanently or, under stop-first, was never prepared.
            TaskState::Running
                if tasks.iter().any(|t| {
                    let spec = &self.service.spec;
                    let of_rollback = spec.rollback_config().order.or(spec.update_config().order);
                    let keeps_old = order_of(self.service) == Some(UpdateOrder::StartFirst)
                        || (self.state() == Some(UpdateState::RollbackCompleted)
                            && of_rollback == Some(UpdateOrder::StartFirst))
                        || t.predecessor.as_ref() == Some(&task.id);
                    keeps_old && is_finished_permanently(t) && self.has_current_spec(t)
                }) =>
            {
                Ok(SlotOutcome::Runs)
            }
            TaskState::Running if self.another_is_held_up(slot) => Ok(SlotOutcome::Blocked),
            TaskState::Running => Err(format!("slot {slot} runs an old task: {}", task.id)),
            TaskState::Pending if super::claims::names_doubt(view, task) => {
                Ok(SlotOutcome::Blocked)
            }
            TaskState::Pending if self.has_no_node(task) => {
                if task.status.error.contains("node") {
                    Ok(SlotOutcome::Blocked)
                } else {
                    Err(format!(
                        "task {} is pending without a reason: {:?}",
                        task.id, task.status
                    ))
                }
            }
            _ if task.desired == DesiredState::Ready && waits => Ok(SlotOutcome::Waits),
            // The delay before a restart may outlast the time without faults.
            _ if task.status.state < TaskState::Running && has_just_waited => {
                Ok(SlotOutcome::Waits)
            }
            TaskState::Accepted if lacks && task.status.message.starts_with("waiting for") => {
                Ok(SlotOutcome::Blocked)
            }
            _ => Err(format!(
                "slot {slot} has task {} {:?} {:?} {:?}",
                task.id, task.desired, task.status, task.start_after
            )),
        }
    }

    /// Whether another slot is blocking the update.
    fn another_is_held_up(&self, slot: &SlotKey) -> bool {
        let slots = self.view.slots_of_service(&self.service.id);
        let others = slots.filter(|(other, _)| other != slot);
        others.into_iter().any(|(_, tasks)| {
            let wanted = tasks.iter().filter(|t| t.is_wanted() && !is_complete(t));
            wanted.clone().any(|t| t.status.state != TaskState::Running)
        })
    }

    fn has_current_spec(&self, task: &Task) -> bool {
        task.spec_version == self.service.spec_version
    }

    /// A placement that the task's node satisfies does not make it outdated.
    fn is_up_to_date(&self, task: &Task) -> bool {
        let mut canary = self.service.canary.iter();
        if !is_dirty(self.service, task) || canary.any(|it| task.spec_version < it.since) {
            return true;
        }
        let mut spec = model::TaskSpec::clone(&task.spec);
        spec.placement.clone_from(&self.service.spec.task.placement);
        let node = task.node.as_ref().and_then(|id| self.view.node(id));
        let suits = node.is_some_and(|node| satisfies(&self.service.spec.task, node));
        spec == *self.service.spec.task && suits
    }

    /// Whether no node can run the task. Tries each node.
    fn has_no_node(&self, task: &Task) -> bool {
        let view = self.view;
        let most = most_per_node(&task.spec);
        !view.nodes().any(|node| {
            can_accept(view, &task.spec, node)
                && task.node.as_ref().is_none_or(|own| *own == node.id)
                && super::claims::home(view, task).is_none_or(|home| *home == node.id)
                && (most == 0 || copies(view, task, &node.id, |_| true) < most)
                && !keeps_room(view, node, task)
        })
    }
}

fn is_complete(task: &Task) -> bool {
    task.status.state == TaskState::Complete && task.job_iteration.is_some()
}

/// Whether the task has exited and its restart policy does not restart it.
fn is_finished_permanently(task: &Task) -> bool {
    let policy = task.spec.restart_policy();
    let done = match policy.condition {
        RestartCondition::None => true,
        RestartCondition::OnFailure => task.status.state == TaskState::Complete,
        RestartCondition::Any => false,
    };
    task.status.state.is_terminal() && (done || policy.max_attempts > 0)
}
