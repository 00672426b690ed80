//! Waits for the kernel to kill a process of a container for lack of memory.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use rustix::event::{EventfdFlags, eventfd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::group::count;
use super::{Group, Layout, V1Controller};

/// More bytes than a file with the counter has.
const READ_BYTES: usize = 512;
/// The pause before the counter is read again. It also limits the cost of v2, which notifies of every reclaim.
const PAUSE: Duration = Duration::from_millis(50);
/// How often the counter is read after a notification of v1, which comes before the kernel chooses a process.
const V1_READS: u32 = 20;

/// The kernel's notifications about one cgroup.
pub struct OomWatch {
    /// The file with the counter.
    counter: File,
    notices: AsyncFd<OwnedFd>,
    is_v1: bool,
}

impl OomWatch {
    /// Watches the container `id` below this cgroup parent.
    ///
    /// # Errors
    /// `NotFound` if the container has exited, or the host has no memory controller.
    pub fn new(parent: &str, id: &str) -> io::Result<OomWatch> {
        let layout = Layout::of_host()?;
        let group = Group::new(parent, id).map_err(io::Error::other)?;
        if let Some(root) = layout.v1_root(V1Controller::Memory) {
            return OomWatch::v1(&group.path(root));
        }
        let path = group.v2_path(layout).ok_or(io::ErrorKind::NotFound)?;
        let counter = File::open(path.join("memory.events"))?;
        Ok(OomWatch {
            notices: register(counter.try_clone()?.into(), Interest::PRIORITY)?,
            counter,
            is_v1: false,
        })
    }

    fn v1(group: &Path) -> io::Result<OomWatch> {
        let counter = File::open(group.join("memory.oom_control"))?;
        let notices = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let request = format!("{} {}", notices.as_raw_fd(), counter.as_raw_fd());
        let control = group.join("cgroup.event_control");
        let mut control = File::options().write(true).open(control)?;
        io::Write::write_all(&mut control, request.as_bytes())?;
        Ok(OomWatch {
            notices: register(notices, Interest::READABLE)?,
            counter,
            is_v1: true,
        })
    }

    /// Waits until more than `known` processes of the cgroup have been killed, and returns their number.
    ///
    /// # Errors
    /// When the cgroup was removed.
    pub async fn more_than(&self, known: u64) -> io::Result<u64> {
        let (interest, after_notice) = match self.is_v1 {
            true => (Interest::READABLE, V1_READS),
            false => (Interest::PRIORITY, 1),
        };
        // A kill may have been announced just before this watch began.
        let mut reads = after_notice.min(2);
        loop {
            for _ in 0..reads {
                let kills = self.kills()?;
                if kills > known {
                    return Ok(kills);
                }
                tokio::time::sleep(PAUSE).await;
            }
            // Each notification is an edge, so the eventfd need not be read.
            self.notices.ready(interest).await?.clear_ready();
            reads = after_notice;
        }
    }

    fn kills(&self) -> io::Result<u64> {
        let mut bytes = [0; READ_BYTES];
        let length = self.counter.read_at(&mut bytes, 0)?;
        let text = String::from_utf8_lossy(&bytes[..length]);
        Ok(count(&text, "oom_kill"))
    }
}

fn register(descriptor: OwnedFd, interest: Interest) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the descriptor is owned, so it stays open and the same as long as the result exists.
    Ok(unsafe { AsyncFd::register_with_interest(descriptor, interest) }?)
}
