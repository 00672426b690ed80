//! Uses two threads per layer: one decompresses while the other creates files.

use std::io::{self, Read};
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};

/// The bytes per handover: large enough for few wake-ups, and small enough for a core's cache.
pub(crate) const BLOCK: usize = 256 << 10;
/// How many blocks the producer may be ahead, to even out runs of small files.
const AHEAD: usize = 8;

/// Reads `source` in this thread and lets `consume` read the same bytes, and the same error, in another.
pub(super) fn relay<T: Send>(
    mut source: impl Read,
    consume: impl FnOnce(Relayed) -> T + Send,
) -> io::Result<T> {
    let produce = |feeder: &mut Feeder| loop {
        let used = feeder
            .reuse
            .try_recv()
            .ok()
            .filter(|block| block.len() == BLOCK);
        let mut block = used.unwrap_or_else(|| vec![0; BLOCK]);
        let filled = fill(&mut source, &mut block);
        let is_last = filled.is_err() || block.len() < BLOCK;
        if feeder.send.send(filled.map(|()| block)).is_err() || is_last {
            break;
        }
    };
    between(produce, consume).map(|((), consumed)| consumed)
}

/// Runs `produce` in this thread and lets `consume` read its bytes in another.
pub(crate) fn between<P, T: Send>(
    produce: impl FnOnce(&mut Feeder) -> P,
    consume: impl FnOnce(Relayed) -> T + Send,
) -> io::Result<(P, T)> {
    let (send, full) = mpsc::sync_channel(AHEAD);
    let (empty, reuse) = mpsc::channel();
    let relayed = Relayed {
        full,
        empty,
        block: io::Cursor::default(),
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("images-unpack".to_owned());
        let consumer = thread.spawn_scoped(scope, isolation::inherit(move || consume(relayed)))?;
        let produced = produce(&mut Feeder { send, reuse });
        let consumed = consumer
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok((produced, consumed))
    })
}

/// The producer's end of the channel.
pub(crate) struct Feeder {
    send: SyncSender<io::Result<Vec<u8>>>,
    reuse: Receiver<Vec<u8>>,
}

impl Feeder {
    /// Returns false if the consumer has stopped.
    pub(crate) fn feed(&mut self, bytes: &[u8]) -> bool {
        let mut block = self.reuse.try_recv().unwrap_or_default();
        bytes.clone_into(&mut block);
        // An empty block would be mistaken for the end of the stream.
        bytes.is_empty() || self.send.send(Ok(block)).is_ok()
    }
}

/// Fills the block, or shortens it at the end of the stream.
pub(crate) fn fill(source: &mut impl Read, block: &mut Vec<u8>) -> io::Result<()> {
    let mut filled = 0;
    while filled < block.len() {
        match source.read(&mut block[filled..]) {
            Ok(0) => block.truncate(filled),
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The consumer's end of the channel.
pub(crate) struct Relayed {
    full: Receiver<io::Result<Vec<u8>>>,
    empty: Sender<Vec<u8>>,
    block: io::Cursor<Vec<u8>>,
}

impl Read for Relayed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.block.position() == self.block.get_ref().len() as u64
            && let Ok(next) = self.full.recv()
        {
            let used = std::mem::replace(&mut self.block, io::Cursor::new(next?));
            // This fails at the end, when the producer no longer needs the block.
            let _ = self.empty.send(used.into_inner());
        }
        self.block.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_of_any_length_arrive_complete() {
        for length in [0, 1, BLOCK, BLOCK + 1, (AHEAD + 4) * BLOCK + 7] {
            let bytes: Vec<u8> = (0..length).map(|n| (n % 251) as u8).collect();
            let mut got = Vec::new();
            relay(&bytes[..], |mut end| end.read_to_end(&mut got))
                .unwrap()
                .unwrap();
            assert!(got == bytes, "{length}");
        }
    }

    #[test]
    fn a_consumer_that_exits_stops_an_endless_source() {
        assert_eq!(relay(io::repeat(0), |_| 7).unwrap(), 7);
    }
}
