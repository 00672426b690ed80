//! Docker's default profile for a container's capabilities.

use libc::sock_filter;

use super::profile;
use super::rules::{self, Abis, Alternative, Comparison, Condition, Rules};
use crate::container::capabilities::{Capability, CapabilitySet};

const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
const EPERM: u32 = libc::SECCOMP_RET_ERRNO | libc::EPERM as u32;
const ENOSYS: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32;

/// The filter for a container with these capabilities.
pub(super) fn compile(capabilities: CapabilitySet) -> Vec<sock_filter> {
    let every = Abis {
        compat: true,
        x32: true,
    };
    let mut rules = Rules::new(EPERM, every);
    let always = [Alternative::always(ALLOW)];
    let unconditional = [profile::ALLOWED, profile::ALLOWED_NATIVE].into_iter();
    let held = profile::BY_CAPABILITY.iter();
    let held = held.filter(|(capability, _)| capabilities.contains(*capability));
    for name in unconditional
        .chain(held.map(|(_, names)| *names))
        .flat_map(str::split_whitespace)
    {
        rules.add(name, &always);
    }
    let personalities = profile::PERSONALITIES.iter();
    let personalities: Vec<_> = personalities.map(|id| first_is(*id, ALLOW)).collect();
    rules.add("personality", &personalities);
    let refused = profile::REFUSED_FAMILIES.iter();
    let mut families: Vec<_> = refused.map(|id| first_is(*id, EPERM)).collect();
    families.push(first(0, 0, ALLOW));
    rules.add("socket", &families);
    if !capabilities.contains(Capability::SysAdmin) {
        rules.add("clone", &[first(profile::NAMESPACE_FLAGS, 0, ALLOW)]);
        // clone3's flags are behind a pointer. ENOSYS makes C libraries use clone, whose flags the filter can see.
        rules.add("clone3", &[Alternative::always(ENOSYS)]);
    }
    rules::compile(&rules).expect("the profile is known and fits")
}

/// The families whose packets bypass netfilter.
const PACKET_FAMILIES: [u32; 2] = [libc::AF_PACKET as u32, libc::AF_XDP as u32];
/// The old way to get a packet socket, as a type of `AF_INET`.
const SOCK_PACKET: u32 = 10;
const TYPE_MASK: u32 = 0xf;

/// Whether [`without_packet_sockets`] refuses these arguments of `socket`.
pub(crate) fn is_packet_socket(family: u32, kind: u32) -> bool {
    PACKET_FAMILIES.contains(&family)
        || (family == libc::AF_INET as u32 && kind & TYPE_MASK == SOCK_PACKET)
}

/// A further filter for a container behind a gate. It leaves the sockets of `socketcall` to its listener.
pub(super) fn without_packet_sockets() -> Vec<sock_filter> {
    const SYS_SOCKET: u32 = 1;
    let every = Abis {
        compat: true,
        x32: true,
    };
    let mut rules = Rules::new(ALLOW, every);
    let asks = first_is(SYS_SOCKET, libc::SECCOMP_RET_USER_NOTIF);
    rules.add("socketcall", &[asks]);
    let mut by_type = first_is(libc::AF_INET as u32, EPERM);
    by_type.conditions.push(Condition {
        argument: 1,
        comparison: Comparison::Masked(TYPE_MASK.into()),
        value: SOCK_PACKET.into(),
    });
    rules.add("socket", &PACKET_FAMILIES.map(|it| first_is(it, EPERM)));
    rules.add("socket", &[by_type]);
    rules::compile(&rules).expect("the profile is known and fits")
}

/// Matches if the first argument has this value. Only 32 bits count, because these calls take an `int`.
fn first_is(value: u32, action: u32) -> Alternative {
    first(u32::MAX, value, action)
}

fn first(mask: u32, value: u32, action: u32) -> Alternative {
    Alternative {
        conditions: vec![Condition {
            argument: 0,
            comparison: Comparison::Masked(mask.into()),
            value: value.into(),
        }],
        action,
    }
}

#[cfg(test)]
mod tests {
    use super::super::interpreter::run;
    use super::super::names::{COMPAT, NATIVE, Table};
    use super::*;
    use crate::container::capabilities::DEFAULT;

    fn check(capabilities: CapabilitySet, call: libc::c_long, arg0: u64) -> u32 {
        run(&compile(capabilities), NATIVE.arch, call as u32, &[arg0])
    }

    fn with(capability: Capability) -> CapabilitySet {
        CapabilitySet(DEFAULT.0 | CapabilitySet::of(&[capability]).0)
    }

