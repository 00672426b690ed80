//! File changes, as reported by inotify.

use super::rules::Rule;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::net::unix::pipe::Receiver;

/// A save or a checkout causes many events. A batch is complete after this long without one.
const QUIET: Duration = Duration::from_millis(100);
/// The longest time that a constantly written file can delay the others.
const LONGEST_BATCH: Duration = Duration::from_secs(2);
/// Enough for several hundred events.
const BUFFER_BYTES: usize = 16 << 10;

pub(super) type Paths = BTreeSet<PathBuf>;

pub(super) struct Changes {
    pub(super) rules: Vec<Rule>,
    /// Not a pipe, but polled like one.
    inotify: Receiver,
    /// The watched directories by watch descriptor.
    directories: BTreeMap<i32, PathBuf>,
    changed: Paths,
}

impl Changes {
    /// Starts watching, and also returns all existing paths.
    pub(super) fn new(rules: Vec<Rule>) -> io::Result<(Changes, Paths)> {
        let inotify = Receiver::from_owned_fd_unchecked(inotify::init(
            CreateFlags::CLOEXEC | CreateFlags::NONBLOCK,
        )?)?;
        let mut changes = Changes {
            rules,
            inotify,
            directories: BTreeMap::new(),
            changed: Paths::new(),
        };
        changes.enter_all()?;
        let there = std::mem::take(&mut changes.changed);
        Ok((changes, there))
    }

    /// Returns the paths that were created, modified or removed since the last call.
    pub(super) async fn next(&mut self) -> io::Result<Paths> {
        while self.changed.is_empty() {
            self.read().await?;
        }
        let begun = Instant::now();
        while begun.elapsed() < LONGEST_BATCH
            && let Ok(read) = tokio::time::timeout(QUIET, self.read()).await
        {
            read?;
        }
        Ok(std::mem::take(&mut self.changed))
    }

    /// Watches each root and its parent, since a root may be replaced or created later.
    fn enter_all(&mut self) -> io::Result<()> {
        let tops = self
            .rules
            .iter()
            .flat_map(|rule| rule.root.ancestors().filter(|it| it.is_dir()).take(2));
        self.enter(tops.map(Path::to_owned).collect())
    }

    /// Watches each directory before reading it, so that no file is missed.
    fn enter(&mut self, mut left: Paths) -> io::Result<()> {
        let flags = WatchFlags::CREATE
            | WatchFlags::MODIFY
            | WatchFlags::ATTRIB
            | WatchFlags::DELETE
            | WatchFlags::MOVE
            | WatchFlags::ONLYDIR;
        while let Some(directory) = left.pop_first() {
            if !self.rules.iter().any(|rule| rule.enters(&directory)) {
                continue;
            }
            match inotify::add_watch(&self.inotify, &directory, flags) {
                Ok(number) => self.directories.insert(number, directory.clone()),
                Err(Errno::NOENT | Errno::NOTDIR | Errno::ACCESS) => continue,
                Err(Errno::NOSPC) => {
                    return Err(io::Error::other(
                        "there are too many directories: ignore some, or raise the sysctl fs.inotify.max_user_watches",
                    ));
                }
                Err(errno) => return Err(errno.into()),
            };
            for entry in std::fs::read_dir(&directory)
                .into_iter()
                .flatten()
                .flatten()
            {
                let is_directory = entry.file_type().is_ok_and(|it| it.is_dir());
                left.extend(is_directory.then(|| entry.path()));
                self.note(entry.path(), is_directory);
            }
        }
        Ok(())
    }

    /// Records a changed path, but never a watched root: its target contains more than the copied files.
    fn note(&mut self, path: PathBuf, is_directory: bool) {
        let is_root = is_directory && self.rules.iter().any(|rule| rule.root == path);
        if !is_root && self.rules.iter().any(|rule| rule.covers(&path)) {
            self.changed.insert(path);
        }
    }

    async fn read(&mut self) -> io::Result<()> {
        self.inotify.readable().await?;
        let (mut buffer, mut events) = (vec![MaybeUninit::uninit(); BUFFER_BYTES], Vec::new());
        let mut reader = inotify::Reader::new(&self.inotify, &mut buffer);
        let drained: io::Result<()> = self.inotify.try_io(|| {
            loop {
                let event = reader.next()?;
                let name = event
                    .file_name()
                    .map(|it| OsStr::from_bytes(it.to_bytes()).to_owned());
                events.push((event.wd(), event.events(), name));
            }
        });
        match drained {
            Err(err) if err.kind() == io::ErrorKind::WouldBlock => {}
            drained => drained?,
        }
        for (number, flags, name) in events {
            let is_directory = flags.contains(ReadFlags::ISDIR);
            if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
                self.enter_all()?;
            } else if flags.contains(ReadFlags::IGNORED) {
                self.directories.remove(&number);
            } else if let Some((directory, name)) = self.directories.get(&number).zip(name) {
                let path = directory.join(name);
                if is_directory && flags.intersects(ReadFlags::CREATE | ReadFlags::MOVED_TO) {
                    self.enter([path.clone()].into())?;
                }
                self.note(path, is_directory);
            }
        }
        Ok(())
    }
}
