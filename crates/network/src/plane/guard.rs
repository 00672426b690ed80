//! Repairs what others have changed of this host's networks.

use super::outside;
use super::problems::Topic;
use super::work::Shared;
use crate::kernel::{Changed, Changes, KernelError, sysctl};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Between a change and the look at what is different: changes come in groups, our own ones among them.
const PAUSE: Duration = Duration::from_millis(500);
/// A look costs as much as the networks are large, and tasks that come and go ask for one after the other. The next one waits
/// so many times as long as the last one took, up to a limit.
const REST_FACTOR: u32 = 20;
const LONGEST_REST: Duration = Duration::from_secs(10);
/// After an error, before the kernel is listened to again.
const RETRY: Duration = Duration::from_secs(5);

/// Between two looks at what the kernel does not announce to us: settings, and the rules inside of containers. To listen in
/// each container would make it copy every change of ours to us.
pub(crate) const PATROL_PERIOD: Duration = Duration::from_secs(5);

/// Looks after them until nobody else has them any more.
pub(super) async fn start(shared: &Arc<Shared>) -> Result<(), KernelError> {
    tokio::spawn(patrol(Arc::downgrade(shared)));
    let changes = shared.changes().await?;
    tokio::spawn(watch(changes, Arc::downgrade(shared)));
    Ok(())
}

async fn patrol(shared: Weak<Shared>) {
    loop {
        sleep(PATROL_PERIOD).await;
        let Some(shared) = shared.upgrade() else {
            return;
        };
        let mut state = shared.state.lock().await;
        let was_flushed = state.notice_flushes();
        let is_due =
            was_flushed || shared.problems.has(Topic::Networks) || is_filtering_new(&shared).await;
        // What fails is among the problems.
        if is_due && state.knows() && shared.follow(&mut state).await.is_ok() && was_flushed {
            tracing::warn!(
                "a container has flushed its packet filter: the rules for names and services are repaired"
            );
            shared.repairs.send_modify(|repairs| *repairs += 1);
        }
    }
}

/// Somebody has changed the host's `bridge-nf-call-iptables`.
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
        let heard = timeout(RETRY, changes.next()).await;
        match &heard {
            Ok(Ok(_)) => sleep_until(rested.max(Instant::now() + PAUSE)).await,
            Ok(Err(error)) => {
                tracing::warn!(%error, "changes of this host's networks are not seen");
                sleep(RETRY).await;
            }
            Err(_) => {}
        }
        let Some(shared) = shared.upgrade() else {
            return;
        };
        let mut state = shared.state.lock().await;
        let Ok(first) = heard else {
            // Ports that others had may be free.
            if state.lacks_ports() {
                let _ = shared.filter(&mut state).await;
            }
            continue;
        };
        // A task that starts is dozens of changes. One look is enough for all that have come by now.
        let mut all = vec![first];
        while all.last().is_some_and(Result::is_ok)
            && let Ok(next) = timeout(Duration::ZERO, changes.next()).await
        {
            all.push(next);
        }
        let is_filter = all.iter().any(|one| matches!(one, Ok(Changed::Filter)));
        // Then anything may have changed.
        let is_unknown = all.iter().any(Result::is_err);
        if is_filter || is_unknown {
            state.distrust_filter();
        }
        if !all.iter().all(|one| matches!(one, Ok(Changed::Devices))) {
            state.distrust_tables();
        }
        if state.knows() {
            let (was_whole, before) = (!state.is_behind, shared.links.made());
            // What fails is in the log, and is tried again with the next change.
            let began = Instant::now();
            let _ = shared.follow(&mut state).await;
            rested = Instant::now() + (began.elapsed() * REST_FACTOR).min(LONGEST_REST);
            if was_whole && (is_filter || shared.links.made() > before) {
                tracing::warn!("somebody has changed this host's networks: they are repaired");
                shared.repairs.send_modify(|repairs| *repairs += 1);
            }
        }
    }
}
