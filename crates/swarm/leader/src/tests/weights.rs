//! The hosts' reports become weights, which rarely change.

use super::memory::MIB;
use super::*;
use crate::weights::{Estimator, Reports};
use model::usage::{HostUsage, ServiceUsage};

/// One task of `app` on `a`, of two hosts with 2,000 MiB.
struct Site {
    h: Harness,
    app: ServiceId,
    estimator: Estimator,
    now: Duration,
    /// The host that reports the task.
    reporter: &'static str,
    /// The MiB that other programs use there.
    others: u64,
}

impl Site {
    fn new() -> Site {
        let mut h = Harness::sized(&["a", "b"]);
        let app = h.start_weighed("a", replicated("app", 1), 0);
        Site {
            h,
            app,
            estimator: Estimator::default(),
            now: Duration::ZERO,
            reporter: "a",
            others: 200,
        }
    }

    /// Makes a report in each minute. Returns the number of entries that this has written.
    fn uses(&mut self, mebibytes: &[u64]) -> usize {
        let mut written = 0;
        for used in mebibytes {
            let usage = HostUsage {
                memory_total: 2_000 * MIB,
                memory_available: (2_000 - self.others - used) * MIB,
                services: vec![ServiceUsage {
                    service: self.app.clone(),
                    tasks: 1,
                    bytes: used * MIB,
                }],
                ..HostUsage::default()
            };
            let reports = Reports::from([(self.reporter.into(), usage.into())]);
            self.now += Duration::from_secs(60);
            if let Some(change) = self.estimator.decide(&self.h.store, &reports, self.now) {
                self.h.write(vec![change]);
                written += 1;
            }
        }
        written
    }

    fn weight(&self) -> u64 {
        self.h.store.weight(&self.app) / MIB
    }

    fn capacity(&self) -> u64 {
        self.h.store.memory(&"a".into()).capacity / MIB
    }
}

#[test]
fn an_idle_swarm_writes_nothing() {
    let mut site = Site::new();
    assert_eq!(site.uses(&[1, 3, 2]), 0, "small tasks have no weight");
    site.uses(&[400; 3]);
    assert_eq!((site.weight(), site.capacity()), (400, 1_800));
    assert_eq!(site.uses(&[400, 420, 360, 390, 300, 410].repeat(240)), 0);
}

#[test]
fn a_weight_rises_at_once_and_falls_after_ten_minutes_to_the_most_of_that_time() {
    let mut site = Site::new();
    site.uses(&[400, 600]);
    assert_eq!(site.weight(), 600);
    site.uses(&[100, 300, 100, 100, 100, 100, 100, 100, 100, 100]);
    assert_eq!(site.weight(), 600);
    site.uses(&[100]);
    assert_eq!(site.weight(), 300);
}

#[test]
fn a_capacity_falls_at_once_and_rises_only_if_the_memory_stays_free() {
    let mut site = Site::new();
    site.uses(&[400; 3]);
    for (others, capacity) in [
        (1_000, 1_000),
        (200, 1_000),
        (1_000, 1_000),
        (200, 1_000),
        (300, 1_700),
    ] {
        site.others = others;
        site.uses(&[400]);
        assert_eq!(site.capacity(), capacity, "{others}");
    }
}

#[test]
fn a_node_speaks_only_for_its_own_tasks() {
    let mut site = Site::new();
    site.reporter = "b";
    site.uses(&[400]);
    assert_eq!(site.weight(), 0);
}
