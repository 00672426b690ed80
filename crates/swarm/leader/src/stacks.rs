//! Decides the outcome of each stack's open revision, and returns an atomic deploy that fails or is late. All that it needs
//! is in the state, so neither the client nor the leader of the deploy has to stay.

use crate::agenda::Agenda;
use crate::requests::RequestContext;
use crate::requests::stacks::{change, judge, undo};
use crate::{Leader, Step};
use model::actor::{Grant, UserRole};
use model::stack::{self, Stack, StackFailure, StackOutcome, StackRevision};
use model::{Service, TaskState, Timestamp};
use orchestrator::{Readiness, failed_tasks, readiness};
use std::time::Duration;
use store::{Event, Store};

/// How long the changes of a stack accumulate before it is judged, which goes through all its tasks.
const JUDGE_DELAY: Duration = Duration::from_millis(200);
/// How long a new leader lets no deadline end. Nodes must first reconnect and report what they have started meanwhile.
const ELECTION_GRACE: Duration = Duration::from_secs(15);

/// How long the new tasks of an atomic deploy must run if their service sets no `monitor`. Docker's 5 s end before the
/// usual timeout of 10 s for a first connection.
const ATOMIC_MONITOR: Duration = Duration::from_secs(15);

/// When the stacks with open revisions are judged next.
#[derive(Default)]
pub(crate) struct Stacks {
    pub(crate) due: Agenda<String, Timestamp>,
    /// The end of [`ELECTION_GRACE`].
    grace: Timestamp,
}

impl Stacks {
    fn soon(&mut self, now: Timestamp, stack: &Stack) {
        let at = now + JUDGE_DELAY;
        if stack.open().is_some() && self.due.get(&stack.name).is_none_or(|due| *due > at) {
            self.due.insert(stack.name.clone(), at);
        }
    }

    pub(crate) fn start(&mut self, now: Timestamp, view: &Store) {
        self.grace = now + ELECTION_GRACE;
        self.note_all(now, view);
    }

    fn note_all(&mut self, now: Timestamp, view: &Store) {
        view.stacks().for_each(|stack| self.soon(now, stack));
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
            self.soon(now, stack);
        }
    }
}

enum Verdict {
    /// The revision has this outcome, at most until this time.
    Is(StackOutcome, Option<Timestamp>),
    Failed(StackFailure),
}

fn verdict(
    now: Timestamp,
    view: &Store,
    stack: &str,
    open: &StackRevision,
    deadline: Option<Timestamp>,
) -> Verdict {
    let failed = |service: &Service, message: String| {
        let task = failed_tasks(view, service, open.index).max_by_key(|it| it.meta.version);
        let (service, task) = (service.spec.name.clone(), task.map(|it| it.id.clone()));
        Verdict::Failed(StackFailure {
            service,
            task,
            message,
        })
    };
    let mut written = Vec::new();
    for member in &open.services {
        match view.service_in(stack, &member.spec.name) {
            Some(service) => written.extend(member.is_written.then_some((&**service, member))),
            // A return would create services while the stack is being removed.
            None => return Verdict::Is(StackOutcome::Superseded, None),
        }
    }
    let (mut outcome, mut wake) = (StackOutcome::Succeeded, deadline);
    let (mut blocked, mut late) = (None, Vec::new());
    for (service, member) in written {
        if let Some(status) = &service.update_status
            && status.state.is_rollback()
            && member.spec.replaces_tasks_of(&service.spec)
        {
            return failed(service, status.message.clone());
        }
        match readiness(now, view, service) {
            // The longer watch fails no deploy by itself, so it ends at the deadline.
            Readiness::Ready if deadline.is_some_and(|at| at > now) => {
                if let Some(until) = watched_until(view, service).filter(|at| *at > now) {
                    wake = wake.min(Some(until));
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
            Readiness::Failed(why) => return failed(service, why),
        }
    }
    let late = late.into_iter().min_by_key(|it| it.hold.is_some());
    blocked.unwrap_or_else(|| match late {
        Some(service) if deadline.is_some_and(|at| at <= now) => {
            failed(service, why_late(view, service))
        }
        Some(_) => Verdict::Is(StackOutcome::Running, wake),
        None => Verdict::Is(outcome, None),
    })
}

/// When the service's new tasks have run for [`ATOMIC_MONITOR`], if that applies.
fn watched_until(view: &Store, service: &Service) -> Option<Timestamp> {
    if service.spec.mode.is_job() || service.spec.update_config().monitor.is_some() {
        return None;
    }
    let tasks = view.tasks_of_service(&service.id);
    let new = tasks.filter(|it| it.spec_version == service.spec_version);
    let running = new.filter(|it| it.is_wanted() && it.status.state == TaskState::Running);
    Some(running.filter_map(|it| it.running_at).max()? + ATOMIC_MONITOR)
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
            let due = &mut self.loop_state.stacks.due;
            due.remove(&name);
            let Some((stack, open)) = view.stack(&name).and_then(|it| Some((it, it.open()?)))
            else {
                continue;
            };
            let deadline = open
                .deadline()
                .map(|at| at.max(self.loop_state.stacks.grace));
            let changes = match verdict(now, view, &name, open, deadline) {
                Verdict::Is(outcome, wake) if outcome == open.outcome => {
                    if let Some(at) = wake {
                        due.insert(name, at);
                    }
                    continue;
                }
                Verdict::Is(outcome, _) => vec![change(stack, judge(outcome, None))],
                Verdict::Failed(why) if open.timeout.is_none() => {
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
            self.loop_state.stacks.soon(now, stack);
            self.propose_decision(step, changes);
        }
        self.awaits_outcome()
    }
}
