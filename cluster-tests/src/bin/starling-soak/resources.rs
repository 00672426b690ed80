//! Samples each daemon's memory, descriptors and disk, and checks that they stay flat.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::checks::growth::Growth;
use cluster_tests::hosts::{Cluster, Host};
use nix::sys::statvfs::statvfs;

use crate::rounds::NEVER_KILLED;

pub(crate) const SAMPLE_EVERY: Duration = Duration::from_secs(1);
/// In a shorter run, the bounded logs are still filling after the first quarter, so growth is only printed.
const MIN_LENGTH: Duration = Duration::from_secs(10 * 60);
const MEMORY: &str = "memory, KiB";
/// Each resource, with the rise that is allowed beyond the tolerance of `Growth`: for memory, the Raft log's cache and
/// as much again; the connections that a leader has and a follower has not; a segment of the Raft log.
const RESOURCES: [(&str, u64); 3] = [
    (MEMORY, 8 << 10),
    ("descriptors", 16),
    ("disk, KiB", 8 << 10),
];

/// The samples of each host, in the order of `RESOURCES`.
#[derive(Default)]
pub(crate) struct Usage(BTreeMap<String, Vec<[u64; 3]>>);

impl Usage {
    pub(crate) fn sample(&mut self, cluster: &Cluster) {
        for host in cluster.hosts() {
            // A killed daemon has no sample. A host that never has one fails the report.
            let samples = self.0.entry(host.name().to_owned()).or_default();
            samples.extend(measure(host).ok());
        }
    }

    pub(crate) fn report(&self, length: Duration) -> Result<()> {
        println!(
            "\nmedians of the second and the last quarter; never killed: {}",
            NEVER_KILLED.join(" ")
        );
        let mut growing = Vec::new();
        for (host, samples) in &self.0 {
            print!("{host}");
            for (index, (name, allowance)) in RESOURCES.into_iter().enumerate() {
                let samples: Vec<u64> = samples.iter().map(|sample| sample[index]).collect();
                let growth =
                    Growth::of(&samples).with_context(|| format!("too few samples of {host}"))?;
                print!("    {name}: {:6} {:6}", growth.early, growth.late);
                // After a restart, memory shows how full the caches are again, not whether any leaks.
                let is_comparable = name != MEMORY || NEVER_KILLED.contains(&host.as_str());
                if is_comparable && !growth.is_flat(allowance) {
                    growing.push(format!("{host} ({name})"));
                }
            }
            println!();
        }
        if length < MIN_LENGTH {
            println!(
                "NOT CHECKED: growth needs a run of {} min",
                MIN_LENGTH.as_secs() / 60
            );
            return Ok(());
        }
        ensure!(growing.is_empty(), "not flat: {}", growing.join(", "));
        Ok(())
    }
}

fn measure(host: &Host) -> Result<[u64; 3]> {
    let process = format!("/proc/{}", host.daemon().context("no daemon")?.pid);
    let status = fs::read_to_string(format!("{process}/status"))?;
    // Without the pages of the binary, which the kernel loads and drops as it likes.
    let memory = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"));
    let memory = memory
        .context("no RssAnon")?
        .trim_end_matches("kB")
        .trim()
        .parse()?;
    let descriptors = fs::read_dir(format!("{process}/fd"))?.count() as u64;
    let disk = statvfs(format!("{process}/root{}/data", host.dir().display()).as_str())?;
    let used = (disk.blocks() - disk.blocks_free()) * disk.fragment_size();
    Ok([memory, descriptors, used >> 10])
}
