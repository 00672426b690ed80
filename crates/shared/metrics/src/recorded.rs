//! The counters and histograms of this process. Recording takes an atomic addition or an uncontended lock.

use crate::Page;
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use std::sync::LazyLock;
use std::time::Instant;

/// The bounds of dockerd's histograms, in seconds, so that its dashboards fit.
const DOCKER_BUCKETS: [f64; 11] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
/// Further bounds for syncs, in seconds: a good disk takes less than dockerd's first bound.
const SYNC_BUCKETS: [f64; 3] = [0.0005, 0.001, 0.0025];

/// The only instance.
pub static RECORDED: LazyLock<Recorded> = LazyLock::new(Recorded::new);

/// Everything that is recorded when it happens.
#[derive(Debug)]
pub struct Recorded {
    registry: Registry,
    /// Operations on containers.
    pub container_actions: Actions,
    /// Operations on images.
    pub image_actions: Actions,
    /// Operations on containers' network attachments.
    pub network_actions: Actions,
    /// Finished health probes.
    pub health_checks: Counter,
    /// Failed health probes.
    pub failed_health_checks: Counter,
    /// Published events.
    pub events: Counter,
    /// Containers in which the kernel killed a process for lack of memory.
    pub oom_kills: Counter,
    /// Repairs after other programs changed this host's networks.
    pub network_repairs: Counter,
    /// Elections in which this manager stood.
    pub elections: Counter,
    /// Leaders that this manager has come to know.
    pub leader_changes: Counter,
    /// Syncs of the Raft log.
    pub raft_syncs: Histogram,
    /// Proposals, until they are applied.
    pub raft_proposals: Histogram,
    /// Encoding and saving of snapshots.
    pub raft_snapshots: Histogram,
    /// The time from a task's creation until it runs.
    pub scheduling_delays: Histogram,
}

impl Recorded {
    #[rustfmt::skip]
    fn new() -> Recorded {
        let mut registry = Registry::default();
        let r = &mut registry;
        Recorded {
            container_actions: Actions::new(r, "container", &["changes", "commit", "create", "delete", "start"]),
            image_actions: Actions::new(r, "image", &["delete", "import", "load", "pull", "push", "tag"]),
            network_actions: Actions::new(r, "network", &["allocate", "connect", "release"]),
            health_checks: counter(r, "engine_daemon_health_checks", "Health probes that have finished"),
            failed_health_checks: counter(r, "engine_daemon_health_checks_failed", "Health probes that have failed"),
            events: counter(r, "engine_daemon_events", "Events that were published"),
            oom_kills: counter(r, "starling_container_oom_kills", "Containers that had a process killed for lack of memory"),
            network_repairs: counter(r, "starling_network_repairs", "Repairs after other programs changed this host's networks"),
            elections: counter(r, "starling_raft_elections", "Elections in which this manager stood"),
            leader_changes: counter(r, "starling_raft_leader_changes", "Times that this manager has learned of a leader"),
            raft_syncs: histogram(r, "starling_raft_sync_seconds", "Time to sync the Raft log to disk", &SYNC_BUCKETS),
            raft_proposals: histogram(r, "swarm_raft_transaction_latency_seconds", "Time from a proposal to its result", &[]),
            raft_snapshots: histogram(r, "swarm_raft_snapshot_latency_seconds", "Time to save a snapshot", &[]),
            scheduling_delays: histogram(r, "swarm_dispatcher_scheduling_delay_seconds", "Time from a task's creation until it runs", &[]),
            registry,
        }
    }

    pub(crate) fn write(&self, page: &mut Page) {
        // Writing to a string cannot fail.
        let _ = prometheus_text::encode(&mut page.0, &self.registry);
    }
}

fn counter(registry: &mut Registry, name: &str, help: &str) -> Counter {
    let counter = Counter::default();
    registry.register(name, help, counter.clone());
    counter
}

fn histogram(registry: &mut Registry, name: &str, help: &str, finer: &[f64]) -> Histogram {
    let histogram = Histogram::new(finer.iter().copied().chain(DOCKER_BUCKETS));
    registry.register(name, help, histogram.clone());
    histogram
}

/// The durations of the operations on one kind of object, by action.
#[derive(Debug)]
pub struct Actions(Family<[(&'static str, &'static str); 1], Histogram>);

impl Actions {
    fn new(registry: &mut Registry, kind: &str, actions: &[&'static str]) -> Actions {
        let new: fn() -> Histogram = || Histogram::new(DOCKER_BUCKETS);
        let family = Family::new_with_constructor(new);
        // A series that begins at 1 hides its first event from `rate`.
        for action in actions {
            family.get_or_create_owned(&[("action", *action)]);
        }
        let name = format!("engine_daemon_{kind}_actions_seconds");
        let help = format!("Time that each {kind} action took");
        registry.register(name, help, family.clone());
        Actions(family)
    }

    /// Measures an action.
    pub fn time(&self, action: &'static str) -> Timer {
        Timer::start(&self.0.get_or_create(&[("action", action)]))
    }
}

/// Records the time until it is dropped, whether or not the operation succeeds.
#[derive(Debug)]
#[must_use = "it measures until it is dropped"]
pub struct Timer(Histogram, Instant);

impl Timer {
    /// Starts to measure.
    pub fn start(histogram: &Histogram) -> Timer {
        Timer(histogram.clone(), Instant::now())
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.0.observe(self.1.elapsed().as_secs_f64());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_values_have_dockerds_names() {
        let (recorded, mut page) = (Recorded::new(), Page::default());
        drop(recorded.container_actions.time("start"));
        recorded.events.inc();
        recorded.write(&mut page);
        for line in [
            "engine_daemon_container_actions_seconds_count{action=\"start\"} 1",
            "engine_daemon_container_actions_seconds_bucket{action=\"create\",le=\"+Inf\"} 0",
            "engine_daemon_events_total 1",
        ] {
            assert!(page.text().lines().any(|it| it == line), "{}", page.text());
        }
    }
}
