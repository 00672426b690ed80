//! This node's view of the leadership.

use crate::Member;

/// The state of leadership, published through [`crate::Raft::leadership`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The term that this node is in.
    pub term: u64,
    /// The leader, when one is known.
    pub leader: Option<Member>,
    /// Whether this node is the leader, has applied every entry of earlier terms, and was acknowledged by a quorum
    /// within the maximum election timeout.
    pub is_leader: bool,
    /// Set once, when this member stops participating.
    pub halted: Option<Halt>,
}

/// Why a member stopped participating.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Halt {
    /// It was removed from the group.
    Removed,
    /// [`crate::Raft::shutdown`] was called.
    ShutDown,
    /// The disk or the state machine failed with this message.
    Failed(String),
}

impl std::fmt::Display for Halt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Removed => f.write_str("this manager was removed from the cluster"),
            Self::ShutDown => f.write_str("the manager is shutting down"),
            Self::Failed(why) => f.write_str(why),
        }
    }
}
