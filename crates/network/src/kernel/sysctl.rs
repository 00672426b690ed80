//! Settings under `/proc/sys/net`, which belong to the network namespace of the thread that writes them.

use super::{KernelError, Tried};
use std::fs;

const DIR: &str = "/proc/sys/net";

/// Writes `value` unless it is there. The name has slashes: `ipv4/ip_forward`.
pub(crate) fn set(name: &str, value: &str) -> Result<(), KernelError> {
    let path = format!("{DIR}/{name}");
    if fs::read_to_string(&path).is_ok_and(|now| now.split_whitespace().eq(value.split(' '))) {
        return Ok(());
    }
    fs::write(&path, value).tried(|| format!("write {value} to {path}"))
}

/// As [`set`], for what a kernel may lack; then there is nothing to set.
pub(crate) fn set_if_there(name: &str, value: &str) -> Result<(), KernelError> {
    match set(name, value) {
        Err(error) if error.is(libc::ENOENT) => Ok(()),
        done => done,
    }
}

/// Writes `least` where there is less. Only the host's first namespace has some of them.
pub(crate) fn raise_if_there(name: &str, least: u32) -> Result<(), KernelError> {
    let now = fs::read_to_string(format!("{DIR}/{name}"));
    let now: Option<u32> = now.ok().and_then(|now| now.trim().parse().ok());
    match now {
        Some(now) if now < least => set(name, &least.to_string()),
        _ => Ok(()),
    }
}

/// Takes packets of a device whose senders are reached by another one.
pub(crate) fn let_anyone_in(device: &str) -> Result<(), KernelError> {
    // The check that the source can be reached at all.
    const LOOSE: &str = "2";
    set(&format!("ipv4/conf/{device}/rp_filter"), LOOSE)
}

/// Lets connections that come in with a mark answer with it. Without an IPv6 route to a client there would be no answer at all.
pub(crate) fn answer_with_marks() -> Result<(), KernelError> {
    set("ipv4/tcp_fwmark_accept", "1")?;
    // A client may have one port for connections by several hosts. Kernels before 6.6 look for a packet's connection before they
    // have changed the port of the second one, and then do not look again.
    set_if_there("ipv4/tcp_early_demux", "0")?;
    // For refusals, which belong to no connection.
    set_if_there("ipv6/fwmark_reflect", "1")
}

/// Lets this host pass packets of IPv6 on. It goes on to hear from its router: the kernel takes one that passes packets on for a
/// router itself.
pub(crate) fn forward_v6() -> Result<(), KernelError> {
    const FORWARDING: &str = "ipv6/conf/all/forwarding";
    const HEARS_ROUTERS: &str = "1";
    const HEARS_ROUTERS_ANYWAY: &str = "2";
    let now = |name: &str| fs::read_to_string(format!("{DIR}/{name}"));
    if now(FORWARDING).is_ok_and(|now| now.trim() == "0") {
        let devices = fs::read_dir(format!("{DIR}/ipv6/conf"));
        let devices = devices.tried(|| "list this host's devices".to_owned())?;
        for device in devices.flatten() {
            let setting = format!("ipv6/conf/{}/accept_ra", device.file_name().display());
            if now(&setting).is_ok_and(|now| now.trim() == HEARS_ROUTERS) {
                set_if_there(&setting, HEARS_ROUTERS_ANYWAY)?;
            }
        }
    }
    set_if_there(FORWARDING, "1")
}

/// Lets a device have addresses of IPv6 where others may not.
pub(crate) fn allow_v6(device: &str) -> Result<(), KernelError> {
    set_if_there(&format!("ipv6/conf/{device}/disable_ipv6"), "0")
}

/// Whether this host has IPv6 at all.
pub fn has_v6() -> bool {
    fs::exists(format!("{DIR}/ipv6")).unwrap_or(true)
}

/// Lets a device carry connections that this host began at 127.0.0.1: to its published ports.
pub(crate) fn let_loopback_out(device: &str) -> Result<(), KernelError> {
    set(&format!("ipv4/conf/{device}/route_localnet"), "1")
}

/// Whether frames of all bridges pass the packet filter for IPv4.
pub(crate) fn filters_bridges() -> bool {
    let setting = fs::read_to_string(format!("{DIR}/bridge/bridge-nf-call-iptables"));
    setting.is_ok_and(|setting| setting.trim() == "1")
}
