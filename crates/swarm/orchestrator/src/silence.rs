//! Tasks that wait for a down node instead of being replaced, because of a volume claim or their service's setting.

use crate::words;
use model::service::HostWait;
use model::{Node, NodeState, Service, Task, Timestamp};
use store::Store;

/// Until when the service's tasks wait for a down node; `None` if they do not wait, or the wait is over.
pub(crate) fn wait(service: &Service, node: &Node, now: Timestamp) -> Option<WaitEnd> {
    match service.spec.host_wait? {
        HostWait::Forever => Some(WaitEnd::Forever),
        HostWait::For(limit) => {
            let end = node.status.since + limit;
            (end > now).then_some(WaitEnd::Time(end))
        }
    }
}

/// The end of a wait.
pub(crate) enum WaitEnd {
    Time(Timestamp),
    Forever,
}

/// Explains to the user why a task on a down node is not replaced. The cause comes first, because tables show only the
/// beginning.
pub fn silence_reason(view: &Store, task: &Task, now: Timestamp) -> Option<String> {
    let node = view.node(task.placed_on()?)?;
    if node.status.state != NodeState::Down || !task.may_run() {
        return None;
    }
    let host = node.hostname();
    if let Some(claim) = view.claims_held_by(task).first() {
        let volume = &claim.volume;
        return Some(format!(
            "{host} is down (waits for volume {volume} on host {host})"
        ));
    }
    Some(match wait(view.service(&task.service)?, node, now)? {
        WaitEnd::Forever => {
            format!("{host} is down (waits for host {host} until it is back or removed)")
        }
        WaitEnd::Time(end) => {
            let left = words::duration(end.since(now));
            format!("{host} is down (waits for host {host} for another {left})")
        }
    })
}
