//! The life cycle of a node: which commands its status allows, and what it starts, stops, writes and deletes, in which
//! order, when it starts, joins, changes its role or leaves.
//!
//! `node` carries out the [`Effect`]s. The simulator does so on a fake disk, with failures and crashes between them.
#![forbid(unsafe_code)]

mod effect;
mod machine;
mod status;

pub use effect::{Effect, Input};
pub use machine::{Cause, End, Machine, Output};
pub use status::{Command, Refusal, Status};
