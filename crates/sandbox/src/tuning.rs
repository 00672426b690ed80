//! The finer limits of a container, in Docker's units. Zero and empty leave the kernel's default.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// What is asked of control groups beside CPUs, memory and processes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tuning {
    /// Its weight when CPUs are short; others have 1024.
    pub cpu_shares: u64,
    /// Microseconds over which its CPU time is limited.
    pub cpu_period: u64,
    /// Microseconds of CPU time in each period; -1 is unlimited.
    pub cpu_quota: i64,
    /// The CPUs on which it runs: `0-2,5`.
    pub cpuset_cpus: String,
    /// The nodes whose memory it gets.
    pub cpuset_mems: String,
    /// Bytes that it keeps when memory is short.
    pub memory_reservation: u64,
    /// Bytes of memory and swap together; -1 is unlimited, 0 twice its memory.
    pub memory_swap: i64,
    /// 0 to 100. Only in cgroup v1.
    pub swappiness: Option<u64>,
    /// At the limit of memory its processes wait instead of being killed. Only in cgroup v1.
    pub oom_kill_disable: bool,
    /// Its weight on busy disks, 10 to 1000.
    pub disk_weight: u16,
    /// Limits on single disks.
    pub disks: Vec<DiskLimit>,
}

/// A limit on one disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskLimit {
    /// The block device on the host.
    pub path: PathBuf,
    /// What is limited.
    pub kind: DiskRate,
    /// So many per second.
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
