//! Decides the outcome of each stack's open revision, and returns a deploy that fails or is late. All that it needs
//! is in the state, so neither the client nor the leader of the deploy has to stay.

mod returns;

use crate::agenda::Agenda;
use crate::requests::RequestContext;
use crate::requests::stacks::{change, judge, undo};
use crate::starts::watch;
use crate::{Leader, Step, handover};
use model::actor::{Grant, UserRole};
use model::handover::Handover;
use model::reason::released::without_task_prefix;
use model::service::UpdateState;
use model::stack::{self, Stack, StackCause, StackFailure, StackOutcome, StackRevision, StackStep};
use model::{Change, Service, Task, TaskState, Timestamp};
use orchestrator::{Readiness, failed_tasks, initializes, readiness};
use std::collections::BTreeMap;
use std::time::Duration;
use store::{Event, Store};

/// How long the changes of a stack accumulate before it is judged, which goes through all its tasks.
const JUDGE_DELAY: Duration = Duration::from_millis(200);
/// How long a new leader lets no deadline end. Nodes must first reconnect and report what they have started meanwhile.
const ELECTION_GRACE: Duration = Duration::from_secs(15);
/// A host's router has a change within this time. It passes before a route moves to a new task, which a host must first add
/// to its network, and again before the former service loses its tasks and ports.
const ROUTERS_FOLLOW: Duration = Duration::from_secs(2);

/// How long the new tasks of a deploy that can return must run if their service sets no `monitor`. Docker's 5 s end before the
/// usual timeout of 10 s for a first connection.
const MONITOR: Duration = Duration::from_secs(15);

/// How long after a task with data has become healthy the default deadline ends at the earliest, so that the services
/// that have waited for it can start and be watched.
const AFTER_RECOVERY: Duration = Duration::from_secs(120);

/// When the stacks with open revisions or handovers are judged next.
#[derive(Default)]
pub(crate) struct Stacks {
    pub(crate) due: Agenda<String, Timestamp>,
    /// The end of [`ELECTION_GRACE`].
    grace: Timestamp,
    /// The end of [`ROUTERS_FOLLOW`], for the stacks in which a route is about to move or has just moved.
    moved: BTreeMap<String, Timestamp>,
    /// When each route of a stack may leave its lender, if its owner stays ready.
    passes: BTreeMap<String, BTreeMap<String, Timestamp>>,
}

impl Stacks {
    fn at(&mut self, at: Timestamp, view: &Store, stack: &Stack) {
        let is_watched = stack.open().is_some() || view.handing_over(&stack.name).next().is_some();
        if is_watched && self.due.get(&stack.name).is_none_or(|due| *due > at) {
            self.due.insert(stack.name.clone(), at);
        }
    }

    fn soon(&mut self, now: Timestamp, view: &Store, stack: &Stack) {
        self.at(now + JUDGE_DELAY, view, stack);
    }

    /// The next changes of the stack's handovers.
    fn hand_over(&mut self, now: Timestamp, view: &Store, stack: &Stack) -> Vec<Change> {
        self.moved.retain(|_, until| *until > now);
        let name = &stack.name;
        let blocking = handover::in_the_way(view, view, name);
        if !blocking.is_empty() {
            let services = blocking.iter().filter_map(|id| view.service(id));
            let services = Vec::from_iter(services.map(|it| &**it));
            // With a step of the stack, the removal does not end an atomic deploy.
            let own = services
                .iter()
                .map(|it| hand(stack, it, it.handover.clone()));
            return own.chain(handover::remove(view, name, &services)).collect();
        }
        let may_end = stack.open().is_none() && !self.moved.contains_key(name);
        let mut steps = handover::advance(view, name, may_end);
        let (known, mut passes) = (
            self.passes.remove(name).unwrap_or_default(),
            BTreeMap::new(),
        );
        steps.retain(|(service, next)| {
            let (old, mut at) = (&service.handover, now);
            for route in old
                .serving()
                .filter(|it| next.serving().all(|new| new != *it))
            {
                let due = known
                    .get(&route.key())
                    .copied()
                    .unwrap_or(now + ROUTERS_FOLLOW);
                passes.insert(route.key(), due);
                at = at.max(due);
            }
            // A route whose owner has failed goes back at once.
            at <= now || next.serving().any(|it| old.serving().all(|was| was != it))
        });
        if let Some(last) = passes.values().copied().max() {
            let until = self.moved.entry(name.clone()).or_insert(last);
            *until = last.max(*until);
            self.passes.insert(name.clone(), passes);
        }
        // Each step changes what the store derives for other services, so they go one by one.
        let Some((service, next)) = steps.into_iter().next() else {
            return Vec::new();
        };
        if next.serving().ne(service.handover.serving()) {
            self.moved.insert(name.clone(), now + ROUTERS_FOLLOW);
        }
        vec![hand(stack, service, next)]
    }

