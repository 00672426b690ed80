//! The main counters of many containers, for metrics.
//!
//! Nearly all the time goes into opening files. So this reads a third of the files that a [`Meter`](super::meter::Meter)
//! does, each with three system calls, relative to the open directories of the parent cgroup.

use super::{Layout, V1Controller};
use rustix::fs::{Mode, OFlags};
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

const NANOS_PER_MICRO: u64 = 1000;
/// The size of one read, in bytes: more than any of the files has on most hosts.
const READ_BYTES: usize = 8 << 10;
/// The kernel fills a page with whole lines before it returns, so a read of fewer bytes has reached the end.
const SHORT_READ_BYTES: usize = 3 << 10;

/// A container's counters. What cannot be read, as after an exit, is absent: a 0 would look like a counter's reset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// CPU time in nanoseconds.
    pub cpu: Option<u64>,
    /// Elapsed quota periods.
    pub periods: Option<u64>,
    /// Periods in which it was throttled.
    pub throttled_periods: Option<u64>,
    /// The time for which it was throttled, in nanoseconds.
    pub throttled: Option<u64>,
    /// Bytes of memory, including the page cache.
    pub memory: Option<u64>,
    /// Bytes of page cache.
    pub cache: Option<u64>,
    /// Bytes of anonymous memory.
    pub anonymous: Option<u64>,
    /// Bytes of mapped files.
    pub mapped: Option<u64>,
    /// Bytes in swap, if the kernel counts them.
    pub swap: Option<u64>,
    /// Bytes of page cache that the kernel reclaims first.
    pub inactive_cache: Option<u64>,
    /// Processes that were killed for lack of memory.
    pub oom_kills: Option<u64>,
    /// The block devices that it has used.
    pub disks: Vec<DiskTotals>,
}

/// The use of one block device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskTotals {
    /// `MAJOR:MINOR`.
    pub device: String,
    /// Bytes read and written.
    pub bytes: [u64; 2],
    /// Read and write requests.
    pub requests: [u64; 2],
}

/// The parent cgroup's directory in one controller's hierarchy.
struct Directory {
    descriptor: OwnedFd,
    is_v1: bool,
}

/// Reads the containers below one parent cgroup.
pub struct TotalsReader {
    accounting: Option<Directory>,
    cpu: Option<Directory>,
    memory: Option<Directory>,
    disks: Option<Directory>,
    processes: OwnedFd,
    files: Files,
}

impl TotalsReader {
    /// Opens the parent's directories.
    ///
    /// # Errors
    /// Fails if the host's hierarchies cannot be detected.
    pub fn open(parent: &str) -> io::Result<TotalsReader> {
        let layout = Layout::of_host()?;
        TotalsReader::with(|controller| {
            let v1 = layout.v1_root(controller);
            let path = v1.or(layout.v2_root())?.join(parent.trim_matches('/'));
            directory(&path, v1.is_some())
        })
    }

    fn with(find: impl Fn(V1Controller) -> Option<Directory>) -> io::Result<TotalsReader> {
        Ok(TotalsReader {
            accounting: find(V1Controller::Cpuacct),
            cpu: find(V1Controller::Cpu),
            memory: find(V1Controller::Memory),
            disks: find(V1Controller::Blkio),
            processes: std::fs::File::open("/proc")?.into(),
            files: Files::default(),
        })
    }

    /// Reads a container's counters; those of the CPU quota only if it has one.
    pub fn read(&mut self, id: &str, has_quota: bool) -> Totals {
        let (mut totals, files) = (Totals::default(), &mut self.files);
        match &self.accounting {
            Some(at) if at.is_v1 => totals.cpu = files.number(at, id, "cpuacct.usage"),
            Some(at) => {
                let [micros] = files.values(at, id, "cpu.stat", ["usage_usec"]);
                totals.cpu = micros.map(|micros| micros * NANOS_PER_MICRO);
            }
            None => {}
        }
        if let Some(at) = self.cpu.as_ref().filter(|_| has_quota) {
            let (time, unit) = match at.is_v1 {
                true => ("throttled_time", 1),
                false => ("throttled_usec", NANOS_PER_MICRO),
            };
            [totals.periods, totals.throttled_periods, totals.throttled] =
                files.values(at, id, "cpu.stat", ["nr_periods", "nr_throttled", time]);
            totals.throttled = totals.throttled.map(|time| time * unit);
        }
        if let Some(at) = &self.memory {
            let (usage, events, keys) = if at.is_v1 {
                let keys = [
                    "total_cache",
                    "total_rss",
                    "total_inactive_file",
                    "total_mapped_file",
                    "total_swap",
                ];
                ("memory.usage_in_bytes", "memory.oom_control", keys)
            } else {
                let keys = ["file", "anon", "inactive_file", "file_mapped", "swap"];
                ("memory.current", "memory.events", keys)
            };
            totals.memory = files.number(at, id, usage);
            [
                totals.cache,
                totals.anonymous,
                totals.inactive_cache,
                totals.mapped,
                totals.swap,
            ] = files.values(at, id, "memory.stat", keys);
            if !at.is_v1 {
                totals.swap = files.number(at, id, "memory.swap.current");
            }
            [totals.oom_kills] = files.values(at, id, events, ["oom_kill"]);
        }
        let disks = self.disks.as_ref().and_then(|at| match at.is_v1 {
            true => disks_v1(files, at, id),
            false => files.read(&at.descriptor, id, "io.stat").map(disks_v2),
        });
        totals.disks = disks.unwrap_or_default();
        totals
    }

