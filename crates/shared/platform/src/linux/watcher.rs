//! File changes, as reported by inotify.

use crate::Event;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use tokio::net::unix::pipe::Receiver;

/// Enough for several hundred events.
const BUFFER_BYTES: usize = 16 << 10;

/// Reports changes to the entries of some directories.
pub struct Watcher {
    /// Not a pipe, but polled like one.
    inotify: Receiver,
    /// The watched directories by watch descriptor.
    directories: BTreeMap<i32, PathBuf>,
}

impl Watcher {
    /// Creates one without directories.
    pub fn new() -> io::Result<Watcher> {
        let inotify = Receiver::from_owned_fd_unchecked(inotify::init(
            CreateFlags::CLOEXEC | CreateFlags::NONBLOCK,
        )?)?;
        Ok(Watcher {
            inotify,
            directories: BTreeMap::new(),
        })
    }

    /// Watches a directory, but not its subdirectories. Returns false if it is missing or unreadable.
    pub fn add(&mut self, directory: &Path) -> io::Result<bool> {
        let flags = WatchFlags::CREATE
            | WatchFlags::MODIFY
            | WatchFlags::ATTRIB
            | WatchFlags::DELETE
            | WatchFlags::MOVE
            | WatchFlags::ONLYDIR;
        match inotify::add_watch(&self.inotify, directory, flags) {
            Ok(number) => self.directories.insert(number, directory.to_owned()),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::ACCESS) => return Ok(false),
            Err(Errno::NOSPC) => {
                return Err(io::Error::other(
                    "there are too many directories: ignore some, or raise the sysctl fs.inotify.max_user_watches",
                ));
            }
            Err(errno) => return Err(errno.into()),
        };
        Ok(true)
    }

    /// Waits for events, but may return none. Cancelling it loses nothing.
    pub async fn read(&mut self) -> io::Result<Vec<Event>> {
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
        let mut changes = Vec::new();
        for (number, flags, name) in events {
            if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
                changes.push(Event::Overflow);
            } else if flags.contains(ReadFlags::IGNORED) {
                self.directories.remove(&number);
            } else if let Some((directory, name)) = self.directories.get(&number).zip(name) {
                let path = directory.join(name);
                let is_new = flags.intersects(ReadFlags::CREATE | ReadFlags::MOVED_TO);
                changes.push(match flags.contains(ReadFlags::ISDIR) {
                    true if is_new => Event::NewDirectory(path),
                    true => Event::Directory(path),
                    false => Event::File(path),
                });
            }
        }
        Ok(changes)
    }
}
