//! Tasks that wait for a node that is down, instead of being replaced: for their claimed volume, or as their service asks.

use crate::words;
use model::service::HostWait;
use model::{Node, NodeState, Service, Task, Timestamp};
use store::Store;

/// Until when the service's tasks wait for a node that is down; none when they do not, or no longer.
pub(crate) fn wait(service: &Service, node: &Node, now: Timestamp) -> Option<Until> {
    match service.spec.host_wait? {
        HostWait::Forever => Some(Until::Forever),
        HostWait::For(limit) => {
            let end = node.status.since + limit;
            (end > now).then_some(Until::Time(end))
        }
    }
}

/// The end of a wait.
pub(crate) enum Until {
    Time(Timestamp),
    Forever,
}

/// Why a task on a node that is down is not given up, for the user.
pub fn silence_reason(view: &Store, task: &Task, now: Timestamp) -> Option<String> {
    let node = view.node(task.placed_on()?)?;
    if node.status.state != NodeState::Down || !task.may_run() {
        return None;
    }
    let host = node.hostname();
    if let Some(claim) = view.claims_held_by(task).first() {
        let volume = &claim.volume;
        return Some(format!(
            "waits for volume {volume} on host {host}: the node is down"
        ));
    }
    Some(match wait(view.service(&task.service)?, node, now)? {
        Until::Forever => {
            format!("waits for host {host}, which is down, until it is back or removed")
        }
        Until::Time(end) => {
            let left = words::duration(end.since(now));
            format!("waits for host {host}, which is down, for another {left}")
        }
    })
}
