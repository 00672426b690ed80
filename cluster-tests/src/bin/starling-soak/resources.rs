//! Samples each daemon's memory, descriptors and disk, and the memory of its volumes' servers, and checks that they stay flat.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::checks::growth::Growth;
use cluster_tests::hosts::Host;
use cluster_tests::hosts::scrape::Scrape;
use nix::sys::statvfs::statvfs;

use crate::passes::NEVER_KILLED;
use crate::run::Run;

pub(crate) const SAMPLE_EVERY: Duration = Duration::from_secs(1);
/// The samples that one line of the time series sums up: those of a minute.
const SAMPLES_PER_LINE: usize = 60;
/// In a shorter run, the bounded logs are still filling after the first quarter, so growth is only printed.
const MIN_LENGTH: Duration = Duration::from_secs(10 * 60);
const MEMORY: &str = "memory, KiB";
/// Each resource, with the rise that is allowed beyond the tolerance of `Growth`: for memory, the Raft log's cache and
/// as much again; the connections that a leader has and a follower has not; a segment of the Raft log; one
/// server, which moves with its volume.
const RESOURCES: [(&str, u64); 4] = [
    (MEMORY, 8 << 10),
    ("descriptors", 16),
    ("disk, KiB", 8 << 10),
    ("volume servers, KiB", 8 << 10),
];

/// The samples of each host, in the order of `RESOURCES`.
#[derive(Default)]
pub(crate) struct Usage(BTreeMap<String, Vec<[u64; 4]>>);

impl Usage {
    pub(crate) fn sample(&mut self, run: &Run) {
        for host in run.cluster.hosts() {
            // A killed daemon has no sample. A host that never has one fails the report.
            let samples = self.0.entry(host.name().to_owned()).or_default();
            samples.extend(measure(host).ok());
            if host.name() == NEVER_KILLED[0]
                && samples.len().is_multiple_of(SAMPLES_PER_LINE)
                && let Some(recent) = samples.last_chunk()
            {
                let state = state(host).unwrap_or_else(|error| format!("({error:#})"));
                run.say(&format!(
                    "usage of {}: {} {state}",
                    host.name(),
                    summary(recent)
                ));
            }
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

/// The medians, and the range of the memory.
fn summary(samples: &[[u64; 4]; SAMPLES_PER_LINE]) -> String {
    let [memory, files, disk] = [0_usize, 1, 2].map(|index| {
        let mut values = samples.map(|sample| sample[index]);
        values.sort_unstable();
        values
    });
    let middle = SAMPLES_PER_LINE / 2;
    format!(
        "anon_kib={} min={} max={} files={} disk_kib={}",
        memory[middle],
        memory[0],
        memory[SAMPLES_PER_LINE - 1],
        files[middle],
        disk[middle]
    )
}

/// What explains a manager's memory. The snapshot grows until the audit log and the table of applied requests are full.
fn state(host: &Host) -> Result<String> {
    let process = process_dir(host)?;
    let mut snapshot = 0_u64;
    for file in fs::read_dir(format!(
        "{process}/root{}/data/swarm/raft",
        host.dir().display()
    ))? {
        let file = file?;
        if file.file_name().to_string_lossy().starts_with("snapshot-") {
            snapshot = snapshot.max(file.metadata()?.len() >> 10);
        }
    }
    let threads = status(&process, "Threads:")?;
    let scrape = Scrape::of(host)?;
    let index = scrape.value("starling_raft_applied_index", "")?;
    let leader = scrape.value("swarm_manager_leader", "")?;
    let events = scrape.value("engine_daemon_events_total", "")?;
    Ok(format!(
        "threads={threads} snapshot_kib={snapshot} index={index} host_events={events} leader={leader}"
    ))
}

fn process_dir(host: &Host) -> Result<String> {
    Ok(format!("/proc/{}", host.daemon().context("no daemon")?.pid))
}

fn status(process: &str, field: &str) -> Result<u64> {
    let text = fs::read_to_string(format!("{process}/status"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(field));
    let value = value.with_context(|| format!("no {field}"))?;
    Ok(value.trim_end_matches("kB").trim().parse()?)
}

fn measure(host: &Host) -> Result<[u64; 4]> {
    let process = process_dir(host)?;
    // Without the pages of the binary, which the kernel loads and drops as it likes.
    let memory = status(&process, "RssAnon:")?;
    let descriptors = fs::read_dir(format!("{process}/fd"))?.count() as u64;
    let disk = statvfs(format!("{process}/root{}/data", host.dir().display()).as_str())?;
    let used = (disk.blocks() - disk.blocks_free()) * disk.fragment_size();
    let servers = host
        .processes()
        .into_iter()
        .filter(|it| it.args.contains("volume-server"));
    let servers = servers.flat_map(|it| status(&format!("/proc/{}", it.id.pid), "RssAnon:"));
    Ok([memory, descriptors, used >> 10, servers.sum()])
}
