//! Settings under `/proc/sys/net`, which belong to the network namespace of the thread that writes them.

use super::{KernelContext, KernelError};
use std::fs;

const DIR: &str = "/proc/sys/net";

/// Writes `value` unless it is already set. The name uses slashes: `ipv4/ip_forward`.
pub(crate) fn set(name: &str, value: &str) -> Result<(), KernelError> {
    let path = format!("{DIR}/{name}");
    if fs::read_to_string(&path).is_ok_and(|now| now.split_whitespace().eq(value.split(' '))) {
        return Ok(());
    }
    fs::write(&path, value).tried(|| format!("write {value} to {path}"))
}

/// Like [`set`], but does nothing if the kernel lacks the setting.
pub(crate) fn set_if_exists(name: &str, value: &str) -> Result<(), KernelError> {
    match set(name, value) {
        Err(error) if error.is(libc::ENOENT) => Ok(()),
        done => done,
    }
}

/// Raises a setting to `least`, if it exists. Some settings exist only in the host's initial namespace.
pub(crate) fn raise_if_exists(name: &str, least: u32) -> Result<(), KernelError> {
    let now = fs::read_to_string(format!("{DIR}/{name}"));
    let now: Option<u32> = now.ok().and_then(|now| now.trim().parse().ok());
    match now {
        Some(now) if now < least => set(name, &least.to_string()),
        _ => Ok(()),
    }
}

/// Accepts packets on a device even if the route to their source uses another device.
pub(crate) fn loosen_rp_filter(device: &str) -> Result<(), KernelError> {
    // Loose mode only checks that the source is reachable at all.
    const LOOSE: &str = "2";
    set(&format!("ipv4/conf/{device}/rp_filter"), LOOSE)
}

/// Makes replies inherit the mark of their connection. Otherwise an IPv6 client without a route would get no reply.
pub(crate) fn answer_with_marks() -> Result<(), KernelError> {
    set("ipv4/tcp_fwmark_accept", "1")?;
    // A client may use one port for connections through several hosts. Kernels before 6.6 look up a packet's socket
    // before they translate the port of the second connection, and do not repeat the lookup.
    set_if_exists("ipv4/tcp_early_demux", "0")?;
    // For resets, which belong to no connection.
    set_if_exists("ipv6/fwmark_reflect", "1")
}

/// Enables IPv6 forwarding while still accepting router advertisements, which the kernel would otherwise ignore on a
/// forwarding host.
pub(crate) fn forward_v6() -> Result<(), KernelError> {
    const FORWARDING: &str = "ipv6/conf/all/forwarding";
    const ACCEPT_RA: &str = "1";
    const ACCEPT_RA_WHEN_FORWARDING: &str = "2";
    let now = |name: &str| fs::read_to_string(format!("{DIR}/{name}"));
    if now(FORWARDING).is_ok_and(|now| now.trim() == "0") {
        let devices = fs::read_dir(format!("{DIR}/ipv6/conf"));
        let devices = devices.tried(|| "list this host's devices".to_owned())?;
        for device in devices.flatten() {
            let setting = format!("ipv6/conf/{}/accept_ra", device.file_name().display());
            if now(&setting).is_ok_and(|now| now.trim() == ACCEPT_RA) {
                set_if_exists(&setting, ACCEPT_RA_WHEN_FORWARDING)?;
            }
        }
    }
    set_if_exists(FORWARDING, "1")
}

/// Enables IPv6 on a device, even if it is disabled by default.
pub(crate) fn allow_v6(device: &str) -> Result<(), KernelError> {
    set_if_exists(&format!("ipv6/conf/{device}/disable_ipv6"), "0")
}

/// Whether this host has IPv6 at all.
pub fn has_v6() -> bool {
    fs::exists(format!("{DIR}/ipv6")).unwrap_or(true)
}

/// Lets a device carry connections that this host opened to its published ports on 127.0.0.1.
pub(crate) fn enable_route_localnet(device: &str) -> Result<(), KernelError> {
    set(&format!("ipv4/conf/{device}/route_localnet"), "1")
}

/// Whether the frames of all bridges pass through the IPv4 netfilter hooks.
pub(crate) fn filters_bridges() -> bool {
    let setting = fs::read_to_string(format!("{DIR}/bridge/bridge-nf-call-iptables"));
    setting.is_ok_and(|setting| setting.trim() == "1")
}
