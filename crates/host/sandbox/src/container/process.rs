//! The steps shared by a container's first process and exec processes: setting up streams, reporting to the
//! supervisor, and dropping the supervisor's privileges.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

use rustix::fs::{FileType, OFlags, Uid};

use super::capabilities;
use super::error::{Context, SetupError};
use super::init::Init;
use super::user::{self, User};
use super::userns::Users;
use super::{ContainerPlan, FilterChoice, Host, RootId, limits, program};
use crate::gate::refuse_packet_sockets;
use crate::seccomp;
use crate::spec::ContainerSpec;
use crate::sys::{self, Cloned, check};

/// Report tag: the command is about to be executed. It is followed by the root's device and inode (little-endian u64),
/// and by nothing else if the exec succeeds.
pub(crate) const REPORT_EXEC: u8 = b'E';
/// Report tag, first or after the above: a failure. It is followed by an exit code (little-endian i32) and a message.
pub(crate) const REPORT_FAILURE: u8 = b'F';
/// Report tag, after the root, for exec processes: the process was created. It is followed by its PID (little-endian
/// i32).
pub(crate) const REPORT_PID: u8 = b'P';
/// The descriptor of the report pipe in the child, after the standard streams.
const REPORT_FD: i32 = 3;
/// The number of the extra descriptor in the child.
const EXTRA_FD: i32 = 4;
/// The number of the socket to the gate process in the child.
const GATE_FD: i32 = 5;
/// The signals that the supervisor ignores. All others have their default action there.
pub(crate) const IGNORED_SIGNALS: [libc::c_int; 4] =
    [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGPIPE];

/// The child's ends of its streams.
pub(crate) struct ChildStreams {
    pub(crate) stdin: OwnedFd,
    pub(crate) stdout: OwnedFd,
    pub(crate) stderr: OwnedFd,
    pub(crate) report: OwnedFd,
    pub(crate) extra: Option<OwnedFd>,
    pub(crate) gate: Option<OwnedFd>,
}

/// The child's descriptors other than the standard streams. They are closed at exec.
pub(super) struct ChildFds {
    report: File,
    pub(super) extra: Option<OwnedFd>,
    gate: Option<OwnedFd>,
}

/// The command to execute, with its user and working directory.
pub(super) struct Program<'a> {
    pub(super) args: &'a [String],
    pub(super) env: &'a [String],
    pub(super) cwd: &'a str,
    pub(super) user: &'a str,
    /// Whether it has neither a terminal nor an open standard input.
    pub(super) without_input: bool,
    pub(super) users: Users<'a>,
    pub(super) capabilities: capabilities::CapabilitySet,
    pub(super) fork_mode: ForkMode,
}

/// Which process executes the command.
pub(super) enum ForkMode {
    /// The current process.
    NoFork,
    /// A child of the current process, which becomes the init.
    Init(Init),
    /// A new child of the supervisor, in the PID namespace for the current process's children. The two synchronize
    /// through a pipe.
    Sibling {
        sync_reader: OwnedFd,
        sync_writer: OwnedFd,
        /// Whether standard input is a terminal, which becomes the controlling terminal.
        terminal: bool,
        /// If present, the new process becomes the [reaper](crate::ending), and its child executes the command.
        reaper: Option<Init>,
    },
}

/// Runs a child until it executes or exits. It must not return or unwind into the supervisor's code.
pub(super) fn run(
    streams: &ChildStreams,
    exec_command: impl FnOnce(&mut ChildFds) -> Result<Infallible, SetupError>,
) -> ! {
    let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        let mut child_fds = match take_streams(streams) {
            Ok(child_fds) => child_fds,
            Err(_) => return,
        };
        let Err(failure) = exec_command(&mut child_fds);
        // If the write fails, the supervisor is gone.
        let _ = child_fds.report.write_all(&failure_report(&failure));
    }));
    // SAFETY: exits without running the supervisor's destructors in this copy of it.
    unsafe { libc::_exit(if outcome.is_ok() { 1 } else { 2 }) }
}

/// Encodes a failure report for the supervisor.
fn failure_report(failure: &SetupError) -> Vec<u8> {
    let mut message = vec![REPORT_FAILURE];
    message.extend(failure.exit_code.to_le_bytes());
    message.extend(failure.message.as_bytes());
    message
}

