//! Decides which packets of a member may continue.
//!
//! A packet waits for the marks of the moment at which it was read. The bytes that its socket had not sent by then are as old,
//! so they need not wait again. Otherwise a download would take a round trip for each few packets.

use crate::kernel::{Connection, Packet, Segment};
use sandbox::gate::{Marks, Ticket};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The data from which a segment may be followed by unsent bytes. A smaller one has emptied its socket.
const LARGE: u32 = 500;
/// How long old bytes are remembered. In that time, no other bytes get their sequence numbers.
const MEMORY: Duration = Duration::from_secs(1);

/// The packets that may continue: all up to an ID, and single later ones.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Release {
    pub(super) through: Option<u32>,
    pub(super) single: Vec<u32>,
}

struct Waiting {
    packet: Packet,
    /// The bytes after its own that were written before its ticket was taken.
    unsent: u32,
    ticket: Ticket,
}

/// Bytes of a connection that were written before a ticket which is confirmed.
struct Old {
    sequence: u32,
    length: u32,
    since: Instant,
}

/// The packets that wait, in the order of their IDs.
#[derive(Default)]
pub(super) struct Line {
    waiting: VecDeque<Waiting>,
    old: BTreeMap<(Connection, u32), Old>,
    delays: u64,
}

impl Line {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The answers that had to wait since the last call. Consecutive packets of a connection count as one.
    pub(super) fn take_delays(&mut self) -> u64 {
        std::mem::take(&mut self.delays)
    }

    /// Whether a packet tells nothing new: it only acknowledges, or has old bytes.
    fn is_harmless(&self, packet: &Packet, now: Instant) -> bool {
        let Some(segment) = packet.segment else {
            return false;
        };
        let has = |flags: u8| segment.flags & flags != 0;
        let covers = |old: &Old| {
            let start = segment.sequence.wrapping_sub(old.sequence);
            now < old.since + MEMORY && start.saturating_add(segment.length) <= old.length
        };
        let old = || self.old.get(&(segment.connection, segment.mark));
        has(Segment::ACK)
            && !has(Segment::FIN | Segment::RST)
            && (segment.length == 0 || old().is_some_and(covers))
    }

    /// Takes packets that were just read.
    pub(super) fn add(
        &mut self,
        packets: &[Packet],
        marks: &Marks,
        unsent: impl Fn(&Segment) -> Option<u32>,
        now: Instant,
    ) -> Release {
        let segments = packets.iter().filter_map(|it| it.segment);
        for opening in segments.filter(|it| it.flags & Segment::SYN != 0) {
            self.old.remove(&(opening.connection, opening.mark));
            // The packets of an earlier connection with these ends say nothing about this one's bytes.
            let is_earlier = |it: &&mut Waiting| {
                it.packet
                    .segment
                    .is_some_and(|it| it.connection == opening.connection)
            };
            (self.waiting.iter_mut().filter(is_earlier)).for_each(|it| it.unsent = 0);
        }
        if self.is_empty() && marks.ticket().is_empty() {
            let through = packets.last().map(|it| it.id);
            return Release {
                through,
                single: Vec::new(),
            };
        }
        let mut release = Release::default();
        for packet in packets {
            if self.is_harmless(packet, now) {
                release.single.push(packet.id);
                continue;
            }
            let connection = |it: &Packet| it.segment.map(|it| it.connection);
            let last = self.waiting.back().map(|it| connection(&it.packet));
            self.delays += u64::from(last != Some(connection(packet)));
            let large = packet.segment.filter(|it| it.length >= LARGE);
            self.waiting.push_back(Waiting {
                packet: *packet,
                unsent: large.and_then(|it| unsent(&it)).unwrap_or_default(),
                ticket: marks.ticket(),
            });
        }
        release
    }

