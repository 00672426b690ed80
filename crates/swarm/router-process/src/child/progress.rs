//! Tells the daemon that a slow request advances, so that it does not take this router for one that hangs.

use crate::{frame, protocol};
use std::pin::pin;
use std::time::Duration;
use tokio::net::UnixStream;

/// The pause between reports: a small part of the time for which the daemon waits.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs `work`, and sends a report whenever `steps` returns a new number.
pub(crate) async fn report<T>(
    daemon: &mut UnixStream,
    steps: impl AsyncFn() -> Option<u64>,
    work: impl Future<Output = T>,
) -> T {
    let (mut work, mut last) = (pin!(work), None);
    loop {
        let next = async {
            tokio::time::sleep(PAUSE).await;
            steps().await
        };
        tokio::select! {
            biased;
            result = &mut work => return result,
            now = next => if std::mem::replace(&mut last, now) != now {
                // An error is ignored, so that the work is finished even if the daemon is gone. Sending the answer then
                // fails too.
                let _ = frame::send(daemon, protocol::WORKING, &[], &[]).await;
            },
        }
    }
}