/// Moves the streams to their descriptor numbers and closes all others, including the supervisor's sockets.
fn take_streams(streams: &ChildStreams) -> io::Result<ChildFds> {
    let sources = [
        Some(&streams.stdin),
        Some(&streams.stdout),
        Some(&streams.stderr),
        Some(&streams.report),
        streams.extra.as_ref(),
        streams.gate.as_ref(),
    ];
    // First copy the descriptors above all targets, so that none is overwritten before it is copied.
    let mut copies = [None; 6];
    for (copy, source) in copies.iter_mut().zip(sources) {
        // SAFETY: fcntl with these arguments takes no pointers.
        let duplicate = |it: &OwnedFd| unsafe { libc::fcntl(it.as_raw_fd(), libc::F_DUPFD, 10) };
        *copy = source.map(|it| check(duplicate(it))).transpose()?;
    }
    for (target, copy) in (0..).zip(copies) {
        let flags = if target >= REPORT_FD {
            libc::O_CLOEXEC
        } else {
            0
        };
        match copy {
            // SAFETY: dup3 takes no pointers; nothing in this process uses the targets afterwards.
            Some(copy) => drop(check(unsafe { libc::dup3(copy as i32, target, flags) })?),
            // SAFETY: as above. It may be closed already.
            None => drop(unsafe { libc::close(target) }),
        }
    }
    sys::close_from(GATE_FD + 1)?;
    // SAFETY: dup3 has just created each descriptor that this gets, and nothing else owns it.
    let own = |number| unsafe { OwnedFd::from_raw_fd(number) };
    Ok(ChildFds {
        report: own(REPORT_FD).into(),
        extra: streams.extra.as_ref().map(|_| own(EXTRA_FD)),
        gate: streams.gate.as_ref().map(|_| own(GATE_FD)),
    })
}

/// Resets the process state inherited from the supervisor.
pub(super) fn prepare(host: &Host, spec: &ContainerSpec) -> Result<(), SetupError> {
    reset_signals().context(|| "cannot reset signals")?;
    // SAFETY: takes no pointers. A new process is not a group leader, so the call does not fail.
    unsafe { libc::setsid() };
    // SAFETY: takes no pointers and cannot fail. With an empty umask, later file modes apply exactly as written.
    unsafe { libc::umask(0) };
    // Join a new keyring, so that the container does not share the host's session keys. Failures are ignored: a kernel
    // without keyrings has nothing to share, and with a full quota the keyring stays unchanged.
    // SAFETY: a null name creates an anonymous keyring.
    unsafe { libc::syscall(libc::SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, 0usize) };
    // SAFETY: the pointer is valid for the call.
    check(unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const host.open_files) })
        .context(|| "cannot restore the limit of open files")?;
    limits::apply_oom_score(spec.oom_score_adj)
}

const KEYCTL_JOIN_SESSION_KEYRING: libc::c_int = 1;

