//! Turns a plain child of the daemon into an independent supervisor process.

use std::ffi::{CString, OsString};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::CWD;
use rustix::mount::OpenTreeFlags;
use thiserror::Error;

use super::idle::{IDLE_LIMIT, Idle};
use super::launch::Launcher;
use super::server::Server;
use crate::cgroup::{self, Layout, V1Controller};
use crate::container::{Host, IGNORED_SIGNALS, capabilities};
use crate::kernel;
use crate::orphans;
use crate::protocol::SOCKET_NAME;
use crate::record::Records;
use crate::sys::{self, MountAttributes, check};

/// The name that `ps` shows; the kernel keeps 15 bytes.
const COMM: &std::ffi::CStr = c"starling-superv";
/// Set for the second execution, see [`seal`].
const SEALED: &str = "STARLING_SUPERVISOR_SEALED";
/// The supervisor's own log. It has few messages, so it is not rotated.
const LOG_NAME: &str = "supervisor.log";
/// dockerd's value. It makes the OOM killer choose a container before the parent of all containers.
const OOM_SCORE: &str = "-500";

/// Why the supervisor failed to start.
#[derive(Debug, Error)]
pub(super) enum StartupError {
    #[error("usage: supervisor [--idle-seconds N] --exec-root DIR")]
    Usage,
    #[error("the supervisor must be started before any thread of its process")]
    Threads,
    #[error("another supervisor is running on {}", .0.display())]
    Running(PathBuf),
    #[error("no cgroup hierarchy is mounted on this host: mount cgroup2 on /sys/fs/cgroup")]
    NoCgroups,
    #[error("{doing}: {source}")]
    Io {
        doing: String,
        #[source]
        source: io::Error,
    },
}

fn with_context<E: Into<io::Error>>(what: impl Into<String>) -> impl FnOnce(E) -> StartupError {
    move |source| StartupError::Io {
        doing: what.into(),
        source: source.into(),
    }
}

/// Performs all initialization before the first client connects.
pub(super) fn start(args: impl IntoIterator<Item = OsString>) -> Result<Server, StartupError> {
    let (exec_root, idle_limit) = parse(args)?;
    // Close any descriptors of the daemon that were not marked close-on-exec.
    sys::close_from(3).map_err(with_context("cannot close inherited files"))?;
    seal();
    detach()?;
    std::fs::create_dir_all(&exec_root).map_err(with_context(format!(
        "cannot create {}",
        exec_root.display()
    )))?;
    let exec_root = exec_root
        .canonicalize()
        .map_err(with_context(format!("cannot open {}", exec_root.display())))?;
    let lock = orphans::lock(&exec_root)
        .map_err(with_context("cannot lock exec-root"))?
        .ok_or_else(|| StartupError::Running(exec_root.clone()))?;
    redirect(2, &log_file(&exec_root)?)?;
    let records =
        Records::open(&exec_root).map_err(with_context("cannot create the records directory"))?;
    let launcher = launcher()?;
    let ended = orphans::settle(&records, &launcher.host.layout).map_err(with_context(
        "cannot clean up the containers of an earlier supervisor",
    ))?;
    let listener = listen(&exec_root)?;
    let idle = Idle::new(exec_root.join(SOCKET_NAME), idle_limit)
        .map_err(with_context("cannot stat the socket"))?;
    let server = Server::new(exec_root, listener, lock, records, launcher, ended, idle)
        .map_err(with_context("cannot create the event loop"))?;
    announce()?;
    Ok(server)
}

