//! Decides for which services clients wait while no task serves, instead of being refused.
//!
//! The answer is also yes while a task serves. So it does not change during a replacement, and hosts know it before the
//! old task leaves, whatever the order of messages. Hosts limit the wait themselves ([`model::network::LONGEST_GAP`]).

use crate::facts::is_well;
use crate::volumes::backups::failed_over_at;
use model::network::QUEUE_TIME;
use model::{Claim, Feature, Node, NodeState, ServiceId, Task, TaskState};
use std::collections::BTreeSet;
use std::time::Duration;
use store::{Changed, Event, Store};

/// A slot keeps crashing if it was restarted this often within [`CRASH_WINDOW`]. One crash may be an accident.
const CRASHES: usize = 2;
/// As long as a task must run to end the back-off of its restarts.
const CRASH_WINDOW: Duration = Duration::from_secs(10 * 60);

/// Whether a task of the service serves, or a successor is on its way.
pub(crate) fn expects_task(view: &Store, service: &ServiceId) -> bool {
    if view.service(service).is_none_or(|it| it.spec.mode.is_job()) {
        return false;
    }
    let wanted = || view.tasks_of_service(service).filter(|it| it.is_wanted());
    if wanted().any(|task| is_well(task) && !is_lost(view, task)) {
        return true;
    }
    // A first start has no clients to keep, and programs that wait for it expect a refusal.
    let mut all = view.tasks_of_service(service);
    let has_served = all.any(|it| it.running_at.is_some() || it.predecessor.is_some());
    has_served
        && (wanted().any(|task| is_on_its_way(view, task)) || awaits_successor(view, service))
}

/// Whether a failover has dismissed the service's tasks. Only a later entry creates their successors.
fn awaits_successor(view: &Store, service: &ServiceId) -> bool {
    let was_dismissed = |task: &Task| {
        let claims = view.claims_of(task).into_iter();
        let mut times = claims.filter_map(|it| failed_over_at(it));
        !task.is_wanted() && times.any(|at| at >= task.meta.created_at)
    };
    let mut tasks = view.tasks_of_service(service);
    view.service(service).is_some_and(|it| !it.is_idle()) && tasks.all(|it| was_dismissed(it))
}

fn is_on_its_way(view: &Store, task: &Task) -> bool {
    let (status, created_at) = (&task.status, task.meta.created_at);
    let restarts = task.restarts.iter();
    let crashes = restarts.filter(|at| created_at.since(**at) < CRASH_WINDOW);
    let is_due = (task.start_after).is_none_or(|at| at.since(created_at) < QUEUE_TIME);
    // The services of a protected stack also wait for one another's volumes.
    let is_stuck = || {
        status.state < TaskState::Assigned
            && !status.error.is_empty()
            && !model::stack::is_protected(&task.service_labels)
            && !view.claims_of(task).iter().any(|it| comes_back(it, task))
    };
    status.state < TaskState::Running
        && !task.is_out_of_reach()
        && crashes.count() < CRASHES
        && is_due
        && !is_stuck()
}

/// Whether the task has gone down with a volume, so that nothing replaces it. Any other task on a silent node gets a successor.
fn is_lost(view: &Store, task: &Task) -> bool {
    let node = task.placed_on().and_then(|id| view.node(id));
    node.is_some_and(|it| it.status.state == NodeState::Down)
        && (view.claims_held_by(task).iter()).any(|it| !comes_back(it, task))
}

/// Whether the swarm makes the volume usable for the task by itself. The scheduler's refusal outlasts a move or a failover by a moment.
fn comes_back(claim: &Claim, task: &Task) -> bool {
    let fails_over = claim.standbys.as_ref().is_some_and(|it| it.needs_lease());
    let has_moved = (claim.moved.as_ref()).is_some_and(|it| it.since >= task.meta.created_at);
    let has_failed_over =
        failed_over_at(claim).is_some_and(|at| task.meta.created_at.since(at) < QUEUE_TIME);
    fails_over
        || claim.operation().is_some()
        || ((has_moved || has_failed_over) && task.placed_on().is_none())
}

/// The services that expect a task, as hosts were told.
#[derive(Default)]
pub(crate) struct Expected {
    services: BTreeSet<ServiceId>,
    /// Whether the log had the feature when all services were last examined.
    is_on: bool,
}

impl Expected {
    pub(crate) fn of(view: &Store) -> Expected {
        let mut expected = Expected::default();
        expected.follow(view, &[]);
        expected
    }

    pub(crate) fn contains(&self, service: &ServiceId) -> bool {
        self.services.contains(service)
    }

    /// Examines the services that `events` concern, and returns those for which the answer has changed.
    pub(crate) fn follow(&mut self, view: &Store, events: &[Event]) -> Vec<ServiceId> {
        let mut concerned = BTreeSet::new();
        for event in events {
            match event {
                Event::Service(Changed { id, .. }) => _ = concerned.insert(id),
                Event::Task(Changed { old, new, .. }) => {
                    concerned.extend(old.iter().chain(new).map(|task| &task.service));
                }
                Event::Node(Changed { id, old, new, .. }) => {
                    let is_down = |node: &Node| node.status.state == NodeState::Down;
                    if old.as_deref().map(is_down) != new.as_deref().map(is_down) {
                        concerned.extend(view.tasks_on_node(id).map(|task| &task.service));
                    }
                }
                _ => {}
            }
        }
        // Raising the log format causes no event.
        let is_on = view.has(Feature::Queues);
        if std::mem::replace(&mut self.is_on, is_on) != is_on {
            concerned.extend(view.services().map(|it| &it.id));
        }
        concerned.retain(|id| match is_on && expects_task(view, id) {
            true => self.services.insert((*id).clone()),
            false => self.services.remove(*id),
        });
        concerned.into_iter().cloned().collect()
    }
}
