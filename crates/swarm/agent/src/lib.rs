//! A worker node: session with the leader, journal of assignments, the worker state machine.
//!
//! ```text
//! link (finds the leader, keeps one session, heartbeats) --assignments--> driver <--outcomes-- actions (executor)
//!                        <--reports--                                       |
//!                                                              worker (pure) + journal
//! ```
//! The [`worker`] and the [`search`] make the decisions and the other modules execute them. The agent leaves all container
//! handling to the [`Executor`]. Tasks keep running when the session is lost or the agent stops.
//!
//! The journal is written before the report. An agent records an assignment before it reports that assignment's status.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod actions;
mod driver;
mod examining;
mod executor;
mod facts;
mod heartbeats;
mod journal;
mod link;
mod listeners;
mod logs;
mod reach;
mod routing;
pub mod search;
mod session;
mod status;
#[cfg(test)]
mod tests;
mod uplink;
mod usage;
pub mod worker;

pub use driver::{AgentConfig, AgentHandle, RunError, run};
pub use executor::{ExecError, Executor, LogFrame, ProgressFn, Sockets, Started};
pub use journal::{Journal, Row, RowError, decode_row, encode_record, task_key};
pub use session::{ConnectError, Connector, endpoint};
pub use status::{AgentStatus, Leave};
