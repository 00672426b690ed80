//! Stores a process's output, independently of attached clients.

use std::collections::VecDeque;

use crate::logfile::{LogWriter, Splitter};
use crate::streams::{MAX_CHUNK, StreamName};
use crate::sys;

/// The bytes buffered per stream for a session's next client: a few screens, and one chunk.
const MAX_MISSED: usize = MAX_CHUNK;

#[derive(Default)]
pub(in crate::supervisor) enum Sink {
    #[default]
    Nothing,
    /// All output, line by line. Used for containers.
    Log(LogWriter, [Splitter; 2]),
    /// The first bytes. Used for health checks.
    First {
        bytes: Vec<u8>,
        max: usize,
        truncated: bool,
    },
    /// The last bytes that no client received. Used for sessions.
    Missed([VecDeque<u8>; 2]),
}

fn index(name: StreamName) -> usize {
    usize::from(name == StreamName::Stderr)
}

impl Sink {
    /// `delivered_to_client` is whether a client received the bytes. `entries` is scratch memory.
    pub(super) fn write(
        &mut self,
        name: StreamName,
        new: &[u8],
        delivered_to_client: bool,
        entries: &mut Vec<u8>,
    ) {
        match self {
            Sink::Log(log, lines) => {
                log.write(
                    Some(new),
                    (name, &mut lines[index(name)]),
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
            Sink::Missed(missed) if !delivered_to_client => {
                let missed = &mut missed[index(name)];
                missed.extend(new);
                missed.drain(..missed.len().saturating_sub(MAX_MISSED));
            }
            Sink::Missed(_) | Sink::Nothing => {}
        }
    }

    /// Logs a last line without a newline.
    pub(super) fn end(&mut self, name: StreamName, entries: &mut Vec<u8>) {
        if let Sink::Log(log, lines) = self {
            log.write(None, (name, &mut lines[index(name)]), sys::now(), entries);
        }
    }

    /// Passes the buffered output to a new client.
    pub(super) fn replay(&mut self, mut to: impl FnMut(StreamName, &[u8])) {
        let Sink::Missed(missed) = self else { return };
        for (name, mut bytes) in super::OUTPUTS.into_iter().zip(std::mem::take(missed)) {
            if !bytes.is_empty() {
                to(name, bytes.make_contiguous());
            }
        }
    }
}
