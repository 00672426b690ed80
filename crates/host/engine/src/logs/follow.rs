//! Reads a log from a start position to its end, across rotations. A file that was truncated (by logrotate's
//! copytruncate) is read from its beginning.

use super::Watched;
use super::line::{LogLine, parse, too_late, wanted};
use super::notices::Subscription;
use super::parts::{Log, Part, PartId};
use super::position::Start;
use model::Timestamp;
use model::logs::{LogOptions, LogStream};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Bytes per read.
const CHUNK: usize = 64 << 10;
/// Bytes before the read position that are compared to detect truncation. They include a line's timestamp.
const REMEMBERED: u64 = 128;
/// Batches queued for a slow consumer before reading the file pauses.
const QUEUE: usize = 2;

/// The lines from one read.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) lines: Vec<LogLine>,
    /// Their file, and where each of them ends in it.
    pub(super) part: PartId,
    pub(super) ends: Vec<u64>,
}

/// A reader of one log.
struct Reader {
    log: Arc<Log>,
    options: LogOptions,
    batches: mpsc::Sender<Batch>,
    /// Files to read, oldest first. The last one may still grow and is never dropped.
    parts: VecDeque<Part>,
    /// The bytes before the read position in the first file. `None` before the first read.
    remembered: Option<Vec<u8>>,
    /// Beginning of a line whose end is not written yet.
    partial: Vec<u8>,
    /// `None` unless following.
    notices: Option<Subscription>,
}

/// Whether the reader wants more.
#[derive(PartialEq, Eq)]
enum Flow {
    More,
    Enough,
}

/// Reads until the receiver is dropped. The subscription must be created before `start`, so that a write in between
/// causes a spurious wakeup rather than a missed one.
pub(super) fn spawn(
    log: Arc<Log>,
    start: Start,
    options: LogOptions,
    notices: Option<Subscription>,
    container: Watched,
) -> mpsc::Receiver<Batch> {
    let (batches, queue) = mpsc::channel(QUEUE);
    let reader = Reader {
        log,
        options,
        batches,
        parts: VecDeque::new(),
        remembered: None,
        partial: Vec::new(),
        notices,
    };
    isolation::plain::spawn(async move {
        let read = isolation::catch_async(reader.run(start, container)).await;
        if let Err(error) = read.unwrap_or_else(|panicked| Err(io::Error::other(panicked))) {
            tracing::warn!(%error, "a container's log could not be read to its end");
        }
    });
    queue
}

impl Reader {
    async fn run(mut self, start: Start, mut container: Watched) -> io::Result<()> {
        let log = Arc::clone(&self.log);
        self.parts = isolation::spawn_blocking(move || start.finish(&log)).await??;
        loop {
            // Check both before reading: a file is complete once a newer one exists or the container has exited.
            let over = container.is_over();
            self.open_newer()?;
            let is_whole = self.parts.len() > 1;
            if self.read_first().await? == Flow::Enough {
                return Ok(());
            }
            if is_whole {
                self.parts.pop_front();
                (self.remembered, self.partial) = (None, Vec::new());
            }
            if is_whole || self.parts.len() > 1 {
                continue;
            }
            if std::mem::take(&mut self.options.mark) && self.send(mark()).await? == Flow::Enough {
                return Ok(());
            }
            let Some(notices) = self.notices.as_mut().filter(|_| !over) else {
                return Ok(());
            };
            tokio::select! {
                () = notices.next() => {}
                () = container.over() => {}
                () = self.batches.closed() => return Ok(()),
            }
        }
    }

    /// Reads the oldest file to its current end.
    async fn read_first(&mut self) -> io::Result<Flow> {
        let Some(mut part) = self.parts.pop_front() else {
            return Ok(Flow::More);
        };
        if part.is_compressed {
            let log = Arc::clone(&self.log);
            part = isolation::spawn_blocking(move || log.inflate(part)).await??;
        }
        self.parts.push_front(part);
        let mut chunk = vec![0; CHUNK];
        loop {
            let file = &mut self.parts[0].file;
            if self.remembered.is_some() && before_position(file)? != self.remembered {
                file.rewind()?;
                self.partial.clear();
            }
            let position = file.stream_position()?;
            // From the page cache mostly.
            let size = file.read(&mut chunk)?;
            // Empty if the file is being truncated right now. The next check then rewinds it.
            self.remembered = Some(before_position(file)?.unwrap_or_default());
            if size == 0 {
                return Ok(Flow::More);
            }
            let (batch, flow) = self.split(&chunk[..size], position);
            if self.send(batch).await? == Flow::Enough || flow == Flow::Enough {
                return Ok(Flow::Enough);
            }
        }
    }

    /// Splits a chunk read at `position` into the lines that match the options.
    fn split(&mut self, chunk: &[u8], mut position: u64) -> (Batch, Flow) {
        let mut batch = Batch {
            part: self.parts[0].id.clone(),
            ..Batch::default()
        };
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            position += piece.len() as u64;
            self.partial.extend_from_slice(piece);
            if !piece.ends_with(b"\n") {
                break;
            }
            let line = parse(&self.partial);
            self.partial.clear();
            match line {
                Some(line) if too_late(&line, &self.options) => return (batch, Flow::Enough),
                Some(line) if wanted(&line, &self.options) => {
                    batch.lines.push(line);
                    batch.ends.push(position);
                }
                _ => {}
            }
        }
        (batch, Flow::More)
    }

    /// Sends a batch. While blocked, a follower opens new files as they appear, before rotation can delete them.
    async fn send(&mut self, batch: Batch) -> io::Result<Flow> {
        if let Some(mut notices) = self.notices.take() {
            let batches = self.batches.clone();
            loop {
                self.open_newer()?;
                tokio::select! {
                    biased;
                    _ = batches.reserve() => break,
                    () = notices.next() => {}
                }
            }
            // The file may not be read again before the next wait.
            notices.repeat();
            self.notices = Some(notices);
        }
        if batch.lines.is_empty() {
            tokio::task::yield_now().await;
        } else if self.batches.send(batch).await.is_err() {
            return Ok(Flow::Enough);
        }
        Ok(Flow::More)
    }

    /// Opens the newer files after a rotation, unless the reader is far behind: open files use disk space.
    fn open_newer(&mut self) -> io::Result<()> {
        if self.parts.len() <= self.log.max_files as usize {
            let newest = self.parts.back().map(|part| part.id.clone());
            let found = self.log.back_to(newest.as_ref())?.into_iter().rev();
            self.parts
                .extend(found.filter(|part| Some(&part.id) != newest.as_ref()));
        }
        Ok(())
    }
}

/// The marker for the end of the backlog. It is empty, whereas a real line has at least its newline.
fn mark() -> Batch {
    let line = LogLine {
        stream: LogStream::Stdout,
        time: Timestamp(0),
        data: Vec::new(),
    };
    Batch {
        lines: vec![line],
        ..Batch::default()
    }
}

/// The bytes before a file's position, or `None` if the file is now shorter than that.
fn before_position(file: &mut File) -> io::Result<Option<Vec<u8>>> {
    let position = file.stream_position()?;
    let length = position.min(REMEMBERED);
    let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
    match file.read_exact_at(&mut bytes, position - length) {
        Ok(()) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}
