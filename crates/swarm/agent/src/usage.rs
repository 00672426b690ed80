//! Reports the host's memory and disk to the leader. The kernel has no event for either.

use crate::executor::Executor;
use crate::session::message;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use wire::pb::dispatcher as pb;
use wire::pb::dispatcher::to_manager::Message as ToManager;

/// The heartbeats before a session's first report, and between two: 5 s in a small swarm, and longer in a large one.
const BEATS: [u32; 2] = [2, 10];

/// Sends one report. Returns whether the host can measure itself.
pub(crate) async fn send(executor: &dyn Executor, outbound: &mpsc::Sender<pb::ToManager>) -> bool {
    let Some(usage) = executor.usage().await else {
        return false;
    };
    let beat = pb::Heartbeat {
        usage: Some((&usage).into()),
        ..Default::default()
    };
    // When the queue is full or closed the session ends anyway.
    let _ = outbound.try_send(message(ToManager::Heartbeat(beat)));
    true
}

/// Keeps reporting at a multiple of the heartbeats' period. Never returns.
pub(crate) async fn report(
    executor: &dyn Executor,
    outbound: mpsc::Sender<pb::ToManager>,
    period: watch::Receiver<Duration>,
) {
    let pause = |beats: u32| sleep(period.borrow().saturating_mul(beats));
    pause(BEATS[0]).await;
    while send(executor, &outbound).await {
        pause(BEATS[1]).await;
    }
    std::future::pending().await
}
