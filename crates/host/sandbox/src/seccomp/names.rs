//! System call numbers by name, for each ABI of the supported architectures.

use std::collections::HashMap;

use super::syscall_tables;

/// The system calls of one ABI.
pub(super) struct Table {
    /// The `AUDIT_ARCH_*` value that identifies the ABI to a filter.
    pub(super) arch: u32,
    /// The names of the calls numbered from 0.
    first: &'static str,
    /// A separate range of calls: its first number and its names.
    far: (u32, &'static str),
    /// The calls that old programs also reach through a multiplexer.
    multiplexed: &'static [(&'static str, Multiplexed)],
}

/// A call made through a multiplexer, whose first argument selects the call.
#[derive(Clone, Copy)]
pub(super) struct Multiplexed {
    pub(super) multiplexer: &'static str,
    /// The value of the first argument, in the bits that the kernel checks.
    pub(super) value: u64,
    pub(super) mask: u64,
}

/// The native ABI.
#[cfg(target_arch = "x86_64")]
pub(super) const NATIVE: Table = Table {
    arch: 0xc000_003e,
    first: syscall_tables::X86_64,
    far: (512, syscall_tables::X32),
    multiplexed: &[],
};
/// The native ABI.
#[cfg(target_arch = "aarch64")]
pub(super) const NATIVE: Table = Table {
    arch: 0xc000_00b7,
    first: syscall_tables::AARCH64,
    far: (0, ""),
    multiplexed: &[],
};

/// The 32-bit ABI of the same CPUs.
#[cfg(target_arch = "x86_64")]
pub(super) const COMPAT: Table = Table {
    arch: 0x4000_0003,
    first: syscall_tables::I386,
    far: (0, ""),
    multiplexed: MULTIPLEXED,
};
/// The 32-bit ABI of the same CPUs.
#[cfg(target_arch = "aarch64")]
pub(super) const COMPAT: Table = Table {
    arch: 0x4000_0028,
    first: syscall_tables::ARM,
    far: (0x000f_0001, syscall_tables::ARM_OWN),
    multiplexed: &[],
};

/// The number from which all architectures use the same numbering.
pub(super) const COMMON_FIRST: u32 = 424;

#[cfg(target_arch = "x86_64")]
const fn socketcall(value: u64) -> Multiplexed {
    Multiplexed {
        multiplexer: "socketcall",
        value,
        mask: 0xffff_ffff,
    }
}

/// The upper half of the first argument is a version.
#[cfg(target_arch = "x86_64")]
const fn ipc(value: u64) -> Multiplexed {
    Multiplexed {
        multiplexer: "ipc",
        value,
        mask: 0xffff,
    }
}

#[cfg(target_arch = "x86_64")]
const MULTIPLEXED: &[(&str, Multiplexed)] = &[
    ("socket", socketcall(1)),
    ("bind", socketcall(2)),
    ("connect", socketcall(3)),
    ("listen", socketcall(4)),
    ("accept", socketcall(5)),
    ("getsockname", socketcall(6)),
    ("getpeername", socketcall(7)),
    ("socketpair", socketcall(8)),
    ("send", socketcall(9)),
    ("recv", socketcall(10)),
    ("sendto", socketcall(11)),
    ("recvfrom", socketcall(12)),
    ("shutdown", socketcall(13)),
    ("setsockopt", socketcall(14)),
    ("getsockopt", socketcall(15)),
    ("sendmsg", socketcall(16)),
    ("recvmsg", socketcall(17)),
    ("accept4", socketcall(18)),
    ("recvmmsg", socketcall(19)),
    ("sendmmsg", socketcall(20)),
    ("semop", ipc(1)),
    ("semget", ipc(2)),
    ("semctl", ipc(3)),
    ("semtimedop", ipc(4)),
    ("msgsnd", ipc(11)),
    ("msgrcv", ipc(12)),
    ("msgget", ipc(13)),
    ("msgctl", ipc(14)),
    ("shmat", ipc(21)),
    ("shmdt", ipc(22)),
    ("shmget", ipc(23)),
    ("shmctl", ipc(24)),
];

/// Numbers by name.
pub(super) struct Numbers {
    near: HashMap<&'static str, u32>,
    far: HashMap<&'static str, u32>,
}

impl Table {
    pub(super) fn numbers(&self) -> Numbers {
        let count = |text: &'static str, first| {
            let all = text.split_whitespace().zip(first..);
            all.filter(|(name, _)| *name != "-")
        };
        let (far, names) = self.far;
        Numbers {
            near: count(self.first, 0)
                .chain(count(syscall_tables::COMMON, COMMON_FIRST))
                .collect(),
            far: count(names, far).collect(),
        }
    }

    pub(super) fn multiplexed(&self, name: &str) -> Option<Multiplexed> {
        let found = self.multiplexed.iter().find(|(known, _)| *known == name);
        found.map(|(_, multiplexed)| *multiplexed)
    }
}

impl Numbers {
    /// Looks up a call in the sequentially numbered range, where a higher number means a newer call.
    pub(super) fn near(&self, name: &str) -> Option<u32> {
        self.near.get(name).copied()
    }

    pub(super) fn all(&self, name: &str) -> impl Iterator<Item = u32> {
        let far = self.far.get(name).copied();
        self.near(name).into_iter().chain(far)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_the_kernels() {
        let numbers = NATIVE.numbers();
        let native = [
            ("read", libc::SYS_read),
            ("openat", libc::SYS_openat),
            ("newfstatat", libc::SYS_newfstatat),
            ("clone", libc::SYS_clone),
            ("personality", libc::SYS_personality),
            ("renameat2", libc::SYS_renameat2),
            ("pkey_free", libc::SYS_pkey_free),
            ("statx", libc::SYS_statx),
            ("pidfd_send_signal", libc::SYS_pidfd_send_signal),
            ("clone3", libc::SYS_clone3),
            ("futex_waitv", libc::SYS_futex_waitv),
        ];
        for (name, expected) in native {
            let found = numbers.near(name).map(libc::c_long::from);
            assert_eq!(found, Some(expected), "{name}");
        }
        assert_eq!(numbers.near("removexattrat"), Some(466));
        assert_eq!(numbers.near("file_setattr"), Some(469));
        assert_eq!(numbers.near("-"), None);
        assert_eq!(numbers.near("read "), None);
    }

    /// Checks the last call before the common range and one ABI-specific call, which detects a missing or extra name.
    #[test]
    fn tables_are_complete() {
        let last = |table: &Table| table.first.split_whitespace().count();
        assert_eq!(last(&COMPAT), 424);
        let numbers = COMPAT.numbers();
        assert_eq!(numbers.near("sched_rr_get_interval_time64"), Some(423));
        assert_eq!(numbers.near("read"), Some(3));
        assert_eq!(numbers.near("execve"), Some(11));
        #[cfg(target_arch = "x86_64")]
        {
            assert_eq!(numbers.near("socketcall"), Some(102));
            assert_eq!(numbers.near("socket"), Some(359));
            assert_eq!(numbers.near("rseq"), Some(386));
            let native: Vec<u32> = NATIVE.numbers().all("pwritev2").collect();
            assert_eq!(native, [328, 547]);
        }
        #[cfg(target_arch = "aarch64")]
        {
            assert_eq!(numbers.near("socket"), Some(281));
            let own: Vec<u32> = numbers.all("set_tls").collect();
            assert_eq!(own, [0xf0005]);
        }
    }
}
