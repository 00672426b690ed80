//! The supervisor's part of starting a container or an exec process. All of it is fast.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::net::{AddressFamily, SocketFlags, SocketType};
use rustix::pipe::PipeFlags;
use rustix::process::{Pid, PidfdFlags};

use crate::cgroup::{self, Group};
use crate::container::capabilities::CapabilitySet;
use crate::container::{self, ChildStreams, ContainerPlan, FilterChoice, Host, exec};
use crate::spec::{ContainerSpec, ExecSpec, Network, Rootfs};
use crate::sys::{self, Cloned};

/// The maximum ID length. Docker's IDs have 64 digits, and IDs must be usable as file and cgroup names.
const MAX_ID: usize = 128;

/// Starts processes.
pub(super) struct Launcher {
    pub(super) host: Host,
    /// The BPF program that restricts devices if v1 does not.
    device_program: Option<OwnedFd>,
    /// The supervisor's own capabilities.
    available: CapabilitySet,
}

/// A cloned container that is setting itself up.
pub(super) struct Launched {
    pub(super) pid: i32,
    pub(super) start_time: u64,
    pub(super) ends: StreamEnds,
    pub(super) report: OwnedFd,
}

/// The supervisor's ends of a process's streams. All are non-blocking.
#[derive(Default)]
pub(super) struct StreamEnds {
    pub(super) stdin: Option<OwnedFd>,
    pub(super) stdout: Option<OwnedFd>,
    pub(super) stderr: Option<OwnedFd>,
    /// The socket on which the terminal's master arrives.
    pub(super) console: Option<OwnedFd>,
}

/// A cloned exec.
pub(super) struct LaunchedExec {
    /// The PID of the helper, which enters the container and creates the exec process there.
    pub(super) helper: i32,
    pub(super) ends: StreamEnds,
    pub(super) report: OwnedFd,
}

impl Launcher {
    pub(super) fn new(
        host: Host,
        device_program: Option<OwnedFd>,
        available: CapabilitySet,
    ) -> Launcher {
        Launcher {
            host,
            device_program,
            available,
        }
    }

    /// Validates the spec and derives the settings for its processes. The error is a message for the user.
    pub(super) fn check(&self, spec: Box<ContainerSpec>) -> Result<ContainerPlan, String> {
        check_id(&spec.id)?;
        let Rootfs::Overlay {
            lower,
            upper,
            work,
            merged,
        } = &spec.rootfs;
        for path in lower.iter().chain([upper, work, merged]) {
            check_absolute(path)?;
        }
        check_absolute(spec.log.path())?;
        let group = Group::new(&spec.cgroup_parent, &spec.id)?;
        let (capabilities, filter) = container::validate(&spec, self.available)?;
        self.host.users.provide(&spec)?;
        if matches!(filter, FilterChoice::Default) {
            // Compiled before the clone, so that this container's execs and later containers find it.
            self.host.default_filters.get(capabilities);
        }
        Ok(ContainerPlan {
            spec,
            group,
            capabilities,
            filter,
            root: None,
            gate: None,
        })
    }

    /// Clones the container's first process. A failure leaves nothing behind.
    pub(super) fn launch(&self, plan: &ContainerPlan) -> Result<Launched, String> {
        let layout = &self.host.layout;
        // If additional devices were requested, the container's first process restricts its cgroup itself.
        let usual = plan.spec.has_usual_devices();
        let device_program = self.device_program.as_ref().filter(|_| usual);
        let directory = cgroup::prepare(layout, &plan.group, device_program)
            .map_err(|error| error.to_string())?;
        let launched = self.clone(plan, directory.as_ref());
        launched.map_err(|error| {
            // If the removal fails, the next container with this ID replaces the cgroup.
            let _ = plan.group.remove(layout);
            format!("cannot create the container's process: {error}")
        })
    }

    fn clone(&self, plan: &ContainerPlan, directory: Option<&OwnedFd>) -> io::Result<Launched> {
        let (report, child_report) = pipe()?;
        let (ends, mut streams) = streams(plan, plan.spec.tty, plan.spec.open_stdin, child_report)?;
        let network = match (&plan.spec.network, &ends.console) {
            (Network::Host | Network::Joined(_), _) => None,
            (Network::Loopback, Some(console)) => Some(console.try_clone()?),
            (Network::Loopback, None) => {
                let (ours, theirs) = sockets()?;
                streams.extra = Some(theirs);
                Some(ours)
            }
        };
        // SAFETY: startup checked that there is one thread, and nothing here starts another.
        match unsafe { container::namespaces::clone(&plan.spec, directory.map(AsFd::as_fd)) }? {
            Cloned::Child => container::run(&self.host, plan, &streams),
            Cloned::Parent(pid) => {
                if let Some(socket) = network {
                    container::network::provide(socket.as_fd());
                }
                Ok(Launched {
                    pid,
                    // It is our child and has not been reaped, so it is in /proc even if it has exited.
                    start_time: sys::start_time(pid).unwrap_or_default(),
                    ends,
                    report,
                })
            }
        }
    }

