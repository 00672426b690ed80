//! Forwards a container's log to its receiver. The log file is the buffer, so the container never blocks. Lines
//! written while the daemon or the receiver is down are sent later, unless rotation has deleted them.

use super::Watched;
use super::follow::{self, Batch};
use super::link::{Link, Message};
use super::message::Sender;
use super::notices::DirWatcher;
use super::parts::Log;
use super::position::Start;
use crate::container::Container;
use model::logs::LogOptions;
use model::validate::{LogAddress, LogFormat, LogTiming};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::mpsc;

/// The default delay after the first failure. A receiver that accepts no line for this long is stalled.
const PAUSE: Duration = Duration::from_secs(1);
/// The shortest delay between attempts, so that a receiver that is down costs little CPU.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// Delays grow up to this, which leaves a removed container several attempts.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// How long to wait for a stalled receiver after the container is removed. Its files use disk space until then.
const LAST_PATIENCE: Duration = Duration::from_secs(30);
/// Suffix of the file that stores the forwarded position as `FILE OFFSET`. It is not synced, since losing it only
/// repeats lines.
const CURSOR: &str = ".sent";
/// The cursor's length in bytes. It is fixed so that one write replaces it.
const CURSOR_LENGTH: usize = 64;

struct Forwarder {
    /// Weak, because the container holds its image's layers.
    container: Weak<Container>,
    life: Watched,
    sender: Sender,
    link: Link,
    first_pause: Duration,
    cursor: File,
    backlog: Backlog,
}

/// Lines that have yet to be sent.
struct Backlog {
    reader: mpsc::Receiver<Batch>,
    /// Batches read while the receiver was stalled.
    kept: VecDeque<Batch>,
    /// Bytes that may still be kept, with `mode=non-blocking`.
    room: Option<u64>,
}

/// Forwards from where the last daemon stopped, until the container is removed and everything is sent.
pub(super) fn spawn(
    container: &Arc<Container>,
    log: Arc<Log>,
    notices: &DirWatcher,
    (address, format): (LogAddress, LogFormat),
    room: Option<u64>,
    timing: LogTiming,
) -> io::Result<()> {
    // Open the log before the container writes to it, since the container may be removed a moment later.
    log.beside("")?;
    let (mut cursor, mut position) = (log.beside(CURSOR)?, Vec::new());
    cursor.read_to_end(&mut position)?;
    let position = String::from_utf8_lossy(&position);
    let (part, offset) = position.trim().split_once(' ').unwrap_or_default();
    let notices = notices.subscribe(&log.directory)?;
    let start = Start::at(&log, &part.into(), offset.parse().unwrap_or(0))?;
    let all = LogOptions {
        stdout: true,
        stderr: true,
        ..LogOptions::default()
    };
    let reader = follow::spawn(log, start, all, Some(notices), Watched::life(container));
    let forwarder = Forwarder {
        container: Arc::downgrade(container),
        life: Watched::life(container),
        sender: Sender::new(container.record(), format),
        link: Link::new(address, timing),
        first_pause: timing.retry_wait.unwrap_or(PAUSE).max(MIN_PAUSE),
        cursor,
        backlog: Backlog {
            reader,
            kept: VecDeque::new(),
            room,
        },
    };
    isolation::plain::spawn(forwarder.run());
    Ok(())
}

impl Forwarder {
    async fn run(mut self) {
        while let Some(batch) = self.backlog.next().await {
            if let Some(container) = self.container.upgrade() {
                self.sender.update(container.record());
            }
            let mut done = 0;
            while done < batch.lines.len() {
                let (count, message) = self.sender.message(&batch.lines[done..]);
                if let Some(message) = message
                    && !self.deliver(&message).await
                {
                    tracing::warn!(
                        container = self.sender.id(),
                        "the rest of a removed container's log was not forwarded"
                    );
                    return;
                }
                done += count;
                let end = batch.ends[done - 1];
                let position = format!("{:CURSOR_LENGTH$}", format!("{} {end}", batch.part));
                // Keep forwarding even if the disk is full.
                let _ = self.cursor.write_all_at(position.as_bytes(), 0);
            }
        }
        self.link.close().await;
    }