    /// The bytes of a container that the kernel cannot reclaim: anonymous, shared and swapped. With the ID `.`, those
    /// of all containers together.
    pub fn unreclaimable(&mut self, id: &str) -> Option<u64> {
        let at = self.memory.as_ref()?;
        let keys = match at.is_v1 {
            true => ["total_rss", "total_shmem", "total_swap"],
            false => ["anon", "shmem", "swap"],
        };
        let [anonymous, shared, mut swapped] = self.files.values(at, id, "memory.stat", keys);
        if !at.is_v1 {
            swapped = self.files.number(at, id, "memory.swap.current");
        }
        Some(anonymous? + shared.unwrap_or(0) + swapped.unwrap_or(0))
    }

    /// The parent's own limit of memory. Without one, it is absent or larger than any host.
    pub fn memory_limit(&mut self) -> Option<u64> {
        let at = self.memory.as_ref()?;
        let name = if at.is_v1 {
            "memory.limit_in_bytes"
        } else {
            "memory.max"
        };
        self.files.number(at, ".", name)
    }

    /// The table of the network devices that a process sees, in the format of `/proc/net/dev`.
    pub fn network_devices(&mut self, pid: i32) -> Option<&str> {
        self.files
            .read(&self.processes, &pid.to_string(), "net/dev")
    }
}

fn directory(path: &Path, is_v1: bool) -> Option<Directory> {
    let descriptor = std::fs::File::open(path).ok()?.into();
    Some(Directory { descriptor, is_v1 })
}

/// Buffers that are reused for all files.
#[derive(Default)]
struct Files {
    path: String,
    content: Vec<u8>,
}

impl Files {
    fn read(&mut self, at: &OwnedFd, child: &str, name: &str) -> Option<&str> {
        self.path.clear();
        self.path.extend([child, "/", name]);
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        let file = rustix::fs::openat(at, self.path.as_str(), flags, Mode::empty()).ok()?;
        let mut length = 0;
        loop {
            if self.content.len() < length + READ_BYTES {
                self.content.resize(length + READ_BYTES, 0);
            }
            let count = rustix::io::read(&file, &mut self.content[length..]).ok()?;
            length += count;
            if count < SHORT_READ_BYTES {
                return str::from_utf8(&self.content[..length]).ok();
            }
        }
    }

    fn number(&mut self, at: &Directory, id: &str, name: &str) -> Option<u64> {
        self.read(&at.descriptor, id, name)?.trim_end().parse().ok()
    }

    /// The values of these keys in a file of `key number` lines.
    fn values<const N: usize>(
        &mut self,
        at: &Directory,
        id: &str,
        name: &str,
        keys: [&str; N],
    ) -> [Option<u64>; N] {
        let mut values = [None; N];
        let text = self.read(&at.descriptor, id, name).unwrap_or_default();
        for line in text.lines() {
            for (key, value) in keys.iter().zip(&mut values) {
                if let Some(rest) = line.strip_prefix(key).and_then(|it| it.strip_prefix(' ')) {
                    *value = rest.parse().ok();
                }
            }
        }
        values
    }
}

fn disks_v1(files: &mut Files, at: &Directory, id: &str) -> Option<Vec<DiskTotals>> {
    let mut read = |name| files.read(&at.descriptor, id, name).map(used_v1);
    let bytes = read("blkio.throttle.io_service_bytes_recursive").filter(|it| !it.is_empty())?;
    let requests = read("blkio.throttle.io_serviced_recursive")?;
    let both = |(device, bytes): (String, [u64; 2])| {
        let (_, requests) = requests.iter().find(|(other, _)| *other == device)?;
        Some(DiskTotals {
            device,
            bytes,
            requests: *requests,
        })
    };
    Some(bytes.into_iter().filter_map(both).collect())
}

