//! `starling repository`: does one piece of work for the daemon, and exits.

mod archive;
mod blobs;
mod both_kinds;
mod chunks;
mod cold;
mod damage;
mod examine;
mod files;
mod holds;
mod lock;
mod maintain;
mod open;
mod packs;
mod previous;
mod repair;
mod restores;
mod save;
mod session;
mod snapshots;
mod tracked;
mod walk;
mod whole;

use crate::protocol::{self, MESSAGE, Message, Request, Work};
use crate::{Error, Inventory, Result};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use session::Session;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The process's nice value. Without a class of its own for I/O, the kernel lowers that priority with it.
const NICE: i32 = 10;
/// When memory runs out, the kernel ends a backup before the daemon or a container of its size.
const OOM_SCORE: &str = "500";
/// The requests for small files that are under way at once.
const PARALLEL_REQUESTS: usize = 16;

/// Runs the request on the standard input. It looks up no names of users or groups.
pub fn main() -> ExitCode {
    let request = io::stdin().as_fd().try_clone_to_owned().and_then(|input| {
        let socket = UnixStream::from(input);
        // This fails unless it is a socket.
        socket.local_addr()?;
        let request: Request = serde_json::from_slice(&receive(&socket)?)?;
        Ok((socket, request))
    });
    let Ok((mut socket, request)) = request else {
        eprintln!("only the daemon starts this command: see `starling volume backup --help`");
        return ExitCode::FAILURE;
    };
    // New threads inherit these settings, so they are made before any is started. Failures are ignored, because the work is
    // correct without them.
    let _ = rustix::process::setpriority_process(None, NICE);
    let _ = rustix::thread::set_name(c"starling-backup");
    let _ = std::fs::write("/proc/self/oom_score_adj", OOM_SCORE);
    let (access, work) = request.into_parts();
    let is_patient = !matches!(work, Work::ListPromptly);
    match Session::start(&socket, access, is_patient) {
        Ok(session) => session.end(run(session, work)),
        Err(error) => {
            let outcome = serde_json::to_vec(&Message::Outcome(Box::new(Err(error))));
            let _ = socket.write_all(&protocol::frame(MESSAGE, &outcome.unwrap_or_default()));
            ExitCode::FAILURE
        }
    }
}

fn run(session: &'static Session, work: Work) -> Result<Inventory> {
    let mut found = Inventory::default();
    match work {
        Work::BackUp(input, description) => {
            found.backups = save::back_up(session, &input, &description)?;
        }
        Work::Refresh { server, live } => {
            found.refreshed = tracked::refresh(session, &volume_fs::Server(server), &live)?;
        }
        Work::StoreColdFiles(live) => found.refreshed = cold::store(session, &live)?,
        Work::Confirm { live, id } => tracked::confirm(session, &live, &id)?,
        Work::List | Work::ListPromptly => {
            open::check_key(session)?;
            found = snapshots::all(session)?.inventory;
        }
        Work::Examine(since) => found = examine::examine(session, since)?,
        Work::Forget(ids) => maintain::forget(session, &ids)?,
        Work::Check {
            first,
            percent,
            limit,
        } => maintain::check(
            session,
            model::volume::backup::Share {
                first,
                percent,
                limit,
            },
        )?,
        Work::Hold { ids, is_held } => holds::set(session, &ids, is_held)?,
        Work::PassOver(ids) => holds::pass_over(session, &ids)?,
        Work::RecordRestore {
            newest,
            restore,
            resumed,
        } => restores::record(session, &newest, restore, &resumed)?,
        Work::Files { id, path } => found.files = archive::list(session, &id, &path)?,
        Work::Search { ids, path } => found.backups.extend(archive::search(session, &ids, &path)?),
        Work::Repair { force } => found.damaged = repair::repair(session, force)?,
        Work::ReadEntry { id, path } => archive::send_entry(session, &id, &path)?,
        Work::ReadWithin { id, room } => archive::send_within(session, &id, room)?,
        Work::Read { id, path, as_tar } => archive::send(session, &id, &path, as_tar)?,
    }
    if let Ok(used) = getrusage(UsageWho::RUSAGE_SELF) {
        let micros = (used.user_time() + used.system_time()).num_microseconds();
        found.cpu = Duration::from_micros(micros.unsigned_abs());
    }
    found.traffic = session.destination.traffic();
    Ok(found)
}

/// Does `work` for each item, until one fails. A server's latency would otherwise add up over a day's backups.
fn in_parallel<T: Send>(
    threads: usize,
    items: impl IntoIterator<Item = T, IntoIter: Send>,
    work: impl Fn(T) -> Result<()> + Sync,
) -> Result<()> {
    let (items, failure) = (Mutex::new(items.into_iter()), OnceLock::new());
    let next = || {
        isolation::lock(&items)
            .next()
            .filter(|_| failure.get().is_none())
    };
    let work = || {
        while let Some(item) = next() {
            if let Err(error) = work(item) {
                failure.get_or_init(|| error);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads {
            // If a thread cannot be started, the others do its work.
            let _ = std::thread::Builder::new().spawn_scoped(scope, work);
        }
        work();
    });
    failure.into_inner().map_or(Ok(()), Err)
}

/// The content of the daemon's next frame.
fn receive(mut socket: &UnixStream) -> io::Result<Vec<u8>> {
    let mut head = [0; protocol::HEAD_BYTES];
    socket.read_exact(&mut head)?;
    let (_, mut content) = protocol::parse_head(head)?;
    socket.read_exact(&mut content).map(|()| content)
}

fn now() -> model::Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    model::Timestamp::default() + since.unwrap_or_default()
}

/// The hours since 1970.
fn hour_of(time: model::Timestamp) -> i64 {
    time.0.div_euclid(3600 * 1_000_000_000)
}

fn spawn_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<std::thread::JoinHandle<T>> {
    let spawned = std::thread::Builder::new().spawn(work);
    spawned.map_err(|error| Error::other(format!("cannot start a thread: {error}")))
}
