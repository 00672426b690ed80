//! A container's resource usage, from its cgroup counters. A counter that this kernel lacks is 0.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use super::group::processes;
use super::{Group, Layout, V1Controller};

const NANOS_PER_MICRO: u64 = 1000;
/// The length of a kernel tick. USER_HZ is 100 on all supported architectures.
pub const NANOS_PER_TICK: u64 = 10_000_000;

/// Reads one container's counters.
#[derive(Clone, Debug)]
pub struct Meter {
    layout: Layout,
    group: Group,
}

/// The counters at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// CPU time.
    pub cpu: Cpu,
    /// Memory.
    pub memory: Memory,
    /// Bytes read from and written to block devices.
    pub disk_bytes: Vec<DiskCounter>,
    /// Requests to block devices.
    pub disk_requests: Vec<DiskCounter>,
    /// The number of processes and threads.
    pub pids: u64,
    /// The PID limit, or 0 if there is none.
    pub pids_limit: u64,
}

/// CPU time, in nanoseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cpu {
    /// The total time.
    pub total: u64,
    /// The time per CPU. Only v1 reports it.
    pub each: Vec<u64>,
    /// The time in user mode.
    pub user: u64,
    /// The time in kernel mode.
    pub kernel: u64,
    /// The number of elapsed quota periods.
    pub periods: u64,
    /// The number of periods in which the container was throttled.
    pub throttled_periods: u64,
    /// The total throttled time.
    pub throttled: u64,
}

/// Memory, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The current usage, including the page cache.
    pub used: u64,
    /// The peak usage.
    pub peak: u64,
    /// The limit. If there is none, this is 0 or more than any host has.
    pub limit: u64,
    /// How often the limit was hit.
    pub failures: u64,
    /// `memory.stat`.
    pub details: BTreeMap<String, u64>,
}

/// One counter of one block device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskCounter {
    /// Major and minor number.
    pub device: (u64, u64),
    /// `read` or `write`. v1 uses `Read`, `Write`, `Total` and others.
    pub operation: String,
    /// The count.
    pub value: u64,
}

/// The directory of a controller's files.
enum Files {
    V1(PathBuf),
    V2(PathBuf),
    Absent,
}

impl Meter {
    /// Creates a meter for the container `id` below this cgroup parent.
    ///
    /// # Errors
    /// Fails if the host's hierarchies cannot be detected.
    pub fn new(parent: &str, id: &str) -> io::Result<Meter> {
        Ok(Meter {
            layout: Layout::detect()?,
            group: Group::new(parent, id).map_err(io::Error::other)?,
        })
    }

    /// The container's processes, including those in child cgroups.
    pub fn processes(&self) -> BTreeSet<i32> {
        let mut left = Vec::from_iter(self.group.paths(&self.layout));
        let mut found = BTreeSet::new();
        while let Some(path) = left.pop() {
            found.extend(processes(&path));
            let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
            let below = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
            left.extend(below.map(|entry| entry.path()));
        }
        found
    }

    /// Reads the current counters.
    pub fn read(&self) -> Usage {
        usage(|controller| match self.layout.v1_root(controller) {
            Some(root) => Files::V1(self.group.path(root)),
            None => self
                .group
                .v2_path(&self.layout)
                .map_or(Files::Absent, Files::V2),
        })
    }
}

fn usage(files: impl Fn(V1Controller) -> Files) -> Usage {
    let mut usage = Usage {
        cpu: cpu(files(V1Controller::Cpuacct), files(V1Controller::Cpu)),
        memory: memory(files(V1Controller::Memory)),
        ..Usage::default()
    };
    if let Files::V1(at) | Files::V2(at) = files(V1Controller::Pids) {
        usage.pids = number(&at, "pids.current");
        usage.pids_limit = number(&at, "pids.max");
    }
    match files(V1Controller::Blkio) {
        Files::V1(at) => {
            usage.disk_bytes = disks_v1(&text(&at, "blkio.throttle.io_service_bytes_recursive"));
            usage.disk_requests = disks_v1(&text(&at, "blkio.throttle.io_serviced_recursive"));
        }
        Files::V2(at) => {
            let text = text(&at, "io.stat");
            usage.disk_bytes = disks_v2(&text, ["rbytes=", "wbytes="]);
            usage.disk_requests = disks_v2(&text, ["rios=", "wios="]);
        }
        Files::Absent => {}
    }
    usage
}

fn cpu(accounting: Files, limiting: Files) -> Cpu {
    let mut cpu = Cpu::default();
    match accounting {
        Files::V1(at) => {
            let ticks = counters(&at, "cpuacct.stat");
            cpu.total = number(&at, "cpuacct.usage");
            cpu.user = ticks("user") * NANOS_PER_TICK;
            cpu.kernel = ticks("system") * NANOS_PER_TICK;
            let each = text(&at, "cpuacct.usage_percpu");
            cpu.each = each.split_whitespace().flat_map(str::parse).collect();
        }
        Files::V2(at) => {
            let micros = counters(&at, "cpu.stat");
            cpu.total = micros("usage_usec") * NANOS_PER_MICRO;
            cpu.user = micros("user_usec") * NANOS_PER_MICRO;
            cpu.kernel = micros("system_usec") * NANOS_PER_MICRO;
        }
        Files::Absent => {}
    }
    if let Files::V1(at) | Files::V2(at) = limiting {
        let count = counters(&at, "cpu.stat");
        cpu.periods = count("nr_periods");
        cpu.throttled_periods = count("nr_throttled");
        // Each version has one of the two.
        cpu.throttled = count("throttled_time") + count("throttled_usec") * NANOS_PER_MICRO;
    }
    cpu
}

