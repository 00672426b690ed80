//! A container's advanced resource limits, in Docker's units. Zero and empty values keep the kernel's default.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The cgroup settings other than the basic CPU, memory and PID limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tuning {
    /// The relative CPU weight under contention. The default is 1024.
    pub cpu_shares: u64,
    /// The CPU quota period, in microseconds.
    pub cpu_period: u64,
    /// Microseconds of CPU time in each period; -1 is unlimited.
    pub cpu_quota: i64,
    /// The CPUs on which it runs: `0-2,5`.
    pub cpuset_cpus: String,
    /// The allowed memory nodes.
    pub cpuset_mems: String,
    /// The bytes that the container keeps under memory pressure.
    pub memory_reservation: u64,
    /// Bytes of memory and swap together; -1 is unlimited, 0 twice its memory.
    pub memory_swap: i64,
    /// 0 to 100. Only in cgroup v1.
    pub swappiness: Option<u64>,
    /// Whether processes block at the memory limit instead of being killed. Only in cgroup v1.
    pub oom_kill_disable: bool,
    /// The relative block I/O weight, 10 to 1000.
    pub disk_weight: u16,
    /// Per-disk limits.
    pub disks: Vec<DiskLimit>,
}

/// A limit on one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskLimit {
    /// The block device on the host.
    pub path: PathBuf,
    /// What is limited.
    pub kind: DiskRate,
    /// The limit per second.
    pub rate: u64,
}

/// What can be limited on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskRate {
    /// Bytes that are read.
    ReadBytes,
    /// Bytes that are written.
    WriteBytes,
    /// Requests to read.
    Reads,
    /// Requests to write.
    Writes,
}