    /// Removes the packets that have waited long enough.
    pub(super) fn advance(&mut self, marks: &Marks, now: Instant) -> Release {
        let (mut release, mut has_learned) = (Release::default(), false);
        let is_confirmed = |it: &&Waiting| marks.is_confirmed(&it.ticket);
        let count = self.waiting.iter().take_while(is_confirmed).count();
        for it in self.waiting.drain(..count) {
            release.through = Some(it.packet.id);
            if let Some(segment) = it.packet.segment.filter(|_| it.unsent > 0) {
                let old = Old {
                    sequence: segment.sequence,
                    length: segment.length.saturating_add(it.unsent),
                    since: now,
                };
                self.old.insert((segment.connection, segment.mark), old);
                has_learned = true;
            }
        }
        if has_learned {
            self.old.retain(|_, it| now < it.since + MEMORY);
            for waiting in std::mem::take(&mut self.waiting) {
                match self.is_harmless(&waiting.packet, now) {
                    true => release.single.push(waiting.packet.id),
                    false => self.waiting.push_back(waiting),
                }
            }
        }
        release
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(id: u32, flags: u8, sequence: u32, length: u32) -> Packet {
        let (local, peer) = (([10, 0, 0, 1], 80).into(), ([192, 0, 2, 1], 9).into());
        let segment = Segment {
            connection: Connection { local, peer },
            mark: 0,
            sequence,
            length,
            flags,
        };
        Packet {
            id,
            segment: Some(segment),
        }
    }

    fn marks() -> Marks {
        let directory = tempfile::tempdir().unwrap();
        Marks::create(&directory.path().join("marks")).unwrap()
    }

    #[test]
    fn only_acknowledgments_pass_before_the_mark_is_confirmed() {
        let (marks, mut line, now) = (marks(), Line::default(), Instant::now());
        let volume = marks.add_volume(1).unwrap();
        let all = [
            packet(1, Segment::ACK, 0, 1),
            packet(2, Segment::ACK | Segment::FIN, 0, 0),
            packet(3, Segment::ACK | Segment::RST, 0, 0),
            packet(4, Segment::SYN, 0, 0),
            Packet {
                id: 5,
                segment: None,
            },
            packet(6, Segment::ACK, 0, 0),
            packet(7, Segment::ACK | Segment::SYN, 0, 0),
        ];
        assert_eq!(line.add(&all, &marks, |_| None, now).through, Some(7));
        volume.raise(1);
        let release = line.add(&all, &marks, |_| None, now);
        assert_eq!((release.through, release.single), (None, vec![6, 7]));
        assert_eq!(
            line.advance(&marks, now + MEMORY * 1000),
            Release::default()
        );
        volume.raise(2);
        line.add(&[packet(8, Segment::ACK, 1, 1)], &marks, |_| None, now);
        volume.confirm(1);
        assert_eq!(line.advance(&marks, now).through, Some(5));
        assert!(!line.is_empty());
    }

    #[test]
    fn bytes_that_were_unsent_follow_their_packet_but_later_ones_do_not() {
        let (marks, mut line, now) = (marks(), Line::default(), Instant::now());
        let (volume, start) = (marks.add_volume(1).unwrap(), u32::MAX - 1500);
        let data =
            |id, offset: u32, length| packet(id, Segment::ACK, start.wrapping_add(offset), length);
        volume.raise(1);
        line.add(&[data(1, 0, 1000)], &marks, |_| Some(3000), now);
        volume.raise(2);
        line.add(&[data(2, 1000, 1000)], &marks, |_| Some(9000), now);
        volume.confirm(1);
        let release = line.advance(&marks, now);
        assert_eq!((release.through, release.single), (Some(1), vec![2]));
        assert_eq!(line.take_delays(), 1);
        let mut passes =
            |packet, now| !line.add(&[packet], &marks, |_| None, now).single.is_empty();
        assert!(passes(data(3, 3000, 1000), now));
        assert!(!passes(data(4, 3000, 1001), now));
        assert!(!passes(data(5, u32::MAX, 2), now));
        assert!(!passes(data(6, 3000, 1000), now + MEMORY));
        assert!(passes(packet(7, Segment::ACK | Segment::SYN, 0, 0), now));
        assert!(!passes(data(8, 3000, 1000), now));
    }

    #[test]
    fn no_packet_overtakes_one_that_is_confirmed_but_not_released() {
        let (marks, mut line, now) = (marks(), Line::default(), Instant::now());
        let volume = marks.add_volume(1).unwrap();
        let mut add = |id| {
            let small = packet(id, Segment::ACK, id, 1);
            line.add(&[small], &marks, |_| panic!("its socket is empty"), now)
        };
        volume.raise(1);
        add(1);
        volume.confirm(1);
        assert_eq!(add(2), Release::default());
        assert_eq!(line.advance(&marks, now).through, Some(2));
    }

    #[test]
    fn unsent_bytes_count_only_for_their_own_connection_and_are_forgotten() {
        for (port, passing) in [(9, vec![]), (10, vec![3])] {
            let (marks, mut line, now) = (marks(), Line::default(), Instant::now());
            let volume = marks.add_volume(1).unwrap();
            let data = |id, sequence| packet(id, Segment::ACK, sequence, 1000);
            volume.raise(1);
            line.add(&[data(1, 0)], &marks, |_| Some(1000), now);
            volume.raise(2);
            let mut opening = packet(2, Segment::ACK | Segment::SYN, 0, 0);
            (opening.segment.as_mut().unwrap().connection.peer).set_port(port);
            let later = [opening, data(3, 1000), data(4, 2000)];
            line.add(&later, &marks, |_| None, now);
            volume.confirm(1);
            assert_eq!(line.advance(&marks, now).single, passing);

            let mut other = data(5, 0);
            other.segment.as_mut().unwrap().mark = 1;
            line.add(&[other], &marks, |_| Some(1000), now + MEMORY);
            volume.confirm(2);
            line.advance(&marks, now + MEMORY);
            assert_eq!(line.old.len(), 1);
        }
    }
}
