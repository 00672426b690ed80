//! The profile for a network server with threads that has already opened its files and listening sockets.

use super::profile::NAMESPACE_FLAGS;
use super::rules::{self, Abis, Alternative, Comparison, Condition, Rules};
use super::{Filter, SPEC_ALLOW};

const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
const EPERM: u32 = libc::SECCOMP_RET_ERRNO | libc::EPERM as u32;
const ENOSYS: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32;

/// Allowed with any arguments. It lists the names of all architectures. `tkill` is how musl aborts.
const ALLOWED: &str = "\
    accept accept4 bind brk clock_getres clock_gettime clock_nanosleep close connect dup dup2 dup3 epoll_create1 \
    epoll_ctl epoll_pwait epoll_pwait2 epoll_wait eventfd2 exit exit_group fcntl fdatasync fstat fsync ftruncate \
    futex getcpu getegid geteuid getgid getpeername getpid getppid getrandom getrlimit getrusage getsockname \
    getsockopt gettid gettimeofday getuid lseek madvise membarrier mremap munmap nanosleep newfstatat pipe2 poll \
    ppoll pread64 preadv pwrite64 pwritev read readv recvfrom recvmmsg recvmsg restart_syscall rseq rt_sigaction \
    rt_sigprocmask rt_sigreturn rt_sigtimedwait sched_getaffinity sched_yield sendmmsg sendmsg sendto \
    set_robust_list set_tid_address setrlimit setsockopt shutdown sigaltstack statx time timerfd_create \
    timerfd_settime tkill write writev \
";

/// The bits of a socket's type that are not flags.
const SOCKET_TYPE: i32 = 0xf;
/// All bits of an `int`.
const WHOLE: i32 = -1;

/// The filter for the process with this ID. Every other call returns an error.
pub(crate) fn compile(pid: i32) -> Filter {
    let native = Abis {
        compat: false,
        x32: false,
    };
    let mut rules = Rules::new(EPERM, native);
    for name in ALLOWED.split_whitespace() {
        rules.add(name, &[Alternative::always(ALLOW)]);
    }
    // clone3's flags are behind a pointer. ENOSYS makes C libraries use clone, whose flags the filter can see.
    rules.add("clone3", &[Alternative::always(ENOSYS)]);
    // Each condition is the number of an argument, a mask, and the value of those bits.
    let mut allow = |name: &str, conditions: &[(u32, i32, i32)]| {
        let conditions = conditions.iter().map(|(argument, mask, value)| Condition {
            argument: *argument,
            comparison: Comparison::Masked(mask.cast_unsigned().into()),
            value: value.cast_unsigned().into(),
        });
        let alternative = Alternative {
            conditions: conditions.collect(),
            action: ALLOW,
        };
        rules.add(name, &[alternative]);
    };
    let flags = libc::CLONE_THREAD | NAMESPACE_FLAGS.cast_signed();
    allow("clone", &[(0, flags, libc::CLONE_THREAD)]);
    let stream = (1, SOCKET_TYPE, libc::SOCK_STREAM);
    for family in [libc::AF_INET, libc::AF_INET6] {
        for protocol in [0, libc::IPPROTO_TCP] {
            allow(
                "socket",
                &[(0, WHOLE, family), stream, (2, WHOLE, protocol)],
            );
        }
    }
    // A datagram socket could send to the host's abstract addresses, even as part of a pair.
    for kind in [libc::SOCK_STREAM, libc::SOCK_SEQPACKET] {
        allow(
            "socketpair",
            &[(0, WHOLE, libc::AF_UNIX), (1, SOCKET_TYPE, kind)],
        );
    }
    for name in ["mmap", "mprotect"] {
        allow(name, &[(2, libc::PROT_EXEC, 0)]);
    }
    for request in [libc::FIONBIO, libc::FIONREAD, libc::FIOCLEX] {
        allow("ioctl", &[(1, WHOLE, request as i32)]);
    }
    for option in [libc::PR_SET_NAME, libc::PR_GET_NAME] {
        allow("prctl", &[(0, WHOLE, option)]);
    }
    allow("prlimit64", &[(0, WHOLE, 0)]);
    for name in ["kill", "tgkill"] {
        allow(name, &[(0, WHOLE, pid)]);
    }
    Filter {
        program: rules::compile(&rules).expect("the profile is known and fits"),
        flags: SPEC_ALLOW,
    }
}

#[cfg(test)]
mod tests {
    use super::super::interpreter::run;
    use super::super::names::{COMPAT, NATIVE};
    use super::*;

    #[test]
    fn only_what_a_server_needs_is_allowed() {
        let program = compile(7).program;
        let check = |name: &str, arguments: &[i32]| {
            let arguments = Vec::from_iter(arguments.iter().map(|a| *a as u64));
            let number = NATIVE.numbers().near(name).expect(name);
            run(&program, NATIVE.arch, number, &arguments)
        };
        let denied = "execve execveat ptrace mount unshare setns chroot openat listen bpf setuid io_uring_setup";
        for name in denied.split(' ') {
            assert_eq!(check(name, &[]), EPERM, "{name}");
        }
        let thread = libc::CLONE_VM | libc::CLONE_THREAD;
        let stream = libc::SOCK_STREAM | libc::SOCK_CLOEXEC;
        let cases: &[(&str, &[i32], u32)] = &[
            ("clone", &[thread], ALLOW),
            ("clone", &[thread | libc::CLONE_NEWNET], EPERM),
            ("clone", &[libc::SIGCHLD], EPERM),
            ("clone3", &[], ENOSYS),
            ("socket", &[libc::AF_INET6, stream, 0], ALLOW),
            (
                "socket",
                &[libc::AF_INET, stream, libc::IPPROTO_SCTP],
                EPERM,
            ),
            ("socket", &[libc::AF_INET, libc::SOCK_RAW, 0], EPERM),
            ("socket", &[libc::AF_UNIX, stream, 0], EPERM),
            ("socketpair", &[libc::AF_UNIX, libc::SOCK_DGRAM], EPERM),
            ("mprotect", &[0, 0, libc::PROT_EXEC], EPERM),
            ("prctl", &[libc::PR_SET_DUMPABLE], EPERM),
            ("tgkill", &[7], ALLOW),
            ("kill", &[8], EPERM),
        ];
        for (name, arguments, expected) in cases {
            assert_eq!(check(name, arguments), *expected, "{name} {arguments:?}");
        }
        assert_eq!(run(&program, COMPAT.arch, 3, &[]), ENOSYS);
    }
}
