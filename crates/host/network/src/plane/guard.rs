//! Repairs external changes to this host's networks.

use super::outside;
use super::problems::Topic;
use super::work::Shared;
use crate::kernel::{Changed, Changes, KernelError, sysctl};
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

/// The delay between a change and the check for differences. Changes come in bursts, which include our own.
const PAUSE: Duration = Duration::from_millis(500);
/// The cost of a check grows with the networks, and task churn triggers one check after another. So the next check
/// waits this many times as long as the last one took, up to a limit.
const REST_FACTOR: u32 = 20;
const LONGEST_REST: Duration = Duration::from_secs(10);
/// The delay after an error before reading kernel notifications again.
const RETRY: Duration = Duration::from_secs(5);

/// The interval for polling what the kernel does not notify us of: sysctls, and the rules inside containers.
/// Subscribing in each container would send us a copy of each of our own changes.
pub(super) const PATROL_PERIOD: Duration = Duration::from_secs(5);

/// The next time to poll. It is the same for all who poll, so that an idle daemon wakes only once for them.
pub(crate) fn next_patrol() -> Instant {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    let (first, period) = (*FIRST, PATROL_PERIOD.as_secs());
    first + Duration::from_secs((first.elapsed().as_secs() / period + 1) * period)
}

/// Starts the repair tasks, which run until the data plane is dropped.
pub(super) async fn start(shared: &Arc<Shared>) -> Result<(), KernelError> {
    isolation::plain::spawn(patrol(Arc::downgrade(shared)));
    let changes = shared.changes().await?;
    isolation::plain::spawn(watch(changes, Arc::downgrade(shared)));
    Ok(())
}

async fn patrol(shared: Weak<Shared>) {
    loop {
        sleep_until(next_patrol()).await;
        let Some(shared) = shared.upgrade() else {
            return;
        };
        let mut state = shared.state.lock().await;
        let was_flushed = state.notice_flushes();
        let is_due =
            was_flushed || shared.problems.has(Topic::Networks) || is_filtering_new(&shared).await;
        // Failures are reported as problems.
        if is_due && state.knows() && shared.follow(&mut state).await.is_ok() && was_flushed {
            tracing::warn!(
                "a container flushed its nftables rules: repaired the rules for DNS and services"
            );
            shared.repairs.send_modify(|repairs| *repairs += 1);
            metrics::RECORDED.network_repairs.inc();
        }
    }
}

/// Whether the host's `bridge-nf-call-iptables` has changed.
async fn is_filtering_new(shared: &Shared) -> bool {
    let Ok(bridge) = shared.links.named(outside::BRIDGE).await else {
        return false;
    };
    let filtered = shared.host.run(sysctl::filters_bridges).await;
    filtered.is_ok_and(|filtered| filtered != bridge.filtered)
}

async fn watch(changes: Changes, shared: Weak<Shared>) {
    let mut rested = Instant::now();
    while shared.strong_count() > 0 {
        let heard = timeout_at(next_patrol(), changes.next()).await;
        match &heard {
            Ok(Ok(_)) => sleep_until(rested.max(Instant::now() + PAUSE)).await,
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot watch this host's networks for changes");
                sleep(RETRY).await;
            }
            Err(_) => {}
        }
        let Some(shared) = shared.upgrade() else {
            return;
        };
        let mut state = shared.state.lock().await;
        let Ok(first) = heard else {
            // Ports that other processes had bound may be free now.
            if state.lacks_ports() {
                let _ = shared.filter(&mut state).await;
            }
            continue;
        };
        // Starting a task causes dozens of changes. One check covers all that have arrived so far.
        let mut all = vec![first];
        while all.last().is_some_and(Result::is_ok)
            && let Ok(next) = timeout(Duration::ZERO, changes.next()).await
        {
            all.push(next);
        }
        let is_filter = all.iter().any(|one| matches!(one, Ok(Changed::Filter)));
        // After an error, anything may have changed.
        let is_unknown = all.iter().any(Result::is_err);
        if is_filter || is_unknown {
            state.distrust_filter();
        }
        if !all.iter().all(|one| matches!(one, Ok(Changed::Devices))) {
            state.distrust_tables();
        }
        if state.knows() {
            let (was_whole, before) = (!state.is_behind, shared.links.made());
            // Failures are logged, and retried on the next change.
            let began = Instant::now();
            let _ = shared.follow(&mut state).await;
            rested = Instant::now() + (began.elapsed() * REST_FACTOR).min(LONGEST_REST);
            if was_whole && (is_filter || shared.links.made() > before) {
                tracing::warn!("repaired an external change to this host's networks");
                shared.repairs.send_modify(|repairs| *repairs += 1);
                metrics::RECORDED.network_repairs.inc();
            }
        }
    }
}