    pub(crate) fn start(&mut self, now: Timestamp, view: &Store) {
        self.grace = now + ELECTION_GRACE;
        self.note_all(now, view);
    }

    fn note_all(&mut self, now: Timestamp, view: &Store) {
        view.stacks().for_each(|stack| self.soon(now, view, stack));
    }

    pub(crate) fn note(&mut self, now: Timestamp, view: &Store, event: &Event) {
        let name = match event {
            Event::Stack(it) => Some(it.id.as_str()),
            Event::Service(it) => it.old.as_ref().and_then(|it| stack::of(&it.spec.labels)),
            Event::Task(it) => it.old.as_ref().and_then(|it| stack::of(&it.service_labels)),
            // Tasks count only while their nodes are in contact.
            Event::Node(_) => return self.note_all(now, view),
            _ => None,
        };
        if let Some(stack) = name.and_then(|name| view.stack(name)) {
            // A service that is in the way goes before the tasks of its successor get a node.
            let is_released = matches!(event, Event::Service(it)
                if it.old.as_ref().is_some_and(|it| it.dependency_wait.is_some())
                    && it.new.as_ref().is_some_and(|it| it.dependency_wait.is_none()));
            match is_released && view.handing_over(&stack.name).next().is_some() {
                true => self.at(now, view, stack),
                false => self.soon(now, view, stack),
            }
        }
    }
}

fn hand(stack: &Stack, service: &Service, to: Handover) -> Change {
    let (service, from) = (service.id.clone(), service.handover.clone());
    change(stack, StackStep::Hand { service, from, to })
}

/// Whether a revision since the last one that succeeded has written the service.
fn is_unproven(stack: &Stack, service: &str) -> bool {
    let newest_first = stack.revisions.iter().rev();
    let mut since = newest_first.take_while(|it| it.outcome != StackOutcome::Succeeded);
    since.any(|it| it.service(service).is_some_and(|it| it.is_written))
}

/// Ends or pauses the open revision. A return that has left services as they are fails when the others are ready.
fn conclude(
    view: &Store,
    stack: &Stack,
    open: &StackRevision,
    outcome: StackOutcome,
) -> Vec<Change> {
    let has_ended = outcome == StackOutcome::Succeeded;
    let outcome = match open.failure {
        Some(_) if has_ended => StackOutcome::Failed,
        _ => outcome,
    };
    let mut changes = vec![change(stack, judge(outcome, open.failure.clone()))];
    if has_ended {
        let pruned = handover::pruned(view, &stack.name, open);
        changes.extend(handover::remove(view, &stack.name, &pruned));
    }
    changes
}

enum Verdict {
    /// The revision has this outcome, at most until this time.
    Is(StackOutcome, Option<Timestamp>),
    Failed(StackFailure),
}

