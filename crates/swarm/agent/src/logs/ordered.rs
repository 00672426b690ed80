//! Merges the logs of several tasks: first the backlog in timestamp order, then new lines as they arrive.

use futures_util::stream::{BoxStream, FuturesUnordered, SelectAll, Stream, StreamFuture};
use futures_util::{StreamExt, ready};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll};
use wire::pb::dispatcher::LogFrame;

pub(super) type Frames = BoxStream<'static, LogFrame>;

/// A task's lines with the task's number, which breaks ties between equal timestamps.
type Numbered = BoxStream<'static, (u64, LogFrame)>;

/// Buffers one line per task, so that memory use does not depend on the length of the logs.
pub(super) struct Ordered {
    /// Whether a mark ends each task's backlog, and one is sent to the reader after the merged backlog.
    marks: bool,
    tasks: u64,
    /// Tasks whose next line is pending. The oldest line is unknown until all of them have arrived.
    awaited: FuturesUnordered<StreamFuture<Numbered>>,
    /// The next line of every other task, by time.
    next: BTreeMap<(i64, u64), (LogFrame, Numbered)>,
    /// Tasks whose backlog has been sent.
    live: SelectAll<Numbered>,
}

impl Ordered {
    /// `marks` is true if the logs are followed and marks were requested.
    pub(super) fn new(marks: bool) -> Ordered {
        Ordered {
            marks,
            tasks: 0,
            awaited: FuturesUnordered::new(),
            next: BTreeMap::new(),
            live: SelectAll::new(),
        }
    }

    /// Adds a task whose backlog is merged in order.
    pub(super) fn push(&mut self, frames: Frames) {
        let frames = self.number(frames);
        self.awaited.push(frames.into_future());
    }

    /// Adds a task whose lines the merge does not wait for.
    pub(super) fn push_live(&mut self, frames: Frames) {
        let frames = self.number(frames);
        self.live.push(frames);
    }

    fn number(&mut self, frames: Frames) -> Numbered {
        self.tasks += 1;
        let number = self.tasks;
        frames.map(move |frame| (number, frame)).boxed()
    }

    /// Whether the stream is exhausted until another task is added.
    pub(super) fn is_empty(&self) -> bool {
        !self.marks && self.awaited.is_empty() && self.next.is_empty() && self.live.is_empty()
    }
}

/// Whether the frame marks the end of a task's backlog.
fn is_end(frame: &LogFrame) -> bool {
    frame.data.is_empty() && frame.error.is_empty()
}

impl Stream for Ordered {
    type Item = LogFrame;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<LogFrame>> {
        let this = &mut *self;
        while let Some((first, rest)) = ready!(this.awaited.poll_next_unpin(cx)) {
            match first {
                Some((_, frame)) if is_end(&frame) => this.live.push(rest),
                Some((number, frame)) => {
                    this.next.insert((frame.time, number), (frame, rest));
                }
                None => {}
            }
        }
        if let Some((_, (frame, rest))) = this.next.pop_first() {
            this.awaited.push(rest.into_future());
            return Poll::Ready(Some(frame));
        }
        if std::mem::take(&mut this.marks) {
            return Poll::Ready(Some(wire::logs::mark()));
        }
        loop {
            match ready!(this.live.poll_next_unpin(cx)) {
                Some((_, frame)) if is_end(&frame) => {}
                next => return Poll::Ready(next.map(|(_, frame)| frame)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use model::logs::LogStream;
    use model::{TaskId, Timestamp};
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::ReceiverStream;

    fn line(task: &str, time: i64) -> LogFrame {
        let task = TaskId::from(task);
        wire::logs::frame(&task, LogStream::Stdout, Timestamp(time), b"x\n".into())
    }

    fn log(task: &str, times: &[i64]) -> Frames {
        let lines: Vec<_> = times.iter().map(|time| line(task, *time)).collect();
        futures_util::stream::iter(lines).boxed()
    }

    fn end(task: &str) -> LogFrame {
        LogFrame {
            data: Vec::new().into(),
            ..line(task, 0)
        }
    }

    fn show(frame: &LogFrame) -> String {
        format!("{}{}", frame.task, frame.time)
    }

    #[tokio::test]
    async fn the_backlog_is_merged_by_time_and_keeps_each_tasks_order() {
        let mut ordered = Ordered::new(false);
        ordered.push(log("a", &[1, 4, 9]));
        // The clock was set back: the task's lines stay in the order in which they were written.
        ordered.push(log("b", &[2, 6, 3, 7]));
        ordered.push(log("c", &[]));
        let lines: Vec<String> = ordered.map(|frame| show(&frame)).collect().await;
        assert_eq!(lines, ["a1", "b2", "a4", "b6", "b3", "b7", "a9"]);
    }

    #[tokio::test]
    async fn following_yields_ordered_backlog_then_mark_then_live_lines() {
        let (a, lines_of_a) = mpsc::channel(8);
        let (b, lines_of_b) = mpsc::channel(8);
        let mut ordered = Ordered::new(true);
        ordered.push(ReceiverStream::new(lines_of_a).boxed());
        ordered.push(ReceiverStream::new(lines_of_b).boxed());
        for frame in [line("a", 5), line("a", 6), end("a"), line("a", 9)] {
            a.send(frame).await.unwrap();
        }
        assert!(
            ordered.next().now_or_never().is_none(),
            "b may have older ones"
        );
        for frame in [line("b", 1), end("b")] {
            b.send(frame).await.unwrap();
        }
        let mut lines = Vec::new();
        while let Some(Some(frame)) = ordered.next().now_or_never() {
            lines.push(show(&frame));
        }
        assert_eq!(lines, ["b1", "a5", "a6", "0", "a9"]);
        ordered.push_live(log("c", &[2]));
        assert_eq!(show(&ordered.next().await.unwrap()), "c2");
        b.send(line("b", 3)).await.unwrap();
        assert_eq!(show(&ordered.next().await.unwrap()), "b3");
        assert!(!ordered.is_empty());
        drop((a, b));
        assert!(ordered.next().await.is_none() && ordered.is_empty());
    }
}
