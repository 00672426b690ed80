//! Spreads large passes of the orchestrator over time. A new leader must look at every service, and a change of one node
//! concerns each service with a task there. In one step, that would delay requests and heartbeats by seconds.

use model::{ServiceId, Timestamp};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use store::Store;

/// The slots of one pass over waiting services, which then takes 10 to 40 ms.
const SLOTS_PER_PASS: usize = 5_000;
/// What a service costs without any slot, counted in slots.
const SLOTS_PER_SERVICE: usize = 5;
/// The pause after a pass is this multiple of the time until the leader's next step, within these limits. With a fixed
/// period, a slow leader would do nothing else.
const PAUSE_FACTOR: u32 = 2;
const LEAST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// The services that wait for a pass, oldest first.
#[derive(Default)]
pub(crate) struct Backlog {
    queue: VecDeque<ServiceId>,
    queued: BTreeSet<ServiceId>,
    /// The services whose only change is the progress of a mass start. Thousands of them become due together.
    pub(crate) progressed: BTreeSet<ServiceId>,
    next_pass: Timestamp,
    /// When the last pass began, if it left services waiting and its pause has not begun.
    pass_began: Option<Timestamp>,
}

impl Backlog {
    pub(crate) fn due(&self) -> Option<Timestamp> {
        self.queue.front().map(|_| self.next_pass)
    }

    /// The services to reconcile now: those that have `changed` themselves, and of the others that are `concerned` now
    /// or were earlier, as many as one pass allows.
    pub(crate) fn select(
        &mut self,
        now: Timestamp,
        view: &Store,
        changed: &BTreeSet<ServiceId>,
        concerned: &BTreeSet<ServiceId>,
    ) -> BTreeSet<ServiceId> {
        let mut selected = changed.clone();
        selected.retain(|id| !self.progressed.remove(id));
        if let Some(began) = self.pass_began.take() {
            let pause = now.since(began).saturating_mul(PAUSE_FACTOR);
            self.next_pass = now + pause.clamp(LEAST_PAUSE, LONGEST_PAUSE);
        }
        let may_pass = self.due().is_none_or(|at| at <= now);
        for id in concerned.difference(&selected) {
            if self.queued.insert(id.clone()) {
                self.queue.push_back(id.clone());
            }
        }
        if !may_pass {
            return selected;
        }
        let mut slots = 0;
        while slots < SLOTS_PER_PASS
            && let Some(id) = self.queue.pop_front()
        {
            slots += SLOTS_PER_SERVICE + view.slot_count(&id);
            self.queued.remove(&id);
            selected.insert(id);
        }
        self.next_pass = now;
        self.pass_began = self.queue.front().map(|_| now);
        selected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_of_a_mass_start_is_spread_over_passes() {
        let per_pass = SLOTS_PER_PASS / SLOTS_PER_SERVICE;
        let all: BTreeSet<ServiceId> = (0..3 * per_pass).map(|n| n.to_string().into()).collect();
        let mut backlog = Backlog {
            progressed: all.clone(),
            ..Backlog::default()
        };
        let selected = backlog.select(Timestamp(1), &Store::new(), &all, &all);
        assert_eq!(
            (selected.len(), backlog.queue.len()),
            (per_pass, 2 * per_pass)
        );
        assert!(backlog.progressed.is_empty());
    }

    #[test]
    fn a_changed_service_never_waits_and_all_others_get_their_turn() {
        let (view, none) = (Store::new(), BTreeSet::new());
        let per_pass = SLOTS_PER_PASS / SLOTS_PER_SERVICE;
        let all: BTreeSet<ServiceId> = (0..3 * per_pass).map(|n| n.to_string().into()).collect();
        let (mut backlog, start) = (Backlog::default(), Timestamp(1));
        let mut seen = backlog.select(start, &view, &none, &all);
        assert_eq!(seen.len(), per_pass);
        let changed = BTreeSet::from([ServiceId::from("new")]);
        assert_eq!(backlog.select(start, &view, &changed, &changed), changed);
        for _ in 0..2 {
            // Services that are concerned again and again do not displace the others.
            let now = backlog.due().unwrap();
            seen.extend(backlog.select(now, &view, &none, &all));
            // However long a pass takes, a longer pause follows.
            let took = Duration::from_millis(100);
            assert_eq!(backlog.select(now + took, &view, &none, &none), none);
            assert_eq!(backlog.due(), Some(now + took * 3));
        }
        assert_eq!(seen, all);
    }
}
