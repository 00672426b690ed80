//! Standby copies and failovers, on real hosts. The gate runs a few, and `scripts/slow` the others. Needs root.

mod backups;
mod damage;
mod drill;
mod faults;
mod hosts;
mod measure;
mod postgres;
mod promises;
mod remedies;
mod sizes;
pub(crate) mod sync;
mod tracked;
mod writer;
mod year;

use std::time::Duration;

pub(crate) use hosts::program_directories;

/// Longer than a lease and a failover, so that what has not happened by then will not.
const BEYOND_A_LEASE: Duration = Duration::from_secs(25);
pub(crate) const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// A number from the environment.
fn setting(name: &str, default: u64) -> anyhow::Result<u64> {
    Ok(std::env::var(name).map_or(Ok(default), |it| it.parse())?)
}
