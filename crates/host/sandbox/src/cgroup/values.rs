//! Converts resource limits to the values of cgroup control files.

use std::os::unix::fs::{FileTypeExt, MetadataExt};

use super::{CgroupError, Layout, V1Controller};
use crate::spec::Resources;
use crate::tuning::{DiskLimit, DiskRate, Tuning};

/// Length in microseconds of the period over which CPU time is limited (the kernel's and Docker's
/// default).
const CPU_PERIOD: u64 = 100_000;
/// The kernel refuses a quota below one millisecond.
const MIN_CPU_QUOTA: u64 = 1_000;

/// The minimum and maximum CPU shares that the kernel accepts.
const CPU_SHARES: (u64, u64) = (2, 1 << 18);
/// The v1 file for the combined memory and swap limit.
const V1_SWAP: &str = "memory.memsw.limit_in_bytes";

/// Control files and their values, in the order in which they are written.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Limits {
    pub(super) v1: Vec<(V1Controller, ControlFile)>,
    pub(super) v2: Vec<ControlFile>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ControlFile {
    pub(super) name: &'static str,
    pub(super) value: String,
    /// Whether the file may be absent, as on hosts without swap accounting.
    pub(super) optional: bool,
}

impl ControlFile {
    fn new(name: &'static str, value: impl ToString) -> Self {
        ControlFile {
            name,
            value: value.to_string(),
            optional: false,
        }
    }

    fn optional(self) -> Self {
        ControlFile {
            optional: true,
            ..self
        }
    }
}

/// Converts billionths of a CPU to microseconds of CPU time per period.
pub(super) fn cpu_quota(nano_cpus: u64) -> u64 {
    let quota = u128::from(nano_cpus) * u128::from(CPU_PERIOD) / 1_000_000_000;
    u64::try_from(quota).unwrap_or(u64::MAX).max(MIN_CPU_QUOTA)
}

/// Converts v1 shares to a v2 weight, on a curve through the minimum, default and maximum of both, as in runc.
fn cpu_weight(shares: u64) -> u64 {
    let bits = (shares as f64).log2();
    10_f64
        .powf((bits * bits + 125.0 * bits) / 612.0 - 7.0 / 34.0)
        .round() as u64
}

/// The control files to write for a new cgroup on this host. Fails if a limit's controller is missing.
pub(super) fn limits(layout: &Layout, resources: &Resources) -> Result<Limits, CgroupError> {
    let mut limits = Limits::default();
    let mut pids = Files::default();
    if let Some(most) = resources.pids_limit.filter(|n| *n > 0) {
        pids.same("pids.max", most);
    }
    limits.add(layout, "CPU time", V1Controller::Cpu, cpu(resources))?;
    limits.add(layout, "memory", V1Controller::Memory, memory(resources))?;
    limits.add(layout, "processes", V1Controller::Pids, pids)?;
    limits.add(
        layout,
        "CPUs",
        V1Controller::Cpuset,
        cpuset(&resources.tuning),
    )?;
    limits.add(
        layout,
        "disks",
        V1Controller::Blkio,
        disks(&resources.tuning)?,
    )?;
    Ok(limits)
}

/// The control files to write for an existing cgroup. Limits that are no longer requested are lifted.
pub(super) fn changes(layout: &Layout, resources: &Resources) -> Result<Limits, CgroupError> {
    let mut limits = limits(layout, resources)?;
    // v1 rejects any write that would leave the memory limit above the memory+swap limit.
    let lifted = ControlFile::new(V1_SWAP, -1).optional();
    limits.v1.insert(0, (V1Controller::Memory, lifted));
    for (controller, v1, v2) in [
        (
            V1Controller::Cpu,
            ("cpu.cfs_quota_us", "-1"),
            ("cpu.max", "max"),
        ),
        (
            V1Controller::Cpu,
            ("cpu.shares", "1024"),
            ("cpu.weight", "100"),
        ),
        (
            V1Controller::Memory,
            ("memory.limit_in_bytes", "-1"),
            ("memory.max", "max"),
        ),
        (V1Controller::Pids, ("pids.max", "max"), ("pids.max", "max")),
    ] {
        let file = |(name, value)| ControlFile::new(name, value).optional();
        if layout.v1_root(controller).is_none() {
            if limits.v2.iter().all(|it| it.name != v2.0) {
                limits.v2.push(file(v2));
            }
        } else if limits.v1.iter().all(|(_, it)| it.name != v1.0) {
            limits.v1.push((controller, file(v1)));
        }
    }
    Ok(limits)
}

/// The files of one controller, in either version.
#[derive(Default)]
struct Files {
    v1: Vec<ControlFile>,
    v2: Vec<ControlFile>,
}

impl Files {
    fn v1(&mut self, name: &'static str, value: impl ToString) {
        self.v1.push(ControlFile::new(name, value));
    }

