//! What is kept of a process's output, whoever is attached.

use std::collections::VecDeque;

use crate::logfile::{LogWriter, Splitter};
use crate::streams::{MAX_PIECE, StreamName};
use crate::sys;

/// Bytes of each stream of a session that wait for its next client: some screens, and one piece.
const MAX_MISSED: usize = MAX_PIECE;

#[derive(Default)]
pub(in crate::supervisor) enum Sink {
    #[default]
    Nothing,
    /// All of it, line by line: of a container.
    Log(LogWriter, [Splitter; 2]),
    /// The first bytes: of a health check.
    First {
        bytes: Vec<u8>,
        max: usize,
        truncated: bool,
    },
    /// The last bytes that no client was there for: of a session.
    Missed([VecDeque<u8>; 2]),
}

fn place(name: StreamName) -> usize {
    usize::from(name == StreamName::Stderr)
}

impl Sink {
    /// `heard`: a client has got it. `entries` is scratch memory.
    pub(super) fn write(
        &mut self,
        name: StreamName,
        new: &[u8],
        heard: bool,
        entries: &mut Vec<u8>,
    ) {
        match self {
            Sink::Log(log, lines) => {
                log.write(
                    Some(new),
                    (name, &mut lines[place(name)]),
                    sys::now(),
                    entries,
                );
            }
            Sink::First {
                bytes,
                max,
                truncated,
            } => {
                let room = *max - bytes.len();
                bytes.extend_from_slice(&new[..new.len().min(room)]);
                *truncated |= new.len() > room;
            }
            Sink::Missed(missed) if !heard => {
                let missed = &mut missed[place(name)];
                missed.extend(new);
                missed.drain(..missed.len().saturating_sub(MAX_MISSED));
            }
            Sink::Missed(_) | Sink::Nothing => {}
        }
    }

    /// Logs a last line without a newline.
    pub(super) fn end(&mut self, name: StreamName, entries: &mut Vec<u8>) {
        if let Sink::Log(log, lines) = self {
            log.write(None, (name, &mut lines[place(name)]), sys::now(), entries);
        }
    }

    /// Gives away what waits for the next client.
    pub(super) fn replay(&mut self, mut to: impl FnMut(StreamName, &[u8])) {
        let Sink::Missed(missed) = self else { return };
        for (name, mut bytes) in super::OUTPUTS.into_iter().zip(std::mem::take(missed)) {
            if !bytes.is_empty() {
                to(name, bytes.make_contiguous());
            }
        }
    }
}
