//! Buffers the events of a build for its client. The build never waits for the client.

use builder::{Event, Progress};
use bytes::Bytes;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;
use tokio::sync::Notify;

/// The bytes buffered for a slow client before output is dropped: eight times what Docker shows for one step.
const MAX_WAITING: usize = 16 << 20;
/// The bytes of events returned per batch, well below the 4 MiB message limit of gRPC clients.
const PORTION: usize = 512 << 10;
const CLIPPED: &[u8] = b"\n[output clipped: it is produced faster than the client reads it]\n";

/// An event with its time.
pub type Timed = (SystemTime, Event);

/// A queue of events. Clones share it, and only one of them reads.
#[derive(Clone, Default)]
pub struct Feed(Arc<(Mutex<EventQueue>, Notify)>);

#[derive(Default)]
struct EventQueue {
    events: std::collections::VecDeque<Timed>,
    bytes: usize,
    is_clipped: bool,
    is_closed: bool,
}

fn weight(event: &Event) -> usize {
    size_of::<Timed>()
        + match event {
            Event::Log { data, .. } => data.len(),
            Event::Warning { warning, .. } => warning
                .location
                .as_ref()
                .map_or(0, |at| at.source.data.len()),
            _ => 0,
        }
}

impl Feed {
    pub(crate) fn progress(&self) -> Progress {
        let feed = self.clone();
        Progress::new(move |event| feed.push(event))
    }

    fn waiting(&self) -> MutexGuard<'_, EventQueue> {
        isolation::lock(&self.0.0)
    }

    fn push(&self, mut event: Event) {
        let mut waiting = self.waiting();
        if waiting.bytes > MAX_WAITING {
            match &mut event {
                Event::Log { data, .. } if !waiting.is_clipped => {
                    *data = Bytes::from_static(CLIPPED);
                    waiting.is_clipped = true;
                }
                Event::Log { .. } | Event::Status { done: false, .. } => return,
                Event::Transfer { message, .. } if message.current.is_some() => return,
                _ => {}
            }
        } else {
            waiting.is_clipped = false;
        }
        waiting.bytes += weight(&event);
        waiting.events.push_back((SystemTime::now(), event));
        self.0.1.notify_one();
    }

    /// Marks the build as finished.
    pub fn close(&self) {
        self.waiting().is_closed = true;
        self.0.1.notify_one();
    }

    /// Returns the next batch of at least one event, or `None` after the last event.
    pub async fn next(&self) -> Option<Vec<Timed>> {
        loop {
            {
                let mut waiting = self.waiting();
                let (mut portion, mut bytes) = (Vec::new(), 0);
                while bytes < PORTION
                    && let Some(timed) = waiting.events.pop_front()
                {
                    bytes += weight(&timed.1);
                    portion.push(timed);
                }
                waiting.bytes -= bytes;
                if bytes > 0 || waiting.is_closed {
                    return (bytes > 0).then_some(portion);
                }
            }
            self.0.1.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_reader_loses_only_output_and_is_notified() {
        let (feed, data) = (Feed::default(), Bytes::from(vec![b'x'; 1 << 20]));
        for _ in 0..100 {
            feed.push(Event::Log {
                vertex: 1,
                stderr: false,
                data: data.clone(),
            });
        }
        feed.push(Event::Finished {
            vertex: 1,
            cached: false,
            error: None,
        });
        feed.close();
        let mut events = Vec::new();
        while let Some(portion) = feed.next().await {
            events.extend(portion.into_iter().map(|(_, event)| event));
        }
        let rest = &events[MAX_WAITING >> 20..];
        assert!(
            matches!(rest, [Event::Log { data, .. }, Event::Finished { .. }] if data == CLIPPED)
        );
    }
}
