//! Which of the limits that only some kernels have this one has.

use std::sync::LazyLock;

use super::{Layout, V1Controller};
use crate::tuning::Tuning;

/// What this host's control groups can do.
#[derive(Clone, Copy, Debug)]
pub struct Support {
    /// Swap is accounted for.
    pub swap: bool,
    /// Swappiness and the OOM killer are set by group: in v1 only.
    pub memory_switches: bool,
    /// CPUs can be chosen.
    pub cpuset: bool,
}

impl Support {
    /// Found out once.
    pub fn of_host() -> Support {
        static FOUND: LazyLock<Support> =
            LazyLock::new(|| Support::of(&Layout::detect().unwrap_or_default()));
        *FOUND
    }

    fn of(layout: &Layout) -> Support {
        let memory = layout.v1_root(V1Controller::Memory);
        // The root of v2 has no limits: a group below it tells, if there is one.
        let groups = layout.v2_root().and_then(|root| root.read_dir().ok());
        let mut groups = groups.into_iter().flatten().flatten().map(|it| it.path());
        Support {
            swap: match memory {
                Some(root) => root.join("memory.memsw.limit_in_bytes").exists(),
                None => groups
                    .find(|it| it.join("memory.max").exists())
                    .is_none_or(|it| it.join("memory.swap.max").exists()),
            },
            memory_switches: memory.is_some(),
            cpuset: layout.v1_root(V1Controller::Cpuset).is_some() || layout.v2_has("cpuset"),
        }
    }

    /// Takes out what cannot be had, with a warning for each. Docker does not refuse these, and files are written for it.
    pub fn discard(self, tuning: &mut Tuning) -> Vec<String> {
        let mut lacks = Vec::new();
        if !self.swap && tuning.memory_swap > 0 {
            tuning.memory_swap = -1;
            lacks.push("--memory-swap");
        }
        if !self.memory_switches {
            lacks.extend(tuning.swappiness.take().map(|_| "--memory-swappiness"));
            lacks.extend(
                std::mem::take(&mut tuning.oom_kill_disable).then_some("--oom-kill-disable"),
            );
        }
        let warning =
            |flag| format!("Your kernel's control groups do not support {flag}: it is discarded.");
        let mut warnings: Vec<String> = lacks.into_iter().map(warning).collect();
        // They still have the file, and take any value.
        if self.memory_switches && tuning.memory_reservation > 0 {
            warnings.push(
                "This host has cgroup v1, where recent kernels ignore --memory-reservation.".into(),
            );
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_version_2_lacks_is_discarded_with_a_warning() {
        let kept = Tuning {
            memory_swap: 1 << 30,
            ..Tuning::default()
        };
        let mut tuning = Tuning {
            swappiness: Some(0),
            oom_kill_disable: true,
            ..kept.clone()
        };
        let v2 = Support {
            swap: true,
            memory_switches: false,
            cpuset: true,
        };
        assert_eq!(v2.discard(&mut tuning).len(), 2);
        assert_eq!(tuning, kept);
    }
}
