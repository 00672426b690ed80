//! Keeps the streams of a synchronous copy connected.

use super::failure_log::FailureLog;
use super::reach::Reach;
use crate::moves::{Moves, relay};
use engine::boot_time;
use futures_util::future::join_all;
use isolation::lock;
use model::volume::standby::{Job, Standby};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use wire::pb::peers::RoundRequest;

/// The pause before a stream is connected again. It is short, because commits on the primary may be waiting for the stream.
const CONNECT_AGAIN: Duration = Duration::from_millis(250);
/// The longest pause after this host has failed to apply a stream. The pause doubles up to this, since each attempt reads
/// the whole volume.
const LONGEST_RETRY: Duration = Duration::from_secs(60);
/// The failures in a row after which this host reports that it keeps failing, so that another host gets the copy. With
/// their pauses, they take half a minute.
const LASTING_FAILURES: u32 = 7;

pub(super) struct Streams {
    /// The [`boot_time`] of the primary's last sign of life.
    heard: Mutex<Duration>,
    /// For each volume whose stream has failed, the reason.
    errors: Mutex<BTreeMap<String, String>>,
    /// How often this host has failed to apply each volume's stream since the copy was last complete.
    failures: Mutex<BTreeMap<String, u32>>,
    /// The results of all connections to the primary, including those of rounds.
    reach: Mutex<Reach>,
}

impl Streams {
    pub(super) fn new() -> Arc<Streams> {
        Arc::new(Streams {
            heard: Mutex::new(boot_time()),
            errors: Mutex::default(),
            failures: Mutex::default(),
            reach: Mutex::default(),
        })
    }

    pub(super) fn silence(&self) -> Duration {
        boot_time().saturating_sub(*lock(&self.heard))
    }

    pub(super) fn error(&self) -> Option<String> {
        lock(&self.errors).values().next().cloned()
    }

    pub(super) fn is_failing(&self) -> bool {
        let is_lost = lock(&self.reach).is_lost();
        is_lost
            || lock(&self.failures)
                .values()
                .any(|it| *it >= LASTING_FAILURES)
    }

    /// Whether the last attempt to connect got no answer.
    pub(super) fn is_cut_off(&self) -> bool {
        lock(&self.reach).has_failed()
    }

    /// Asks the primary for a stream or a round.
    pub(super) async fn connect(
        &self,
        moves: &Moves,
        order: &Standby,
        request: RoundRequest,
    ) -> io::Result<peers::VolumeConnection> {
        let opened = moves.peers.open_round(&order.primary, request).await;
        lock(&self.reach).note(opened.as_ref().err(), boot_time());
        opened
    }

    pub(super) fn note_complete(&self) {
        lock(&self.failures).clear();
    }

    /// Counts a failure to apply a volume's stream, and returns the pause before the next attempt.
    fn note_failure(&self, name: &str) -> Duration {
        let mut failures = lock(&self.failures);
        let count = failures.entry(name.into()).or_default();
        *count = count.saturating_add(1);
        LONGEST_RETRY.min(CONNECT_AGAIN * 2_u32.saturating_pow(*count))
    }

    /// Keeps a stream connected for each volume while the copy is synchronous and is not to be reserved for a failover.
    /// Otherwise this only waits for another order.
    pub(super) async fn follow(
        self: &Arc<Self>,
        moves: &Moves,
        mut orders: watch::Receiver<Standby>,
    ) {
        let is_streamed = |it: &Standby| it.is_sync && !matches!(it.job, Job::Reserve(_));
        let key = |it: &Standby| (it.primary.clone(), is_streamed(it));
        while orders.has_changed().is_ok() {
            let order = orders.borrow().clone();
            lock(&self.errors).clear();
            *lock(&self.reach) = Reach::default();
            if !order.is_sync {
                self.note_complete();
            }
            let all = Vec::from_iter(
                order
                    .volumes
                    .iter()
                    .map(|name| self.keep_connected(moves, &order, name)),
            );
            tokio::select! {
                () = async { drop(orders.wait_for(|it| key(it) != key(&order)).await) } => {}
                _ = join_all(all), if is_streamed(&order) && !order.volumes.is_empty() => {}
            }
        }
    }

    async fn keep_connected(self: &Arc<Self>, moves: &Moves, order: &Standby, name: &str) {
        let mut log = FailureLog::default();
        loop {
            let request = RoundRequest {
                copy: order.primary.copy.to_string(),
                stream_of: Some(name.into()),
                ..RoundRequest::default()
            };
            let (error, pause) = match self.connect(moves, order, request).await {
                Ok(connection) => match self.receive(moves, order, name, connection).await {
                    Ok(()) => (None, CONNECT_AGAIN),
                    Err(error) => (Some(error.to_string()), self.note_failure(name)),
                },
                Err(why) => (
                    Some(format!("cannot get the changes from the primary: {why}")),
                    2 * CONNECT_AGAIN,
                ),
            };
            if let Some(error) = error {
                let earlier = lock(&self.errors).insert(name.into(), error.clone());
                if earlier.is_none() {
                    log = FailureLog::default();
                }
                log.note(
                    "a standby has no stream of changes",
                    name,
                    &error,
                    boot_time(),
                );
            }
            sleep(pause).await;
        }
    }

    async fn receive(
        self: &Arc<Self>,
        moves: &Moves,
        order: &Standby,
        name: &str,
        connection: peers::VolumeConnection,
    ) -> io::Result<()> {
        lock(&self.errors).remove(name);
        let (socket, _relay) = relay(connection)?;
        let (own, order, name) = (Arc::clone(self), order.clone(), name.to_owned());
        let engine = moves.engine.clone();
        on_own_thread(move || {
            let heard = || *lock(&own.heard) = boot_time();
            engine.receive_stream(
                order.primary.copy.as_str(),
                &order.volumes,
                &name,
                &socket,
                &heard,
            )
        })
        .await
    }
}

/// Runs work that may last indefinitely on a new thread. It must not occupy one of the runtime's blocking threads, because
/// their number is limited and all access to files needs them.
async fn on_own_thread(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    let (done, result) = tokio::sync::oneshot::channel();
    let runtime = tokio::runtime::Handle::current();
    let thread = std::thread::Builder::new().name("standby-stream".into());
    thread.spawn(move || {
        let _runtime = runtime.enter();
        drop(done.send(work()));
    })?;
    result.await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_leave_the_blocking_threads_to_others() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime
            .max_blocking_threads(1)
            .enable_time()
            .build()
            .unwrap();
        let (end, ended) = std::sync::mpsc::channel();
        let stream = on_own_thread(move || {
            ended
                .recv_timeout(test_support::DEADLINE)
                .map_err(io::Error::other)
        });
        let other = isolation::plain::blocking(move || end.send(()).map_err(io::Error::other));
        runtime
            .block_on(futures_util::future::try_join(stream, other))
            .unwrap();
    }
}
