//! Gradually moves tasks to newly joined nodes, for services that set `auto_rebalance`.
//!
//! Nothing moves until the cluster has been quiet for a while, and only one task per service moves at a time. The task
//! is marked, and the orchestrator replaces it under the service's update configuration. The next task is chosen only
//! once the successor is running and the cluster is quiet again.

use super::{Leader, Step};
use model::service::Service;
use model::task::ReplaceReason;
use model::volume::relocation::SuggestedMove;
use model::{Change, Mode, NodeState, ServiceId, Task, TaskState, Timestamp};
use std::sync::Arc;
use std::time::Duration;
use store::{Changed, Event, Store};

/// The maximum number of moves that start together, across all services. This keeps a node that joins a large cluster
/// from being flooded with image pulls.
pub const MOVES_AT_ONCE: usize = 5;

/// The interval between checks while there are tasks to move, which gives each successor time to start.
pub const LOOK_AGAIN: Duration = Duration::from_secs(10);

/// When to check for tasks to move. This is only a hint: a new leader checks anyway.
#[derive(Default)]
pub(super) struct Rebalance {
    look_at: Option<Timestamp>,
}

impl Rebalance {
    pub(super) fn due(&self) -> Option<Timestamp> {
        self.look_at
    }

    /// Nothing moves until the cluster has been quiet for `quiet`.
    pub(super) fn wait(&mut self, now: Timestamp, quiet: Duration) {
        self.look_at = Some(now + quiet);
    }

    /// Restarts the wait when a node joins or leaves, or a service with `auto_rebalance` changes. Freed resources also
    /// schedule a check but never delay one, because a cluster that runs jobs would otherwise never be quiet.
    pub(super) fn note(&mut self, now: Timestamp, quiet: Duration, events: &[Event]) {
        let disturbed = events.iter().any(|event| match event {
            Event::Node(Changed { old, new, .. }) => {
                let state = |node: &Option<Arc<model::Node>>| {
                    node.as_ref().map(|n| {
                        (
                            n.status.state == NodeState::Ready,
                            n.spec.clone(),
                            n.description.clone(),
                        )
                    })
                };
                state(old) != state(new)
            }
            Event::Service(Changed { old, new, .. }) => {
                let wants = |service: &Option<Arc<Service>>| {
                    service.as_ref().is_some_and(|s| s.spec.auto_rebalance)
                };
                let version = |service: &Option<Arc<Service>>| {
                    service.as_ref().map(|service| service.spec_version)
                };
                wants(new) && version(old) != version(new)
            }
            _ => false,
        });
        if disturbed || self.look_at.is_none() && events.iter().any(leaves_room) {
            self.wait(now, quiet);
        }
    }
}

/// Whether the event frees a task's resources, so that another task may fit on its node.
fn leaves_room(event: &Event) -> bool {
    let Event::Task(Changed { old, new, .. }) = event else {
        return false;
    };
    let holds = |task: &Option<Arc<Task>>| task.as_ref().is_some_and(|t| t.holds_resources());
    holds(old) && !holds(new)
}

impl Leader {
    /// Marks one task of each auto-rebalanced service for replacement, if a better node exists for it.
    pub(super) fn rebalance(&mut self, step: &mut Step<'_>) {
        if self.rebalance.look_at.is_none_or(|at| at > step.now) {
            return;
        }
        let (idle, busy): (Vec<_>, Vec<_>) = step
            .view
            .services()
            .filter(|s| s.spec.auto_rebalance && matches!(s.spec.mode, Mode::Replicated { .. }))
            .partition(|service| is_settled(step.view, service));
        let mut marks = Vec::new();
        let chances = idle
            .iter()
            .filter_map(|service| scheduler::next_chance(step.view, service, step.now));
        self.rebalance.look_at = chances.min();
        for service in idle {
            if marks.len() >= MOVES_AT_ONCE {
                break;
            }
            let ids: [ServiceId; 1] = [service.id.clone()];
            let moves = scheduler::rebalance(step.view, &ids, 1, step.now).into_iter();
            marks.extend(moves.map(|(id, _, _)| Change::SetReplace {
                id,
                reason: Some(ReplaceReason::Rebalance),
            }));
        }
        if !marks.is_empty() || !busy.is_empty() {
            self.rebalance.wait(step.now, LOOK_AGAIN);
        }
        if !marks.is_empty() {
            self.propose_decision(step, marks);
        }
    }
}

/// The moves of volumes that would even out the hosts, after a rebalance of the tasks of these services, or of all.
pub fn suggested_moves(view: &Store, named: &[ServiceId], now: Timestamp) -> Vec<SuggestedMove> {
    let is_named = |it: &Service| named.is_empty() || named.contains(&it.id);
    let services = Vec::from_iter(
        view.services()
            .filter(|it| is_named(it))
            .map(|it| it.id.clone()),
    );
    let earlier = scheduler::rebalance(view, &services, crate::requests::tasks::MAX_MOVES, now);
    scheduler::balance(view, &is_named, &earlier, true, now).volumes
}

/// Whether none of the service's tasks is being updated, being moved, or waiting for a node.
fn is_settled(view: &Store, service: &Service) -> bool {
    let updating = service.update_status.as_ref();
    !updating.is_some_and(|status| status.state.is_under_way())
        && view
            .tasks_of_service(&service.id)
            .filter(|task| task.is_wanted())
            .all(|task| task.replace.is_none() && task.status.state == TaskState::Running)
}
