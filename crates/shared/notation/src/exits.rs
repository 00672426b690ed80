//! The options of a container through which its output could bypass its stack's gate. Such an *open exit* makes writers wait for
//! the standbys. The leader and each host judge their own descriptions of a container with these rules.

/// The capabilities that may be added by name. Any other may reach the host or bypass netfilter. `NET_RAW` is a default, but
/// whoever names it may need packet sockets.
const HARMLESS: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID IPC_LOCK IPC_OWNER KILL LEASE MKNOD NET_BIND_SERVICE \
    NET_BROADCAST SETFCAP SETGID SETPCAP SETUID SYS_CHROOT SYS_NICE SYS_PTRACE SYS_RESOURCE";

/// An open exit. Its text follows "has".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    /// One of the host's namespaces, or of another container's.
    Namespace(&'static str),
    /// A bound path. Even a read-only directory may have a socket.
    Bind(String),
    /// A device, or a rule that allows one.
    Device,
    /// Privileged mode.
    Privileges,
    /// An added capability.
    Capability(String),
    /// A seccomp profile other than the default.
    Seccomp,
    /// A volume whose writes no standby gets.
    Volume(String),
}

impl Exit {
    /// The first of these added capabilities that is an exit.
    pub fn of_capabilities(added: &[String]) -> Option<Exit> {
        let names = added.iter().map(|it| it.to_ascii_uppercase());
        let mut names = names.map(|it| it.trim_start_matches("CAP_").to_owned());
        let open = names.find(|name| !HARMLESS.split_whitespace().any(|it| it == name));
        open.map(Exit::Capability)
    }
}

impl std::fmt::Display for Exit {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Exit::Namespace(kind) => write!(out, "a shared {kind} namespace"),
            Exit::Bind(path) => write!(out, "a bind of {path}"),
            Exit::Device => write!(out, "a device of its host"),
            Exit::Privileges => write!(out, "privileges"),
            Exit::Capability(name) => write!(out, "the capability {name}"),
            Exit::Seccomp => write!(out, "another seccomp profile"),
            Exit::Volume(name) if name.is_empty() => write!(out, "an anonymous volume"),
            Exit::Volume(name) => write!(out, "the volume {name}, whose writes no standby gets"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capability_is_an_exit_unless_it_is_known_to_be_harmless() {
        let of = |name: &str| Exit::of_capabilities(&["cap_chown".into(), name.into()]);
        assert_eq!([of("SYS_NICE"), of("ipc_lock")], [None, None]);
        for name in [
            "NET_RAW",
            "CAP_NET_ADMIN",
            "sys_admin",
            "ALL",
            "BPF",
            "OF_A_LATER_KERNEL",
        ] {
            assert!(of(name).is_some(), "{name}");
        }
    }
}