fn verdict(
    now: Timestamp,
    view: &Store,
    stack: &Stack,
    open: &StackRevision,
    deadline: Option<Timestamp>,
) -> Verdict {
    let failed = |service: &Service, mut message: String| {
        let task = failed_tasks(view, service, open.index).max_by_key(|it| it.meta.version);
        let task = task.or_else(|| {
            let tasks = view.tasks_of_service(&service.id).map(|it| &**it);
            let started =
                tasks.filter(|it| it.spec_version >= open.index && it.status.had_process());
            started.max_by_key(|it| it.meta.version)
        });
        let is_returned = open.cause == StackCause::Deploy && open.timeout.is_some();
        if let Some(it) = first_tasks(view, stack, open)
            .find(|it| is_returned && it.awaits_checks() && initializes(view, it))
        {
            message += &format!(
                "; {} is stopped before it has been healthy: if it was creating its data, that may be incomplete",
                it.service_name
            );
        }
        let (service, task) = (service.spec.name.clone(), task.map(|it| it.id.clone()));
        Verdict::Failed(StackFailure {
            service,
            task,
            message,
            obstacle: String::new(),
        })
    };
    // The status of an update has Docker's words, which bury the cause.
    let failed_update = |service: &Service, status: String| {
        let task = failed_tasks(view, service, open.index).max_by_key(|it| it.meta.version);
        let error = task.map(|it| without_task_prefix(&it.status.error));
        let error = error.filter(|it| !it.is_empty());
        failed(
            service,
            error.map_or(status, |it| format!("its new task has failed: {it}")),
        )
    };
    let mut written = Vec::new();
    // A repeated deploy writes nothing, and must not prune what its failed services were to replace.
    let prunes =
        open.cause == StackCause::Deploy && !handover::pruned(view, &stack.name, open).is_empty();
    for member in &open.services {
        let counts = member.is_written || (prunes && is_unproven(stack, &member.spec.name));
        match view.service_in(&stack.name, &member.spec.name) {
            Some(service) => written.extend(counts.then_some((&**service, member))),
            // A return would create services while the stack is being removed.
            None => return Verdict::Is(StackOutcome::Superseded, None),
        }
    }
    if open.cause == StackCause::Deploy
        && open.can_return()
        && let Some((service, why)) = without_login(view, stack, open)
    {
        return failed(service, why);
    }
    // Applications exit until their database answers, and a return would interrupt its initialization or recovery.
    let initialized = first_tasks(view, stack, open).filter_map(|it| match it.awaits_checks() {
        true => Some(Timestamp(i64::MAX)),
        false => it.running_at,
    });
    let since = initialized.max().unwrap_or_default();
    let (mut outcome, mut wake) = (StackOutcome::Succeeded, deadline);
    let (mut blocked, mut late) = (None, Vec::new());
    for (service, member) in written {
        if let Some(status) = &service.update_status
            && status.state.is_rollback()
            && member.spec.replaces_tasks_of(&service.spec)
        {
            return failed_update(service, status.message.clone());
        }
        match readiness(now, view, service, since) {
            // The longer watch fails no deploy by itself, so it ends at the deadline.
            Readiness::Ready if deadline.map_or(open.may_return, |at| at > now) => {
                if let Some(until) = watched_until(view, service).filter(|at| *at > now) {
                    wake = wake.into_iter().chain([until]).min();
                    late.push(service);
                }
            }
            Readiness::Ready => {}
            Readiness::Promotion => outcome = StackOutcome::AwaitingPromotion,
            Readiness::NotYet(until) => {
                wake = wake.into_iter().chain(until).min();
                late.push(service);
            }
            // The service that it waits for says more.
            Readiness::Blocked(why) => blocked = Some(failed(service, why)),
            Readiness::Failed(why) if is_paused(service) => return failed_update(service, why),
            Readiness::Failed(why) => return failed(service, why),
        }
    }
    let late = late
        .into_iter()
        .min_by_key(|it| it.dependency_wait.is_some());
    blocked.unwrap_or_else(|| match late {
        Some(service) if deadline.is_some_and(|at| at <= now) => {
            failed(service, why_late(view, service))
        }
        Some(_) => Verdict::Is(StackOutcome::Running, wake),
        None => Verdict::Is(outcome, None),
    })
}

fn is_paused(service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|it| it.state);
    matches!(
        state,
        Some(UpdateState::Paused | UpdateState::RollbackPaused)
    )
}

/// When the revision is late. The default timeout stops no task that its health check still spares.
fn deadline(view: &Store, stack: &Stack, open: &StackRevision) -> Option<Timestamp> {
    if open.may_return {
        return returns::deadline(view, stack, open);
    }
    let deadline = open.deadline()?;
    let is_default = open.timeout == Some(stack::DEFAULT_TIMEOUT);
    let tasks = first_tasks(view, stack, open).filter(|_| is_default);
    let ends = tasks.filter_map(|it| match it.awaits_checks() {
        true => Some(watch::spared_until(it)),
        false => Some(it.running_at? + AFTER_RECOVERY),
    });
    ends.chain([deadline]).max()
}

/// The first tasks of the revision that initialize or recover data. A later one follows a failure, which may repeat for ever.
fn first_tasks<'a>(
    view: &'a Store,
    stack: &'a Stack,
    open: &'a StackRevision,
) -> impl Iterator<Item = &'a Task> {
    let written = open.services.iter().filter(|it| it.is_written);
    let services = written.filter_map(|it| view.service_in(&stack.name, &it.spec.name));
    let tasks = services
        .flat_map(|it| view.tasks_of_service(&it.id))
        .map(|it| &**it);
    tasks.filter(|it| {
        it.spec_version >= open.index
            && it.restarts.is_empty()
            && !it.is_out_of_reach()
            && watch::has_data(it)
    })
}

