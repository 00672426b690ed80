//! The output of a gate's member that waits for the writes before it.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Instant;

use crate::gate::{Marks, Ticket};
use crate::streams::{MAX_CHUNK, StreamName};

/// The waiting bytes at which a process with clients must wait too. They fill 1 Gbit/s with a round trip of 30 ms.
const WINDOW: usize = 4 << 20;
/// The waiting bytes beyond which the oldest are dropped, as the rotation of a default log would drop them. A process that only
/// logs never waits, because it could then not answer its probes.
const MAX_BYTES: usize = 32 << 20;
/// The memory that a piece takes besides its bytes.
const OVERHEAD: usize = 128;

/// What was read from a stream. No bytes mean its end.
pub(super) struct Piece {
    pub(super) name: StreamName,
    pub(super) bytes: Vec<u8>,
    ticket: Ticket,
    since: Instant,
}

pub(super) struct Gated {
    marks: Rc<Marks>,
    pieces: VecDeque<Piece>,
    bytes: usize,
}

impl Gated {
    pub(super) fn new(marks: Rc<Marks>) -> Gated {
        Gated {
            marks,
            pieces: VecDeque::new(),
            bytes: 0,
        }
    }

    /// Keeps what was just read, unless it may leave now. Returns whether it was kept.
    pub(super) fn keep(&mut self, name: StreamName, bytes: &[u8]) -> bool {
        let ticket = self.marks.ticket();
        if ticket.is_empty() && self.pieces.is_empty() {
            return false;
        }
        let fits = |last: &&mut Piece| {
            (last.name, &last.ticket) == (name, &ticket)
                && !bytes.is_empty()
                && last.bytes.len() + bytes.len() <= MAX_CHUNK
        };
        self.bytes += bytes.len();
        match self.pieces.back_mut().filter(fits) {
            Some(last) => last.bytes.extend_from_slice(bytes),
            None => {
                self.marks.urges().notify();
                self.bytes += OVERHEAD;
                self.pieces.push_back(Piece {
                    name,
                    bytes: bytes.into(),
                    ticket,
                    since: Instant::now(),
                });
            }
        }
        while self.bytes > MAX_BYTES {
            self.pop();
        }
        true
    }

    fn pop(&mut self) -> Option<Piece> {
        let piece = self.pieces.pop_front()?;
        self.bytes -= piece.bytes.len() + OVERHEAD;
        Some(piece)
    }

    /// The next piece that may leave. Drops those that never may.
    pub(super) fn release(&mut self) -> Option<Piece> {
        let has_ended = self.marks.has_ended();
        if self.marks.is_confirmed(&self.pieces.front()?.ticket) {
            return self.pop();
        }
        while has_ended && self.pop().is_some() {}
        None
    }

    /// When the oldest piece began to wait.
    pub(super) fn since(&self) -> Option<Instant> {
        Some(self.pieces.front()?.since)
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= WINDOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_leaves_in_order_with_its_marks_and_never_after_their_end() {
        let directory = tempfile::tempdir().unwrap();
        let marks = Rc::new(Marks::create(&directory.path().join("marks")).unwrap());
        let (volume, mut gated) = (marks.add_volume(1).unwrap(), Gated::new(Rc::clone(&marks)));
        assert!(!gated.keep(StreamName::Stdout, b"before"));
        for (number, text) in [(1, "a"), (1, "b"), (2, "c"), (3, "lost")] {
            volume.raise(number);
            assert!(gated.keep(StreamName::Stdout, text.as_bytes()));
        }
        let mut next = || {
            gated
                .release()
                .map(|it| String::from_utf8(it.bytes).unwrap())
        };
        assert_eq!(next(), None);
        volume.confirm(2);
        marks.end();
        assert_eq!(
            [next(), next(), next()],
            [Some("ab".into()), Some("c".into()), None]
        );
        assert_eq!((gated.since(), gated.bytes), (None, 0));
        for _ in 0..2 * MAX_BYTES / MAX_CHUNK {
            assert!(gated.keep(StreamName::Stderr, &[0; MAX_CHUNK]));
        }
        assert!(gated.is_full() && gated.bytes <= MAX_BYTES);
    }

    #[test]
    fn nothing_overtakes_confirmed_output_and_the_end_of_a_stream_is_a_piece() {
        let directory = tempfile::tempdir().unwrap();
        let marks = Rc::new(Marks::create(&directory.path().join("marks")).unwrap());
        let (volume, mut gated) = (marks.add_volume(1).unwrap(), Gated::new(Rc::clone(&marks)));
        volume.raise(1);
        assert!(gated.keep(StreamName::Stdout, b"first"));
        volume.confirm(1);
        assert!(gated.keep(StreamName::Stdout, b"last") && gated.keep(StreamName::Stdout, b""));
        assert!(!gated.is_full());
        let pieces = std::iter::from_fn(|| gated.release().map(|it| it.bytes));
        assert_eq!(Vec::from_iter(pieces), [&b"first"[..], b"last", b""]);
    }
}
