//! What services and tasks may use of networks: subnets, addresses, published ports. Pure.
#![forbid(unsafe_code)]

mod address;
mod joining;
mod networks;
mod standalone_containers;

pub use networks::{NetworkError, network};
pub use standalone_containers::standalone_container_addresses;

pub use joining::Memory;

use joining::Giving;
use model::task::PENDING_MESSAGE;
use model::{Change, Service, ServiceId, Task, TaskState, TaskStatus, Timestamp};
use store::{Dirty, Store};

/// Bounds of the allocator.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Changes in one decision, so that one entry of the log stays well below the largest message between
    /// managers (4 MiB at about 150 bytes a change). What is left over is decided next.
    pub changes_per_decision: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            changes_per_decision: 10_000,
        }
    }
}

/// What a decision is made with, besides the state.
pub struct Context<'a> {
    /// The leader's clock.
    pub now: Timestamp,
    /// Kept from one decision to the next. It may be made anew at any time, when everything is dirty.
    pub memory: &'a mut Memory,
    /// Bounds.
    pub limits: &'a Limits,
}

/// What has to change.
#[derive(Debug, Default)]
pub struct Decision {
    /// In the order of application; they belong together.
    pub changes: Vec<Change>,
    /// Services that were not looked at because the decision was full: still dirty.
    pub postponed: Vec<ServiceId>,
}

/// Gives services their addresses and ports, and new tasks what they need before they go on to the scheduler.
pub fn reconcile(ctx: &mut Context<'_>, view: &Store, dirty: &Dirty) -> Decision {
    let mut decision = Decision::default();
    let waiting = std::mem::take(&mut ctx.memory.waiting);
    let mut giving = Giving::new(view, ctx.memory);
    let services: Vec<&Service> = match dirty.everything {
        true => view.services().map(AsRef::as_ref).collect(),
        false => {
            // What somebody lacked may have become free by any change.
            let others = waiting.keys().filter(|id| !dirty.services.contains(*id));
            let services = dirty.services.iter().chain(others);
            let services = services.filter_map(|id| view.service(id));
            services.map(AsRef::as_ref).collect()
        }
    };
    for service in services {
        if decision.changes.len() >= ctx.limits.changes_per_decision {
            decision.postponed.push(service.id.clone());
            continue;
        }
        match giving.service(service) {
            Ok(endpoint) if endpoint != service.endpoint => {
                decision.changes.push(Change::SetEndpoint {
                    id: service.id.clone(),
                    if_spec_version: service.spec_version,
                    endpoint,
                });
            }
            Ok(_) => {}
            Err(reason) => giving.wait(&service.id, reason),
        }
    }
    for network in view.networks().filter(|network| network.spec.ingress) {
        let is_new = network.hosts.is_empty();
        if (is_new || dirty.everything || !dirty.nodes.is_empty())
            && let Some(hosts) = giving.hosts(network)
        {
            decision.changes.push(Change::SetNetworkHosts {
                id: network.id.clone(),
                hosts,
            });
        }
    }
    // The queue of new tasks tells all: nothing here depends on what is dirty.
    for task in view.new_tasks() {
        if decision.changes.len() >= ctx.limits.changes_per_decision {
            break;
        }
        decision.changes.extend(place(ctx.now, &mut giving, task));
    }
    decision
}

/// What a new task needs to go on, or why it waits, if that is news.
fn place(now: Timestamp, giving: &mut Giving<'_>, task: &Task) -> Option<Change> {
    let id = task.id.clone();
    let pending = TaskStatus::new(TaskState::Pending, now, PENDING_MESSAGE);
    match giving.task(task) {
        // Managers of 0.1.0 understand it.
        Ok(attachments) if attachments.is_empty() => Some(Change::SetTaskStatus {
            id,
            status: pending,
        }),
        Ok(attachments) => Some(Change::AttachTask {
            id,
            attachments,
            status: pending,
        }),
        Err(reason) if task.status.error == reason => None,
        Err(reason) => Some(Change::SetTaskStatus {
            id,
            status: TaskStatus {
                error: reason,
                ..TaskStatus::new(TaskState::New, now, &task.status.message)
            },
        }),
    }
}

#[cfg(test)]
mod tests;
