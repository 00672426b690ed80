//! The stop delay: a task that is no longer wanted keeps running for a while, for proxies that poll for tasks.
//!
//! Its desired state takes it out of load balancing, DNS and the proxies' next poll. The leader does not send that state
//! to its node until the delay has ended here, so the task keeps its addresses, ports and reservations.

use crate::plan::{Member, ServicePlan};
use crate::{updater, words};
use model::node::Away;
use model::{Change, NodeState, Service, Task, Timestamp};
use store::Store;

/// Delays the stops that this pass has decided, and ends the delays that are over.
pub(crate) fn decide(plan: &mut ServicePlan<'_>) {
    let (now, view) = (plan.now, plan.view);
    let members = || plan.slots.values().flatten();
    // A service without tasks has none that a proxy could change to.
    let delay = plan.service.spec.stop_delay;
    let delay = delay.filter(|_| members().any(Member::is_wanted));
    // Under stop-first the successor waits, so delaying the last running task would only lengthen the outage.
    let is_useful =
        delay.is_some() && (updater::is_start_first(plan) || members().any(|m| m.is_in_service()));
    for member in plan.slots.values_mut().flatten() {
        let is_stopping = !member.is_wanted() && member.is_running();
        let Some(task) = member.task.as_ref().filter(|_| is_stopping) else {
            continue;
        };
        let begins = (is_useful && task.is_wanted()).then_some(now);
        let at = task.stop_delayed_at.or(begins);
        let end = at.zip(delay).map(|(at, delay)| at + delay);
        let end = end.filter(|end| *end > now && may_stay(view, task));
        let at = end.and(at);
        if at != task.stop_delayed_at {
            let id = task.id.clone();
            let change = Change::SetStopDelayed { id, at };
            plan.decision.changes.push(change);
        }
        if let Some(end) = end {
            member.is_stop_delayed = true;
            plan.decision.wake_at(&plan.service.id, end);
        }
    }
}

/// A host that is down or shuts down serves nobody, and a volume's move waits for the task to stop.
fn may_stay(view: &Store, task: &Task) -> bool {
    let node = task.placed_on().and_then(|id| view.node(id));
    node.is_some_and(|node| node.status.state != NodeState::Down && node.status.away != Away::Host)
        && !view.claims_held_by(task).iter().any(|it| it.is_paused())
}

/// Tells the user why a task that is no longer wanted still runs.
pub fn stop_delay_reason(service: &Service, task: &Task, now: Timestamp) -> Option<String> {
    let at = task.stop_delayed_at.filter(|_| task.may_run())?;
    let left = (at + service.spec.stop_delay?).since(now);
    Some(format!("stop in {} (stop delay)", words::duration(left)))
}
