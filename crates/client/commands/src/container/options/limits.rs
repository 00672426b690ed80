//! A container's resource limits.

use super::{Parsed, list, set};
use crate::parse::bytes_or_unlimited;
use api_types::container::{HostConfig, RestartPolicy, ThrottleDevice, WeightDevice};
use clap::Args;
use notation::units::{parse_bytes, parse_cpus};

/// The flags that `update` can also change.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub(crate) struct ChangeableFlags {
    /// Restart policy: no, always, unless-stopped or on-failure[:TIMES]
    #[arg(long, value_name = "POLICY", value_parser = restart)]
    restart: Option<RestartPolicy>,
    /// Number of CPUs, e.g. 0.5
    #[arg(long, value_name = "CPUS", value_parser = parse_cpus)]
    cpus: Option<i64>,
    /// CPU shares (relative weight; 1024 is normal)
    #[arg(short = 'c', long, value_name = "N")]
    cpu_shares: Option<i64>,
    /// Limit the CPU CFS period
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_period: Option<i64>,
    /// Limit the CPU CFS quota
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_quota: Option<i64>,
    /// Not supported
    #[arg(long, value_name = "MICROSECONDS", hide = true)]
    cpu_rt_period: Option<i64>,
    /// Not supported
    #[arg(long, value_name = "MICROSECONDS", hide = true)]
    cpu_rt_runtime: Option<i64>,
    /// CPUs in which to allow execution, e.g. 0-3 or 0,2
    #[arg(long, value_name = "LIST")]
    cpuset_cpus: Option<String>,
    /// Memory nodes in which to allow execution
    #[arg(long, value_name = "LIST")]
    cpuset_mems: Option<String>,
    /// Memory limit, e.g. 512m
    #[arg(short = 'm', long, value_name = "BYTES", value_parser = parse_bytes)]
    memory: Option<i64>,
    /// Memory soft limit
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    memory_reservation: Option<i64>,
    /// Limit for memory plus swap, -1 for unlimited swap
    #[arg(long, value_name = "BYTES", value_parser = bytes_or_unlimited)]
    memory_swap: Option<i64>,
    /// Maximum number of processes, -1 for unlimited
    #[arg(long, value_name = "N")]
    pids_limit: Option<i64>,
    /// Block IO relative weight (10 to 1000)
    #[arg(long, value_name = "N")]
    blkio_weight: Option<u16>,
}

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Restart and limits")]
pub(super) struct LimitFlags {
    #[command(flatten)]
    changeable: ChangeableFlags,
    /// Tune container memory swappiness (0 to 100)
    #[arg(long, value_name = "N")]
    memory_swappiness: Option<i64>,
    /// Disable the OOM killer: processes wait at the memory limit
    #[arg(long)]
    oom_kill_disable: bool,
    /// Parent cgroup for the container
    #[arg(long, value_name = "GROUP")]
    cgroup_parent: Option<String>,
    /// Discarded with a warning
    #[arg(long, value_name = "DEVICE:N", value_parser = weight)]
    blkio_weight_device: Vec<WeightDevice>,
    /// Limit read rate (bytes per second) from a device, e.g. /dev/sda:10m
    #[arg(long, value_name = "DEVICE:BYTES", value_parser = rate)]
    device_read_bps: Vec<ThrottleDevice>,
    /// Limit write rate (bytes per second) to a device
    #[arg(long, value_name = "DEVICE:BYTES", value_parser = rate)]
    device_write_bps: Vec<ThrottleDevice>,
    /// Limit read rate (IO per second) from a device
    #[arg(long, value_name = "DEVICE:N", value_parser = rate)]
    device_read_iops: Vec<ThrottleDevice>,
    /// Limit write rate (IO per second) to a device
    #[arg(long, value_name = "DEVICE:N", value_parser = rate)]
    device_write_iops: Vec<ThrottleDevice>,
}

fn restart(text: &str) -> Parsed<RestartPolicy> {
    let (name, times) = text.split_once(':').unwrap_or((text, "0"));
    let times = times
        .parse()
        .map_err(|_| "invalid restart policy format: maximum retry count must be an integer")?;
    Ok(RestartPolicy {
        name: name.to_owned(),
        maximum_retry_count: times,
    })
}

fn rate(text: &str) -> Parsed<ThrottleDevice> {
    let parts = text
        .rsplit_once(':')
        .filter(|(path, _)| path.starts_with("/dev/"));
    let (path, rate) = parts.ok_or("bad format: write for example /dev/sda:100")?;
    Ok(ThrottleDevice {
        path: path.to_owned(),
        rate: parse_bytes(rate)?.unsigned_abs(),
    })
}

fn weight(text: &str) -> Parsed<WeightDevice> {
    let ThrottleDevice { path, rate } = rate(text)?;
    let weight = u16::try_from(rate).map_err(|_| "invalid weight for device: use 10 to 1000")?;
    Ok(WeightDevice { path, weight })
}

impl ChangeableFlags {
    pub(crate) fn apply(&self, host: &mut HostConfig) {
        set(&mut host.restart_policy, &self.restart);
        set(&mut host.nano_cpus, &self.cpus);
        set(&mut host.cpu_shares, &self.cpu_shares);
        set(&mut host.cpu_period, &self.cpu_period);
        set(&mut host.cpu_quota, &self.cpu_quota);
        set(&mut host.cpu_realtime_period, &self.cpu_rt_period);
        set(&mut host.cpu_realtime_runtime, &self.cpu_rt_runtime);
        set(&mut host.cpuset_cpus, &self.cpuset_cpus);
        set(&mut host.cpuset_mems, &self.cpuset_mems);
        set(&mut host.memory, &self.memory);
        set(&mut host.memory_reservation, &self.memory_reservation);
        set(&mut host.memory_swap, &self.memory_swap);
        set(&mut host.blkio_weight, &self.blkio_weight);
        host.pids_limit = self.pids_limit;
    }
}

impl LimitFlags {
    pub(super) fn apply(&self, host: &mut HostConfig) {
        self.changeable.apply(host);
        host.memory_swappiness = self.memory_swappiness.or(Some(-1));
        host.oom_kill_disable = Some(self.oom_kill_disable);
        set(&mut host.cgroup_parent, &self.cgroup_parent);
        host.blkio_weight_device = list(&self.blkio_weight_device);
        host.blkio_device_read_bps = list(&self.device_read_bps);
        host.blkio_device_write_bps = list(&self.device_write_bps);
        host.blkio_device_read_iops = list(&self.device_read_iops);
        host.blkio_device_write_iops = list(&self.device_write_iops);
    }
}