    #[test]
    fn every_abi_has_its_own_numbers() {
        let program = compile(DEFAULT);
        assert!(program.len() < 300, "{} instructions", program.len());
        let check = |table: &Table, bit: u32, name: &str, arg0: u64| {
            let number = table.numbers().near(name).expect("a known call");
            run(&program, table.arch, number | bit, &[arg0])
        };
        for (table, bit) in [(&NATIVE, 0), (&NATIVE, 0x4000_0000), (&COMPAT, 0)] {
            for name in ["read", "openat", "futex", "exit_group", "execve"] {
                assert_eq!(check(table, bit, name, 0), ALLOW, "{name}");
            }
            for name in ["mount", "init_module", "keyctl", "io_uring_setup", "swapon"] {
                assert_eq!(check(table, bit, name, 0), EPERM, "{name}");
            }
            assert_eq!(check(table, bit, "clone3", 0), ENOSYS);
            let newuser = libc::CLONE_NEWUSER as u64;
            assert_eq!(check(table, bit, "clone", newuser), EPERM);
            assert_eq!(check(table, bit, "clone", 0), ALLOW);
            assert_eq!(check(table, bit, "socket", libc::AF_ALG as u64), EPERM);
            assert_eq!(check(table, bit, "socket", libc::AF_INET as u64), ALLOW);
            assert_eq!(check(table, bit, "personality", 8), ALLOW);
            assert_eq!(check(table, bit, "personality", 0x4_0000), EPERM);
            // Newer than the profile.
            assert_eq!(run(&program, table.arch, 467 | bit, &[]), ENOSYS);
            assert_eq!(run(&program, table.arch, 900 | bit, &[]), ENOSYS);
        }
        assert_eq!(run(&program, NATIVE.arch, u32::MAX, &[]), ENOSYS);
        assert_eq!(run(&program, 0, libc::SYS_read as u32, &[]), ENOSYS);
    }

    #[test]
    fn a_filter_is_reused_only_for_capabilities_that_compile_to_it() {
        let filters = super::super::DefaultFilters::default();
        let plain = |program: &[sock_filter]| {
            Vec::from_iter(program.iter().map(|it| (it.code, it.jt, it.jf, it.k)))
        };
        let usual = filters.get(DEFAULT);
        for bit in 0..64 {
            let capabilities = CapabilitySet(DEFAULT.0 ^ (1 << bit));
            let filter = filters.get(capabilities);
            assert_eq!(plain(&filter.program), plain(&compile(capabilities)));
        }
        assert!(std::rc::Rc::ptr_eq(&usual, &filters.get(DEFAULT)));
    }

    #[test]
    fn calls_that_depend_on_their_arguments() {
        let newuser = libc::CLONE_NEWUSER as u64;
        let thread = (libc::CLONE_VM | libc::CLONE_THREAD) as u64;
        assert_eq!(check(DEFAULT, libc::SYS_clone, thread), ALLOW);
        assert_eq!(check(DEFAULT, libc::SYS_clone, newuser | thread), EPERM);
        assert_eq!(check(DEFAULT, libc::SYS_clone3, 0), ENOSYS);
        assert_eq!(
            check(with(Capability::SysAdmin), libc::SYS_clone, newuser),
            ALLOW
        );
        assert_eq!(
            check(with(Capability::SysAdmin), libc::SYS_clone3, 0),
            ALLOW
        );
        assert_eq!(check(DEFAULT, libc::SYS_personality, 0xffff_ffff), ALLOW);
        assert_eq!(check(DEFAULT, libc::SYS_personality, 0x2_0008), ALLOW);
        assert_eq!(check(DEFAULT, libc::SYS_personality, 0x4_0000), EPERM);
        assert_eq!(
            check(DEFAULT, libc::SYS_socket, libc::AF_INET6 as u64),
            ALLOW
        );
        assert_eq!(
            check(DEFAULT, libc::SYS_socket, libc::AF_VSOCK as u64),
            EPERM
        );
        assert_eq!(check(DEFAULT, libc::SYS_socket, libc::AF_ALG as u64), EPERM);
    }

    #[test]
    fn a_member_of_a_gate_gets_raw_sockets_but_no_packet_sockets() {
        let program = without_packet_sockets();
        let call = |number, arguments: [i32; 2]| {
            run(
                &program,
                NATIVE.arch,
                number as u32,
                &arguments.map(|it| it as u64),
            )
        };
        for (arguments, action) in [
            ([libc::AF_PACKET, libc::SOCK_RAW], EPERM),
            ([libc::AF_XDP, libc::SOCK_RAW], EPERM),
            ([libc::AF_INET, 10 | libc::SOCK_CLOEXEC], EPERM),
            ([libc::AF_INET, libc::SOCK_RAW], ALLOW),
            ([libc::AF_UNIX, libc::SOCK_STREAM], ALLOW),
        ] {
            assert_eq!(call(libc::SYS_socket, arguments), action, "{arguments:?}");
            let [family, kind] = arguments.map(i32::cast_unsigned);
            assert_eq!(is_packet_socket(family, kind), action == EPERM);
        }
        assert_eq!(call(libc::SYS_fchmodat2, [0; 2]), ALLOW);
    }

    #[test]
    fn groups_of_calls_come_with_their_capability() {
        assert_eq!(check(DEFAULT, libc::SYS_mount, 0), EPERM);
        assert_eq!(check(with(Capability::SysAdmin), libc::SYS_mount, 0), ALLOW);
        assert_eq!(check(DEFAULT, libc::SYS_chroot, 0), ALLOW);
        assert_eq!(check(CapabilitySet(0), libc::SYS_chroot, 0), EPERM);
        assert_eq!(check(DEFAULT, libc::SYS_init_module, 0), EPERM);
        assert_eq!(
            check(with(Capability::SysModule), libc::SYS_init_module, 0),
            ALLOW
        );
        assert_eq!(check(DEFAULT, libc::SYS_keyctl, 0), EPERM);
        assert_eq!(check(DEFAULT, libc::SYS_io_uring_setup, 0), EPERM);
    }
}