    /// Clones a process that joins the container whose first process is `first`, our child. One `without_session` gets a
    /// reaper, and its standard output and error are one pipe, which keeps their order.
    pub(super) fn join(
        &self,
        plan: &ContainerPlan,
        first: i32,
        exec: &ExecSpec,
        without_session: bool,
    ) -> io::Result<LaunchedExec> {
        let (report, child_report) = pipe()?;
        let directory = match plan.group.v2_path_of(&self.host.layout, first)? {
            Some(path) => Some(OwnedFd::from(File::open(path)?)),
            None => None,
        };
        let first = Pid::from_raw(first).ok_or(io::ErrorKind::NotFound)?;
        let first = rustix::process::pidfd_open(first, PidfdFlags::empty())?;
        let (mut ends, mut streams) = streams(plan, exec.tty, exec.open_stdin, child_report)?;
        if let Some(console) = streams.extra.replace(first) {
            streams.stdin = console;
        }
        if without_session {
            (ends.stderr, streams.stderr) = (None, streams.stdout.try_clone()?);
        }
        // SAFETY: startup checked that there is one thread, and nothing here starts another.
        match unsafe { sys::clone3(0, directory.as_ref().map(AsFd::as_fd)) }? {
            Cloned::Child => exec::run(&self.host, plan, exec, without_session, &streams),
            Cloned::Parent(helper) => Ok(LaunchedExec {
                helper,
                ends,
                report,
            }),
        }
    }
}

/// Creates both ends of a process's streams.
fn streams(
    plan: &ContainerPlan,
    tty: bool,
    open_stdin: bool,
    report: OwnedFd,
) -> io::Result<(StreamEnds, ChildStreams)> {
    let gate = plan.gate.as_ref().map(OwnedFd::try_clone).transpose()?;
    // A pipe at EOF stands in for the container's /dev/null. A holder of the host's could change its mode and owner.
    let null = || rustix::pipe::pipe_with(PipeFlags::CLOEXEC).map(|(reader, _)| reader);
    if tty {
        let (ours, theirs) = sockets()?;
        let ends = StreamEnds {
            console: Some(ours),
            ..StreamEnds::default()
        };
        // Placeholders until the terminal exists.
        let streams = ChildStreams {
            stdin: null()?,
            stdout: null()?,
            stderr: null()?,
            report,
            extra: Some(theirs),
            gate,
        };
        return Ok((ends, streams));
    }
    let (child_stdin, stdin) = match open_stdin {
        true => rustix::pipe::pipe_with(PipeFlags::CLOEXEC).map(|(r, w)| (r, Some(w)))?,
        false => (null()?, None),
    };
    if let Some(stdin) = &stdin {
        rustix::io::ioctl_fionbio(stdin, true)?;
    }
    let (stdout, child_stdout) = pipe()?;
    let (stderr, child_stderr) = pipe()?;
    let ends = StreamEnds {
        stdin,
        stdout: Some(stdout),
        stderr: Some(stderr),
        console: None,
    };
    let streams = ChildStreams {
        stdin: child_stdin,
        stdout: child_stdout,
        stderr: child_stderr,
        report,
        extra: None,
        gate,
    };
    Ok((ends, streams))
}

fn check_id(id: &str) -> Result<(), String> {
    let plain = id.starts_with(|c: char| c.is_ascii_alphanumeric())
        && id.len() <= MAX_ID
        && id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
    if !plain {
        return Err(format!("invalid container id: \"{id}\""));
    }
    Ok(())
}

fn check_absolute(path: &Path) -> Result<(), String> {
    if !path.is_absolute() {
        return Err(format!("\"{}\" is not an absolute path", path.display()));
    }
    Ok(())
}

/// Returns a non-blocking socket and its blocking peer.
pub(super) fn sockets() -> io::Result<(OwnedFd, OwnedFd)> {
    let (kind, flags) = (SocketType::SEQPACKET, SocketFlags::CLOEXEC);
    let (ours, theirs) = rustix::net::socketpair(AddressFamily::UNIX, kind, flags, None)?;
    rustix::io::ioctl_fionbio(&ours, true)?;
    Ok((ours, theirs))
}

/// Returns a non-blocking read end and a blocking write end.
fn pipe() -> io::Result<(OwnedFd, OwnedFd)> {
    let (reader, writer) = rustix::pipe::pipe_with(PipeFlags::CLOEXEC)?;
    rustix::io::ioctl_fionbio(&reader, true)?;
    Ok((reader, writer))
}