    /// Sends a message, with retries. Returns false if it gives up.
    async fn deliver(&mut self, message: &Message) -> bool {
        let container = self.sender.id();
        let sent = async {
            let (mut is_logged, mut pause) = (false, self.first_pause);
            while let Err(error) = self.link.send(message).await {
                if !std::mem::replace(&mut is_logged, true) {
                    let receiver = &self.link;
                    tracing::warn!(container, %receiver, %error, "the container's log will be forwarded once the receiver is reachable");
                }
                tokio::time::sleep(pause).await;
                pause = longer(pause);
            }
        };
        let given_up = async {
            tokio::time::sleep(PAUSE).await;
            self.backlog.overflow(container).await;
            self.life.over().await;
            tokio::time::sleep(LAST_PATIENCE).await;
        };
        tokio::select! {
            biased;
            () = sent => true,
            () = given_up => false,
        }
    }
}

/// The next delay. It grows by half, as in Docker.
fn longer(pause: Duration) -> Duration {
    (pause + pause / 2).min(MAX_PAUSE).max(pause)
}

impl Backlog {
    async fn next(&mut self) -> Option<Batch> {
        match (self.kept.pop_front(), &mut self.room) {
            (Some(batch), Some(room)) => {
                *room += batch
                    .lines
                    .iter()
                    .map(|line| line.data.len() as u64)
                    .sum::<u64>();
                Some(batch)
            }
            _ => self.reader.recv().await,
        }
    }

    /// With `mode=non-blocking`: keeps what there is room for and drops the newer lines, as Docker does.
    async fn overflow(&mut self, container: &str) {
        let mut is_logged = false;
        while let Some(room) = &mut self.room
            && let Some(mut batch) = self.reader.recv().await
        {
            let fitting = batch.lines.iter().map_while(|line| {
                room.checked_sub(line.data.len() as u64)
                    .map(|left| *room = left)
            });
            let fitting = fitting.count();
            if fitting < batch.lines.len() && !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(container, "max-buffer-size is reached: dropping log lines");
            }
            batch.lines.truncate(fitting);
            self.kept.extend((fitting > 0).then_some(batch));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logs::LogLine;

    async fn after_a_stall(room: Option<u64>) -> String {
        let (batches, reader) = mpsc::channel(3);
        for texts in [["aa", "bb"], ["cc", "dd"], ["ee", "ff"]] {
            let (stream, time) = (model::logs::LogStream::Stdout, model::Timestamp(0));
            let lines = texts
                .map(|text| LogLine {
                    stream,
                    time,
                    data: text.into(),
                })
                .into();
            assert!(
                batches
                    .try_send(Batch {
                        lines,
                        ..Batch::default()
                    })
                    .is_ok()
            );
        }
        drop(batches);
        let mut backlog = Backlog {
            reader,
            kept: VecDeque::new(),
            room,
        };
        backlog.overflow("c").await;
        let mut sent = Vec::new();
        while let Some(batch) = backlog.next().await {
            sent.extend(batch.lines.into_iter().flat_map(|line| line.data));
        }
        assert_eq!(backlog.room, room);
        String::from_utf8(sent).unwrap()
    }

    #[test]
    fn pauses_grow_up_to_a_limit_unless_the_first_is_longer() {
        let after = |millis| longer(Duration::from_millis(millis)).as_millis();
        assert_eq!([1000, 9000, 60_000].map(after), [1500, 10_000, 60_000]);
    }

    #[tokio::test]
    async fn only_non_blocking_mode_drops_lines() {
        assert_eq!(after_a_stall(None).await, "aabbccddeeff");
        assert_eq!(after_a_stall(Some(7)).await, "aabbcc");
    }
}