    fn v2(&mut self, name: &'static str, value: impl ToString) {
        self.v2.push(ControlFile::new(name, value));
    }

    fn same(&mut self, name: &'static str, value: impl ToString + Copy) {
        self.v1(name, value);
        self.v2(name, value);
    }
}

fn or_word(number: Option<u64>, unlimited: &str) -> String {
    number.map_or_else(|| unlimited.into(), |number| number.to_string())
}

/// The CPU quota, if there is one, and its period, in microseconds. `nano_cpus` is 0 if it is not set.
pub fn cpu_bandwidth(nano_cpus: u64, tuning: &crate::tuning::Tuning) -> (Option<u64>, u64) {
    let quota = (nano_cpus > 0).then(|| cpu_quota(nano_cpus));
    let quota = quota.or(u64::try_from(tuning.cpu_quota).ok().filter(|n| *n > 0));
    let period = match tuning.cpu_period {
        0 => CPU_PERIOD,
        period => period,
    };
    (quota, period)
}

fn cpu(resources: &Resources) -> Files {
    let (mut files, tuning) = (Files::default(), &resources.tuning);
    let (quota, period) = cpu_bandwidth(resources.nano_cpus.unwrap_or(0), tuning);
    if quota.is_some() || tuning.cpu_period > 0 {
        files.v1("cpu.cfs_period_us", period);
        files.v1("cpu.cfs_quota_us", or_word(quota, "-1"));
        files.v2("cpu.max", format!("{} {period}", or_word(quota, "max")));
    }
    if tuning.cpu_shares > 0 {
        let shares = tuning.cpu_shares.clamp(CPU_SHARES.0, CPU_SHARES.1);
        files.v1("cpu.shares", shares);
        files.v2("cpu.weight", cpu_weight(shares));
    }
    files
}

fn memory(resources: &Resources) -> Files {
    let (mut files, tuning) = (Files::default(), &resources.tuning);
    if let Some(memory) = resources.memory_bytes.filter(|n| *n > 0) {
        // Docker's default: as much swap as memory.
        let both = match tuning.memory_swap {
            0 => Some(memory.saturating_mul(2)),
            both => u64::try_from(both).ok(),
        };
        let swap = or_word(both.map(|both| both.saturating_sub(memory)), "max");
        // Write memory first: v1 rejects a memory+swap limit below the memory limit.
        files.v1("memory.limit_in_bytes", memory);
        files
            .v1
            .push(ControlFile::new(V1_SWAP, or_word(both, "-1")).optional());
        files.v2("memory.max", memory);
        files
            .v2
            .push(ControlFile::new("memory.swap.max", swap).optional());
    }
    if tuning.memory_reservation > 0 {
        files.v1("memory.soft_limit_in_bytes", tuning.memory_reservation);
        files.v2("memory.low", tuning.memory_reservation);
    }
    if let Some(swappiness) = tuning.swappiness {
        files.v1("memory.swappiness", swappiness);
    }
    if tuning.oom_kill_disable {
        files.v1("memory.oom_control", 1);
    }
    files
}

fn cpuset(tuning: &Tuning) -> Files {
    let mut files = Files::default();
    for (name, list) in [
        ("cpuset.cpus", &tuning.cpuset_cpus),
        ("cpuset.mems", &tuning.cpuset_mems),
    ] {
        if !list.is_empty() {
            files.same(name, list);
        }
    }
    files
}

fn disks(tuning: &Tuning) -> Result<Files, CgroupError> {
    let mut files = Files::default();
    if let weight @ 10.. = u64::from(tuning.disk_weight) {
        // A kernel may have any of these files, and a weight limits nothing.
        files
            .v1
            .push(ControlFile::new("blkio.bfq.weight", weight).optional());
        files
            .v2
            .push(ControlFile::new("io.bfq.weight", weight).optional());
        // Map 10..=1000 to 1..=10000.
        let mapped = 1 + (weight - 10) * 9999 / 990;
        files
            .v2
            .push(ControlFile::new("io.weight", mapped).optional());
    }
    for limit in &tuning.disks {
        let disk =
            disk_number(limit).map_err(|error| CgroupError::file("limit", &limit.path, error))?;
        let (v1, v2) = match limit.kind {
            DiskRate::ReadBytes => ("blkio.throttle.read_bps_device", "rbps"),
            DiskRate::WriteBytes => ("blkio.throttle.write_bps_device", "wbps"),
            DiskRate::Reads => ("blkio.throttle.read_iops_device", "riops"),
            DiskRate::Writes => ("blkio.throttle.write_iops_device", "wiops"),
        };
        let rate = Some(limit.rate).filter(|rate| *rate > 0);
        files.v1(v1, format!("{disk} {}", limit.rate));
        files.v2("io.max", format!("{disk} {v2}={}", or_word(rate, "max")));
    }
    Ok(files)
}