fn memory(files: Files) -> Memory {
    match files {
        Files::V1(at) => Memory {
            used: number(&at, "memory.usage_in_bytes"),
            peak: number(&at, "memory.max_usage_in_bytes"),
            limit: number(&at, "memory.limit_in_bytes"),
            failures: number(&at, "memory.failcnt"),
            details: table(&at, "memory.stat"),
        },
        Files::V2(at) => Memory {
            used: number(&at, "memory.current"),
            peak: number(&at, "memory.peak"),
            limit: number(&at, "memory.max"),
            failures: counters(&at, "memory.events")("oom"),
            details: table(&at, "memory.stat"),
        },
        Files::Absent => Memory::default(),
    }
}

/// Lines such as `8:0 Read 4096`.
fn disks_v1(text: &str) -> Vec<DiskCounter> {
    let line = |line: &str| {
        let mut words = line.split(' ');
        disk(words.next()?, words.next()?, words.next()?)
    };
    text.lines().filter_map(line).collect()
}

/// Lines such as `8:0 rbytes=4096 wbytes=0 rios=1 wios=0`.
fn disks_v2(text: &str, [read, write]: [&str; 2]) -> Vec<DiskCounter> {
    let one = |line: &str, operation, key| {
        let value = line.split(' ').find_map(|word| word.strip_prefix(key))?;
        disk(line.split(' ').next()?, operation, value)
    };
    let both = |line| [one(line, "read", read), one(line, "write", write)];
    text.lines().flat_map(both).flatten().collect()
}

fn disk(device: &str, operation: &str, value: &str) -> Option<DiskCounter> {
    let (major, minor) = device.split_once(':')?;
    Some(DiskCounter {
        device: (major.parse().ok()?, minor.parse().ok()?),
        operation: operation.into(),
        value: value.parse().ok()?,
    })
}

fn text(group: &Path, file: &str) -> String {
    std::fs::read_to_string(group.join(file)).unwrap_or_default()
}

/// Reads a number. `max` yields 0.
fn number(group: &Path, file: &str) -> u64 {
    text(group, file).trim().parse().unwrap_or(0)
}

/// A file of `name number` lines.
fn table(group: &Path, file: &str) -> BTreeMap<String, u64> {
    let pair = |line: &str| {
        let (name, value) = line.split_once(' ')?;
        Some((name.to_owned(), value.parse().ok()?))
    };
    text(group, file).lines().filter_map(pair).collect()
}

fn counters(group: &Path, file: &str) -> impl Fn(&str) -> u64 + use<> {
    let table = table(group, file);
    move |name| table.get(name).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(version: fn(PathBuf) -> Files, files: &[(&str, &str)]) -> Usage {
        let group = tempfile::tempdir().unwrap();
        for (name, text) in files {
            std::fs::write(group.path().join(name), text).unwrap();
        }
        usage(|_| version(group.path().to_owned()))
    }

    #[test]
    fn both_versions_report_the_same_usage() {
        let v1 = read(
            Files::V1,
            &[
                ("cpuacct.usage", "50000000\n"),
                ("cpuacct.stat", "user 3\nsystem 2\n"),
                (
                    "cpu.stat",
                    "nr_periods 9\nnr_throttled 4\nthrottled_time 7000\n",
                ),
                ("memory.usage_in_bytes", "4096\n"),
                ("memory.limit_in_bytes", "8192\n"),
                ("memory.failcnt", "1\n"),
                ("memory.stat", "inactive_file 12\n"),
                (
                    "blkio.throttle.io_service_bytes_recursive",
                    "8:16 Read 512\n8:16 Write 1024\nTotal 1536\n",
                ),
            ],
        );
        let v2 = read(
            Files::V2,
            &[
                (
                    "cpu.stat",
                    "usage_usec 50000\nuser_usec 30000\nsystem_usec 20000\nnr_periods 9\nnr_throttled 4\nthrottled_usec 7\n",
                ),
                ("memory.current", "4096\n"),
                ("memory.max", "8192\n"),
                ("memory.events", "max 5\noom 1\noom_kill 2\n"),
                ("memory.stat", "inactive_file 12\n"),
                (
                    "io.stat",
                    "8:16 rbytes=512 wbytes=1024 rios=1 wios=2 dbytes=0 dios=0\n7:0 \n",
                ),
                ("pids.current", "3\n"),
                ("pids.max", "max\n"),
            ],
        );
        assert_eq!((&v1.cpu, &v1.memory), (&v2.cpu, &v2.memory));
        assert_eq!((v2.cpu.user, v2.cpu.throttled), (30_000_000, 7000));
        assert_eq!((v2.memory.used, v2.pids, v2.pids_limit), (4096, 3, 0));
        for usage in [v1, v2] {
            let bytes = usage.disk_bytes.iter().map(|c| (c.device, c.value));
            assert_eq!(Vec::from_iter(bytes), [((8, 16), 512), ((8, 16), 1024)]);
        }
    }
}
