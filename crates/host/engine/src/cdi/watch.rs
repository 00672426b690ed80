//! Notices changes in the CDI directories. A vendor's service often writes its file after the daemon has started.

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::Errno;
use std::io;
use std::path::PathBuf;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;

/// Bytes of events per read. One event has at most 272.
const BUFFER: usize = 4096;

/// Reports the first change after its creation.
#[derive(Debug)]
pub struct Watch(Receiver);

impl Watch {
    /// Watches each directory and its parents, because it may not exist yet.
    ///
    /// # Errors
    /// Fails if the kernel's limits for inotify are reached.
    pub fn new(directories: &[PathBuf]) -> io::Result<Watch> {
        let instance = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?;
        let appears = WatchFlags::CREATE | WatchFlags::MOVED_TO | WatchFlags::MASK_ADD;
        let changes = WatchFlags::CLOSE_WRITE
            | WatchFlags::DELETE
            | WatchFlags::MOVED_FROM
            | WatchFlags::MOVE_SELF;
        for directory in directories {
            // From the top, so that a directory that appears meanwhile is either watched or reported.
            for path in Vec::from_iter(directory.ancestors()).into_iter().rev() {
                let flags = match path == directory {
                    true => appears | changes,
                    false => appears,
                };
                match inotify::add_watch(&instance, path, flags) {
                    Ok(_) => {}
                    Err(Errno::NOENT | Errno::NOTDIR) => break,
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Receiver::from_owned_fd_unchecked(instance).map(Watch)
    }

    /// Waits for a change.
    ///
    /// # Errors
    /// Fails if the events cannot be read.
    pub async fn changed(mut self) -> io::Result<()> {
        self.0.read(&mut [0; BUFFER]).await.map(drop)
    }
}
