//! The driver's queue. After an election, the sessions of a large swarm fill it with many seconds of work, so a few
//! writes of clients may overtake it.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::{self, error::SendError};
use tokio::time::Instant;

/// The most commands between two flushes. Commands that arrive together are committed together.
const BATCH_COMMANDS: usize = 256;
/// The time after which a batch ends. Applied entries wait for that, and a new task needs several of them in a row.
const BATCH_TIME: Duration = Duration::from_millis(50);
/// The writes that may overtake in a burst, which is enough for a stack, and the time that earns another. The rest must
/// wait, or clients would create tasks faster than the leader reads their reports.
const URGENT_BURST: u32 = 32;
const URGENT_PERIOD: Duration = Duration::from_secs(1);

/// A command, with its time of arrival unless it may have overtaken older heartbeats.
type Queued<T> = (Option<std::time::Instant>, T);

/// Senders that must wait keep their order.
pub(super) struct Senders<T> {
    urgent: mpsc::Sender<Queued<T>>,
    ordered: mpsc::Sender<Queued<T>>,
    /// When a whole burst is available again.
    refilled_at: Mutex<Instant>,
}

pub(super) struct Inbox<T> {
    urgent: mpsc::Receiver<Queued<T>>,
    ordered: mpsc::Receiver<Queued<T>>,
}

pub(super) fn channel<T>(capacity: usize) -> (Arc<Senders<T>>, Inbox<T>) {
    let (urgent, ordered) = (mpsc::channel(capacity), mpsc::channel(capacity));
    let senders = Senders {
        urgent: urgent.0,
        ordered: ordered.0,
        refilled_at: Mutex::new(Instant::now()),
    };
    let inbox = Inbox {
        urgent: urgent.1,
        ordered: ordered.1,
    };
    (Arc::new(senders), inbox)
}

impl<T> Senders<T> {
    pub(super) async fn send_write(&self, command: T) -> Result<(), SendError<Queued<T>>> {
        match self.may_overtake() {
            true => self.urgent.send((None, command)).await,
            false => self.send(command).await,
        }
    }

    pub(super) async fn send(&self, command: T) -> Result<(), SendError<Queued<T>>> {
        self.ordered
            .send((Some(std::time::Instant::now()), command))
            .await
    }

    fn may_overtake(&self) -> bool {
        let (mut refilled_at, now) = (isolation::lock(&self.refilled_at), Instant::now());
        let later = now.max(*refilled_at) + URGENT_PERIOD;
        let is_allowed = later <= now + URGENT_PERIOD * URGENT_BURST;
        if is_allowed {
            *refilled_at = later;
        }
        is_allowed
    }
}

impl<T> Inbox<T> {
    /// The first command of a batch, or `None` when all senders are gone. Cancelling the wait loses none.
    pub(super) async fn recv(&mut self) -> Option<Queued<T>> {
        tokio::select! {
            biased;
            Some(first) = self.urgent.recv() => Some(first),
            first = self.ordered.recv() => first,
        }
    }

    /// The batch that begins with `first`.
    pub(super) fn batch(&mut self, first: Queued<T>) -> impl Iterator<Item = Queued<T>> {
        let end = Instant::now() + BATCH_TIME;
        let mut next = || {
            self.urgent
                .try_recv()
                .or_else(|_| self.ordered.try_recv())
                .ok()
        };
        let rest = std::iter::from_fn(move || (Instant::now() < end).then(&mut next)?);
        std::iter::once(first).chain(rest).take(BATCH_COMMANDS)
    }

    /// An empty queue is not enough: senders that have waited may hold its places and not have run yet.
    pub(super) fn has_read_all_sessions(&self) -> bool {
        self.ordered.capacity() == self.ordered.max_capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_few_writes_overtake_a_heartbeat() {
        let (senders, mut inbox) = channel(100);
        for (pause, expected) in [(3600, 32), (0, 0), (2, 2)] {
            tokio::time::advance(Duration::from_secs(pause)).await;
            senders.send("heartbeat").await.unwrap();
            for _ in 0..40 {
                senders.send_write("write").await.unwrap();
            }
            let first = inbox.recv().await.unwrap();
            let batch = Vec::from_iter(inbox.batch(first));
            assert_eq!((batch.len(), batch[expected].1), (41, "heartbeat"));
            // With the time of such a write, the leader would count the unread heartbeat as silence.
            assert_eq!(batch.iter().position(|it| it.0.is_some()), Some(expected));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_batch_leaves_its_rest_in_the_queue() {
        let (senders, mut inbox) = channel(3);
        for input in "abc".chars() {
            senders.send(input).await.unwrap();
        }
        for expected in ["ab", "c"] {
            assert!(!inbox.has_read_all_sessions());
            let (first, mut batch) = (inbox.recv().await.unwrap(), String::new());
            for (_, command) in inbox.batch(first) {
                batch.push(command);
                tokio::time::advance(BATCH_TIME / 2).await;
            }
            assert_eq!(batch, expected);
        }
        assert!(inbox.has_read_all_sessions());
    }
}