/// The disk's major and minor number, such as `8:16`.
fn disk_number(limit: &DiskLimit) -> std::io::Result<String> {
    let node = limit.path.metadata()?;
    if !node.file_type().is_block_device() {
        return Err(std::io::Error::other("not a block device"));
    }
    let number = node.rdev();
    Ok(format!(
        "{}:{}",
        rustix::fs::major(number),
        rustix::fs::minor(number)
    ))
}

impl Limits {
    pub(super) fn has_v1(&self, controller: V1Controller) -> bool {
        self.v1.iter().any(|(it, _)| *it == controller)
    }

    fn add(
        &mut self,
        layout: &Layout,
        what: &'static str,
        controller: V1Controller,
        files: Files,
    ) -> Result<(), CgroupError> {
        if layout.v1_root(controller).is_some() {
            self.v1
                .extend(files.v1.into_iter().map(|file| (controller, file)));
        } else if layout.v2_has(controller.v2_name()) {
            self.v2.extend(files.v2);
        } else if !files.v1.is_empty() {
            let controller = controller.v2_name();
            return Err(CgroupError::NoController { what, controller });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::layout::tests::{HYBRID, PURE_V2, layout};
    use super::*;

    fn check(mountinfo: &str, controllers: &str, resources: &Resources) -> Vec<String> {
        let limits = limits(&layout(mountinfo, controllers), resources).unwrap();
        let v1 = limits
            .v1
            .iter()
            .map(|(c, f)| format!("{}/{}={}", c.name(), f.name, f.value));
        let v2 = limits.v2.iter().map(|f| format!("{}={}", f.name, f.value));
        v1.chain(v2).collect()
    }

    fn resources() -> Resources {
        Resources {
            nano_cpus: Some(1_500_000_000),
            memory_bytes: Some(64 << 20),
            pids_limit: Some(100),
            tuning: Tuning::default(),
        }
    }

    #[test]
    fn limits_go_to_the_version_that_has_the_controller() {
        assert_eq!(
            check(HYBRID, "", &resources()),
            [
                "cpu/cpu.cfs_period_us=100000",
                "cpu/cpu.cfs_quota_us=150000",
                "memory/memory.limit_in_bytes=67108864",
                "memory/memory.memsw.limit_in_bytes=134217728",
                "pids/pids.max=100"
            ]
        );
        assert_eq!(
            check(PURE_V2, "cpuset cpu io memory pids", &resources()),
            [
                "cpu.max=150000 100000",
                "memory.max=67108864",
                "memory.swap.max=67108864",
                "pids.max=100"
            ]
        );
        assert!(check(HYBRID, "", &Resources::default()).is_empty());
    }

    #[test]
    fn finer_limits_are_translated_for_version_2() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("disk");
        let (kind, mode) = (rustix::fs::FileType::BlockDevice, rustix::fs::Mode::empty());
        rustix::fs::mknodat(
            rustix::fs::CWD,
            &path,
            kind,
            mode,
            rustix::fs::makedev(240, 1),
        )
        .unwrap();
        let resources = Resources {
            memory_bytes: Some(1000),
            tuning: Tuning {
                cpu_shares: 1024,
                cpu_period: 50_000,
                cpu_quota: -1,
                cpuset_cpus: "0-1".into(),
                memory_reservation: 500,
                memory_swap: 1200,
                disk_weight: 1000,
                disks: vec![DiskLimit {
                    path,
                    kind: DiskRate::Writes,
                    rate: 7,
                }],
                ..Tuning::default()
            },
            ..Resources::default()
        };
        assert_eq!(
            check(PURE_V2, "cpuset cpu io memory pids", &resources),
            [
                "cpu.max=max 50000",
                "cpu.weight=100",
                "memory.max=1000",
                "memory.swap.max=200",
                "memory.low=500",
                "cpuset.cpus=0-1",
                "io.bfq.weight=1000",
                "io.weight=10000",
                "io.max=240:1 wiops=7"
            ]
        );
        assert_eq!([CPU_SHARES.0, CPU_SHARES.1].map(cpu_weight), [1, 10_000]);
    }

    #[test]
    fn a_limit_without_a_controller_is_refused() {
        let error = limits(&layout(PURE_V2, "cpu pids"), &resources()).unwrap_err();
        let expected =
            "a limit on memory was requested, but this host has no cgroup controller \"memory\"";
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn quotas_are_microseconds_per_tenth_of_a_second() {
        assert_eq!(cpu_quota(500_000_000), 50_000);
        assert_eq!(cpu_quota(1), 1_000);
        assert_eq!(cpu_quota(u64::MAX), 1_844_674_407_370_955);
    }
}
