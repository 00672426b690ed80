//! Slow hosts, and the rule that overload does not cascade.
//!
//! Each action of a slow host blocks its daemon's session for a while. A leader that mistakes this for a lost host
//! moves the tasks, which loads the next host, and this one again when it is back.

use super::events::{Event, Id};
use super::world::World;
use super::{CALM, HOSTS};
use leader::{Input, ProbeKind};
use model::{Node, NodeId, NodeState, Timestamp};
use std::time::Duration;

/// The longest stall of a host. A daemon that is silent for 30 s counts as hung.
const LONGEST_STALL: Duration = Duration::from_secs(20);
/// One seed in so many has slow hosts beside its other faults.
const SLOW_SEEDS: u64 = 4;
/// How often a leader may mistake a slow host for a dead one within `MISTAKES_WITHIN`, if it cannot probe the host.
const MOST_MISTAKES: usize = 3;
const MISTAKES_WITHIN: Duration = Duration::from_secs(300);
/// The values that a supervised host reports.
const ABSENCE_LIMIT: Duration = Duration::from_secs(60);
const PRESENCE_PORT: u16 = 7946;
/// As in the dispatcher.
const PROBE_TIMEOUT: Duration = Duration::from_millis(450);

/// How slow a host is.
#[derive(Default)]
pub(super) struct Load {
    /// The time that each executor action takes.
    cost: Duration,
    /// Its daemon neither sends nor receives until this time.
    stalled_until: Timestamp,
    stalled_since: Timestamp,
    /// Leaders reach the port of its supervisor.
    is_supervised: bool,
    /// The time, term and node ID of each time that the slow host was declared down. A host that rejoins is a new node.
    mistakes: Vec<(Timestamp, u64, NodeId)>,
}

impl Load {
    /// Returns how often this leader has lately taken the node for down. It knows nothing of the host's former nodes.
    fn count_mistake(&mut self, now: Timestamp, term: u64, node: &NodeId) -> usize {
        self.mistakes.retain(|(at, of, former)| {
            *of == term && former == node && now.since(*at) < MISTAKES_WITHIN
        });
        self.mistakes.push((now, term, node.clone()));
        self.mistakes.len()
    }

    /// Whether its daemon has been silent for so long, in a stall that a leader may not know to have ended.
    pub(super) fn has_stalled_for(&self, time: Duration, now: Timestamp) -> bool {
        now < self.stalled_until + PROBE_TIMEOUT
            && self.stalled_since + time <= now.min(self.stalled_until)
    }

    /// The absence limit and the presence port that a session begins with.
    pub(super) fn supervisor(&self) -> (Option<Duration>, Option<u16>) {
        let supervisor = self.is_supervised.then_some((ABSENCE_LIMIT, PRESENCE_PORT));
        supervisor.unzip()
    }
}

impl World {
    /// For some seeds, makes two hosts slow until the faults stop.
    pub(super) fn plan_slow_hosts(&mut self, seed: u64) {
        if seed % SLOW_SEEDS != 1 {
            return;
        }
        for _ in 0..2 {
            let (host, cost) = (self.rng.below(HOSTS), self.rng.millis(100, 1500));
            let begin = self.rng.millis(10_000, CALM.as_millis() as u64 / 2);
            self.after(begin, Event::Slow { host, cost });
        }
    }

    pub(super) fn set_slow(&mut self, host: Id, cost: Duration) {
        self.trace(|| format!("each action takes daemon {host} {cost:?}"));
        self.hosts[host].load.cost = cost;
    }

    /// Makes the host supervised, starting with its next session.
    pub(super) fn supervise(&mut self, host: Id) {
        self.hosts[host].load.is_supervised = true;
    }

    /// Stalls the daemon for the cost of one action.
    pub(super) fn add_load(&mut self, host: Id) {
        let load = &mut self.hosts[host].load;
        if !self.calm {
            // An action at the very end of a stall continues it, because it may come before the heartbeat that has waited.
            if load.stalled_until < self.now {
                load.stalled_since = self.now;
            }
            let until = load.stalled_until.max(self.now) + load.cost;
            load.stalled_until = until.min(load.stalled_since + LONGEST_STALL);
        }
    }

    /// Until when an event has to wait for a daemon that is busy.
    pub(super) fn held_until(&self, event: &Event) -> Option<Timestamp> {
        let (Event::Heartbeat { session } | Event::Up { session } | Event::Down { session }) =
            event
        else {
            return None;
        };
        let load = &self.hosts[self.sessions[*session].host].load;
        Some(load.stalled_until).filter(|until| *until > self.now)
    }

    /// Probes a host. Its kernel responds however busy its daemon is.
    pub(super) fn probe_host(&mut self, manager: Id, node: NodeId, kind: ProbeKind) {
        let host = self.hosts.iter().position(|host| host.node == node);
        // In the other seeds, a firewall drops the probes of a host without a supervisor.
        let is_open = |host: Id| self.routing.is_on || self.hosts[host].load.is_supervised;
        if host.is_some_and(|host| is_open(host) && self.net.reaches(manager, host)) {
            let delay = self.net.latency(&mut self.rng) * 2;
            let input = Box::new(Input::HostAnswers { node, kind });
            self.after(delay, Event::HostAnswers { manager, input });
        } else {
            if let Some(host) = host {
                self.routing.missed_at[manager][host] = Some(self.now);
            }
            let input = Box::new(Input::ProbeFailed { node, kind });
            self.after(PROBE_TIMEOUT, Event::HostAnswers { manager, input });
        }
    }

    /// Checks that a slow host that can be probed is never declared down, and any other slow host not repeatedly.
    pub(super) fn check_slow_host(&mut self, old: &Node, new: &Node) {
        let is_lost = old.status.state != NodeState::Down
            && new.status.state == NodeState::Down
            && new.status.message == "heartbeat failure";
        let host = self.hosts.iter().position(|host| host.node == new.id);
        let (true, Some(host), Some(leader)) = (is_lost, host, self.log.leader) else {
            return;
        };
        let (now, term) = (self.now, self.log.term);
        let is_reachable = self.hosts[host].daemon.is_some() && self.net.reaches(leader, host);
        let load = &mut self.hosts[host].load;
        if !is_reachable || load.stalled_until <= now {
            return;
        }
        self.summary.mistaken += 1;
        let count = load.count_mistake(now, term, &new.id);
        if load.is_supervised || count > MOST_MISTAKES {
            self.fail(|| format!("overload cascades: host {host} is only slow, and was declared down {count} times"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_stall_counts_and_only_while_it_lasts() {
        let at = |seconds| Timestamp(0) + Duration::from_secs(seconds);
        let counts = |until, now| {
            let load = Load {
                stalled_until: at(until),
                ..Load::default()
            };
            load.has_stalled_for(Duration::from_secs(3), at(now))
        };
        assert!(counts(5, 3) && counts(5, 5));
        assert!(!counts(5, 2) && !counts(2, 2) && !counts(5, 6));
    }

    #[test]
    fn mistakes_about_a_slow_host_count_from_zero_only_for_a_new_node() {
        for (last, is_rejected) in [("rejoined", false), ("node", true)] {
            let mut load = Load::default();
            for _ in 0..MOST_MISTAKES {
                load.count_mistake(Timestamp(0), 1, &"node".into());
            }
            let count = load.count_mistake(Timestamp(0), 1, &last.into());
            assert_eq!(count > MOST_MISTAKES, is_rejected, "{last}");
        }
    }
}
