//! Turns a plain child of the daemon into an independent process.

use crate::access_log::MAX_FILE_BYTES;
use crate::protocol::{READY, short_path};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::RawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixListener;
use std::path::Path;

/// The name that `ps` shows; the kernel keeps 15 bytes.
const COMM: &std::ffi::CStr = c"starling-router";
/// The size in bytes at which the routers' own log is emptied. The exec root is in memory.
const LOG_BYTES: u64 = 1 << 20;
/// The open files that a router asks for: the kernel's default maximum. A request needs up to two.
const OPEN_FILES: u64 = 1 << 20;

/// Detaches this process, and returns its control socket `name` in `dir`.
pub(super) fn detach(dir: &Path, name: &str) -> io::Result<UnixListener> {
    close_inherited()?;
    // `setsid` fails harmlessly if this process already leads a session or group.
    let _ = nix::unistd::setsid();
    nix::sys::prctl::set_name(COMM)?;
    nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
    // The router does not keep the daemon's protection from the OOM killer, because clients decide how much memory it uses.
    // Lowering the score may be refused.
    let _ = std::fs::write("/proc/self/oom_score_adj", "0");
    set_limits()?;
    start_log(&dir.join(crate::LOG_NAME))?;
    let listener = UnixListener::bind(short_path(&File::open(dir)?, name))?;
    listener.set_nonblocking(true)?;
    // The daemon may be gone already; the next one will find the socket.
    let _ = writeln!(io::stdout(), "{READY}");
    nix::unistd::dup2_stdout(OpenOptions::new().write(true).open("/dev/null")?)?;
    Ok(listener)
}

/// Closes the daemon's descriptors that were not marked close-on-exec. No value in this process owns any yet.
fn close_inherited() -> io::Result<()> {
    let mut numbers: Vec<RawFd> = Vec::new();
    for entry in std::fs::read_dir("/proc/self/fd")? {
        let name = entry?.file_name();
        numbers.extend(name.to_str().and_then(|name| name.parse::<RawFd>().ok()));
    }
    for number in numbers.into_iter().filter(|number| *number > 2) {
        // Errors are ignored, because the descriptor that listed the directory is closed already.
        let _ = nix::unistd::close(number);
    }
    Ok(())
}

fn set_limits() -> io::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let most = hard.max(OPEN_FILES);
    setrlimit(Resource::RLIMIT_NOFILE, most, most)
        .or_else(|_| setrlimit(Resource::RLIMIT_NOFILE, hard, hard))?;
    // A core file would contain private keys.
    setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
    // Not even a router that an attacker controls can fill the disk through its logs.
    let size = getrlimit(Resource::RLIMIT_FSIZE)?.1.min(MAX_FILE_BYTES);
    Ok(setrlimit(Resource::RLIMIT_FSIZE, size, size)?)
}

/// Sends log lines and panics to the file at `path`.
fn start_log(path: &Path) -> io::Result<()> {
    let mut options = OpenOptions::new();
    nix::unistd::dup2_stderr(options.append(true).create(true).mode(0o600).open(path)?)?;
    let bounded = || {
        let log = io::stderr();
        if rustix::fs::fstat(&log).is_ok_and(|it| it.st_size.unsigned_abs() > LOG_BYTES) {
            // There is nowhere to report a failure.
            let _ = rustix::fs::ftruncate(&log, 0);
        }
        log
    };
    let log = tracing_subscriber::fmt().with_ansi(false);
    // Reporting a failed write would panic, because it goes to the same file.
    log.log_internal_errors(false).with_writer(bounded).init();
    tracing::info!(pid = std::process::id(), "a router starts");
    Ok(())
}
