//! The life cycle of a node: which commands its status allows, and what it starts, stops, writes and deletes, in which
//! order, when it starts, joins, changes its role or leaves.
//!
//! `node` carries out the [`Effect`]s. The simulator does so on a fake disk, with failures and crashes between them.
//!
//! A Raft ID never outlives its log. A member that has lost its log does not start. Only after the leader has removed
//! it does it set the log aside and return, under a new ID. A promotion waits for the node's demotion to finish.
#![forbid(unsafe_code)]

mod effect;
mod machine;
mod status;

pub use effect::{Effect, Input};
pub use machine::{Cause, End, Machine, Output};
pub use status::{Command, Refusal, Status};
