//! The *gate* of output commit for packets. Each member has a process that reads its netfilter queue, and lets a packet
//! continue once the stack's [marks](sandbox::gate) of that moment are confirmed. The supervisor starts it, so it needs no daemon.
//!
//! The queue costs time for each packet. So after many packets without a write, the process *lifts* the rule, and writers wait
//! for the standbys. The first of them makes it restore the rule.

mod line;

use crate::kernel::{GateQueue, Namespace, Tcp};
use crate::nft::QueueTable;
use crate::nft::gate::{GateTable, QUEUE};
use isolation::lock;
use line::{Line, Release};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{SigSet, Signal};
use sandbox::gate::{Marks, network_of};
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

/// The packets and the time without a write after which the rule is lifted. Restoring it costs one writer a round trip, which
/// is less than those packets have cost.
const LIFT_AFTER: (usize, Duration) = (2000, Duration::from_secs(1));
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

/// Runs a member's process, with the socket from [`open_queue`] as standard input. `args` are those after the subcommand.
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
        is_idle: AtomicBool::new(false),
        has_work: Condvar::new(),
    };
    (gate.marks).identify(gate.member, network_of("thread-self")?);
    std::thread::scope(|scope| {
        scope.spawn(|| gate.release().map_err(|error| fail(&error)));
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
    /// Whether the rule is to be lifted.
    is_idle: AtomicBool,
    has_work: Condvar,
}

impl Gate {
    fn send(&self, Release { through, single }: &Release) -> io::Result<()> {
        self.queue.release(*through, single)
    }

    fn read(&self, tcp: &Tcp) -> io::Result<Infallible> {
        let mut quiet = (self.marks.activity(), 0, Instant::now());
        loop {
            let (packets, now) = (self.queue.next()?, Instant::now());
            let mut line = lock(&self.line);
            let unsent = |it: &crate::kernel::Segment| tcp.unsent(it.connection, it.mark);
            self.send(&line.add(&packets, &self.marks, unsent, now))?;
            let activity = self.marks.activity();
            quiet.1 += packets.len();
            let is_idle = quiet.1 >= LIFT_AFTER.0 && now - quiet.2 >= LIFT_AFTER.1;
            if activity != quiet.0 || is_idle {
                self.is_idle.store(activity == quiet.0, Relaxed);
                quiet = (activity, 0, now);
            }
            if !line.is_empty() {
                self.marks.urges().notify();
            }
            if is_idle || !line.is_empty() {
                self.has_work.notify_one();
            }
        }
    }

    fn release(&self) -> io::Result<Infallible> {
        loop {
            let is_due = |it: &mut Line| !it.is_empty() || self.is_idle.load(Relaxed);
            let line = self.has_work.wait_while(lock(&self.line), |it| !is_due(it));
            let (mut line, now) = (line.expect("a panic aborts"), Instant::now());
            let seen = self.marks.confirmations().count();
            let is_idle = self.is_idle.swap(false, Relaxed);
            self.send(&line.advance(&self.marks, now))?;
            let is_empty = line.is_empty();
            drop(line);
            if !is_empty {
                self.marks.confirmations().wait(seen, LOOK_AGAIN);
                self.marks.note_wait(now.elapsed());
            } else if is_idle {
                self.lift()?;
            }
        }
    }

    /// Lets the packets bypass the queue until a writer would gain from the gate.
    fn lift(&self) -> io::Result<()> {
        let (marks, seen) = (&self.marks, self.marks.demands().count());
        marks.set_lifted(self.member, true);
        if marks.ticket().is_empty() && !marks.has_ended() {
            self.table.set_lifted(true).map_err(io::Error::other)?;
            while marks.demands().count() == seen {
                marks.demands().wait(seen, LOOK_AGAIN);
                // A packet may have entered the queue just before the rule was lifted.
                self.send(&lock(&self.line).advance(marks, Instant::now()))?;
            }
            self.table.set_lifted(false).map_err(io::Error::other)?;
        }
        marks.set_lifted(self.member, false);
        Ok(())
    }
}
