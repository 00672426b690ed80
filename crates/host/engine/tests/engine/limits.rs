//! Updating the limits of a running container, and reading its usage from the kernel.

use crate::support::Host;
use engine::usage::Usage;
use engine::{Engine, ResourceConfig};
use futures_util::StreamExt;
use sandbox::totals::TotalsReader;
use test_support::eventually_some;

fn limits(nano_cpus: u64, memory_bytes: u64, pids: u64) -> ResourceConfig {
    ResourceConfig {
        nano_cpus,
        memory_bytes,
        pids,
        ..ResourceConfig::default()
    }
}

async fn update(engine: &Engine, id: &str, limits: ResourceConfig) {
    let updated = engine.update(id, None, move |resources| {
        *resources = limits;
        Ok(())
    });
    updated.await.unwrap();
}

async fn usage(engine: &Engine, id: &str) -> Usage {
    let mut samples = engine.samples(id).unwrap();
    samples.next().await.unwrap().1.usage
}

#[tokio::test]
async fn limits_are_updated_and_usage_is_reported() {
    let host = Host::new().await;
    let engine = host.engine();
    let mut config = host.shell("a", "while :; do :; done");
    config.resources = limits(0, 64 << 20, 20);
    let id = engine.create(config).await.unwrap();
    let id = id.as_str();
    engine.start(id).await.unwrap();
    let first = usage(engine, id).await;
    assert_eq!((first.memory.limit, first.pids_limit), (64 << 20, 20));

    // The loop exceeds a hundredth of a CPU even on a busy host.
    update(engine, id, limits(10_000_000, 32 << 20, 10)).await;
    let limited = eventually_some("the loop is throttled", || async move {
        Some(usage(engine, id).await).filter(|it| it.cpu.throttled_periods > 0)
    })
    .await;
    assert_eq!((limited.memory.limit, limited.pids_limit), (32 << 20, 10));
    assert!(limited.cpu.total > first.cpu.total, "{limited:?}");
    assert!(limited.memory.used > 0, "{limited:?}");
    assert_eq!(limited.pids, 1);
    assert_eq!(engine.top(id, "").await.unwrap().rows.len(), 1);

    // Metrics have their own reader.
    let mut reader = TotalsReader::open(&host.cgroup_parent).unwrap();
    let totals = reader.read(id, true);
    assert!(totals.cpu >= Some(limited.cpu.total), "{totals:?}");
    assert!(totals.throttled_periods > Some(0), "{totals:?}");
    assert!(totals.memory > Some(0), "{totals:?}");
    assert_eq!(totals.oom_kills, Some(0));

    update(engine, id, limits(0, 0, 0)).await;
    let lifted = usage(engine, id).await;
    assert!(lifted.memory.limit > 64 << 20, "{lifted:?}");
    assert_eq!(lifted.pids_limit, 0);
}
