//! Whether one volume is in use, and its unmounting once it is not.

use super::{Entry, lock};
use crate::volumes::{Volume, device};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, TryLockError, TryLockResult};
use std::time::{Duration, Instant};

/// How long an import or a removal waits for a volume's `busy`. It is short, because the index is locked meanwhile.
const BUSY_PATIENCE: Duration = Duration::from_millis(500);

impl Entry {
    pub(super) fn new(volume: Volume) -> Entry {
        Entry {
            volume,
            busy: Mutex::default(),
            mounted_for: Mutex::default(),
            uploads: Arc::default(),
            gate: Arc::default(),
        }
    }

    pub(super) fn has_uploads(&self) -> bool {
        Arc::strong_count(&self.uploads) > 1
    }

    pub(super) fn is_in_use(&self) -> bool {
        !lock(&self.mounted_for).is_empty()
    }

    /// Takes `busy`, unless the volume is in use or being mounted. The daemon also holds that lock for a moment whenever it
    /// looks at an idle volume's server, so this waits briefly.
    pub(super) fn hold_if_idle(&self) -> Option<TryLockResult<MutexGuard<'_, ()>>> {
        let began = Instant::now();
        loop {
            match self.busy.try_lock() {
                _ if self.is_in_use() => return None,
                Err(TryLockError::WouldBlock) if began.elapsed() > BUSY_PATIENCE => return None,
                Err(TryLockError::WouldBlock) => std::thread::sleep(BUSY_PATIENCE / 100),
                held => return Some(held),
            }
        }
    }

    /// Unmounts the device. Fails if it is in use or being mounted.
    pub(super) fn unmount_idle(&self) -> io::Result<()> {
        let busy = self.hold_if_idle();
        if busy.is_none() {
            let text =
                "the volume is being mounted or unmounted: try again when its server responds";
            return Err(io::Error::new(io::ErrorKind::WouldBlock, text));
        }
        device::unmount(&self.volume)
    }

    /// Unmounts the device if it is unused.
    pub(super) fn tidy(&self) {
        let volume = &self.volume;
        if volume.options.is_empty()
            || matches!(rooted::is_mount_point(&volume.mountpoint), Ok(false))
        {
            return;
        }
        if let Err(error) = self.unmount_idle()
            && error.kind() != io::ErrorKind::WouldBlock
        {
            tracing::warn!(volume = volume.name, %error, "cannot unmount the volume's device");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_hold_of_an_idle_volume_is_waited_for_but_a_mount_is_not() {
        let entry = Entry::new(Volume {
            name: "data".into(),
            labels: Default::default(),
            options: Default::default(),
            created_at: crate::clock::now(),
            owner: None,
            mountpoint: Default::default(),
        });
        let look = lock(&entry.busy);
        assert!(entry.hold_if_idle().is_none());
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| entry.hold_if_idle().is_some());
            std::thread::sleep(BUSY_PATIENCE / 50);
            drop(look);
            assert!(waiter.join().unwrap());
        });
        lock(&entry.mounted_for).insert("container".into());
        assert!(entry.hold_if_idle().is_none());
    }
}