/// The used devices in lines such as `8:0 Read 4096`, each followed by `8:0 Write 0`.
fn used_v1(text: &str) -> Vec<(String, [u64; 2])> {
    let of = |operation| text.lines().filter_map(move |it| it.split_once(operation));
    let pair = |((device, read), (_, written)): ((&str, &str), (&str, &str))| {
        let values = [read.parse().ok()?, written.parse().ok()?];
        (values != [0, 0]).then(|| (device.to_owned(), values))
    };
    of(" Read ").zip(of(" Write ")).filter_map(pair).collect()
}

/// The used devices in lines such as `8:0 rbytes=4096 wbytes=0 rios=1 wios=0`.
fn disks_v2(text: &str) -> Vec<DiskTotals> {
    let disk = |line: &str| {
        let value = |key: &str| {
            let text = line.split(' ').find_map(|word| word.strip_prefix(key))?;
            text.parse::<u64>().ok()
        };
        Some(DiskTotals {
            // The kernel prints a device without counters on the same line as the next one.
            device: line.split(' ').rfind(|word| word.contains(':'))?.to_owned(),
            bytes: [value("rbytes=")?, value("wbytes=")?],
            requests: [value("rios=")?, value("wios=")?],
        })
    };
    let disks = text.lines().filter_map(disk);
    disks.filter(|disk| disk.bytes != [0, 0]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(is_v1: bool, files: &[(&str, &str)]) -> Totals {
        let parent = tempfile::tempdir().unwrap();
        std::fs::create_dir(parent.path().join("c")).unwrap();
        for (name, text) in files {
            std::fs::write(parent.path().join("c").join(name), text).unwrap();
        }
        let mut reader = TotalsReader::with(|_| directory(parent.path(), is_v1)).unwrap();
        assert_eq!(reader.read("exited", true), Totals::default());
        reader.read("c", true)
    }

    #[test]
    fn both_versions_report_the_same_totals() {
        let expected = Totals {
            cpu: Some(50_000),
            periods: Some(9),
            throttled_periods: Some(4),
            throttled: Some(7000),
            mapped: Some(8),
            swap: Some(6),
            memory: Some(4096),
            cache: Some(30),
            anonymous: Some(20),
            inactive_cache: Some(12),
            oom_kills: Some(2),
            disks: vec![DiskTotals {
                device: "8:16".into(),
                bytes: [512, 1024],
                requests: [1, 2],
            }],
        };
        let v1 = [
            ("cpuacct.usage", "50000\n"),
            (
                "cpu.stat",
                "nr_periods 9\nnr_throttled 4\nthrottled_time 7000\n",
            ),
            ("memory.usage_in_bytes", "4096\n"),
            ("memory.oom_control", "oom_kill 2\noom_kill_disable 0\n"),
            (
                "memory.stat",
                "cache 1\ntotal_cache 30\ntotal_rss 20\ntotal_rss_huge 0\ntotal_inactive_file 12\ntotal_mapped_file 8\ntotal_swap 6\n",
            ),
            (
                "blkio.throttle.io_service_bytes_recursive",
                "7:0 Read 0\n7:0 Write 0\n8:16 Read 512\n8:16 Write 1024\nTotal 1536\n",
            ),
            (
                "blkio.throttle.io_serviced_recursive",
                "8:16 Read 1\n8:16 Write 2\n8:16 Total 3\nTotal 3\n",
            ),
        ];
        assert_eq!(read(true, &v1), expected);
        let long =
            "other 1\n".repeat(READ_BYTES) + "anon 20\nfile 30\nfile_mapped 8\ninactive_file 12\n";
        let v2 = [
            (
                "cpu.stat",
                "usage_usec 50\nnr_periods 9\nnr_throttled 4\nthrottled_usec 7\n",
            ),
            ("memory.swap.current", "6\n"),
            ("memory.current", "4096\n"),
            ("memory.events", "oom 1\noom_kill 2\n"),
            ("memory.stat", &long),
            (
                "io.stat",
                "7:0 \n7:1 8:16 rbytes=512 wbytes=1024 rios=1 wios=2 dbytes=0 dios=0\n",
            ),
        ];
        assert_eq!(read(false, &v2), expected);
    }
}
