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
use std::rc::Rc;

use libc::sock_filter;

use crate::container::capabilities::CapabilitySet;

pub(crate) use custom::compile as compile_profile;
pub use custom::profile_text;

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
    let program = &filter.program;
    let wanted = filter.flags;
    let filter = libc::sock_fprog {
        len: u16::try_from(program.len()).map_err(io::Error::other)?,
        filter: program.as_ptr().cast_mut(),
    };
    // Kernels before 4.17 do not support the flags.
    for flags in [wanted, 0] {
        // SAFETY: `filter` points at a program that outlives the call; the kernel only reads it.
        let result = unsafe {
            libc::syscall(
                libc::SYS_seccomp,
                libc::SECCOMP_SET_MODE_FILTER,
                flags,
                &raw const filter,
            )
        };
        if result == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        if flags == 0 || error.raw_os_error() != Some(libc::EINVAL) {
            return Err(error);
        }
    }
    unreachable!("the second pass returns")
}
