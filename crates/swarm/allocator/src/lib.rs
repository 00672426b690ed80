//! Allocates subnets, addresses and published ports to networks, services and tasks. Pure.
#![forbid(unsafe_code)]

mod address;
mod joining;
mod networks;
mod routes;
mod standalone_containers;

pub use networks::{NetworkError, contains_host, network, network_beside};
pub use routes::{HiddenRoute, could_avoid_route, hidden_route};
pub use standalone_containers::standalone_container_addresses;

pub use joining::Memory;

use joining::Allocation;
use model::task::PENDING_MESSAGE;
use model::{Change, Service, ServiceId, Task, TaskState, TaskStatus, Timestamp};
use store::{Dirty, Store};

/// So many attachments of a task count as one more change in [`Limits::changes_per_decision`].
const ATTACHMENTS_PER_CHANGE: usize = 4;

/// The allocator's limits.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of changes in one decision. It keeps a log entry well below the largest message between
    /// managers (4 MiB, at about 150 bytes per change). The rest is left for the next decision.
    pub changes_per_decision: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            changes_per_decision: 10_000,
        }
    }
}

/// The inputs of a decision, other than the state.
pub struct Context<'a> {
    /// The leader's clock.
    pub now: Timestamp,
    /// State kept between decisions. It can be reset at any time, provided that everything is marked dirty.
    pub memory: &'a mut Memory,
    /// The limits that apply.
    pub limits: &'a Limits,
}

/// The changes that the allocator proposes.
#[derive(Debug, Default)]
pub struct Decision {
    /// The changes, to be applied together and in this order.
    pub changes: Vec<Change>,
    /// Services that were skipped because the decision was full. They remain dirty.
    pub postponed: Vec<ServiceId>,
}

/// Allocates addresses and ports to services, and addresses to new tasks so that they can be scheduled.
pub fn reconcile(ctx: &mut Context<'_>, view: &Store, dirty: &Dirty) -> Decision {
    let mut decision = Decision::default();
    let mut waiting = std::mem::take(&mut ctx.memory.successors);
    waiting.extend(std::mem::take(&mut ctx.memory.waiting).into_keys());
    let mut allocation = Allocation::new(view, ctx.memory);
    let services: Vec<&Service> = match dirty.everything {
        true => view.services().map(AsRef::as_ref).collect(),
        false => {
            // Any change may have freed what a waiting service needs.
            let others = waiting.iter().filter(|id| !dirty.services.contains(*id));
            let services = dirty.services.iter().chain(others);
            let services = services.filter_map(|id| view.service(id));
            services.map(AsRef::as_ref).collect()
        }
    };
    let mut specs = services.iter().flat_map(|service| service.specs_in_use());
    let needs_ingress = specs.any(|spec| spec.joins_ingress());
    for service in services {
        if decision.changes.len() >= ctx.limits.changes_per_decision {
            decision.postponed.push(service.id.clone());
            continue;
        }
        match allocation.service(service) {
            Ok(endpoint) if endpoint != service.endpoint => {
                decision.changes.push(Change::SetEndpoint {
                    id: service.id.clone(),
                    if_spec_version: service.spec_version,
                    endpoint,
                });
            }
            Ok(_) => {}
            Err(reason) => allocation.wait(&service.id, reason),
        }
    }
    for network in view.networks().filter(|network| network.spec.ingress) {
        // Hosts join with the first published port or route, so that a swarm without them needs no VXLAN.
        let is_due = match network.hosts.is_empty() {
            // They also probe their encrypted tunnels on it.
            true => needs_ingress || view.encryption() != model::encryption::Encryption::Off,
            false => dirty.everything || !dirty.nodes.is_empty(),
        };
        if is_due && let Some(hosts) = allocation.hosts(network) {
            decision.changes.push(Change::SetNetworkHosts {
                id: network.id.clone(),
                hosts,
            });
        }
    }
    // The queue of new tasks is complete, so this does not depend on what is dirty.
    let mut surplus = 0;
    for task in view.new_tasks() {
        if decision.changes.len() + surplus >= ctx.limits.changes_per_decision {
            break;
        }
        let change = attach_task(ctx.now, &mut allocation, task);
        if let Some(Change::AttachTask { attachments, .. }) = &change {
            surplus += attachments.len() / ATTACHMENTS_PER_CHANGE;
        }
        decision.changes.extend(change);
    }
    decision
}

/// The change that attaches a new task to its networks, or that records a new reason why it must wait.
fn attach_task(now: Timestamp, allocation: &mut Allocation<'_>, task: &Task) -> Option<Change> {
    let id = task.id.clone();
    let pending = TaskStatus::new(TaskState::Pending, now, PENDING_MESSAGE);
    match allocation.task(task) {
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