/// Restores the default signal actions and mask, because the supervisor ignores and blocks some signals.
fn reset_signals() -> io::Result<()> {
    for signal in IGNORED_SIGNALS {
        // SAFETY: the default action runs no code.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    // The C library reserves these: its `posix_spawn` leaves them ignored, and its `signal` refuses them.
    for signal in [32, 33] {
        // The kernel's `sigaction`: the default handler, no flags, no restorer and an empty mask.
        let action = [0_u64; 4];
        let (no_old, mask_bytes) = (std::ptr::null_mut::<u64>(), size_of::<u64>());
        // SAFETY: the kernel reads at most the array's size, and the default action runs no code.
        unsafe {
            libc::syscall(
                libc::SYS_rt_sigaction,
                signal,
                action.as_ptr(),
                no_old,
                mask_bytes,
            )
        };
    }
    unblock_signals()
}

pub(super) fn unblock_signals() -> io::Result<()> {
    // SAFETY: sigemptyset initializes the set before it is used.
    unsafe {
        let mut none = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        check(libc::sigprocmask(
            libc::SIG_SETMASK,
            &raw const none,
            std::ptr::null_mut(),
        ))?;
    }
    Ok(())
}

/// Drops privileges and executes the command. Runs inside the container's root.
pub(super) fn exec_command(
    host: &Host,
    plan: &ContainerPlan,
    program: Program<'_>,
    child_fds: &mut ChildFds,
) -> Result<Infallible, SetupError> {
    let spec = &plan.spec;
    limits::apply_rlimits(&spec.rlimits)?;
    let user = user::resolve(program.user, &spec.groups)?;
    let env = program::environment(spec, program.env, &user.home);
    program::enter_directory(program.cwd)?;
    if program.without_input {
        // If the container has removed or replaced /dev/null, the empty pipe behaves the same.
        let _ = read_from_own_null();
    }
    own_streams(program.users.uid(user.uid));
    program.users.enter(&user)?;
    if let Some(gate) = child_fds.gate.take() {
        refuse_packet_sockets(gate.as_fd()).context(|| "cannot refuse packet sockets")?;
    }
    drop_privileges(host, plan, &user, program.capabilities)?;
    let path = program::find(&program.args[0], &env)?;
    let RootId(device, inode) = RootId::own()?;
    let mut about_to = vec![REPORT_EXEC];
    about_to.extend(device.to_le_bytes());
    about_to.extend(inode.to_le_bytes());
    child_fds
        .report
        .write_all(&about_to)
        .context(|| "cannot report to the supervisor")?;
    match program.fork_mode {
        ForkMode::NoFork => {}
        ForkMode::Sibling {
            sync_reader,
            sync_writer,
            terminal,
            reaper,
        } => {
            fork_sibling(sync_reader, sync_writer, &mut child_fds.report)?;
            if terminal {
                super::console::control()?;
            }
            reaper.map_or(Ok(()), Init::split_reaper)?;
        }
        ForkMode::Init(init) => init.split(program.args, &env)?,
    }
    program::exec(&path, program.args, &env)
}

/// Clones a new process and returns only in it. It is created only after the container's privileges and root are in
/// effect, because other processes in its PID namespace can see it immediately. It survives only if its PID was
/// reported to the supervisor.
fn fork_sibling(
    sync_reader: OwnedFd,
    sync_writer: OwnedFd,
    report: &mut File,
) -> Result<(), SetupError> {
    // SAFETY: this process is a copy of the supervisor, which has one thread.
    let cloned = unsafe { sys::clone_sibling() };
    match cloned.context(|| "cannot create a process in the container (has it exited?)")? {
        Cloned::Child => {
            drop(sync_writer);
            if !matches!(rustix::io::read(&sync_reader, &mut [0]), Ok(1)) {
                // SAFETY: exits without running the supervisor's destructors in this copy of it.
                unsafe { libc::_exit(1) };
            }
            // SAFETY: takes no pointers. A new process is not a group leader, so the call does not fail.
            unsafe { libc::setsid() };
            Ok(())
        }
        Cloned::Parent(pid) => {
            let mut message = vec![REPORT_PID];
            message.extend(pid.to_le_bytes());
            let reported = report.write_all(&message);
            // The report pipe must close when the command is executed, not when this process exits.
            // SAFETY: nothing uses the descriptor any more.
            unsafe { libc::close(REPORT_FD) };
            if reported.is_ok() {
                // The child may have exited already, which is fine.
                let _ = rustix::io::write(&sync_writer, b"k");
            }
            // SAFETY: as above.
            unsafe { libc::_exit(0) }
        }
    }
}

/// Makes the container's `/dev/null` the standard input. The container may have put anything there, so the open
/// follows no symlinks and does not block.
fn read_from_own_null() -> io::Result<()> {
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::NONBLOCK;
    let null = rooted::open_real(File::open("/")?, b"dev/null", flags)?;
    let status = rustix::fs::fstat(&null)?;
    if FileType::from_raw_mode(status.st_mode) == FileType::CharacterDevice
        && status.st_rdev == rustix::fs::makedev(1, 3)
    {
        rustix::io::ioctl_fionbio(&null, false)?;
        // SAFETY: dup3 takes no pointers; the target is a standard stream, looked up by number.
        check(unsafe { libc::dup3(null.as_raw_fd(), 0, 0) })?;
    }
    Ok(())
}

/// Changes the owner of the standard streams to the process's user, as runc does, so that it can open `/dev/stdout`.
/// `/dev/null` is not changed.
fn own_streams(uid: u32) {
    if uid == 0 {
        return;
    }
    for number in 0..=2 {
        // SAFETY: the standard streams are open for the whole life of the process.
        let stream = unsafe { BorrowedFd::borrow_raw(number) };
        let Ok(status) = rustix::fs::fstat(stream) else {
            continue;
        };
        let pipe = FileType::from_raw_mode(status.st_mode) == FileType::Fifo;
        if pipe || rustix::termios::isatty(stream) {
            // Best effort.
            let _ = rustix::fs::fchown(stream, Some(Uid::from_raw(uid)), None);
        }
    }
}

/// The last step. The order matters: install the seccomp filter while that is allowed without no_new_privs, limit the
/// bounding set while we have CAP_SETPCAP, switch the user while we have CAP_SETUID, and set the capabilities last.
fn drop_privileges(
    host: &Host,
    plan: &ContainerPlan,
    user: &User,
    kept: capabilities::CapabilitySet,
) -> Result<(), SetupError> {
    // SAFETY: takes no pointers and cannot fail. This is Docker's umask.
    unsafe { libc::umask(0o022) };
    if plan.spec.no_new_privileges {
        // SAFETY: prctl with this option takes no pointers.
        check(unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) })
            .context(|| "cannot set no_new_privs")?;
    }
    let filtered = match &plan.filter {
        FilterChoice::None => Ok(()),
        FilterChoice::Default => seccomp::install(&host.default_filters.get(plan.capabilities)),
        FilterChoice::Custom(filter) => seccomp::install(filter),
    };
    filtered.context(|| "cannot install the seccomp filter")?;
    capabilities::limit_bounding_set(kept).context(|| "cannot limit the capabilities")?;
    user::apply(user).context(|| format!("cannot become user {}:{}", user.uid, user.gid))?;
    capabilities::apply(kept).context(|| "cannot set the capabilities")
}
