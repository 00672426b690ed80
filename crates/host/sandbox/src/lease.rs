//! Leases: the time until which containers may write to a volume. The supervisor freezes them afterwards.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The time since boot, including suspensions (`CLOCK_BOOTTIME`).
pub fn boot_time() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the pointer is valid for the call.
    let result = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time) };
    assert_eq!(result, 0, "every supported kernel has CLOCK_BOOTTIME");
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// How long a volume may be written to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeLease {
    /// The volume's name. A running container keeps the one that it was started with.
    pub name: String,
    /// The device and inode of its directory, which tell it from a later volume of that name.
    pub directory: (u64, u64),
    /// The deadline in [`boot_time`], or `None` if it needs no lease.
    pub until: Option<Duration>,
}

/// The times during which a run was frozen because a lease had expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fencing {
    /// When the present one began, in [`boot_time`].
    pub since: Option<Duration>,
    /// The sum of the earlier ones.
    pub earlier: Duration,
}
