//! The interface to the replicated state machine.

use crate::Member;

/// Encodes a view taken earlier. Runs on a blocking thread while writes continue.
pub type SnapshotEncoder = Box<dyn FnOnce() -> std::io::Result<Vec<u8>> + Send>;

/// Replaces the current state with a decoded one.
pub type Restored = Box<dyn FnOnce() + Send>;

/// The replicated state machine, held in memory by its owner.
///
/// It starts empty and then receives at most one [`restore`](Self::restore) and the log after it, so it must not load
/// anything by itself.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies one committed entry. Called in log order, exactly once per index and start of the process; indexes of
    /// entries that are Raft's own (elections, membership) are skipped. Returns the reply for the proposer.
    ///
    /// Called on a runtime thread: it must be quick and must not block.
    fn apply(&self, index: u64, entry: &[u8]) -> Vec<u8>;

    /// Takes a consistent view, cheaply; the returned closure encodes it.
    fn snapshot(&self) -> SnapshotEncoder;

    /// Decodes a snapshot that covers the log up to `index`. The state is unchanged until the returned closure is
    /// called, which replaces all of it. Both run on a blocking thread.
    ///
    /// # Errors
    /// When the snapshot cannot be decoded. This node then stops and reports the error.
    fn restore(&self, index: u64, snapshot: &[u8]) -> std::io::Result<Restored>;

    /// The members after an applied membership change or a restored snapshot.
    fn members_changed(&self, members: &[Member]);
}
