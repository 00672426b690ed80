//! The *gate* of output commit for packets. Each member has a process that reads its netfilter queue, and lets a packet
//! continue once the stack's [marks](sandbox::gate) of that moment are confirmed. The supervisor starts it, so it needs no daemon.
//!
//! The queue costs time for each packet. Where [that does not pay](traffic), the process *lifts* the rule, and writers wait
//! for the standbys. One of them makes it restore the rule.

mod line;
mod traffic;

use crate::kernel::{GateQueue, Namespace, Tcp};
use crate::nft::QueueTable;
use crate::nft::gate::{GateTable, QUEUE};
use isolation::lock;
use line::{Line, Release};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{SigSet, Signal};
use sandbox::gate::{Marks, answer_socketcalls, network_of};
use sandbox::helper::{self, misused};
use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};
use traffic::Traffic;

/// The longest wait for a notification. A process may be killed between a change and its notification.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Whether this kernel can queue packets for a gate.
pub async fn is_possible() -> bool {
    static IS_KNOWN: AtomicBool = AtomicBool::new(false);
    if !IS_KNOWN.load(Relaxed) && !QueueTable::is_ruled_out() {
        let probe = || {
            GateQueue::bind(QUEUE).is_ok() && GateTable::open().and_then(|it| it.create()).is_ok()
        };
        if let Ok(namespace) = Namespace::unnamed().await {
            IS_KNOWN.fetch_or(matches!(namespace.run(probe).await, Ok(true)), Relaxed);
        }
    }
    IS_KNOWN.load(Relaxed)
}

/// Opens the socket for the packets of the member whose network namespace is mounted here.
///
/// # Errors
/// When there is no such namespace, or another program reads the queue.
pub async fn open_queue(namespace: &Path) -> io::Result<OwnedFd> {
    let namespace = Namespace::open(namespace).map_err(io::Error::other)?;
    let namespace = namespace.ok_or(io::ErrorKind::NotFound)?;
    let bound = namespace.run(|| GateQueue::bind(QUEUE)).await;
    Ok(bound.map_err(io::Error::other)??.0)
}

/// Runs a member's process, with the socket from [`open_queue`] as standard input, and that for
/// [`answer_socketcalls`] as standard output. `args` are those after the subcommand.
/// Returns the exit code.
pub fn main(args: &[OsString]) -> i32 {
    let Err(error) = run(args);
    fail(&error)
}

fn fail(error: &io::Error) -> ! {
    eprintln!("a gate has failed: {error}");
    std::process::exit(1)
}

fn run(args: &[OsString]) -> io::Result<Infallible> {
    let (_, [marks, namespace, member]) = helper::begin(c"starling-gate", args)? else {
        return Err(misused());
    };
    // Whoever sends these to all processes of this name means the daemon.
    SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP]).thread_block()?;
    setns(File::open(namespace)?, CloneFlags::CLONE_NEWNET)?;
    let gate = Gate {
        marks: Marks::open(marks.as_ref())?,
        member: (member.to_str().and_then(|it| it.parse().ok())).ok_or_else(misused)?,
        queue: GateQueue(io::stdin().as_fd().try_clone_to_owned()?, QUEUE),
        table: GateTable::open().map_err(io::Error::other)?,
        line: Mutex::default(),
        lifts_for: Mutex::default(),
        has_work: Condvar::new(),
    };
    (gate.marks).identify(gate.member, network_of("thread-self")?);
    std::thread::scope(|scope| {
        scope.spawn(|| gate.release().map_err(|error| fail(&error)));
        scope.spawn(|| answer_socketcalls(io::stdout().as_fd()).map_err(|error| fail(&error)));
        gate.read(&Tcp::here()?).map_err(|error| fail(&error))
    })
}

struct Gate {
    marks: Marks,
    member: usize,
    queue: GateQueue,
    table: GateTable,
    /// It is locked until its verdicts are sent, because one verdict may cover all earlier packets.
    line: Mutex<Line>,
    /// The least time for which the rule is to be lifted. It is set under the lock of `line`.
    lifts_for: Mutex<Option<Duration>>,
    has_work: Condvar,
}

impl Gate {
    fn send(&self, Release { through, single }: &Release) -> io::Result<()> {
        self.queue.release(*through, single)
    }

    fn read(&self, tcp: &Tcp) -> io::Result<Infallible> {
        let mut traffic = Traffic::new(self.marks.early_answers(), Instant::now());
        loop {
            let (packets, now) = (self.queue.next()?, Instant::now());
            let mut line = lock(&self.line);
            let unsent = |it: &crate::kernel::Segment| tcp.unsent(it.connection, it.mark);
            self.send(&line.add(&packets, &self.marks, unsent, now))?;
            let counts = (packets.len(), line.take_delays());
            let lifts_for = traffic.add(counts, self.marks.early_answers(), now);
            if lifts_for.is_some() {
                *lock(&self.lifts_for) = lifts_for;
            }
            if !line.is_empty() {
                self.marks.urges().notify();
            }
            if lifts_for.is_some() || !line.is_empty() {
                self.has_work.notify_one();
            }
        }
    }

    fn release(&self) -> io::Result<Infallible> {
        loop {
            let is_due = |it: &mut Line| !it.is_empty() || lock(&self.lifts_for).is_some();
            drop(self.has_work.wait_while(lock(&self.line), |it| !is_due(it)));
            self.advance()?;
            let lifts_for = *lock(&self.lifts_for);
            if let Some(time) = lifts_for {
                self.lift(Instant::now() + time)?;
                *lock(&self.lifts_for) = None;
            }
        }
    }

    /// Releases the packets that have waited long enough. If others remain, it waits for a confirmation and returns true.
    fn advance(&self) -> io::Result<bool> {
        let (mut line, now) = (lock(&self.line), Instant::now());
        let seen = self.marks.confirmations().count();
        self.send(&line.advance(&self.marks, now))?;
        let has_more = !line.is_empty();
        drop(line);
        if has_more {
            self.marks.confirmations().wait(seen, LOOK_AGAIN);
            self.marks.note_wait(now.elapsed());
        }
        Ok(has_more)
    }

    /// Lets the packets bypass the queue until that time, and then until a writer would gain from the gate.
    fn lift(&self, until: Instant) -> io::Result<()> {
        let (marks, seen) = (&self.marks, self.marks.demands().count());
        marks.set_lifted(self.member, true);
        if marks.confirm_until(Instant::now() + LOOK_AGAIN) && !marks.has_ended() {
            self.table.set_lifted(true).map_err(io::Error::other)?;
            while Instant::now() < until || marks.demands().count() == seen {
                // Packets may have entered the queue just before the rule was lifted.
                match (self.advance()?, Instant::now() < until) {
                    (true, _) => {}
                    (false, true) => drop(self.has_work.wait_timeout(lock(&self.line), LOOK_AGAIN)),
                    (false, false) => marks.demands().wait(seen, LOOK_AGAIN),
                }
            }
            self.table.set_lifted(false).map_err(io::Error::other)?;
        }
        marks.set_lifted(self.member, false);
        Ok(())
    }
}
