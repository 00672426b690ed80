//! Messages that are late or lost, on links that can be cut in one direction.

use super::Hosts;
use super::disk::StandbyCopy;
use super::exchange::{Orders, Report};
use model::volume::standby::Job;
use model::{StandbyId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// The place in the network that takes reports about volumes. The places of hosts are their numbers.
pub(super) const LEADER: usize = 100;
/// The longest time that a message takes.
pub(super) const MAX_DELAY: Duration = Duration::from_secs(3);

/// A call has the number of the daemon's period, and only the answers of the current one count.
pub(super) enum Message {
    Report(u64, Report),
    Orders(u64, Orders),
    AskLease(u64, StandbyId),
    Granted(u64, StandbyId),
    AskRound(StandbyId, Job),
    /// A round has no copy if it has failed. A last round has the number of the primary's boot.
    Round(StandbyId, Job, Option<StandbyCopy>, Option<u64>),
    Committed(StandbyId, u64),
}

pub(super) struct Packet {
    arrival: Timestamp,
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) message: Message,
}

#[derive(Default)]
pub(super) struct Network {
    /// The links that lose messages, each as sender and receiver.
    pub(super) cut: BTreeSet<(usize, usize)>,
    pub(super) packets: Vec<Packet>,
}

impl Network {
    pub(super) fn connects(&self, one: usize, other: usize) -> bool {
        !self.cut.contains(&(one, other)) && !self.cut.contains(&(other, one))
    }
}

/// A report that has reached the leader's place.
pub(super) struct Call {
    pub(super) host: usize,
    pub(super) period: u64,
    pub(super) report: Report,
}

impl Hosts {
    pub(super) fn send(&mut self, from: usize, to: usize, message: Message) {
        let delay = match self.goes_wrong(10) {
            true => self.rng.millis(0, MAX_DELAY.as_millis() as u64),
            false => Duration::ZERO,
        };
        if !self.network.cut.contains(&(from, to)) {
            self.network.packets.push(Packet {
                arrival: self.now + delay,
                from,
                to,
                message,
            });
        }
    }

    /// Delivers the messages that are due, up to the next one for the leader.
    pub(super) fn next_call(&mut self) -> Option<Call> {
        loop {
            let packets = &mut self.network.packets;
            let due = packets.iter().position(|it| it.arrival <= self.now)?;
            let Packet {
                from, to, message, ..
            } = packets.remove(due);
            match message {
                Message::Report(period, mut report) => {
                    // A node sends one list of copies at a time, so none overtakes another.
                    let listed = &mut self.all[from].listed;
                    report.copies.take_if(|_| period < *listed);
                    *listed = period.max(*listed);
                    let host = from;
                    return Some(Call {
                        host,
                        period,
                        report,
                    });
                }
                _ if !self.is_on(to) => {}
                Message::Orders(period, orders) if period == self.all[to].period => {
                    self.follow(to, orders);
                }
                Message::Orders(..) => {}
                message => {
                    if let Some(answer) = self.answer_peer(from, to, message) {
                        self.send(to, from, answer);
                    }
                }
            }
        }
    }
}
