//! A standby's end of the stream.
//!
//! ```text
//! <content>             the last complete tree
//! <content>/../damaged  while it exists, that tree differs from what was received
//! <scratch>/tree        the tree that replaces it, while it catches up
//! <scratch>/patches/    the old files that this tree takes over, and what differs in them
//! <scratch>/journal     commits both
//! <scratch>/session     the place in the stream, while no process has it
//! ```

mod comparisons;
mod damage;
mod patch;
mod progress;
mod rebuild;
mod room;
mod session;
mod sums;
#[cfg(test)]
mod tests;

pub use comparisons::{Comparisons, Urgency};
pub use damage::DAMAGED;
pub use progress::Progress;

use crate::link::{BUFFER, PING};
use crate::pool::Pool;
use crate::tree;
use crate::wire::{self, Answer, Comparison, Hello, Record};
use isolation::lock;
use session::{Session, Unsynced};
use std::collections::BTreeSet;
use std::io::{self, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// A connection that is silent for this long is given up. A new one recovers sooner, because TCP repeats lost packets after
/// ever longer pauses.
const MAX_SILENCE: Duration = Duration::from_secs(5);

/// A function that long work calls often, to report progress. An error ends the work.
type Step<'a> = &'a mut dyn FnMut() -> io::Result<()>;

/// A standby's copy of one volume. If this is dropped without [`Replica::suspend`], the copy must catch up again.
pub struct Replica {
    paths: CopyPaths,
    session: Option<Session>,
    comparisons: Arc<Comparisons>,
    /// The other streams of this host, and the key of this one's volume.
    beside: (Arc<Progress>, u64),
}

struct CopyPaths {
    content: PathBuf,
    scratch: PathBuf,
}

/// The answers to the server.
struct Answers {
    socket: Mutex<UnixStream>,
    /// The error of the first sync that failed. Nothing is confirmed afterwards, because a later sync may succeed although the
    /// data is lost.
    failure: OnceLock<io::Error>,
    /// What the next [`Record::SyncAll`] has to sync.
    unsynced: Mutex<Vec<Unsynced>>,
    /// Held during the sync for a [`Record::SyncAll`]. That sync may take over the files of a later one, which must not be
    /// confirmed before it ends.
    syncing: Mutex<()>,
    /// The syncs of single files that have not ended.
    running: Mutex<BTreeSet<u64>>,
    ended: Condvar,
}

impl Answers {
    fn send(&self, answer: &Answer) {
        let mut socket = lock(&self.socket);
        if self.failure.get().is_some() || socket.write_all(&wire::frame(answer)).is_err() {
            // The shutdown also ends the thread that reads the records.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    fn end_sync(&self, number: u64, result: rustix::io::Result<()>) {
        if let Err(error) = result {
            self.failure.get_or_init(|| error.into());
        }
        self.send(&Answer::Synced(number));
        lock(&self.running).remove(&number);
        self.ended.notify_all();
    }

    /// Waits for the end of a sync. Those of earlier connections have all ended.
    fn await_sync(&self, number: u64, step: Step<'_>) -> io::Result<()> {
        let runs = |all: &mut BTreeSet<u64>| all.contains(&number);
        loop {
            let waited = self
                .ended
                .wait_timeout_while(lock(&self.running), PING, runs);
            if !waited.expect("a panic aborts").1.timed_out() {
                return (self.failure.get()).map_or(Ok(()), |it| Err(it.kind().into()));
            }
            step()?;
        }
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match rooted::remove_tree(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

impl Replica {
    /// The directory `content` is absent or complete, and its parent belongs to this copy. `scratch` is on its file system.
    /// Only root may reach either, because the primary chooses setuid files and devices.
    pub fn new(content: PathBuf, scratch: PathBuf) -> Replica {
        Replica {
            paths: CopyPaths { content, scratch },
            session: None,
            comparisons: Arc::new(Comparisons::new()),
            beside: Default::default(),
        }
    }

    /// Keeps the stream of the volume `name` in order with the others that have this `progress`.
    pub fn beside(self, progress: &Arc<Progress>, name: &str) -> Replica {
        Replica {
            beside: (Arc::clone(progress), crate::volume_key(name)),
            ..self
        }
    }

    /// Lets other threads compare the copy while this one receives.
    pub fn comparisons(&self) -> Arc<Comparisons> {
        Arc::clone(&self.comparisons)
    }

    /// Stores the position in the stream, so that the next `Replica` with these directories can resume there.
    ///
    /// # Errors
    /// On an I/O error. The next `Replica` then catches up.
    pub fn suspend(&mut self) -> io::Result<()> {
        self.session
            .take()
            .map_or(Ok(()), |it| it.save(&self.paths))
    }

    /// Ends the session, and leaves only the last complete tree. Up to the time `until`, it looks for files that have changed,
    /// and notes them in [`DAMAGED`]. Call this before each use of the content.
    ///
    /// # Errors
    /// On an I/O error. It can be repeated.
    pub fn settle(&mut self, until: Instant) -> io::Result<()> {
        self.resume()?;
        match self.session.take().map_or(Ok(()), |it| it.check(until)) {
            Err(error) if damage::is_damage(&error) => self.paths.note_damage(&error)?,
            checked => checked?,
        }
        self.paths.clear()
    }

    fn resume(&mut self) -> io::Result<()> {
        if self.session.is_none() {
            self.session = Session::load(&self.paths)?;
        }
        Ok(())
    }

    /// Applies a connection's records until it ends. `similar` is another tree with content of the volume, from which catching
    /// up may take blocks. `heard` is called at each sign of life. When this returns, nothing is changed or confirmed any more.
    ///
    /// # Errors
    /// When a record cannot be applied, or `heard` fails. The copy is then what a crash of the primary would have left. Also
    /// when it is [`DAMAGED`], which the next connection repairs.
    pub fn receive(
        &mut self,
        socket: &UnixStream,
        similar: Option<&Path>,
        heard: &mut (dyn FnMut() -> io::Result<()> + Send),
    ) -> io::Result<()> {
        socket.set_read_timeout(Some(MAX_SILENCE))?;
        socket.set_write_timeout(Some(MAX_SILENCE))?;
        let answers = Arc::new(Answers {
            socket: Mutex::new(socket.try_clone()?),
            failure: OnceLock::new(),
            unsynced: Mutex::default(),
            syncing: Mutex::default(),
            running: Mutex::default(),
            ended: Condvar::new(),
        });
        let work = || {
            tree::prepare_thread()?;
            let pool = Pool::default();
            let followed = self.follow(socket, similar, heard, &answers, &pool);
            let _ = socket.shutdown(Shutdown::Both);
            pool.finish();
            followed
        };
        let followed =
            std::thread::scope(|scope| scope.spawn(work).join().expect("a panic aborts"));
        let failure = Arc::into_inner(answers).and_then(|it| it.failure.into_inner());
        let Some(error) = (match followed {
            Err(error) if damage::is_damage(&error) => Some(error),
            followed => failure.or(followed.err()),
        }) else {
            return Ok(());
        };
        self.session = None;
        match damage::is_damage(&error) {
            true => self.paths.note_damage(&error)?,
            false => self.comparisons.end(u64::MAX, Err(error.to_string())),
        }
        // If this cleanup fails, the next session repeats it.
        let _ = self.paths.clear();
        Err(error)
    }

    fn follow(
        &mut self,
        mut socket: &UnixStream,
        similar: Option<&Path>,
        heard: Step<'_>,
        answers: &Arc<Answers>,
        pool: &Pool,
    ) -> io::Result<()> {
        self.resume()?;
        let (mut input, mut buffer) = (BufReader::with_capacity(BUFFER, socket), Vec::new());
        let hello = Hello {
            version: wire::VERSION,
            session: self.session.as_ref().map(|it| it.id),
            applied: self.session.as_ref().map_or(0, |it| it.applied),
        };
        let greeted = (socket.write_all(&wire::greeting(&hello)))
            .and_then(|()| wire::read_greeting::<u64>(&mut input));
        let (id, revision) = match greeted {
            Ok(greeting) => greeting,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => return Err(error),
            Err(_) => return Ok(()),
        };
        let ticket = self.comparisons.last_ticket();
        let mut session = match self.session.take() {
            Some(session) if session.id == id => session,
            earlier => Session::begin(id, &self.paths, similar, earlier, ticket)?,
        };
        let (mut answered, mut asked, mut has_barriers) = (Instant::now(), None, false);
        let (progress, key) = self.beside.clone();
        let entry = progress.enter(key, answers, revision >= wire::OUTPUT_COMMIT);
        while let Ok((number, record)) = wire::read::<(u64, Record<'_>)>(&mut input, &mut buffer) {
            heard()?;
            // A sync needs no `Applied` answer, because the answer at its end also confirms all records before it.
            let is_sync = matches!(record, Record::Sync { .. });
            has_barriers |= matches!(record, Record::SyncEnded(_));
            let is_drained = matches!(record, Record::Drained);
            if !matches!(record, Record::Change(..)) {
                session.end_batch()?;
            }
            if matches!(record, Record::After(other) if !entry.follow(other)) {
                break;
            }
            self.apply(&mut session, number, record, answers, pool)?;
            session.applied = session.applied.max(number);
            if session.rebuild.is_none() {
                entry.note_applied(session.applied);
            }
            let is_due = is_drained || answered.elapsed() > PING / 10;
            if !is_due && wire::has_frame(input.buffer()) {
                continue;
            }
            // With output commit, an answer may be waiting for a change before that sync.
            if is_due || !is_sync || has_barriers {
                answers.send(&Answer::Applied(session.applied));
                answered = Instant::now();
            }
            if is_drained {
                entry.note_drained();
            }
            session.end_batch()?;
            session.patrol()?;
            let wanted = self.comparisons.heard();
            if session.rebuild.is_none() && asked.replace(wanted) != Some(wanted) {
                answers.send(&Answer::Wants(wanted.map(|wanted| Comparison {
                    ticket: wanted.ticket,
                    is_urgent: wanted.urgency > Urgency::Background,
                })));
            }
        }
        session.end_batch()?;
        self.session = Some(session);
        Ok(())
    }

    fn apply(
        &self,
        session: &mut Session,
        number: u64,
        record: Record<'_>,
        answers: &Arc<Answers>,
        pool: &Pool,
    ) -> io::Result<()> {
        let (applied, mut answered) = (session.applied, Instant::now());
        // Long work sends signs of life. Otherwise the server, and callers that wait for a comparison, would consider the
        // connection lost.
        let mut step = || {
            if answered.elapsed() > PING {
                answers.send(&Answer::Applied(applied));
                self.comparisons.heard();
                answered = Instant::now();
            }
            Ok(())
        };
        let (tree, room) = (&mut session.tree, &mut session.room);
        match (record, &mut session.rebuild) {
            (Record::Ping | Record::After(_) | Record::Drained, _) => {}
            (Record::SyncEnded(sync), _) => answers.await_sync(sync, &mut step)?,
            (Record::Change(id, change), _) => session.change(id, change)?,
            (Record::Sync { id, only_data }, _) => {
                let (file, answers) = (tree.open(id)?, Arc::clone(answers));
                lock(&answers.running).insert(number);
                pool.run(move || answers.end_sync(number, file.sync(only_data)));
            }
            (Record::SyncAll, _) => {
                let (unsynced, answers) = (session.take_unsynced()?, Arc::clone(answers));
                lock(&answers.unsynced).extend(unsynced);
                pool.run(move || {
                    let _turn = lock(&answers.syncing);
                    let all = std::mem::take(&mut *lock(&answers.unsynced));
                    answers.end_sync(number, all.iter().try_for_each(Unsynced::sync));
                });
            }
            (Record::Estimate(bytes), Some(rebuild)) => {
                rebuild.expect_bytes(tree, room, bytes, &mut step)?;
            }
            (Record::Compare(range, hashes), Some(rebuild)) => {
                for needed in rebuild.reuse(tree, room, range, &hashes)? {
                    answers.send(&Answer::Needs(needed));
                }
                session.sums.add(range.id, range.offset, range.length);
            }
            (Record::Keep(range), Some(rebuild)) => rebuild.keep(range, &mut session.sums)?,
            (Record::Complete, _) => {
                let has_failed = || answers.failure.get().is_some();
                let ticket = session.complete(&self.paths, &has_failed, &mut step)?;
                self.comparisons.end(ticket, Ok(()));
                let scratch = self.paths.scratch.clone();
                // If the removal fails, the next session removes the directory.
                pool.run(move || drop(remove(&scratch)));
            }
            (Record::Check(id, fact), None) => {
                session.stamps.check(tree, id)?;
                damage::check_fact(tree, id, fact)?;
            }
            (Record::Compared { ticket, error }, None) => {
                let outcome = error.map_or(Ok(()), |code| {
                    let error = io::Error::from_raw_os_error(code);
                    Err(format!(
                        "the primary cannot read all of its volume: {error}"
                    ))
                });
                self.comparisons.end(ticket, outcome);
            }
            _ => return Err(wire::invalid("a record is out of its place")),
        }
        Ok(())
    }
}