/// A service with a route whose server for forward authentication will not exist after this revision. A server in
/// another stack counts only against the services that the revision has written.
fn without_login<'a>(
    view: &'a Store,
    stack: &Stack,
    open: &StackRevision,
) -> Option<(&'a Service, String)> {
    let pruned = handover::pruned(view, &stack.name, open);
    open.services.iter().find_map(|member| {
        let service = &**view.service_in(&stack.name, &member.spec.name)?;
        service.spec.routes.iter().find_map(|route| {
            let login = route.forward_auth.as_ref()?;
            let (home, name) = login.server(&stack.name);
            let exists = view.service_in(&home, &name).is_some_and(|server| {
                server.spec.routes.iter().any(|it| it.port == login.port)
                    && pruned.iter().all(|it| it.id != server.id)
            });
            (!exists && (member.is_written || home == stack.name)).then(|| {
                let why = login.absence(&stack.name);
                (service, format!("its route {} {why}", route.url()))
            })
        })
    })
}

/// When the service's new tasks have run for [`MONITOR`], if that applies.
fn watched_until(view: &Store, service: &Service) -> Option<Timestamp> {
    if service.spec.mode.is_job() || service.spec.update_config().monitor.is_some() {
        return None;
    }
    let tasks = view.tasks_of_service(&service.id);
    let new = tasks.filter(|it| it.spec_version == service.spec_version);
    let running = new.filter(|it| it.is_wanted() && it.status.state == TaskState::Running);
    Some(running.filter_map(|it| it.running_at).max()? + MONITOR)
}

fn why_late(view: &Store, service: &Service) -> String {
    let tasks = view.tasks_of_service(&service.id);
    let new = tasks.filter(|it| it.spec_version == service.spec_version);
    let mut reasons = new
        .map(|it| &it.status.error)
        .chain(service.update_status.iter().map(|it| &it.message));
    let reason = reasons
        .find(|it| !it.is_empty())
        .map(|it| format!(": {it}"));
    format!(
        "it was not ready at the deadline{}",
        reason.unwrap_or_default()
    )
}

impl Leader {
    /// Judges the stacks that are due. Returns whether it has proposed anything: the loops must see that.
    pub(super) fn judges_stacks(&mut self, step: &mut Step<'_>) -> bool {
        let (now, view) = (step.now, step.view);
        for name in Vec::from_iter(self.loop_state.stacks.due.due_by(now)) {
            let stacks = &mut self.loop_state.stacks;
            stacks.due.remove(&name);
            let Some(stack) = view.stack(&name) else {
                continue;
            };
            let handovers = stacks.hand_over(now, view, stack);
            if !handovers.is_empty() {
                stacks.at(now, view, stack);
                self.propose_decision(step, handovers);
                continue;
            }
            let moved = stacks.moved.get(&name).copied();
            if let Some(at) = moved {
                stacks.at(at, view, stack);
            }
            let Some(open) = stack.open() else {
                continue;
            };
            let deadline = deadline(view, stack, open).map(|at| at.max(stacks.grace));
            let mut verdict = verdict(now, view, stack, open, deadline);
            if let Verdict::Failed(why) = &mut verdict
                && open.may_return
            {
                why.obstacle = returns::obstacle(view, stack, open).unwrap_or_default();
            }
            let changes = match verdict {
                Verdict::Is(StackOutcome::Succeeded, _) if moved.is_some() => continue,
                Verdict::Is(outcome, wake) if outcome == open.outcome => {
                    if let Some(at) = wake {
                        stacks.at(at, view, stack);
                    }
                    continue;
                }
                Verdict::Is(outcome, _) => conclude(view, stack, open, outcome),
                Verdict::Failed(mut why) if !open.can_return() || !why.obstacle.is_empty() => {
                    if let Some(left) = &open.failure {
                        why.message += &format!("; {}: {}", left.service, left.message);
                    }
                    vec![change(stack, judge(StackOutcome::Failed, Some(why)))]
                }
                Verdict::Failed(why) => {
                    // The stack's deployers read the refusals, so those may name no other stack.
                    let mut grant = Grant::of(UserRole::Deployer);
                    grant.stacks.insert(name);
                    let mut context = RequestContext {
                        proposed_networks: &[],
                        now,
                        view,
                        ids: step.ids,
                        grant: &grant,
                        check_key: self.check_key,
                    };
                    undo(&mut context, stack, open, why)
                }
            };
            // A refusal causes no event.
            self.loop_state.stacks.soon(now, view, stack);
            self.propose_decision(step, changes);
        }
        self.awaits_outcome()
    }
}
