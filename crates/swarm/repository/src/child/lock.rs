//! restic's locks, which rustic_core lacks: encrypted files in `locks/`.
//!
//! A process writes its own lock file and then lists the others, so of two processes that exclude each other at least one
//! gives way. Whoever finds a stale lock removes it, and a holder checks that its own file still exists before it commits
//! or deletes. So clocks that disagree make the work fail, but do no damage.

use super::session::Session;
use super::{now, spawn_thread};
use crate::{Error, ErrorKind, Result};
use backoff::Backoff;
use model::Timestamp;
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};
use std::fs;
use std::time::{Duration, Instant};

/// The age at which restic takes a lock for abandoned.
const STALE: Duration = Duration::from_secs(30 * 60);
/// The age of its lock up to which a holder may begin a change. The time that remains until [`STALE`] is for the attempts
/// of that change.
const VALID: Duration = Duration::from_secs(20 * 60);
/// The pause between two renewals, several of which may fail.
const RENEWAL: Duration = Duration::from_secs(4 * 60);
/// How long a process waits for another's lock. That is enough for a process that was just cancelled to exit.
const PATIENCE: Duration = Duration::from_millis(if cfg!(test) { 100 } else { 15_000 });
/// The pause after the first attempt.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// The longest pause between two attempts.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// How many times the locks are listed. The listing is repeated if a lock vanishes before it is read, as happens when its
/// holder renews it.
const LISTINGS: usize = 10;

/// How long a look at the own lock counts for deletions. A prune would otherwise make two requests in turn for each file.
const CONFIRMATION: Duration = Duration::from_secs(1);

/// What a lock is taken for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A restore proceeds without a lock if it cannot get one: it verifies what it reads, and the lock of a dead host must
    /// not delay a recovery.
    Restore,
    /// A check proceeds without a lock if it cannot write one, as with read-only access.
    Check,
    BackUp,
    /// The lock of a prune excludes all other locks.
    Prune,
}

/// The lock of this process.
pub(super) struct Held {
    file: String,
    /// When the file was written, by the wall clock, which can be set back.
    written_at: Timestamp,
    /// The same by the monotonic clock, which stops while the host is suspended. The greater of the two ages counts.
    written_instant: Instant,
    /// When the file was last seen.
    confirmed: Option<Instant>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct LockFile {
    time: String,
    exclusive: bool,
    hostname: String,
    username: String,
    pid: i32,
    /// The boot and the namespace in which `pid` is valid. Host names are not unique enough. restic ignores this.
    pid_scope: String,
}

pub(super) fn acquire(session: &'static Session, purpose: Purpose) -> Result<()> {
    let (start, mut pauses) = (Instant::now(), Backoff::new(FIRST_PAUSE, MAX_PAUSE));
    // A backup seldom meets a prune, so it saves the request that looks for one before the lock is written.
    let mut looks_first = purpose != Purpose::BackUp;
    loop {
        match attempt(session, purpose, std::mem::replace(&mut looks_first, true)) {
            Ok(()) => break,
            Err(error) if error.kind == ErrorKind::Locked && start.elapsed() < PATIENCE => {
                let pause = pauses.next_pause();
                std::thread::sleep(pause + backoff::jitter(pause));
            }
            Err(_) if purpose == Purpose::Restore => return Ok(()),
            Err(error) => return Err(error),
        }
    }
    spawn_thread(move || {
        loop {
            std::thread::sleep(RENEWAL);
            // If this keeps failing, the lock expires, and the next change reports that.
            let _ = confirm(session).and_then(|()| write(session, purpose));
        }
    })?;
    Ok(())
}

fn attempt(session: &Session, purpose: Purpose, looks_first: bool) -> Result<()> {
    if looks_first {
        check_others(session, purpose)?;
    }
    match write(session, purpose) {
        Err(_) if purpose == Purpose::Check => return Ok(()),
        written => written?,
    }
    check_others(session, purpose).inspect_err(|_| release(session))
}

/// Writes a lock, and removes the one that it replaces.
fn write(session: &Session, purpose: Purpose) -> Result<()> {
    let (written_at, written_instant) = (now(), Instant::now());
    let hostname = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let lock = LockFile {
        time: notation::time::format_nanos(written_at.0),
        exclusive: purpose == Purpose::Prune,
        hostname: hostname.trim().into(),
        username: "starling".into(),
        pid: rustix::process::getpid().as_raw_nonzero().get(),
        pid_scope: pid_scope().unwrap_or_default(),
    };
    let json = serde_json::to_vec(&lock).map_err(Error::other)?;
    let bytes = session.encrypt(&json)?;
    let file = format!("locks/{}", backup::file_id(&bytes));
    let _changing = isolation::read_lock(&session.changing);
    let mut held = isolation::lock(&session.held);
    session.write(&file, bytes)?;
    // Only if the old lock is still there has the repository been locked without a gap.
    if let Some(old) = &*held
        && let Err(error) = check_exists(session, old)
    {
        return session.remove(&file).and(Err(error));
    }
    let old = held.replace(Held {
        file,
        written_at,
        written_instant,
        confirmed: None,
    });
    old.map_or(Ok(()), |old| session.remove(&old.file))
}

pub(super) fn release(session: &Session) {
    if let Some(held) = isolation::lock(&session.held).take() {
        // If the file cannot be removed, the lock becomes stale and another process removes it.
        let _ = session.remove(&held.file);
    }
}

/// Makes a change, unless the lock may have expired.
pub(super) fn change(session: &Session, change: impl FnOnce() -> Result<()>) -> Result<()> {
    let _changing = isolation::read_lock(&session.changing);
    valid(session, &isolation::lock(&session.held))?;
    change()
}

/// Deletes a file, unless the lock may be gone.
pub(super) fn remove(session: &Session, file: &str) -> Result<()> {
    let mut held = isolation::lock(&session.held);
    let own = valid(session, &held)?;
    if own.confirmed.is_none_or(|it| it.elapsed() > CONFIRMATION) {
        let now = Instant::now();
        check_exists(session, own)?;
        held.iter_mut().for_each(|it| it.confirmed = Some(now));
    }
    drop(held);
    change(session, || session.remove(file))
}

/// Fails unless the lock is valid, and nobody has removed it.
pub(super) fn confirm(session: &Session) -> Result<()> {
    let held = isolation::lock(&session.held);
    check_exists(session, valid(session, &held)?)
}

fn valid<'a>(session: &Session, held: &'a Option<Held>) -> Result<&'a Held> {
    let age = |held: &Held| {
        now()
            .since(held.written_at)
            .max(held.written_instant.elapsed())
    };
    let held = held.as_ref().filter(|held| age(held) < VALID);
    held.ok_or_else(|| lost(session, "could not be renewed in time"))
}

