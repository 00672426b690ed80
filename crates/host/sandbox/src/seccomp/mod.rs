//! The seccomp filter: Docker's default profile, or one in Docker's JSON format, compiled to classic BPF for every ABI
//! that the CPU supports. The 64-bit and 32-bit ABIs have different system call numbers.

mod bpf;
mod custom;
mod default;
#[cfg(test)]
mod interpreter;
mod names;
mod profile;
mod rules;
pub(crate) mod server;
mod syscall_tables;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};
use std::rc::Rc;

use libc::sock_filter;

use crate::container::capabilities::CapabilitySet;

pub(crate) use custom::compile as compile_profile;
pub use custom::profile_text;
pub(crate) use default::is_packet_socket;

/// `SECCOMP_FILTER_FLAG_SPEC_ALLOW`: the filter alone does not enable speculative store bypass mitigation. This is
/// runc's default.
const SPEC_ALLOW: libc::c_ulong = 1 << 2;

/// A compiled filter.
pub(crate) struct Filter {
    program: Vec<sock_filter>,
    /// `SECCOMP_FILTER_FLAG_*`.
    flags: libc::c_ulong,
}

/// Docker's default profile, compiled once for each combination of the capabilities that it depends on.
#[derive(Default)]
pub(crate) struct DefaultFilters(RefCell<BTreeMap<Vec<bool>, Rc<Filter>>>);

impl DefaultFilters {
    /// The filter for a container with these capabilities.
    pub(crate) fn get(&self, capabilities: CapabilitySet) -> Rc<Filter> {
        let held = profile::BY_CAPABILITY.iter();
        let held = held.map(|(capability, _)| capabilities.contains(*capability));
        let mut filters = self.0.borrow_mut();
        let filter = filters.entry(held.collect()).or_insert_with(|| {
            Rc::new(Filter {
                program: default::compile(capabilities),
                flags: SPEC_ALLOW,
            })
        });
        Rc::clone(filter)
    }
}

/// The further filter of a container behind a gate.
pub(crate) fn gate_filter() -> Filter {
    Filter {
        program: default::without_packet_sockets(),
        flags: SPEC_ALLOW,
    }
}

/// Installs a filter for this thread and all its children. Needs CAP_SYS_ADMIN or no_new_privs.
pub(crate) fn install(filter: &Filter) -> io::Result<()> {
    match set(&filter.program, filter.flags) {
        // A profile may name flags that the kernel lacks.
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => set(&filter.program, 0),
        result => result,
    }
    .map(drop)
}

/// As [`install`], and returns the descriptor that gets the filter's notifications.
pub(crate) fn install_with_listener(filter: &Filter) -> io::Result<OwnedFd> {
    let flags = filter.flags | libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
    let listener = set(&filter.program, flags)?;
    // SAFETY: with that flag, the result is a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(listener) })
}

fn set(program: &[sock_filter], flags: libc::c_ulong) -> io::Result<i32> {
    let filter = libc::sock_fprog {
        len: u16::try_from(program.len()).map_err(io::Error::other)?,
        filter: program.as_ptr().cast_mut(),
    };
    let operation = libc::SECCOMP_SET_MODE_FILTER;
    // SAFETY: `filter` points at a program that outlives the call; the kernel only reads it.
    let result = unsafe { libc::syscall(libc::SYS_seccomp, operation, flags, &raw const filter) };
    crate::sys::check(result).map(|it| it as i32)
}
