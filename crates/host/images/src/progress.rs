//! Progress reports of long operations, in the shape of Docker's progress stream.

use std::fmt;
use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

/// How many messages a [`Progress::channel`] receiver may lag. A slower one misses messages; the operation never waits.
const CHANNEL_MESSAGES: usize = 1024;

/// The minimum time between two byte counts for the same item, as in Docker.
pub(crate) const INTERVAL: Duration = Duration::from_millis(100);

/// One line of progress, as `{"status":…,"id":…,"progressDetail":{"current":…,"total":…}}` of the HTTP API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgressMessage {
    /// Docker's status text: `Pulling fs layer`, `Downloading`, `Pull complete`, …
    pub status: String,
    /// The layer (12 hex digits) or tag that the message is about; `None` for the whole operation.
    pub id: Option<String>,
    /// The bytes done, if known.
    pub current: Option<u64>,
    /// The total bytes, if known.
    pub total: Option<u64>,
}

type Listener = dyn Fn(ProgressMessage) + Send + Sync;

/// The listener for an operation's progress. Cheap to clone.
#[derive(Clone, Default)]
pub struct Progress(Option<Arc<Listener>>);

impl Progress {
    /// Discards all messages.
    pub fn none() -> Self {
        Self(None)
    }

    /// `listener` is called for each message, from any thread; it must not block.
    pub fn new(listener: impl Fn(ProgressMessage) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(listener)))
    }

    /// Sends messages to the returned receiver, which closes when the operation ends.
    pub fn channel() -> (Self, mpsc::Receiver<ProgressMessage>) {
        let (sender, receiver) = mpsc::channel(CHANNEL_MESSAGES);
        // A full queue means a reader that is far behind; what it misses is cosmetic.
        let progress = Self::new(move |message| {
            // Byte counts leave room for the final lines, from which clients detect success.
            if message.current.is_none() || sender.capacity() > CHANNEL_MESSAGES / 2 {
                let _ = sender.try_send(message);
            }
        });
        (progress, receiver)
    }

    pub(crate) fn send(&self, message: ProgressMessage) {
        if let Some(listener) = &self.0 {
            listener(message);
        }
    }

    /// Sends a line about the whole operation.
    pub(crate) fn line(&self, status: impl Into<String>) {
        self.send(ProgressMessage {
            status: status.into(),
            id: None,
            current: None,
            total: None,
        });
    }

    /// Sends a new status for the item `id`.
    pub(crate) fn status(&self, id: &str, status: impl Into<String>) {
        self.send(ProgressMessage {
            status: status.into(),
            id: Some(id.to_owned()),
            current: None,
            total: None,
        });
    }

    /// Returns a callback for the byte counts of the item `id`. It reports the first, the last, and some at intervals.
    pub(crate) fn meter(
        &self,
        id: &str,
        status: &'static str,
        total: u64,
    ) -> impl Fn(u64) + Send + Sync + use<> {
        let (progress, id) = (self.clone(), id.to_owned());
        let next = Mutex::new(Instant::now());
        move |current| {
            let mut next = isolation::lock(&next);
            let now = Instant::now();
            if now >= *next || current == total {
                *next = now + INTERVAL;
                progress.bytes(&id, status, current, total);
            }
        }
    }

    /// Reports that `current` of `total` bytes of the item `id` are done.
    pub(crate) fn bytes(&self, id: &str, status: &str, current: u64, total: u64) {
        self.send(ProgressMessage {
            status: status.to_owned(),
            id: Some(id.to_owned()),
            current: Some(current),
            total: Some(total),
        });
    }
}

/// A reader that periodically reports how many bytes it has read.
pub(crate) struct Counted<'a, R> {
    inner: R,
    progress: &'a Progress,
    id: &'a str,
    status: &'static str,
    total: Option<u64>,
    done: u64,
    next: Instant,
}

impl<'a, R: Read> Counted<'a, R> {
    /// The first message is sent after `quiet`, so work that finishes sooner sends none.
    pub(crate) fn new(
        inner: R,
        progress: &'a Progress,
        (id, status): (&'a str, &'static str),
        total: Option<u64>,
        quiet: Duration,
    ) -> Self {
        Self {
            inner,
            progress,
            id,
            status,
            total,
            done: 0,
            next: Instant::now() + quiet,
        }
    }
}

impl<R: Read> Read for Counted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.done += count as u64;
        let now = Instant::now();
        if now >= self.next {
            self.next = now + INTERVAL;
            self.progress.send(ProgressMessage {
                status: self.status.to_owned(),
                id: Some(self.id.to_owned()),
                current: Some(self.done),
                total: self.total,
            });
        }
        Ok(count)
    }
}

impl fmt::Debug for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() {
            "Progress(listener)"
        } else {
            "Progress(none)"
        })
    }
}
