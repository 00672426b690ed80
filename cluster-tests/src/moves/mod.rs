//! PostgreSQL under pgbench, whose volume moves between two workers while faults strike. The gate runs a few cases, and
//! `scripts/slow moves` all of them.

mod database;
mod faults;
mod holds;
mod load;

pub use database::{Database, SERVICE, VOLUME, is_installed, programs};
pub use faults::{Step, Victim};
pub use load::Load;
