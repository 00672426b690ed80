//! Kills the containers of a dead supervisor by cgroup and reports them as exited.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::FlockOperation;
use thiserror::Error;

use crate::cgroup::{Group, Layout};
use crate::record::Records;
use crate::state::{ContainerState, Exit, Status};
use crate::supervisor_dirs;
use crate::sys;

/// The total time that the killed containers may take to exit. It normally takes milliseconds, but a process in
/// uninterruptible sleep (a dead disk) may never exit.
const END_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the lock. A killed supervisor holds it for a few milliseconds, until the kernel tears it down.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);
/// The polling interval.
const POLL: Duration = Duration::from_millis(2);
/// The supervisor holds a lock on this file in the exec root while it runs.
const LOCK_NAME: &str = "supervisor.lock";
/// Exit code of a container that was killed: 128 + SIGKILL.
const KILLED: i32 = 137;

/// Why the containers of a dead supervisor could not be killed.
#[derive(Debug, Error)]
pub enum OrphanError {
    /// A supervisor is running, so use it instead.
    #[error("a supervisor is running on {0}: its containers are not orphans")]
    SupervisorRuns(PathBuf),
    /// The records or cgroups cannot be read.
    #[error("cannot clean up the containers of an earlier supervisor on {path}")]
    Io {
        /// The exec root.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
}

/// Kills by cgroup the containers that a dead supervisor left in `exec_root`, and returns the exits of all of them,
/// including earlier ones. Idempotent, because exits are kept until acknowledged. A new supervisor does the same at
/// startup; this function is for tests, which leave none running. Blocks for up to 10 s.
pub fn kill_orphans(exec_root: &Path) -> Result<Vec<ContainerState>, OrphanError> {
    let error = |source| OrphanError::Io {
        path: exec_root.to_owned(),
        source,
    };
    if !exec_root.exists() {
        return Ok(Vec::new());
    }
    let deadline = Instant::now() + LOCK_TIMEOUT;
    let mut all = Vec::new();
    for dir in supervisor_dirs::taken(exec_root).map_err(error)? {
        let _lock = loop {
            match lock(&dir).map_err(error)? {
                Some(lock) => break lock,
                None if Instant::now() >= deadline => {
                    return Err(OrphanError::SupervisorRuns(dir));
                }
                None => std::thread::sleep(POLL),
            }
        };
        let records = Records::open(&dir).map_err(error)?;
        let layout = Layout::detect().map_err(error)?;
        all.extend(settle(&records, &layout).map_err(error)?);
    }
    Ok(all)
}

/// Acquires the supervisor lock of this exec root. Returns `None` if another process holds it.
pub(crate) fn lock(exec_root: &Path) -> io::Result<Option<File>> {
    let file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .open(exec_root.join(LOCK_NAME))?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Some(file)),
        Err(rustix::io::Errno::WOULDBLOCK) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Kills every recorded container that has not exited, and returns all states. The caller holds the lock.
pub(crate) fn settle(records: &Records, layout: &Layout) -> io::Result<Vec<ContainerState>> {
    let mut states = records.read_all()?;
    let unfinished = |state: &ContainerState| !matches!(state.status, Status::Exited(_));
    for (state, this_boot) in &states {
        if *this_boot && unfinished(state) {
            kill(state, layout);
        }
    }
    let deadline = Instant::now() + END_TIMEOUT;
    for (state, this_boot) in &mut states {
        if !unfinished(state) {
            continue;
        }
        let mut oom_killed = false;
        if *this_boot {
            let group = Group::from_name(&state.cgroup);
            oom_killed = group.oom_killed(layout);
            wait_and_remove(&group, layout, deadline);
        }
        state.status = Status::Exited(Exit {
            run: state.run,
            exit_code: KILLED,
            oom_killed,
            finished_at: sys::now(),
            error: "the supervisor of its host ended unexpectedly".into(),
        });
        records.write(state)?;
    }
    Ok(states.into_iter().map(|(state, _)| state).collect())
}

/// Kills a container by its cgroup, and its init by PID if that PID still belongs to the same process.
fn kill(state: &ContainerState, layout: &Layout) {
    if let Err(error) = Group::from_name(&state.cgroup).kill(layout) {
        eprintln!("cannot kill container {} by its cgroup: {error}", state.id);
    }
    if state.pid > 0 && sys::start_time(state.pid) == Some(state.start_time) {
        // SAFETY: takes no pointers. The PID and start time identify the container's init.
        unsafe { libc::kill(state.pid, libc::SIGKILL) };
    }
}

fn wait_and_remove(group: &Group, layout: &Layout, deadline: Instant) {
    while group.populated(layout) && Instant::now() < deadline {
        std::thread::sleep(POLL);
    }
    loop {
        match group.remove(layout) {
            Ok(()) => return,
            Err(error) if Instant::now() >= deadline => {
                eprintln!("cannot remove the cgroup of a killed container: {error}");
                return;
            }
            Err(_) => std::thread::sleep(POLL),
        }
    }
}
