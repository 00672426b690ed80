//! One error type per operation.

use std::path::PathBuf;
use std::time::Duration;

use crate::Member;

/// How a manager that cannot use its log gets the state again.
pub const REPAIR: &str = "on another manager, demote this node and promote it again ('starling node demote NODE', \
    'starling node promote NODE'), and it receives the state again while its containers keep running. If the others have \
    no leader, first run 'starling swarm init --force-new-cluster' on one of them. If this is the only manager, run \
    'starling swarm leave --force' and 'starling swarm restore BACKUP'";

/// Why a member could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A value of the configuration is out of range.
    #[error("invalid Raft configuration: {0}")]
    Config(String),
    /// Another process holds the directory.
    #[error(
        "the Raft directory {0} is in use by another process; stop that daemon first or use another data root"
    )]
    InUse(PathBuf),
    /// The directory belongs to another member.
    #[error(
        "the Raft directory {dir} belongs to member {found:x}, not to {expected:x}; use the data root of this node, or, {REPAIR}"
    )]
    WrongMember {
        /// The directory.
        dir: PathBuf,
        /// The ID stored in the directory.
        found: u64,
        /// The configured ID.
        expected: u64,
    },
    /// A file is damaged in a way that a crash cannot explain.
    #[error(
        "{path} is damaged at byte {offset}: {what}; this manager may have lost acknowledged writes: {REPAIR}"
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The byte offset of the damage.
        offset: u64,
        /// What is wrong there.
        what: String,
    },
    /// A file was written by a newer version.
    #[error(
        "{path} has {what}, which this version does not know: a newer version of starling wrote it. Nothing was changed: start \
         that version or a later one"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// What is unknown in it.
        what: String,
    },
    /// There is neither a log nor a snapshot.
    #[error("{0} has no Raft log: this node was never a manager of a cluster")]
    Empty(PathBuf),
    /// The key of the log cannot be read.
    #[error("{path} is not the key file of a Raft log; put the right one back, or, {REPAIR}")]
    Key {
        /// The file.
        path: PathBuf,
    },
    /// A disk operation failed.
    #[error("cannot {action} {path}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// openraft did not start.
    #[error("Raft did not start: {0}")]
    Engine(String),
}

impl StartError {
    /// Whether a retry may succeed: the error was a disk error, such as a full disk, or the directory was in use.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Io { .. } | Self::InUse(_))
    }
}

/// Why a cluster could not be formed.
#[derive(Debug, thiserror::Error)]
pub enum InitializeError {
    /// The log or the vote is not empty.
    #[error("this node is already part of a Raft group")]
    AlreadyInitialized,
    /// The member has stopped.
    #[error("Raft has stopped on this node: {0}")]
    Stopped(String),
}

/// Why a proposal or a read barrier failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written. Send the request to the leader.
    #[error("this manager is not the leader{}", leader.as_ref().map(|l| format!(" (which is {} at {})", l.node_id, l.addr)).unwrap_or_default())]
    NotLeader {
        /// The leader, when one is known.
        leader: Option<Member>,
    },
    /// Leadership was lost while the entry was in flight: it may or may not have been committed.
    #[error(
        "the manager lost its leadership while the change was in flight: it may or may not have been made"
    )]
    Unknown,
    /// This member has stopped.
    #[error("Raft has stopped on this node: {reason}")]
    Stopped {
        /// The reason.
        reason: String,
    },
    /// The entry is larger than the limit; nothing was written.
    #[error("the change has {size} bytes; the limit is {limit}")]
    TooLarge {
        /// Bytes of the entry.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
}

/// Why a membership change failed.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// Only the leader changes members.
    #[error("this manager is not the leader")]
    NotLeader {
        /// The leader, when one is known.
        leader: Option<Member>,
    },
    /// The reachable members would not be a majority after the change.
    #[error(
        "removing this manager would leave {reachable} reachable of {voters} managers, fewer than a quorum of {quorum}"
    )]
    WouldLoseQuorum {
        /// Reachable voters after the change.
        reachable: usize,
        /// Voters after the change.
        voters: usize,
        /// Votes needed then.
        quorum: usize,
    },
    /// It is the only voter: a group without members has no state.
    #[error("this is the last manager: it cannot be removed from the group")]
    LastMember,
    /// Another change did not finish in time.
    #[error("another change of the managers is in progress; try again")]
    InProgress,
    /// No such member.
    #[error("no manager has the Raft id {0:x}")]
    NotFound(u64),
    /// The node id is a member under another Raft id, which must be removed first.
    #[error(
        "node {node_id} is a manager already, with the Raft id {raft_id:x}; remove that one first"
    )]
    NodeExists {
        /// The node.
        node_id: String,
        /// Its id in the group.
        raft_id: u64,
    },
    /// The Raft id belongs to another node.
    #[error("the Raft id {raft_id:x} belongs to node {node_id}")]
    IdTaken {
        /// The id.
        raft_id: u64,
        /// The node that has the ID.
        node_id: String,
    },
    /// The new member did not receive the log in time and was removed again.
    #[error(
        "the new manager at {addr} did not catch up within {waited:?}; check that it is reachable at this address"
    )]
    NotCaughtUp {
        /// Its address.
        addr: String,
        /// How long the leader waited.
        waited: Duration,
    },
    /// Leadership was lost or the time ran out during the change: it may or may not have been made.
    #[error("the change of the managers did not finish: it may or may not have been made")]
    Unknown,
    /// This member has stopped.
    #[error("Raft has stopped on this node: {0}")]
    Stopped(String),
}