/// Parses the exec root and the idle limit.
fn parse(args: impl IntoIterator<Item = OsString>) -> Result<(PathBuf, Duration), StartupError> {
    let (mut args, mut limit) = (args.into_iter(), IDLE_LIMIT);
    loop {
        match (args.next(), args.next()) {
            (Some(flag), Some(seconds)) if flag == "--idle-seconds" => {
                let seconds = seconds.to_str().and_then(|text| text.parse().ok());
                limit = Duration::from_secs(seconds.ok_or(StartupError::Usage)?);
            }
            (Some(flag), Some(path)) if flag == "--exec-root" && !path.is_empty() => {
                if args.next().is_some() {
                    return Err(StartupError::Usage);
                }
                let path = std::path::absolute(path);
                return Ok((
                    path.map_err(with_context("cannot find the current directory"))?,
                    limit,
                ));
            }
            _ => return Err(StartupError::Usage),
        }
    }
}

/// Re-executes this binary from a private read-only mount. Until its exec, a container's first process runs this
/// binary, so an image whose command is a link to `/proc/self/exe` could otherwise open and overwrite the host's file
/// (as in CVE-2019-5736). If sealing fails, the supervisor continues without it.
fn seal() {
    if std::env::var_os(SEALED).is_some() {
        // SAFETY: there is one thread.
        unsafe { std::env::remove_var(SEALED) };
        return;
    }
    if let Err(error) = try_seal() {
        eprintln!("the supervisor's executable cannot be protected from containers: {error}");
    }
}

fn try_seal() -> io::Result<()> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    let program = rustix::mount::open_tree(CWD, "/proc/self/exe", flags)?;
    let readonly = MountAttributes {
        readonly: true,
        ..MountAttributes::default()
    };
    sys::mount_setattr(program.as_fd(), readonly)?;
    let args = std::env::args_os().map(|arg| CString::new(arg.into_vec()));
    let args = args.collect::<Result<Vec<_>, _>>()?;
    let env = std::env::vars_os().map(|(name, value)| {
        let mut entry = name.into_vec();
        entry.push(b'=');
        entry.extend(value.into_vec());
        CString::new(entry)
    });
    let mut env = env.collect::<Result<Vec<_>, _>>()?;
    env.push(CString::new(format!("{SEALED}=1"))?);
    let pointers = |list: &[CString]| -> Vec<*const libc::c_char> {
        let pointers = list.iter().map(|text| text.as_ptr());
        pointers.chain([std::ptr::null()]).collect()
    };
    let (args, env) = (pointers(&args), pointers(&env));
    // SAFETY: all strings outlive the call, which returns only on failure. Both lists end with a null pointer.
    unsafe {
        libc::syscall(
            libc::SYS_execveat,
            program.as_raw_fd(),
            c"".as_ptr(),
            args.as_ptr(),
            env.as_ptr(),
            libc::AT_EMPTY_PATH,
        )
    };
    Err(io::Error::last_os_error())
}

/// Sets up a separate session, name and working directory, and becomes a subreaper.
fn detach() -> Result<(), StartupError> {
    let status =
        std::fs::read_to_string("/proc/self/status").map_err(with_context("cannot read /proc"))?;
    if !status.lines().any(|line| line == "Threads:\t1") {
        return Err(StartupError::Threads);
    }
    // SAFETY: takes no pointers. It fails harmlessly if this process already leads a session or group.
    unsafe { libc::setsid() };
    // SAFETY: the name is a C string.
    unsafe { libc::prctl(libc::PR_SET_NAME, COMM.as_ptr(), 0, 0, 0) };
    // Exec processes inherit this. Until their exec they are copies of the supervisor, and container processes must not
    // inspect them (as in CVE-2016-9962). The exec resets the flag.
    // SAFETY: prctl with this option takes no pointers.
    check(unsafe { libc::prctl(libc::PR_SET_DUMPABLE, 0, 0, 0, 0) })
        .map_err(with_context("cannot hide this process's memory"))?;
    // SAFETY: prctl with this option takes no pointers.
    check(unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }).map_err(
        with_context("cannot become the reaper of orphaned processes"),
    )?;
    // Containers must not inherit a signal that whoever started the daemon has ignored.
    for signal in 1..=64 {
        let action = match IGNORED_SIGNALS.contains(&signal) {
            true => libc::SIG_IGN,
            false => libc::SIG_DFL,
        };
        // SAFETY: neither action runs code. It fails harmlessly for SIGKILL, SIGSTOP and libc's two signals.
        unsafe { libc::signal(signal, action) };
    }
    // SAFETY: takes no pointers and cannot fail. Only root may access the files that the supervisor creates.
    unsafe { libc::umask(0o077) };
    rustix::process::chdir("/").map_err(with_context("cannot change to /"))?;
    // Lowering it needs CAP_SYS_RESOURCE on some hosts: best effort.
    let _ = std::fs::write("/proc/self/oom_score_adj", OOM_SCORE);
    Ok(())
}

