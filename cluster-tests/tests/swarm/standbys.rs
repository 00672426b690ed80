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
mod sync;
mod tracked;
mod writer;
mod year;

use std::time::Duration;

pub(crate) use hosts::program_directories;

/// Longer than a lease and a failover, so that what has not happened by then will not.
const BEYOND_A_LEASE: Duration = Duration::from_secs(25);
pub(crate) const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The code blocks of a guide in one language.
fn examples(guide: &str, language: &str) -> anyhow::Result<Vec<String>> {
    let page = std::fs::read_to_string(format!("{REPOSITORY}/docs/guides/{guide}.md"))?;
    let blocks = page.split("```").skip(1).step_by(2);
    Ok(blocks
        .filter_map(|it| Some(it.strip_prefix(language)?.trim().to_owned()))
        .collect())
}

/// A number from the environment.
fn setting(name: &str, default: u64) -> anyhow::Result<u64> {
    Ok(std::env::var(name).map_or(Ok(default), |it| it.parse())?)
}
