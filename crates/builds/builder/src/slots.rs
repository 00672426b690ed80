//! Limits how many build commands run at the same time.

use std::sync::Mutex;
use std::time::Duration;

use isolation::lock;
use tokio::sync::Notify;

use crate::progress::Vertex;

/// The number of commands that may run concurrently even with fewer CPUs: many commands wait for the network.
const MIN_SLOTS: usize = 2;
/// The memory in bytes that must be available to start an additional command: roughly what a compiler soon uses.
const MEMORY_FOR_ONE: u64 = 512 << 20;
/// The polling interval. The kernel sends no notification when memory becomes free.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const WAITING: &str = "waiting for other steps to release CPUs and memory";

pub(crate) struct Slots {
    cpus: usize,
    /// The build of each running command.
    running: Mutex<Vec<i64>>,
    freed: Notify,
}

/// A permit to run a command.
pub(crate) struct Slot<'a> {
    slots: &'a Slots,
    build: i64,
}

impl Slots {
    pub(crate) fn new() -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            cpus: cpus.max(MIN_SLOTS),
            running: Mutex::default(),
            freed: Notify::new(),
        }
    }

    pub(crate) async fn take(&self, build: i64, vertex: &Vertex) -> Slot<'_> {
        let mut waited = false;
        loop {
            let freed = self.freed.notified();
            if let Some(slot) = self.try_take(build, sandbox::available_memory) {
                if waited {
                    vertex.status(WAITING, 0, None, true);
                }
                return slot;
            }
            waited = true;
            // Repeat the status: plain progress output shows only a status that keeps arriving for a few seconds.
            vertex.status(WAITING, 0, None, false);
            let _ = tokio::time::timeout(POLL_INTERVAL, freed).await;
        }
    }

    /// CPUs can be shared, so a build waits for another build only if memory is low.
    fn try_take(&self, build: i64, memory: fn() -> Option<u64>) -> Option<Slot<'_>> {
        let mut running = lock(&self.running);
        let has_cpu = running.len() < self.cpus || !running.contains(&build);
        let may =
            running.is_empty() || (has_cpu && memory().is_none_or(|bytes| bytes >= MEMORY_FOR_ONE));
        may.then(|| {
            running.push(build);
            Slot { slots: self, build }
        })
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut running = lock(&self.slots.running);
        if let Some(index) = running.iter().position(|build| *build == self.build) {
            running.swap_remove(index);
        }
        self.slots.freed.notify_waiters();
    }
}

/// Reads the line with this start from a file of `/proc`.
pub(crate) fn kilobytes_in(file: &str, start: &str) -> Option<u64> {
    let text = std::fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(start))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_beyond_the_first_need_cpus_and_memory() {
        let slots = Slots {
            cpus: 2,
            ..Slots::new()
        };
        let (little, much) = (|| Some(1), || Some(MEMORY_FOR_ONE));
        let first = slots.try_take(1, little).unwrap();
        assert!(slots.try_take(2, little).is_none());
        let _second = slots.try_take(1, much).unwrap();
        assert!(slots.try_take(1, much).is_none());
        assert!(slots.try_take(2, much).is_some());
        drop(first);
        assert!(slots.try_take(1, much).is_some());
    }
}