fn check_exists(session: &Session, held: &Held) -> Result<()> {
    match session.list(&held.file)?.is_empty() {
        true => Err(lost(session, "was removed by another program")),
        false => Ok(()),
    }
}

fn lost(session: &Session, how: &str) -> Error {
    let place = session.place();
    Error::other(format!(
        "the lock on the repository {place} {how}, so the work was stopped: check the hosts' clocks, and try again"
    ))
}

/// Fails if another lock excludes ours.
fn check_others(session: &Session, purpose: Purpose) -> Result<()> {
    let own = isolation::lock(&session.held)
        .as_ref()
        .map(|it| it.file.clone());
    let locked = |why: String| {
        let text = format!("the repository {} is locked{why}", session.place());
        Error::new(ErrorKind::Locked, text)
    };
    'listing: for _ in 0..LISTINGS {
        for id in session.ids("locks")? {
            let file = format!("locks/{id}");
            if own.as_ref() == Some(&file) {
                continue;
            }
            let lock = match session.runtime.block_on(session.fetch_json(&file)) {
                Ok(None) => continue 'listing,
                Ok(Some(json)) => serde_json::from_slice::<LockFile>(&json).ok(),
                Err(error) if error.kind == ErrorKind::Damaged => None,
                Err(error) => return Err(error),
            };
            let lock = lock.and_then(|it| Some((notation::time::parse_nanos(&it.time)?, it)));
            let Some((time, lock)) = lock else {
                let why =
                    format!(" by the unreadable file {file}: delete it if no restic is running");
                return Err(locked(why));
            };
            let excludes = lock.exclusive || purpose == Purpose::Prune;
            if now().since(Timestamp(time)) > STALE || is_gone(&lock) {
                let removed = session.remove(&file);
                if excludes && matches!(purpose, Purpose::BackUp | Purpose::Prune) {
                    removed?;
                }
            } else if excludes {
                return Err(locked(format!(
                    " by process {} on {}: try again when that has ended, or {} minutes after {} if it died",
                    lock.pid,
                    lock.hostname,
                    STALE.as_secs() / 60,
                    lock.time
                )));
            }
        }
        return Ok(());
    }
    Err(locked(" by others in turn: try again later".into()))
}

fn pid_scope() -> Option<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let namespace = fs::read_link("/proc/self/ns/pid").ok()?;
    Some(format!("{} {}", boot.trim(), namespace.display()))
}

/// Whether the holder was a process of this host that has certainly ended.
fn is_gone(lock: &LockFile) -> bool {
    let pid = Pid::from_raw(lock.pid.max(0));
    pid_scope().is_some_and(|scope| scope == lock.pid_scope)
        && pid.is_some_and(|pid| test_kill_process(pid) == Err(Errno::SRCH))
}
