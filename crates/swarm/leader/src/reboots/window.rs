//! Begins reboots of the hosts that ask for one. A host is added to the run only when its turn comes, so no reboot
//! begins after the window has closed.

use super::{Action, Facts, forecast, new_run, replace_run};
use model::reboot::{MAX_HOSTS, Reboots, Run, Step, Window};
use model::schedule::JobSchedule;
use model::validate::Invalid;
use model::{IdSource, Node, Timestamp};
use orchestrator::Calendar;
use std::time::Duration;
use store::Store;

/// The time between two questions to all hosts while the window is open. Updates may be installed during it.
const ASK_AGAIN: Duration = Duration::from_secs(30);

pub(crate) fn calendar(window: &Window) -> Result<Calendar, Invalid> {
    Calendar::of(&JobSchedule {
        cron: window.cron.clone(),
        extended_cron: true,
        ..JobSchedule::default()
    })
}

/// When the window has opened, or else when it opens next. A failed run keeps it closed until an operator has
/// answered. A cancellation closes it until its next opening.
pub(super) fn opening(state: &Reboots, now: Timestamp) -> Option<Timestamp> {
    let window = state.window.as_ref()?;
    let earliest = match &state.run {
        Some(run) if run.step == Step::Failed => return None,
        Some(run) if run.is_canceled && !run.since.is_future(now) => {
            run.since.max(now - window.length)
        }
        _ => now - window.length,
    };
    calendar(window).ok()?.after(earliest)
}

pub(super) fn decide(view: &Store, facts: &Facts, ids: &mut dyn IdSource) -> Action {
    let (state, now) = (view.reboots(), facts.now);
    let (window, opened) = match (&state.window, opening(state, now)) {
        (Some(window), Some(at)) if at <= now => (window, at),
        (_, next) => return Action::Sleep(next),
    };
    // A host that asks again after its reboot waits for the next window.
    let earlier = state
        .run
        .as_ref()
        .filter(|run| run.is_scheduled && run.began_at >= opened && !run.began_at.is_future(now));
    let done = earlier.map(|run| run.done.clone()).unwrap_or_default();
    let asks = |node: &&Node| {
        let status = facts.hosts.get(&node.id);
        status.is_some_and(|it| it.is_allowed && it.is_needed)
            && done.iter().all(|host| host.node != node.id)
    };
    let asking =
        super::receivers::in_order(view, facts, view.nodes().map(AsRef::as_ref).filter(asks));
    // A host that cannot be rebooted makes the run fail, so the hosts that can be rebooted go first.
    let fit = asking.iter().find(|node| {
        let forecast = forecast::of_node(view, facts, node, false, ids);
        forecast.obstacles.is_empty()
            && (forecast.pauses.is_empty() || window.options.accepts_pause)
    });
    let Some(node) = fit.or(asking.first()).filter(|_| done.len() < MAX_HOSTS) else {
        return Action::Sleep(Some(now + ASK_AGAIN));
    };
    let others = asking.iter().filter(|it| it.id != node.id).take(MAX_HOSTS);
    let run = Run {
        is_scheduled: true,
        asking: Vec::from_iter(others.map(|it| it.id.clone())),
        began_at: earlier.map_or(now, |run| run.began_at),
        done,
        ..new_run(vec![super::host(node)], window.options, now, ids)
    };
    Action::Propose(vec![replace_run(view, run)])
}
