//! Kernel feature detection. Linux 5.14 and later are supported, and newer features are used if available. A new kernel
//! can be treated as an old one to test the fallbacks.

use std::sync::OnceLock;

/// The environment variable that forces the fallbacks, for the daemon or the tests.
const SWITCH: &str = "STARLING_OLD_KERNEL";
/// The first kernel version that accepts overlay layers one by one.
const SINGLE_LAYERS: (u32, u32) = (6, 7);

/// Whether to avoid features added after Linux 5.14. Only debug builds honour the variable.
pub fn acts_old() -> bool {
    cfg!(debug_assertions) && std::env::var_os(SWITCH).is_some()
}

/// Whether each overlay layer may be a separate parameter (`lowerdir+`). This is not probed, because kernels before 6.5
/// log an error for each attempt.
pub fn takes_single_layers() -> bool {
    !acts_old() && running() >= SINGLE_LAYERS
}

/// The running kernel's version, or 0.0 if it is unknown.
pub(crate) fn running() -> (u32, u32) {
    static RUNNING: OnceLock<(u32, u32)> = OnceLock::new();
    *RUNNING.get_or_init(|| {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease");
        let release = release.ok().and_then(|text| version(text.trim()));
        release.unwrap_or_default()
    })
}

/// Parses the major and minor version.
pub(crate) fn version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.splitn(3, ['.', '-']);
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
