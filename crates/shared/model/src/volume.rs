//! Volumes in a swarm: their replicated state and all rules that need nothing else. Begin with [`claim`].
//!
//! A service's [`labels`] ask for protection. A [`claim`] says which node has the volume, and [`copies`] how the data on
//! other nodes relates to it. One [`operation`] at a time changes or reads it: a move ([`moves`]), a failover to a
//! [`standby`], or a [`backup`]. Each node learns its part from one list of [`orders`], and answers with one report.
//! [`storage`] tells which other mounts have data.
//!
//! | Who | Where |
//! |---|---|
//! | Decides the next step, and the orders | `leader::volumes` |
//! | Refuses a step that has become stale | `store::apply` |
//! | Keeps tasks with their volumes | `scheduler::place::tied`, `orchestrator::claims` |
//! | Carries reports and orders | `manager::volume_orders`, `volume_agent::volume_link` |
//! | Obeys the orders | `volume_agent::{moves, standbys, backups}` |
//! | Copies the files | `engine::volumes`, with `volume_copy` |
//! | Tests all of them together, under faults | `sim::volumes` |

pub mod backup;
pub mod claim;
pub mod copies;
pub mod labels;
pub mod moves;
pub mod named;
pub mod operation;
pub mod orders;
pub mod relocation;
pub mod restore;
pub mod standby;
pub mod storage;
pub mod unsaved;
