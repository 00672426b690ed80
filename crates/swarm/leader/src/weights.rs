//! Turns the hosts' reports into the stored [weights](model::usage::Weights). This is pure.
//!
//! An estimate changes at once in the direction that is safe, and in the other only after a while and by a clear
//! step. So an idle swarm writes nothing.

use model::usage::{HostUsage, MIN_WEIGHT, Weights};
use model::{Change, NodeId, ServiceId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// A weight rises when its tasks use this fraction more. The scheduler leaves as much of each host free.
const RISE_DIVISOR: u64 = 16;
/// It falls when they have used this fraction less for [`WEIGHT_PATIENCE`].
const FALL_DIVISOR: u64 = 8;
/// It outlasts the start of an application, which uses little until it has had requests.
const WEIGHT_PATIENCE: Duration = Duration::from_secs(600);
/// A capacity follows changes of this fraction of its host's memory.
const CAPACITY_DIVISOR: u64 = 32;
/// How long more must have been free before a capacity rises.
const CAPACITY_PATIENCE: Duration = Duration::from_secs(60);
/// The entries of each kind in one change, about 40 KB. The next decision has the rest.
const MAX_ENTRIES: usize = 1_000;
/// Estimates are rounded to this many bytes.
const UNIT: u64 = 1 << 20;

/// The last report of each node that has a session.
pub type Reports = BTreeMap<NodeId, Arc<HostUsage>>;

/// What one leader has observed. The next one begins again.
#[derive(Debug, Default)]
pub struct Estimator {
    falling: BTreeMap<ServiceId, Trend>,
    rising: BTreeMap<NodeId, Trend>,
}

/// Measurements that have all been clearly on one side of the stored value.
#[derive(Clone, Copy, Debug)]
struct Trend {
    since: Duration,
    /// The one that is closest to the stored value.
    closest: u64,
}

impl Trend {
    fn with(
        earlier: Option<Trend>,
        measured: u64,
        closer: fn(u64, u64) -> u64,
        now: Duration,
    ) -> Trend {
        Trend {
            since: earlier.map_or(now, |it| it.since),
            closest: earlier.map_or(measured, |it| closer(it.closest, measured)),
        }
    }
}

fn as_weight(bytes: u64) -> u64 {
    match bytes < MIN_WEIGHT {
        true => 0,
        false => bytes.div_ceil(UNIT).saturating_mul(UNIT),
    }
}

impl Estimator {
    /// The change that the reports call for, if any. `now` is on a monotonic clock.
    pub fn decide(&mut self, view: &Store, reports: &Reports, now: Duration) -> Option<Change> {
        let services = self.weigh_services(view, reports, now);
        let mut new = Weights {
            services,
            ..Weights::default()
        };
        if view.has_weights() || !new.services.is_empty() {
            new.capacities = self.weigh_hosts(view, reports, &new.services, now);
        }
        (new != Weights::default()).then_some(Change::SetWeights(new))
    }

    fn weigh_services(
        &mut self,
        view: &Store,
        reports: &Reports,
        now: Duration,
    ) -> BTreeMap<ServiceId, u64> {
        let mut totals = BTreeMap::<_, (u64, u64)>::new();
        for (node, report) in reports {
            for used in &report.services {
                // A node speaks only for the tasks that it has been given.
                let tasks = used.tasks.min(view.active_on(&used.service, node));
                if tasks > 0 {
                    let bytes =
                        used.bytes.min(report.memory_total.saturating_mul(2)) / used.tasks * tasks;
                    let total = totals.entry(&used.service).or_default();
                    *total = (total.0.saturating_add(bytes), total.1 + tasks);
                }
            }
        }
        let (mut earlier, mut changed) = (std::mem::take(&mut self.falling), BTreeMap::new());
        for (id, (bytes, tasks)) in totals {
            let (measured, stored) = (bytes / tasks, view.weight(id));
            let mut new = (measured > stored + stored / RISE_DIVISOR).then_some(measured);
            if measured < stored - stored / FALL_DIVISOR {
                let trend = Trend::with(earlier.remove(id), measured, u64::max, now);
                new = (now >= trend.since + WEIGHT_PATIENCE).then_some(trend.closest);
                self.falling
                    .extend(new.is_none().then(|| (id.clone(), trend)));
            }
            let new = new
                .map(as_weight)
                .filter(|it| *it != stored && view.service(id).is_some());
            if let Some(weight) = new.filter(|_| changed.len() < MAX_ENTRIES) {
                changed.insert(id.clone(), weight);
            }
        }
        changed
    }

    fn weigh_hosts(
        &mut self,
        view: &Store,
        reports: &Reports,
        new: &BTreeMap<ServiceId, u64>,
        now: Duration,
    ) -> BTreeMap<NodeId, u64> {
        let (mut earlier, mut changed) = (std::mem::take(&mut self.rising), BTreeMap::new());
        // The tasks of a removed service are about to give their memory back.
        let counts = |id: &ServiceId| {
            new.get(id).map_or(view.weight(id), |it| *it) > 0 || view.service(id).is_none()
        };
        for (id, report) in reports
            .iter()
            .filter(|(id, it)| it.memory_total > 0 && view.node(id).is_some())
        {
            let weighed = report.services.iter().filter(|it| counts(&it.service));
            let measured = weighed.fold(report.spare(), |sum, it| sum.saturating_add(it.bytes));
            let most = report.memory_total.saturating_add(report.swap_free);
            let (measured, step) = (
                (measured.min(most) / UNIT).max(1) * UNIT,
                (report.memory_total / CAPACITY_DIVISOR).max(UNIT),
            );
            let capacity = match view.weights().capacities.get(id) {
                Some(stored) if measured > stored.saturating_add(step) => {
                    let trend = Trend::with(earlier.remove(id), measured, u64::min, now);
                    let is_lasting = now >= trend.since + CAPACITY_PATIENCE;
                    self.rising
                        .extend((!is_lasting).then(|| (id.clone(), trend)));
                    is_lasting.then_some(trend.closest)
                }
                Some(stored) if measured.saturating_add(step) >= *stored => None,
                _ => Some(measured),
            };
            if let Some(capacity) = capacity.filter(|_| changed.len() < MAX_ENTRIES) {
                changed.insert(id.clone(), capacity);
            }
        }
        changed
    }
}
