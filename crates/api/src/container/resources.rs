//! The limits in `HostConfig`, for `create` and `update`.

use super::{refuse_unbuilt, signed, unsigned};
use crate::ApiError;
use api_types::container::{HostConfig, ThrottleDevice};
use engine::{DiskLimit, DiskRate, ResourceConfig};

/// Applies the limits that are set. Zero and empty values mean unchanged.
pub(crate) fn read(asked: &HostConfig, limits: &mut ResourceConfig) -> Result<(), ApiError> {
    check(asked)?;
    let tuning = &mut limits.tuning;
    set(
        &mut limits.nano_cpus,
        unsigned("NanoCpus", asked.nano_cpus)?,
    );
    set(&mut limits.memory_bytes, unsigned("Memory", asked.memory)?);
    set(
        &mut tuning.cpu_shares,
        unsigned("CpuShares", asked.cpu_shares)?,
    );
    set(
        &mut tuning.cpu_period,
        unsigned("CpuPeriod", asked.cpu_period)?,
    );
    set(&mut tuning.cpu_quota, asked.cpu_quota.max(-1));
    set(&mut tuning.cpuset_cpus, asked.cpuset_cpus.clone());
    set(&mut tuning.cpuset_mems, asked.cpuset_mems.clone());
    set(
        &mut tuning.memory_reservation,
        asked.memory_reservation.max(0).unsigned_abs(),
    );
    set(&mut tuning.memory_swap, asked.memory_swap.max(-1));
    set(&mut tuning.disk_weight, asked.blkio_weight);
    set(
        &mut tuning.oom_kill_disable,
        asked.oom_kill_disable == Some(true),
    );
    // Docker's CLI sends -1 by default.
    if let Some(swappiness) = asked.memory_swappiness.filter(|it| *it != -1) {
        tuning.swappiness = Some(unsigned("MemorySwappiness", swappiness)?);
    }
    if let Some(pids) = asked.pids_limit {
        limits.pids = u64::try_from(pids).unwrap_or(0);
    }
    for (kind, devices) in [
        (DiskRate::ReadBytes, &asked.blkio_device_read_bps),
        (DiskRate::WriteBytes, &asked.blkio_device_write_bps),
        (DiskRate::Reads, &asked.blkio_device_read_iops),
        (DiskRate::Writes, &asked.blkio_device_write_iops),
    ] {
        for device in devices.iter().flatten() {
            let (path, rate) = (std::path::PathBuf::from(&device.path), device.rate);
            tuning
                .disks
                .retain(|old| old.kind != kind || old.path != path);
            tuning.disks.push(DiskLimit { path, kind, rate });
        }
    }
    Ok(())
}

fn set<T: Default + PartialEq>(slot: &mut T, value: T) {
    if value != T::default() {
        *slot = value;
    }
}

/// Rejects limits that are not implemented.
pub(crate) fn check(asked: &HostConfig) -> Result<(), ApiError> {
    refuse_unbuilt(&[
        (asked.cpu_realtime_period != 0, "--cpu-rt-period"),
        (asked.cpu_realtime_runtime != 0, "--cpu-rt-runtime"),
        (asked.io_maximum_iops != 0, "--io-maxiops"),
        (asked.io_maximum_bandwidth != 0, "--io-maxbandwidth"),
    ])
}

pub(super) fn show(limits: &ResourceConfig, shown: &mut HostConfig) {
    let tuning = &limits.tuning;
    let disks = |kind| {
        let disks = tuning.disks.iter().filter(|disk| disk.kind == kind);
        let device = |disk: &DiskLimit| ThrottleDevice {
            path: disk.path.display().to_string(),
            rate: disk.rate,
        };
        Some(disks.map(device).collect())
    };
    shown.nano_cpus = signed(limits.nano_cpus);
    shown.memory = signed(limits.memory_bytes);
    shown.pids_limit = (limits.pids > 0 || limits.pids_updated).then(|| signed(limits.pids));
    shown.cpu_shares = signed(tuning.cpu_shares);
    shown.cpu_period = signed(tuning.cpu_period);
    shown.cpu_quota = tuning.cpu_quota;
    shown.cpuset_cpus.clone_from(&tuning.cpuset_cpus);
    shown.cpuset_mems.clone_from(&tuning.cpuset_mems);
    shown.memory_reservation = signed(tuning.memory_reservation);
    shown.memory_swap = match tuning.memory_swap {
        0 => shown.memory.saturating_mul(2),
        both => both,
    };
    shown.memory_swappiness = tuning.swappiness.map(signed);
    shown.oom_kill_disable = Some(tuning.oom_kill_disable);
    shown.blkio_weight = tuning.disk_weight;
    shown.blkio_weight_device = Some(Vec::new());
    shown.blkio_device_read_bps = disks(DiskRate::ReadBytes);
    shown.blkio_device_write_bps = disks(DiskRate::WriteBytes);
    shown.blkio_device_read_iops = disks(DiskRate::Reads);
    shown.blkio_device_write_iops = disks(DiskRate::Writes);
}
