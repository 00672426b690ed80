//! Which logs of removed tasks a host keeps.

use model::logs::KeptLog;
use model::{ServiceId, TaskId, Timestamp};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The default bytes of all logs: those of a few containers with the default rotation.
const DEFAULT_BYTES: u64 = 256 << 20;
/// The default age. A failure on a Friday can still be examined after a long weekend.
const DEFAULT_AGE: Duration = Duration::from_secs(7 * 24 * 3600);
/// One service has at most this part of the bytes, so that its crash loop leaves room for the others.
const SERVICE_DIVISOR: u64 = 8;
/// One task has at most this part of its service's bytes. By default that is 2 MiB, or about 10,000 lines.
const TASK_DIVISOR: u64 = 16;
/// The logs of one service. `service logs` opens all of them at once.
const MAX_PER_SERVICE: usize = 50;

/// The limits of a host's kept logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptLogLimits {
    /// The size of all logs. With 0, none are kept.
    pub bytes: u64,
    /// How long a log is kept after its task's removal.
    pub age: Duration,
}

impl Default for KeptLogLimits {
    fn default() -> Self {
        KeptLogLimits {
            bytes: DEFAULT_BYTES,
            age: DEFAULT_AGE,
        }
    }
}

impl KeptLogLimits {
    /// The bytes that are kept of the end of one log.
    pub(super) fn task_bytes(self) -> u64 {
        self.bytes / SERVICE_DIVISOR / TASK_DIVISOR
    }

    /// Returns the tasks whose logs exceed the limits. It sorts `files` by their right to stay: the newest of each
    /// service, then the second newest, and so on. So the services with the most logs lose theirs first.
    pub(super) fn surplus(self, files: &mut [(KeptLog, u64)], now: Timestamp) -> BTreeSet<TaskId> {
        files.sort_by_key(|(log, _)| Reverse(log.removed_at));
        let mut services: BTreeMap<ServiceId, (usize, u64)> = BTreeMap::new();
        let mut ranks = BTreeMap::new();
        let mut surplus = BTreeSet::new();
        for (log, size) in files.iter() {
            let (count, bytes) = services.entry(log.service.clone()).or_default();
            (*count, *bytes) = (*count + 1, *bytes + size);
            ranks.insert(log.task.clone(), *count);
            if *count > MAX_PER_SERVICE
                || *bytes > self.bytes / SERVICE_DIVISOR
                || now.since(log.removed_at) >= self.age
            {
                surplus.insert(log.task.clone());
            }
        }
        files.sort_by_key(|(log, _)| ranks[&log.task]);
        let (mut count, mut bytes) = (0, 0);
        for (log, size) in files.iter() {
            if !surplus.contains(&log.task) {
                (count, bytes) = (count + 1, bytes + size);
                if count > KeptLog::MAX_PER_NODE || bytes > self.bytes {
                    surplus.insert(log.task.clone());
                }
            }
        }
        surplus
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: KeptLogLimits = KeptLogLimits {
        bytes: 8000,
        age: Duration::from_nanos(1000),
    };

    /// Logs of `size` bytes, removed at these times. Their tasks are named `SERVICE-TIME`.
    fn logs(service: &str, times: std::ops::Range<i64>, size: u64) -> Vec<(KeptLog, u64)> {
        let log = |time| KeptLog {
            origin: None,
            task: format!("{service}-{time}").into(),
            service: service.into(),
            slot: 1,
            removed_at: Timestamp(time),
        };
        times.map(|time| (log(time), size)).collect()
    }

    fn staying(limits: KeptLogLimits, mut files: Vec<(KeptLog, u64)>, now: i64) -> Vec<String> {
        let surplus = limits.surplus(&mut files, Timestamp(now));
        let tasks = files.iter().map(|(log, _)| &log.task);
        let tasks = tasks.filter(|task| !surplus.contains(*task));
        tasks.map(ToString::to_string).collect()
    }

    #[test]
    fn old_logs_go_but_not_because_the_clock_went_back() {
        assert_eq!(staying(LIMITS, logs("a", 1..4, 1), 1002), ["a-3"]);
        assert_eq!(staying(LIMITS, logs("a", 5..7, 1), 0), ["a-6", "a-5"]);
    }

    #[test]
    fn a_crash_loop_displaces_only_its_own_logs() {
        let beside_quiet = |size| [logs("quiet", 0..1, 10), logs("loop", 1..900, size)].concat();
        let large = staying(LIMITS, beside_quiet(400), 900);
        assert_eq!(large, ["loop-899", "quiet-0", "loop-898"]);
        let small = staying(LIMITS, beside_quiet(1), 900);
        assert_eq!(small.len(), 1 + MAX_PER_SERVICE);
        assert_eq!(small[1], "quiet-0");
    }

    #[test]
    fn a_full_node_takes_from_the_services_with_the_most_logs() {
        for (size, count) in [(20, 400), (1, KeptLog::MAX_PER_NODE)] {
            let loops = (0..20).flat_map(|n| logs(&format!("loop{n}"), 1..51, size));
            let files = loops.chain(logs("quiet", 0..1, size)).collect();
            let left = staying(LIMITS, files, 60);
            assert_eq!(left.len(), count);
            assert_eq!(left[20], "quiet-0");
            assert!(!left.iter().any(|task| task.ends_with("-20")));
        }
    }

    #[test]
    fn nothing_is_kept_without_bytes() {
        let off = KeptLogLimits { bytes: 0, ..LIMITS };
        assert_eq!(off.task_bytes(), 0);
        assert!(staying(off, logs("a", 0..3, 1), 3).is_empty());
    }
}
