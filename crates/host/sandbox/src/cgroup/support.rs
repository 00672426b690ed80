//! Detects which optional resource limits this kernel supports.

use std::sync::LazyLock;

use super::{Layout, V1Controller};
use crate::spec::Resources;

/// Raspberry Pi OS boots without the controller.
const NO_MEMORY: &str =
    "No memory limit support: add cgroup_enable=memory to the kernel's command line, and reboot";

/// The features that this host's cgroups support.
#[derive(Clone, Copy, Debug)]
pub struct Support {
    /// Memory can be limited.
    pub memory: bool,
    /// CPU time can be limited and weighted.
    pub cpu: bool,
    /// The number of processes can be limited.
    pub pids: bool,
    /// Disks can be limited.
    pub disks: bool,
    /// Disks can be weighted, which needs a scheduler or a cost model in the kernel.
    pub disk_weights: bool,
    /// Swap is accounted for.
    pub swap: bool,
    /// Swappiness and the OOM killer can be set per cgroup (v1 only).
    pub memory_switches: bool,
    /// Containers can be pinned to CPUs.
    pub cpuset: bool,
}

impl Support {
    const ALL: Support = Support {
        memory: true,
        cpu: true,
        pids: true,
        disks: true,
        disk_weights: true,
        swap: true,
        memory_switches: true,
        cpuset: true,
    };

    /// Detected once. If detection fails, no limit is discarded, and a start reports any limit that it cannot set.
    pub fn of_host() -> Support {
        static FOUND: LazyLock<Support> =
            LazyLock::new(|| Layout::detect().map_or(Support::ALL, |it| Support::of(&it)));
        *FOUND
    }

    fn of(layout: &Layout) -> Support {
        let memory = layout.v1_root(V1Controller::Memory);
        let has = |it: V1Controller| layout.v1_root(it).is_some() || layout.v2_has(it.v2_name());
        Support {
            memory: has(V1Controller::Memory),
            cpu: has(V1Controller::Cpu),
            pids: has(V1Controller::Pids),
            disks: has(V1Controller::Blkio),
            disk_weights: match layout.v1_root(V1Controller::Blkio) {
                // Where BFQ is loaded, the root has its statistics, but no weight.
                Some(root) => root.join("blkio.bfq.io_serviced").exists(),
                None => {
                    has(V1Controller::Blkio)
                        && v2_has_file(layout, "io.stat", &["io.weight", "io.bfq.weight"])
                }
            },
            swap: match memory {
                None if !has(V1Controller::Memory) => false,
                Some(root) => root.join("memory.memsw.limit_in_bytes").exists(),
                None => v2_has_file(layout, "memory.max", &["memory.swap.max"]),
            },
            memory_switches: memory.is_some(),
            cpuset: has(V1Controller::Cpuset),
        }
    }

    /// Warnings about the controllers that this host lacks.
    pub fn warnings(self) -> Vec<String> {
        let controllers = [
            (self.memory, NO_MEMORY),
            (
                self.cpu,
                "No CPU limit support: the cgroup controller cpu is missing",
            ),
            (
                self.cpuset,
                "No cpuset support: the cgroup controller cpuset is missing",
            ),
            (
                self.pids,
                "No pids limit support: the cgroup controller pids is missing",
            ),
            (
                self.disks,
                "No disk limit support: the cgroup controller io is missing",
            ),
        ];
        let missing = controllers.into_iter().filter(|(has, _)| !has);
        missing.map(|(_, text)| text.to_owned()).collect()
    }

