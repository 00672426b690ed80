//! Measures what a step costs all hosts together.

use std::collections::BTreeMap;
use std::fs;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use crate::standbys::hosts::Swarm;

/// The time between two samples. A shorter peak can be missed.
const PERIOD: Duration = Duration::from_millis(200);
/// The unit of CPU times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Usage {
    /// The ticks of each daemon, with its children that have ended, and of each volume's server.
    ticks: BTreeMap<i32, u64>,
    /// In bytes, as is the disk.
    memory: u64,
    disk: u64,
}

impl Usage {
    /// Keeps the highest values.
    fn sample(&mut self, swarm: &Swarm) {
        let (mut memory, mut disk) = (0, 0);
        for host in swarm.cluster.hosts() {
            if let Ok(it) = nix::sys::statvfs::statvfs(&host.dir().join("data")) {
                disk += (it.blocks() - it.blocks_free()) * it.fragment_size();
            }
            for process in host.processes() {
                let command = process.args.split(' ').nth(1).unwrap_or_default();
                if !["daemon", "volume-server", "repository"].contains(&command) {
                    continue;
                }
                let read = |name| {
                    fs::read_to_string(format!("/proc/{}/{name}", process.id.pid))
                        .unwrap_or_default()
                };
                let sum = |text: &str, skipped, count| -> u64 {
                    let fields = text.split_whitespace().skip(skipped).take(count);
                    fields.flat_map(str::parse::<u64>).sum()
                };
                memory += (read("status").split_once("RssAnon:"))
                    .map_or(0, |(_, rest)| sum(rest, 0, 1) << 10);
                if let Some((_, fields)) = read("stat")
                    .rsplit_once(')')
                    .filter(|_| command != "repository")
                {
                    self.ticks.insert(process.id.pid, sum(fields, 11, 4));
                }
            }
        }
        (self.memory, self.disk) = (self.memory.max(memory), self.disk.max(disk));
    }

    fn cpu(&self) -> Duration {
        TICK * self.ticks.values().sum::<u64>() as u32
    }
}

/// Runs a step, and prints a row of the table. `pause` returns the service's longest pause since its last call.
pub(super) fn measure(
    swarm: &Swarm,
    name: &str,
    pause: &dyn Fn() -> Result<f64>,
    step: impl FnOnce() -> Result<()>,
) -> Result<()> {
    pause()?;
    let mut usage = Usage::default();
    usage.sample(swarm);
    let (cpu, disk, began) = (usage.cpu(), usage.disk, Instant::now());
    let (outcome, time) = std::thread::scope(|scope| {
        let ((running, ended), usage) = (channel::<()>(), &mut usage);
        scope.spawn(move || {
            while ended.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                usage.sample(swarm);
            }
        });
        let outcome = step();
        drop(running);
        (outcome, began.elapsed())
    });
    usage.sample(swarm);
    outcome.map_err(|error| anyhow!("{name}, after {time:.0?}: {error:#}"))?;
    println!(
        "| {name:32} | {:6.1} s | {:6.1} s of CPU | {:5} MB of memory | {:6.2} s of pause | {:6} MB more disk |",
        time.as_secs_f64(),
        (usage.cpu() - cpu).as_secs_f64(),
        usage.memory / 1_000_000,
        pause()?,
        (usage.disk - disk) / 1_000_000
    );
    Ok(())
}
