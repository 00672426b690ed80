//! Merges the existing log lines of several nodes in time order. Lines written after reading started are passed on as
//! they arrive.

use model::Timestamp;
use model::logs::LogMessage;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Buffers lines that must wait for older ones. `Room` is a permit that a node's message holds until its last line is
/// forwarded.
pub(super) struct Order<Room> {
    sources: BTreeMap<u64, Source<Room>>,
    /// The time of the next line of each subscription that has buffered lines.
    next: BTreeSet<(Timestamp, u64)>,
    /// The subscriptions without buffered lines that may still deliver the oldest line.
    awaited: BTreeSet<u64>,
}

struct Source<Room> {
    /// The buffered lines. The last line of each message carries its permit.
    lines: VecDeque<(LogMessage, Option<Room>)>,
    /// Whether the subscription is still sending existing lines, which others must wait for.
    is_past: bool,
    ended: bool,
}

impl<Room> Default for Order<Room> {
    fn default() -> Self {
        Order {
            sources: BTreeMap::new(),
            next: BTreeSet::new(),
            awaited: BTreeSet::new(),
        }
    }
}

impl<Room> Order<Room> {
    /// Adds a subscription. If `is_past`, other subscriptions wait for its lines.
    pub(super) fn open(&mut self, subscription: u64, is_past: bool) {
        let source = Source {
            lines: VecDeque::new(),
            is_past,
            ended: false,
        };
        self.sources.insert(subscription, source);
        if is_past {
            self.awaited.insert(subscription);
        }
    }

    /// Buffers the lines that a subscription sent, in order.
    pub(super) fn push(&mut self, subscription: u64, lines: Vec<LogMessage>, room: Room) {
        let source = self.sources.get_mut(&subscription);
        let (Some(source), Some(first)) = (source, lines.first()) else {
            return;
        };
        if source.lines.is_empty() {
            self.next.insert((first.time, subscription));
            self.awaited.remove(&subscription);
        }
        source
            .lines
            .extend(lines.into_iter().map(|line| (line, None)));
        if let Some((_, last)) = source.lines.back_mut() {
            *last = Some(room);
        }
    }

    /// Stops waiting for a subscription, because its existing lines have all arrived.
    pub(super) fn release(&mut self, subscription: u64) {
        self.awaited.remove(&subscription);
        if let Some(source) = self.sources.get_mut(&subscription) {
            source.is_past = false;
        }
    }

    /// Marks a subscription as ended. Its buffered lines are still delivered in order.
    pub(super) fn close(&mut self, subscription: u64) {
        self.release(subscription);
        if let Some(source) = self.sources.get_mut(&subscription) {
            source.ended = true;
            if source.lines.is_empty() {
                self.sources.remove(&subscription);
            }
        }
    }

    /// The next line, or `None` while older lines may still arrive.
    pub(super) fn pop(&mut self) -> Option<LogMessage> {
        if !self.awaited.is_empty() {
            return None;
        }
        let (_, subscription) = self.next.pop_first()?;
        let source = self.sources.get_mut(&subscription)?;
        let (line, _) = source.lines.pop_front()?;
        match source.lines.front() {
            Some((next, _)) => {
                self.next.insert((next.time, subscription));
            }
            None if source.ended => {
                self.sources.remove(&subscription);
            }
            None if source.is_past => {
                self.awaited.insert(subscription);
            }
            None => {}
        }
        Some(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::logs::LogStream;
    use std::sync::Arc;

    fn lines(times: &[i64]) -> Vec<LogMessage> {
        let line = |time: &i64| LogMessage {
            task: "t".into(),
            service: "s".into(),
            node: "n".into(),
            stream: LogStream::Stdout,
            time: Timestamp(*time),
            data: vec![],
        };
        times.iter().map(line).collect()
    }

    fn all<Room>(order: &mut Order<Room>) -> Vec<i64> {
        std::iter::from_fn(|| order.pop())
            .map(|line| line.time.0)
            .collect()
    }

    #[test]
    fn lines_wait_for_older_ones_of_other_nodes() {
        let mut order = Order::default();
        order.open(1, true);
        order.open(2, true);
        order.push(1, lines(&[1, 5, 9]), ());
        assert_eq!(
            all(&mut order),
            [] as [i64; 0],
            "the other may have older ones"
        );
        order.push(2, lines(&[2, 6]), ());
        assert_eq!(all(&mut order), [1, 2, 5, 6]);
        order.push(2, lines(&[7]), ());
        order.close(1);
        assert_eq!(all(&mut order), [7]);
        order.close(2);
        assert_eq!(all(&mut order), [9]);
        assert!(order.next.is_empty() && order.sources.is_empty());
    }

    #[test]
    fn a_following_reader_is_not_kept_waiting() {
        let mut order = Order::default();
        order.open(1, true);
        order.open(2, true);
        order.push(1, lines(&[3]), ());
        order.release(1);
        order.push(2, lines(&[2]), ());
        order.release(2);
        assert_eq!(all(&mut order), [2, 3]);
        order.push(2, lines(&[7]), ());
        assert_eq!(all(&mut order), [7]);
        order.open(3, false);
        order.push(1, lines(&[6]), ());
        assert_eq!(all(&mut order), [6]);
    }

    #[test]
    fn a_message_counts_against_the_backlog_until_its_last_line_is_read() {
        let mut order = Order::default();
        let room = Arc::new(());
        order.open(1, false);
        order.push(1, lines(&[1, 2]), Arc::clone(&room));
        order.pop();
        assert_eq!(Arc::strong_count(&room), 2);
        order.pop();
        assert_eq!(Arc::strong_count(&room), 1);
        order.push(1, lines(&[]), Arc::clone(&room));
        assert_eq!(Arc::strong_count(&room), 1);
    }
}