    /// Removes unsupported limits, with a warning for each. Docker accepts them, and existing files rely on that.
    pub fn discard(self, resources: &mut Resources) -> Vec<String> {
        let (mut lacks, tuning) = (Vec::new(), &mut resources.tuning);
        if !self.memory {
            lacks.extend(clear(&mut resources.memory_bytes, "--memory"));
            lacks.extend(clear(
                &mut tuning.memory_reservation,
                "--memory-reservation",
            ));
            tuning.memory_swap = 0;
        }
        let lacks_memory = !lacks.is_empty();
        if !self.cpu {
            lacks.extend(clear(&mut resources.nano_cpus, "--cpus"));
            lacks.extend(clear(&mut tuning.cpu_shares, "--cpu-shares"));
            lacks.extend(clear(&mut tuning.cpu_period, "--cpu-period"));
            lacks.extend(clear(&mut tuning.cpu_quota, "--cpu-quota"));
        }
        if !self.cpuset {
            lacks.extend(clear(&mut tuning.cpuset_cpus, "--cpuset-cpus"));
            lacks.extend(clear(&mut tuning.cpuset_mems, "--cpuset-mems"));
        }
        if !self.pids {
            lacks.extend(clear(&mut resources.pids_limit, "--pids-limit"));
        }
        if !self.disk_weights {
            lacks.extend(clear(&mut tuning.disk_weight, "--blkio-weight"));
        }
        if !self.disks {
            lacks.extend(clear(&mut tuning.disks, "a limit on a disk"));
        }
        if !self.swap && tuning.memory_swap > 0 {
            tuning.memory_swap = -1;
            lacks.push("--memory-swap");
        }
        if !self.memory_switches {
            lacks.extend(clear(&mut tuning.swappiness, "--memory-swappiness"));
            lacks.extend(clear(&mut tuning.oom_kill_disable, "--oom-kill-disable"));
        }
        let warning =
            |flag| format!("Your kernel's cgroups do not support {flag}: it is discarded.");
        let mut warnings: Vec<String> = lacks.into_iter().map(warning).collect();
        warnings.extend(lacks_memory.then(|| NO_MEMORY.to_owned()));
        // These kernels still have the file and accept any value.
        if self.memory_switches && tuning.memory_reservation > 0 {
            warnings.push(
                "This host has cgroup v1, where recent kernels ignore --memory-reservation.".into(),
            );
        }
        warnings
    }
}

/// Whether a cgroup that has the file `usual` of a controller also has one of `wanted`. The v2 root has no limit files, so
/// this checks a child, and assumes so if there is none.
fn v2_has_file(layout: &Layout, usual: &str, wanted: &[&str]) -> bool {
    let groups = layout.v2_root().and_then(|root| root.read_dir().ok());
    let mut groups = groups.into_iter().flatten().flatten().map(|it| it.path());
    let group = groups.find(|it| it.join(usual).exists());
    group.is_none_or(|group| wanted.iter().any(|name| group.join(name).exists()))
}

/// Resets a limit and returns its flag if it was set.
fn clear<T: Default + PartialEq>(limit: &mut T, flag: &'static str) -> Option<&'static str> {
    (std::mem::take(limit) != T::default()).then_some(flag)
}

#[cfg(test)]
mod tests {
    use super::super::layout::tests::layout;
    use super::super::values::limits;
    use super::*;
    use crate::tuning::Tuning;

    const V2: &str = "30 23 0:26 / /no/such/cgroup rw - cgroup2 cgroup2 rw\n";

    fn asked() -> Resources {
        Resources {
            nano_cpus: Some(1_000_000_000),
            memory_bytes: Some(64 << 20),
            pids_limit: Some(10),
            tuning: Tuning {
                memory_swap: 1 << 30,
                memory_reservation: 32 << 20,
                cpu_shares: 512,
                cpuset_cpus: "0".into(),
                disk_weight: 100,
                ..Tuning::default()
            },
        }
    }

    #[test]
    fn limits_that_v2_lacks_are_discarded_with_a_warning() {
        let mut resources = asked();
        resources.tuning.swappiness = Some(0);
        resources.tuning.oom_kill_disable = true;
        let v2 = Support::of(&layout(V2, "cpuset cpu io memory pids"));
        assert_eq!(v2.discard(&mut resources).len(), 2);
        assert_eq!(resources, asked());
        assert!(v2.warnings().is_empty());
    }

    #[test]
    fn limits_of_a_missing_controller_are_discarded_with_a_warning() {
        let all = ["cpuset", "cpu", "io", "memory", "pids"];
        for missing in all {
            let others: Vec<&str> = all.into_iter().filter(|it| *it != missing).collect();
            let layout = layout(V2, &others.join(" "));
            let (support, mut resources) = (Support::of(&layout), asked());
            assert!(limits(&layout, &resources).is_err(), "{missing}");
            assert!(!support.discard(&mut resources).is_empty(), "{missing}");
            assert!(limits(&layout, &resources).is_ok(), "{missing}");
            assert_eq!(resources.memory_bytes.is_none(), missing == "memory");
            assert_eq!(support.warnings().len(), 1, "{missing}");
        }
    }
}
