//! Resource usage of containers: `stats`, `top` and metrics.

mod memory;
mod process;
mod series;
mod top;

pub(crate) use memory::Kills;
pub use sandbox::meter::{Cpu, DiskCounter, Memory, Usage};
pub use top::Table;

use crate::config::NetworkMode;
use crate::container::Container;
use crate::engine::Engine;
use crate::error::FindError;
use crate::record::{ContainerRecord, Phase};
use crate::{clock, host};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use sandbox::meter::{Meter, NANOS_PER_TICK};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Time between samples, as in Docker. Clients treat the differences as rates.
const PERIOD: Duration = Duration::from_secs(1);

/// A container's usage cannot be determined.
#[derive(Debug, thiserror::Error)]
pub enum UsageError {
    /// There is no such container.
    #[error(transparent)]
    Find(#[from] FindError),
    /// It has no processes.
    #[error("container {0} is not running")]
    NotRunning(String),
    /// Unsupported `ps` options.
    #[error("{0}")]
    Invalid(String),
    /// The cgroups cannot be read.
    #[error("cannot read the container's cgroups: {0}")]
    Host(#[from] io::Error),
}

/// A container's counters at one moment; all 0 while it does not run.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// Nanoseconds since 1970.
    pub time: u64,
    /// The cgroup counters. The memory limit is capped at the host's memory.
    pub usage: Usage,
    /// Nanoseconds of CPU time on all of the host's CPUs, including idle time.
    pub host_cpu: u64,
    /// The number of the host's CPUs.
    pub cpus: u32,
    /// Received and sent traffic by device. Empty on the host network.
    pub networks: BTreeMap<String, [Traffic; 2]>,
}

/// One direction of a network device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes.
    pub bytes: u64,
    /// Packets.
    pub packets: u64,
    /// Damaged packets.
    pub errors: u64,
    /// Dropped packets.
    pub dropped: u64,
}

impl Engine {
    /// Yields a sample immediately and then one each second, until the container is removed.
    ///
    /// # Errors
    /// When there is no such container.
    pub fn samples(
        &self,
        reference: &str,
    ) -> Result<BoxStream<'static, (Arc<ContainerRecord>, Sample)>, UsageError> {
        let container = self.0.find(reference)?;
        let meter = self.meter(&container)?;
        let mut ticks = tokio::time::interval(PERIOD);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let next = |(container, meter, mut ticks): (
            Arc<Container>,
            Meter,
            tokio::time::Interval,
        )| async move {
            let mut state = container.state.subscribe();
            tokio::select! {
                biased;
                _ = state.wait_for(|state| state.phase == Phase::Removed) => return None,
                _ = ticks.tick() => {}
            }
            let read = move || {
                (
                    (container.record(), sample(&container, &meter)),
                    (container, meter, ticks),
                )
            };
            isolation::spawn_blocking(read).await.ok()
        };
        Ok(futures_util::stream::unfold((container, meter, ticks), next).boxed())
    }

    /// A container's processes, as `ps` with these options would show them on the host.
    ///
    /// # Errors
    /// When it does not run, or an option is not known.
    pub fn top<'a>(
        &'a self,
        reference: &'a str,
        options: &'a str,
    ) -> BoxFuture<'a, Result<Table, UsageError>> {
        Box::pin(async move {
            let container = self.0.find(reference)?;
            let columns = top::columns(options).map_err(UsageError::Invalid)?;
            if container.state.borrow().pid == 0 {
                return Err(UsageError::NotRunning(container.id.clone()));
            }
            let meter = self.meter(&container)?;
            let table = isolation::spawn_blocking(move || top::table(&columns, meter.processes()));
            let table = table.await.map_err(io::Error::from)?;
            self.gate_of(&container).confirm().await?;
            self.0.emit(&container, crate::ContainerAction::Top);
            Ok(table)
        })
    }

    fn meter(&self, container: &Container) -> io::Result<Meter> {
        let record = container.record();
        Meter::new(self.cgroup_parent(&record.config), &record.id)
    }
}

fn sample(container: &Container, meter: &Meter) -> Sample {
    let pid = container.state.borrow().pid;
    if pid == 0 {
        return Sample::default();
    }
    let mut usage = meter.read();
    let all = host::resources().memory_bytes.unsigned_abs();
    if !(1..all).contains(&usage.memory.limit) {
        usage.memory.limit = all;
    }
    let (host_cpu, cpus) = processors(&read("/proc/stat"));
    let networks = match container.record().config.network {
        NetworkMode::Host => BTreeMap::new(),
        _ => devices(&read(&format!("/proc/{pid}/net/dev"))),
    };
    Sample {
        time: clock::now(),
        usage,
        host_cpu,
        cpus,
        networks,
    }
}

/// Reads a file. A missing one, such as that of an exited process, counts as empty.
fn read(path: &str) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

/// The total CPU time and the number of CPUs, from `/proc/stat`.
fn processors(text: &str) -> (u64, u32) {
    let mut lines = text.lines().take_while(|line| line.starts_with("cpu"));
    // As in Docker, exclude steal time and the time of virtual machines, which is counted twice.
    let sum = lines
        .next()
        .unwrap_or_default()
        .split_whitespace()
        .skip(1)
        .take(7);
    let ticks: u64 = sum.flat_map(str::parse::<u64>).sum();
    (ticks * NANOS_PER_TICK, lines.map(|_| 1).sum())
}

/// From `/proc/net/dev`, without the loopback device and the tunnels that the kernel puts into each namespace.
fn devices(text: &str) -> BTreeMap<String, [Traffic; 2]> {
    const OF_THE_KERNEL: [&str; 10] = [
        "lo", "erspan0", "gre0", "gretap0", "ip6_vti0", "ip6gre0", "ip6tnl0", "ip_vti0", "sit0",
        "tunl0",
    ];
    let device = |line: &str| {
        let (name, numbers) = line.trim().split_once(':')?;
        let numbers: Vec<u64> = numbers.split_whitespace().flat_map(str::parse).collect();
        let traffic = |at: usize| {
            let [bytes, packets, errors, dropped] = *numbers.get(at..)?.first_chunk()?;
            Some(Traffic {
                bytes,
                packets,
                errors,
                dropped,
            })
        };
        (!OF_THE_KERNEL.contains(&name)).then_some((name.to_owned(), [traffic(0)?, traffic(8)?]))
    };
    text.lines().filter_map(device).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_tables_are_read() {
        let stat = "cpu  1 2 3 4 5 6 7 100 100 0\ncpu0 1\ncpu1 1\nintr 5\n";
        assert_eq!(processors(stat), (280_000_000, 2));
        let dev = "Inter-| Receive\n face |bytes\n    lo: 9 9 0 0 0 0 0 0 9 9 0 0 0 0 0 0\n  eth0: 1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0\n";
        let found = devices(dev);
        let [received, sent] = found["eth0"];
        assert_eq!(
            (found.len(), received.bytes, received.dropped, sent.packets),
            (1, 1, 4, 6)
        );
    }
}