fn log_file(exec_root: &Path) -> Result<OwnedFd, StartupError> {
    let path = exec_root.join(LOG_NAME);
    let file = OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(&path);
    file.map(OwnedFd::from)
        .map_err(with_context(format!("cannot open {}", path.display())))
}

fn redirect(target: i32, to: &OwnedFd) -> Result<(), StartupError> {
    // SAFETY: dup3 takes no pointers; the targets are standard streams, which std looks up by number.
    check(unsafe { libc::dup3(to.as_raw_fd(), target, 0) })
        .map_err(with_context("cannot redirect a standard stream"))?;
    Ok(())
}

fn launcher() -> Result<Launcher, StartupError> {
    let layout = Layout::detect().map_err(with_context("cannot read this host's cgroup mounts"))?;
    if layout.v1().next().is_none() && layout.v2_root().is_none() {
        return Err(StartupError::NoCgroups);
    }
    let device_program = match layout.v1_root(V1Controller::Devices) {
        Some(_) => None,
        None => Some(cgroup::devices::load().map_err(with_context(
            "cannot load the BPF program that restricts devices",
        ))?),
    };
    let available = capabilities::available()
        .map_err(with_context("cannot read this process's capabilities"))?;
    // Read before any clone, so that containers inherit it.
    kernel::running();
    let host = Host {
        layout,
        open_files: raise_open_files(),
        users: Default::default(),
        default_filters: Default::default(),
    };
    Ok(Launcher::new(host, device_program, available))
}

/// Raises the open file limit, because each container uses up to four descriptors here. Returns the original limit,
/// which containers get.
fn raise_open_files() -> libc::rlimit {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: the pointer is valid for the call, which cannot fail with a known resource.
    unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) };
    let raised = libc::rlimit {
        rlim_cur: limit.rlim_max,
        ..limit
    };
    // SAFETY: the pointer is valid for the call. Any process may raise the soft limit; a failure leaves it unchanged.
    unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const raised) };
    limit
}

/// Binds the socket. This process holds the lock, so an existing socket is stale.
fn listen(exec_root: &Path) -> Result<UnixListener, StartupError> {
    let path = exec_root.join(SOCKET_NAME);
    let failed = || with_context(format!("cannot listen on {}", path.display()));
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed()(error)),
        _ => {}
    }
    let directory = File::open(exec_root).map_err(failed())?;
    // Bind through /proc, because a socket address holds only 108 bytes.
    let short = format!("/proc/self/fd/{}/{SOCKET_NAME}", directory.as_raw_fd());
    let listener = UnixListener::bind(short).map_err(failed())?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).map_err(failed())?;
    listener.set_nonblocking(true).map_err(failed())?;
    Ok(listener)
}

/// Reports readiness to the daemon and closes its pipe.
fn announce() -> Result<(), StartupError> {
    let mut stdout = io::stdout();
    // The daemon may be gone already; the next one will find us.
    let _ = stdout.write_all(b"ready\n").and_then(|()| stdout.flush());
    let null = OpenOptions::new().read(true).write(true).open("/dev/null");
    let null = OwnedFd::from(null.map_err(with_context("cannot open /dev/null"))?);
    redirect(0, &null)?;
    redirect(1, &null)
}
