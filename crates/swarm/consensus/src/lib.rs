//! Raft: openraft behind a narrow interface, its log and snapshots on disk, its transport.
//!
//! Nothing of openraft appears in the public API. The owner brings a [`StateMachine`] and a [`Connector`], mounts
//! [`Raft::service`] into its gRPC server and proposes opaque entries.
//!
//! # Invariants
//!
//! Data is durable before it is acknowledged. The log, the vote and snapshots are synced to disk first.
//!
//! Entries and snapshots are encrypted on disk with the member's key, because they contain the CA's key, the join
//! tokens and users' secrets.
//!
//! `consensus` runs its own elections on top of openraft's log replication. It records contact when a message arrives,
//! so a slow disk is not mistaken for a dead leader. A peer whose port refuses connections counts as dead immediately.
//!
//! An idle group does little but heartbeats, and a lone member sends none. A heartbeat is one message on an open
//! stream. It does not reach openraft, so `consensus` also keeps the leader's lease. Leadership is polled only while
//! heartbeats are late.

#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod ballot;
mod barrier;
mod codec;
mod compaction;
mod config;
mod election;
mod error;
mod force;
mod heartbeat;
mod inner;
mod install;
mod key_file;
mod leader;
mod leader_contact;
mod leadership;
mod lock;
mod log_store;
mod machine;
mod member;
mod membership;
mod open;
mod quorum;
mod raft;
mod rekey;
mod runtime;
mod seal;
mod seed;
mod snapshot;
mod start;
mod state_machine;
mod ticker;
mod timeout_scale;
mod transport;
mod types;
mod wal;

pub use compaction::Compaction;
pub use config::*;
pub use error::{InitializeError, MembershipError, ProposeError, REPAIR, StartError};
pub use force::force_new_group;
pub use key_file::WrappingKey;
pub use leadership::{Halt, Leadership};
pub use machine::{Restored, SnapshotEncoder, StateMachine};
pub use member::{Connector, Member};
pub use raft::{Applied, Raft};
pub use seed::seed_group;
pub use transport::service::RaftService;

#[cfg(test)]
mod tests;
