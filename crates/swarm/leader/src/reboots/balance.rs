//! Brings tasks back to a host after its reboot, as far as that stops no service.

use super::health;
use crate::requests::tasks::MAX_MOVES;
use model::reboot::Run;
use model::task::ReplaceReason;
use model::{Change, Service, ServiceId, Timestamp};
use store::Store;

/// Whether a task of the service can move while it or another one serves. An only task starts first, as in the drain.
fn moves_without_outage(view: &Store, service: &Service) -> bool {
    health::is_healthy(view, service)
        && orchestrator::exclusive_mounts(&service.spec)
            .next()
            .is_none()
}

/// Spreads each of `services` again, and after the last turn evens out the hosts. `run` then waits for those services too.
pub(super) fn after_turn(
    view: &Store,
    run: &mut Run,
    services: &[ServiceId],
    now: Timestamp,
) -> Vec<Change> {
    let services = Vec::from_iter(services.iter().filter(|it| !view.is_frozen(it)).cloned());
    let spread = scheduler::rebalance(view, &services, MAX_MOVES, now);
    let mut tasks = Vec::from_iter(spread.iter().map(|(id, ..)| id.clone()));
    if run.queue.len() == 1 {
        let further = scheduler::balance(
            view,
            &|it| moves_without_outage(view, it),
            &spread,
            false,
            now,
        );
        for task in further.tasks.iter().filter_map(|id| view.task(id)) {
            if !run.services.contains(&task.service) {
                run.services.push(task.service.clone());
            }
        }
        tasks.extend(further.tasks);
    }
    let reason = Some(ReplaceReason::Rebalance);
    Vec::from_iter(
        tasks
            .into_iter()
            .map(|id| Change::SetReplace { id, reason }),
    )
}

/// Names the command that would even out what is left; empty if nothing is.
pub(super) fn remainder(view: &Store, now: Timestamp) -> String {
    let left = scheduler::balance(view, &|_| true, &[], true, now);
    let Some(command) = left.command() else {
        return String::new();
    };
    format!(
        "the hosts are unevenly loaded: {command} evens them out, with a short pause of what moves"
    )
}
