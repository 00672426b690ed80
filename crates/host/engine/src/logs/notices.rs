//! inotify events for log directories. All readers share one inotify instance, because a user gets only 128.

use isolation::lock;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::sync::{Arc, Mutex};
use tokio::net::unix::pipe::Receiver;
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// Bytes of events per read. One event has at most 272.
const BUFFER: usize = 4096;

/// Events of one kind. The inotify instance is created for the first subscriber.
pub(super) struct DirWatcher {
    kind: WatchFlags,
    running: Mutex<Option<(Arc<Shared>, AbortHandle)>>,
}

struct Shared {
    /// Read like a pipe: it becomes readable when an event occurs.
    instance: Receiver,
    /// The sender and the subscriber count for each watch descriptor. All watchers of a directory share a descriptor.
    watches: Mutex<BTreeMap<i32, (watch::Sender<()>, usize)>>,
}

/// A subscription to the events of one directory.
pub(super) struct Subscription {
    shared: Arc<Shared>,
    number: i32,
    changes: watch::Receiver<()>,
}

impl DirWatcher {
    pub(super) fn new(kind: WatchFlags) -> DirWatcher {
        DirWatcher {
            kind,
            running: Mutex::default(),
        }
    }

    pub(super) fn subscribe(&self, directory: &File) -> io::Result<Subscription> {
        let shared = self.shared()?;
        let mut watches = lock(&shared.watches);
        let path = rooted::proc_path(directory, b"");
        // Without MASK_ADD the kernel clears the mask of an existing watch for a moment.
        let number = inotify::add_watch(&shared.instance, path, self.kind | WatchFlags::MASK_ADD)?;
        let (sender, count) = watches.entry(number).or_default();
        *count += 1;
        let changes = sender.subscribe();
        drop(watches);
        Ok(Subscription {
            shared,
            number,
            changes,
        })
    }

    fn shared(&self) -> io::Result<Arc<Shared>> {
        let mut running = lock(&self.running);
        if let Some((shared, _)) = &*running {
            return Ok(Arc::clone(shared));
        }
        let instance = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?;
        let shared = Arc::new(Shared {
            instance: Receiver::from_owned_fd_unchecked(instance)?,
            watches: Mutex::default(),
        });
        let task = isolation::plain::spawn(Arc::clone(&shared).run());
        *running = Some((Arc::clone(&shared), task.abort_handle()));
        Ok(shared)
    }
}

impl Drop for DirWatcher {
    fn drop(&mut self) {
        if let Some((_, task)) = &*lock(&self.running) {
            task.abort();
        }
    }
}

impl Shared {
    async fn run(self: Arc<Self>) {
        while self.instance.readable().await.is_ok() {
            // This fails when there are no events.
            let _ = self.instance.try_io(|| self.dispatch_events());
            tokio::task::yield_now().await;
        }
    }

    /// Dispatches the events from one read.
    fn dispatch_events(&self) -> io::Result<()> {
        let mut buffer = [MaybeUninit::uninit(); BUFFER];
        let mut reader = inotify::Reader::new(&self.instance, &mut buffer);
        let watches = lock(&self.watches);
        loop {
            let notice = reader.next()?;
            let concerned = match notice.events().contains(ReadFlags::QUEUE_OVERFLOW) {
                true => watches.range(..),
                false => watches.range(notice.wd()..=notice.wd()),
            };
            concerned.for_each(|(_, (sender, _))| sender.send_replace(()));
            if reader.is_buffer_empty() {
                return Ok(());
            }
        }
    }
}

impl Subscription {
    /// Waits until an event has occurred since the previous call.
    pub(super) async fn next(&mut self) {
        // The sender lives as long as this does.
        let _ = self.changes.changed().await;
    }

    /// Makes [`Subscription::next`] return immediately.
    pub(super) fn repeat(&mut self) {
        self.changes.mark_changed();
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut watches = lock(&self.shared.watches);
        match watches.get_mut(&self.number) {
            Some((_, count)) if *count > 1 => *count -= 1,
            _ => {
                watches.remove(&self.number);
                // The watch of a deleted directory is already gone.
                let _ = inotify::remove_watch(&self.shared.instance, self.number);
            }
        }
    }
}
