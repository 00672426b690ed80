//! A standby's end of the stream.

#[cfg(test)]
mod tests;

use crate::link::{BUFFER, PING};
use crate::pool::Pool;
use crate::tree::{self, Handle, Tree};
use crate::wire::{self, Answer, BLOCK, CHUNK, Change, Hash, Hello, ROOT, Range, Record, UNPLACED};
use isolation::lock;
use rustix::fs::{CWD, RenameFlags};
use rustix::io::Errno;
use serde_bytes::Bytes;
use std::io::{self, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// A connection that is silent for this long is given up. TCP would repeat its packets only after ever longer pauses.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// The new tree, in the directory for catching up.
const NEXT: &str = "tree";

/// The copy of one volume. It must catch up again once this is dropped.
pub struct Replica {
    content: PathBuf,
    scratch: PathBuf,
    session: Option<Session>,
}

struct Session {
    id: u64,
    tree: Tree,
    applied: u64,
    /// The trees whose content may be reused. Present while it catches up.
    bases: Option<Vec<Handle>>,
}

/// The answers to the server.
struct Answers {
    socket: Mutex<UnixStream>,
    /// After a failed sync, the next may succeed without its data.
    failure: OnceLock<io::Error>,
}

impl Answers {
    fn send(&self, answer: &Answer) {
        let mut socket = lock(&self.socket);
        if self.failure.get().is_some() || socket.write_all(&wire::frame(answer)).is_err() {
            // The reader then ends.
            let _ = socket.shutdown(Shutdown::Both);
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
    /// The directory `content` is absent or complete. `scratch` is on its file system, and its parent exists. Only root may
    /// reach either, because the primary chooses setuid files and devices.
    pub fn new(content: PathBuf, scratch: PathBuf) -> Replica {
        Replica {
            content,
            scratch,
            session: None,
        }
    }

    /// Applies a connection's records until it ends. `similar` is another tree with content of the volume. `heard` is called
    /// at each sign of life. When this returns, nothing is changed or confirmed any more.
    ///
    /// # Errors
    /// When a record cannot be applied, or `heard` fails. The copy is then what a crash of the primary would have left.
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
        });
        let work = || {
            tree::prepare_thread()?;
            let pool = Pool::new()?;
            let followed = self.follow(socket, similar, heard, &answers, &pool);
            let _ = socket.shutdown(Shutdown::Both);
            pool.finish();
            followed
        };
        let followed =
            std::thread::scope(|scope| scope.spawn(work).join().expect("a panic aborts"));
        let failure = Arc::into_inner(answers).and_then(|it| it.failure.into_inner());
        failure.map_or(followed, Err).inspect_err(|_| {
            self.session = None;
            // The next session tries again.
            let _ = remove(&self.scratch);
        })
    }

    fn follow(
        &mut self,
        mut socket: &UnixStream,
        similar: Option<&Path>,
        heard: &mut dyn FnMut() -> io::Result<()>,
        answers: &Arc<Answers>,
        pool: &Pool,
    ) -> io::Result<()> {
        let (mut input, mut buffer) = (BufReader::with_capacity(BUFFER, socket), Vec::new());
        let hello = Hello {
            version: wire::VERSION,
            session: self.session.as_ref().map(|it| it.id),
            applied: self.session.as_ref().map_or(0, |it| it.applied),
        };
        let Ok(id) = socket
            .write_all(&wire::frame(&hello))
            .and_then(|()| wire::read(&mut input, &mut buffer))
        else {
            return Ok(());
        };
        let mut session = match self.session.take().filter(|it| it.id == id) {
            Some(session) => session,
            None => self.begin(id, similar)?,
        };
        let mut answered = Instant::now();
        while let Ok((number, record)) = wire::read::<(u64, Record<'_>)>(&mut input, &mut buffer) {
            heard()?;
            // The end of a sync confirms the records before it.
            let is_sync = matches!(record, Record::Sync { .. });
            self.apply(&mut session, number, record, answers, pool)?;
            session.applied = session.applied.max(number);
            if (input.buffer().is_empty() && !is_sync) || answered.elapsed() > PING / 10 {
                answers.send(&Answer::Applied(session.applied));
                answered = Instant::now();
            }
        }
        self.session = Some(session);
        Ok(())
    }

    fn begin(&self, id: u64, similar: Option<&Path>) -> io::Result<Session> {
        remove(&self.scratch)?;
        let make = |name| {
            disk::create_private_dir(&self.scratch.join(name))?;
            io::Result::Ok(Handle::of_directory(&self.scratch.join(name))?)
        };
        let mut tree = Tree::new(make(NEXT)?)?;
        tree.add_top(UNPLACED, make("unplaced")?);
        let bases = [&*self.content]
            .into_iter()
            .chain(similar)
            .flat_map(Handle::of_directory);
        Ok(Session {
            id,
            tree,
            applied: 0,
            bases: Some(bases.collect()),
        })
    }

    fn apply(
        &self,
        session: &mut Session,
        number: u64,
        record: Record<'_>,
        answers: &Arc<Answers>,
        pool: &Pool,
    ) -> io::Result<()> {
        let sync = |handle: Arc<Handle>, only_data: Option<bool>| {
            let answers = Arc::clone(answers);
            pool.run(move || {
                if let Err(error) =
                    only_data.map_or_else(|| rustix::fs::syncfs(&handle.file), |it| handle.sync(it))
                {
                    answers.failure.get_or_init(|| error.into());
                }
                answers.send(&Answer::Synced(number));
            });
        };
        match record {
            Record::Ping => {}
            Record::Change(id, change) => match session.tree.apply(id, change) {
                // A file gets its extended attributes only at the end of catching up.
                Err(Errno::NODATA) if matches!(change, Change::Attribute { value: None, .. }) => {}
                applied => applied?,
            },
            Record::Sync { id, only_data } => sync(session.tree.open(id)?, Some(only_data)),
            Record::SyncAll => sync(session.tree.open(ROOT)?, None),
            Record::Compare(range, hashes) => session.reuse(range, &hashes, answers)?,
            Record::Complete => {
                session
                    .bases
                    .take()
                    .ok_or_else(|| wire::invalid("it is completed twice"))?;
                session.tree.drop_unplaced();
                rustix::fs::syncfs(&session.tree.open(ROOT)?.file)?;
                if answers.failure.get().is_some() {
                    return Err(Errno::IO.into());
                }
                let flags = if self.content.try_exists()? {
                    RenameFlags::EXCHANGE
                } else {
                    RenameFlags::empty()
                };
                rustix::fs::renameat_with(CWD, self.scratch.join(NEXT), CWD, &self.content, flags)?;
                disk::sync_parent(&self.content)?;
                let scratch = self.scratch.clone();
                // If this fails, the next session removes it.
                pool.run(move || drop(remove(&scratch)));
            }
        }
        Ok(())
    }
}

impl Session {
    /// Takes each block from an old file of the same path, or asks for it.
    fn reuse(&mut self, range: Range, hashes: &[Hash], answers: &Answers) -> io::Result<()> {
        let Range { id, offset, length } = range;
        let end = offset
            .checked_add(length)
            .filter(|_| length <= CHUNK)
            .ok_or_else(|| wire::invalid("a range is too long"))?;
        let path = self.tree.path(id).unwrap_or_default();
        let old = self
            .bases
            .iter()
            .flatten()
            .find_map(|base| base.below(&path).ok().filter(|it| it.kind.is_file()));
        for (offset, hash) in (offset..end).step_by(BLOCK).zip(hashes) {
            let length = (end - offset).min(BLOCK as u64);
            match old
                .as_ref()
                .and_then(|it| it.read(offset, length as usize).ok())
            {
                Some(data) if wire::hash(&data) == *hash => self.tree.apply(
                    id,
                    Change::Write {
                        offset,
                        data: Bytes::new(&data),
                    },
                )?,
                _ => answers.send(&Answer::Needs(Range { id, offset, length })),
            }
        }
        Ok(())
    }
}
