//! The state of one build step.

use buildkit::proto::{Timestamp, Vertex, VertexLog, VertexStatus};
use notation::units::human_size;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The number of output lines kept for a failure: enough for a compiler's last error.
const TAIL: usize = 20;
/// Output without a line feed is split into a line after this many bytes.
const MAX_LINE: usize = 64 << 10;
/// How often plain mode reports a transfer that is still in progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const SIZE_DIGITS: usize = 3;

#[derive(Default, PartialEq)]
pub(super) enum State {
    #[default]
    Waiting,
    Running,
    Done,
    Cached,
    Canceled,
    Failed(String),
}

#[derive(Default)]
pub(super) struct Step {
    pub(super) name: String,
    pub(super) state: State,
    /// The start time by the daemon's clock.
    started: Option<Timestamp>,
    /// The start time by the client's clock, which may be on another host.
    pub(super) seen: Option<Instant>,
    took: f64,
    /// The step's sub-tasks, each with the time it was last reported.
    pub(super) parts: Vec<(VertexStatus, Instant)>,
    /// The last lines of output, each prefixed with its time.
    pub(super) tail: VecDeque<String>,
    /// The output after the last line feed.
    pub(super) partial: Vec<u8>,
    /// The lines that have not been printed yet.
    pub(super) unprinted: Vec<String>,
    /// Whether the state has changed since it was last printed.
    pub(super) changed: bool,
}

fn between(from: Option<Timestamp>, to: Option<Timestamp>) -> f64 {
    let seconds = |time: Timestamp| time.seconds as f64 + f64::from(time.nanos) / 1e9;
    from.zip(to)
        .map_or(0.0, |(from, to)| (seconds(to) - seconds(from)).max(0.0))
}

impl Step {
    pub(super) fn update(&mut self, build: &str, vertex: Vertex) {
        let name = printable(vertex.name.as_bytes());
        self.name = match name.strip_prefix('[') {
            _ if build.is_empty() => name,
            Some(rest) => format!("[{build} {rest}"),
            None => format!("[{build}] {name}"),
        };
        let state = match vertex.error {
            error if notation::reason::released::step_was_canceled(&error) => State::Canceled,
            error if !error.is_empty() => State::Failed(error),
            _ if vertex.cached => State::Cached,
            _ if vertex.completed.is_some() => State::Done,
            _ if vertex.started.is_some() => State::Running,
            _ => return,
        };
        self.seen.get_or_insert_with(Instant::now);
        self.started = vertex.started;
        self.took = between(vertex.started, vertex.completed);
        self.changed |= self.state != state;
        self.state = state;
    }

    pub(super) fn cancel(&mut self) {
        if self.state == State::Running {
            (self.took, self.state, self.changed) = (self.seconds(), State::Canceled, true);
        }
    }

    pub(super) fn seconds(&self) -> f64 {
        match (&self.state, self.seen) {
            (State::Running, Some(seen)) => seen.elapsed().as_secs_f64(),
            _ => self.took,
        }
    }

    pub(super) fn status(&mut self, status: VertexStatus) {
        let index = self
            .parts
            .iter()
            .position(|(part, _)| part.id == status.id)
            .unwrap_or_else(|| {
                self.parts.push((VertexStatus::default(), Instant::now()));
                self.parts.len() - 1
            });
        let (part, reported) = &mut self.parts[index];
        if status.completed.is_some() && part.completed.is_none() {
            self.unprinted.push(describe(&status).0 + " done");
        } else if reported.elapsed() > REPORT_INTERVAL {
            self.unprinted.push(describe(&status).0);
            *reported = Instant::now();
        }
        *part = status;
    }

    pub(super) fn log(&mut self, log: &VertexLog) {
        for piece in log.msg.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend_from_slice(piece);
            if piece.ends_with(b"\n") || self.partial.len() > MAX_LINE {
                self.end_line(between(self.started, log.timestamp));
            }
        }
    }

    pub(super) fn end_line(&mut self, time: f64) {
        let bytes = std::mem::take(&mut self.partial);
        let text = String::from_utf8_lossy(&bytes);
        // Make a Windows line ending visible where a message quotes a word that ends in one.
        let text = text.replace("\r:", "^M:").replace("\r'", "^M'");
        // Keep only the last frame of a progress bar that was redrawn with carriage returns.
        let text = text
            .trim_end_matches(['\r', '\n'])
            .rsplit('\r')
            .next()
            .unwrap_or_default();
        let digits = 1 + usize::from(time < 100.0) + usize::from(time < 10.0);
        let line = format!("{time:.digits$} {text}");
        if self.tail.len() == TAIL {
            self.tail.pop_front();
        }
        self.tail.push_back(line.clone());
        self.unprinted.push(line);
    }
}

/// Returns a sub-task's description and its duration in seconds.
pub(super) fn describe(part: &VertexStatus) -> (String, f64) {
    let id = printable(part.id.as_bytes());
    let [current, total] = [part.current, part.total].map(|bytes| human_size(bytes, SIZE_DIGITS));
    let text = match (part.current, part.total) {
        (0, 0) => id,
        (_, 0) => format!("{id} {current}"),
        _ => format!("{id} {current} / {total}"),
    };
    (
        text,
        between(part.started, part.completed.or(part.timestamp)),
    )
}

/// Converts the bytes to one line without terminal control sequences.
pub(in crate::build) fn printable(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let (mut chars, mut line) = (text.chars(), String::new());
    while let Some(c) = chars.next() {
        match c {
            '\x1b' if chars.next() == Some('[') => {
                chars.find(|c| ('@'..='~').contains(c));
            }
            '\t' | '\n' => line.push(' '),
            c if notation::text::is_control(c) => {}
            c => line.push(c),
        }
    }
    line
}
