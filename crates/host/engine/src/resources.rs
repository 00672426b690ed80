//! Validates cgroup limits, including against this host. The messages are Docker's.

use crate::config::{ContainerConfig, ResourceConfig};
use sandbox::spec::Resources;
use std::ops::RangeInclusive;

/// The minimum memory limit in bytes. Hardly any process starts with less.
const MIN_MEMORY: u64 = 6 << 20;
/// The CPU periods that the kernel accepts, in microseconds. The minimum also applies to quotas.
const CPU_PERIODS: RangeInclusive<u64> = 1_000..=1_000_000;
/// The minimum quota at the default period, in billionths of a CPU.
const MIN_NANO_CPUS: u64 = 10_000_000;
const ONLINE_CPUS: &str = "/sys/devices/system/cpu/online";
const ONLINE_NODES: &str = "/sys/devices/system/node/online";

impl ContainerConfig {
    /// Drops the settings that this host does not support, as Docker does, and returns warnings.
    pub fn discard_unsupported(&mut self) -> Vec<String> {
        let mut warnings = self.resources.discard_unsupported();
        warnings.extend(self.selinux.take().map(|label| {
            format!(
                "The SELinux label {label} is ignored: Starling labels neither processes nor files."
            )
        }));
        // The profile stays in the record, in case the host gets AppArmor.
        warnings.extend(self.unusable_profile().map(|profile| {
            format!(
                "The AppArmor profile {profile} is ignored: AppArmor is not active on this host."
            )
        }));
        warnings
    }

    /// The requested AppArmor profile, if this host has no AppArmor. Where it has, a missing profile fails the start.
    pub(crate) fn unusable_profile(&self) -> Option<&str> {
        let profile = self.apparmor.as_deref();
        profile.filter(|name| *name != "unconfined" && !sandbox::Confinement::has_apparmor())
    }
}

impl ResourceConfig {
    /// Drops the limits that this host's cgroups do not support, and returns warnings.
    pub(crate) fn discard_unsupported(&mut self) -> Vec<String> {
        let mut limits = self.limits();
        let warnings = sandbox::Support::of_host().discard(&mut limits);
        self.nano_cpus = limits.nano_cpus.unwrap_or(0);
        self.memory_bytes = limits.memory_bytes.unwrap_or(0);
        self.pids = limits.pids_limit.unwrap_or(0);
        self.tuning = limits.tuning;
        warnings
    }

    /// Converts the limits to the sandbox's type.
    pub(crate) fn limits(&self) -> Resources {
        let some = |limit: u64| (limit > 0).then_some(limit);
        Resources {
            nano_cpus: some(self.nano_cpus),
            memory_bytes: some(self.memory_bytes),
            pids_limit: some(self.pids),
            tuning: self.tuning.clone(),
        }
    }

    /// Validates the limits.
    pub(crate) fn check(&self) -> Result<(), String> {
        if let Some(fault) = self.memory_fault().or(self.cpu_fault()) {
            return Err(fault.into());
        }
        if !matches!(self.tuning.disk_weight, 0 | 10..=1000) {
            return Err("Range of blkio weight is from 10 to 1000".into());
        }
        if self.nano_cpus > 0 {
            let cpus = ranges(&online(ONLINE_CPUS))
                .into_iter()
                .flatten()
                .flatten()
                .count() as u64;
            let most = cpus * crate::host::NANOS_PER_CPU.unsigned_abs();
            if !(MIN_NANO_CPUS..=most).contains(&self.nano_cpus) {
                return Err(format!(
                    "range of CPUs is from 0.01 to {cpus}.00, as there are only {cpus} CPUs available"
                ));
            }
        }
        for (what, asked, file) in [
            ("CPUs", &self.tuning.cpuset_cpus, ONLINE_CPUS),
            ("memory nodes", &self.tuning.cpuset_mems, ONLINE_NODES),
        ] {
            if !asked.is_empty() {
                check_set(what, asked, &online(file))?;
            }
        }
        Ok(())
    }

    fn memory_fault(&self) -> Option<&'static str> {
        let (memory, reservation) = (self.memory_bytes, self.tuning.memory_reservation);
        let both = u64::try_from(self.tuning.memory_swap).unwrap_or(0);
        Some(if (1..MIN_MEMORY).contains(&memory) {
            "Minimum memory limit allowed is 6MB"
        } else if (1..MIN_MEMORY).contains(&reservation) {
            "Minimum memory reservation allowed is 6MB"
        } else if (1..memory).contains(&both) {
            "Minimum memoryswap limit should be larger than memory limit, see usage"
        } else if memory == 0 && both > 0 {
            "You should always set the Memory limit when using Memoryswap limit, see usage"
        } else if (1..reservation).contains(&memory) {
            "Minimum memory limit can not be less than memory reservation limit, see usage"
        } else if self.tuning.swappiness > Some(100) {
            "Valid memory swappiness range is 0-100"
        } else {
            return None;
        })
    }

    fn cpu_fault(&self) -> Option<&'static str> {
        let period = self.tuning.cpu_period;
        let quota = u64::try_from(self.tuning.cpu_quota).unwrap_or(0);
        Some(if self.nano_cpus > 0 && period > 0 {
            "Conflicting options: Nano CPUs and CPU Period cannot both be set"
        } else if self.nano_cpus > 0 && quota > 0 {
            "Conflicting options: Nano CPUs and CPU Quota cannot both be set"
        } else if period > 0 && !CPU_PERIODS.contains(&period) {
            "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)"
        } else if (1..*CPU_PERIODS.start()).contains(&quota) {
            "CPU cfs quota can not be less than 1ms (i.e. 1000)"
        } else {
            return None;
        })
    }
}

/// Reads a list of online CPUs or nodes. A kernel built for only one has no list.
fn online(file: &str) -> String {
    std::fs::read_to_string(file).map_or("0".into(), |list| list.trim().into())
}

/// Parses a list such as `0-2,5`.
fn ranges(list: &str) -> Option<Vec<RangeInclusive<u32>>> {
    let range = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(first.parse::<u32>().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
    };
    list.split(',').map(range).collect()
}

fn check_set(what: &str, asked: &str, online: &str) -> Result<(), String> {
    let wanted = ranges(asked)
        .ok_or_else(|| format!("Invalid value {asked} for cpuset {what}: write it as 0-2,5"))?;
    let there = ranges(online).unwrap_or_default();
    if wanted
        .into_iter()
        .flatten()
        .all(|it| there.iter().any(|range| range.contains(&it)))
    {
        return Ok(());
    }
    Err(format!(
        "Requested {what} are not available - requested {asked}, available: {online}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpusets_must_exist_on_the_host() {
        for asked in ["0", "1-3", "0,8-9"] {
            assert_eq!(check_set("CPUs", asked, "0-3,8-9"), Ok(()));
        }
        for asked in ["4", "2-8", "0-4000000000", "3-1", "0,", "a", "-1"] {
            assert!(check_set("CPUs", asked, "0-3,8-9").is_err(), "{asked}");
        }
    }
}
