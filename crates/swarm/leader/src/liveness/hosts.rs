//! Probes of hosts whose daemon is unreachable.
//!
//! A host's supervisor accepts connections as long as it runs. If no manager has reached it, for example because of a
//! firewall, any response from the kernel means that containers may still be running.

use super::slow::LATE;
use crate::ProbeKind;
use crate::agenda::{Agenda, Timed};
use model::{Node, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// The probe interval. A host is probed four times before it counts as silent, which matches the heartbeat rate.
const PERIOD: Duration = Duration::from_millis(500);
/// The port probed on workers. It is the cluster port, which firewalls between nodes are most likely to allow.
const PORT: u16 = 2377;

/// Probes that must fail in a row before a host counts as silent. Time alone proves nothing: an overloaded leader sends
/// probes and reads their answers late.
const FAILURES: u32 = 2;

/// The most probes in one pass, and its duration. When thousands of nodes are overdue, the leader is probably
/// overloaded, and a connection to each of them twice a second would keep it so.
const PROBES_PER_PASS: usize = 100;
const PASS: Duration = Duration::from_millis(100);

/// The probe state of each host.
#[derive(Default)]
pub(super) struct Hosts {
    /// When each host last responded. Silence means nothing for a host that never responds, such as behind a firewall.
    answered: BTreeMap<NodeId, Timestamp>,
    asked: Agenda<NodeId, ProbedHost>,
    /// When each of the `asked` hosts is probed next.
    probes: Agenda<NodeId, Timestamp>,
    pass_ends: Timestamp,
    probes_in_pass: usize,
    /// When probes were last delayed, by a full pass or by unread messages.
    last_delay: Option<Timestamp>,
}

impl Timed for ProbedHost {
    fn due(&self) -> Option<Timestamp> {
        self.silent_at
    }
}

struct ProbedHost {
    /// The host counts as silent after this long without a response. `None` while silence has no consequence.
    silence: Option<Duration>,
    silent_at: Option<Timestamp>,
    /// Probes that have failed since the last answer.
    failures: u32,
}

/// The address for probing the host's kernel, if known. `addr` is the source address of the node's session.
pub(super) fn kernel(node: &Node, addr: &str) -> Option<SocketAddr> {
    match &node.manager {
        Some(manager) => manager.addr.parse().ok(),
        None => Some(SocketAddr::new(addr.parse().ok()?, PORT)),
    }
}

/// The address and kind of the probe that shows whether tasks may be running on the host.
pub(super) fn probe_of(node: &Node) -> Option<(SocketAddr, ProbeKind)> {
    let kernel = kernel(node, &node.status.addr)?;
    Some(match node.status.presence_port {
        Some(port) => (
            SocketAddr::new(kernel.ip(), port),
            ProbeKind::Presence(port),
        ),
        None => (kernel, ProbeKind::Kernel),
    })
}

impl Hosts {
    /// Starts probing at `next`, only to learn whether the host is alive.
    pub(super) fn start_probing_at(&mut self, node: &NodeId, next: Timestamp) {
        let asked = ProbedHost {
            silence: None,
            silent_at: None,
            failures: 0,
        };
        self.asked.insert(node.clone(), asked);
        self.probes.insert(node.clone(), next);
    }

    /// Starts probing now. A host that has responded before, to this manager or an earlier leader, counts as silent
    /// after `silence` without a response.
    pub(super) fn watch(&mut self, node: &Node, now: Timestamp, silence: Duration) {
        let answers = node.status.presence_port.is_some() || self.answered.contains_key(&node.id);
        let asked = ProbedHost {
            silence: Some(silence),
            silent_at: answers.then(|| now + silence),
            failures: 0,
        };
        self.asked.insert(node.id.clone(), asked);
        self.probes.insert(node.id.clone(), now);
    }

    /// Stops probing, because the daemon is back or the result is no longer needed.
    pub(super) fn rest(&mut self, node: &NodeId) {
        self.asked.remove(node);
        self.probes.remove(node);
    }

    pub(super) fn answers(&mut self, node: &NodeId, now: Timestamp) {
        self.answered.insert(node.clone(), now);
        self.asked.change(node, |asked| {
            asked.silent_at = asked.silence.map(|silence| now + silence);
            asked.failures = 0;
        });
    }

    pub(super) fn probe_failed(&mut self, node: &NodeId) {
        self.asked.change(node, |asked| {
            asked.failures = asked.failures.saturating_add(1);
        });
    }

    pub(super) fn is_unreachable(&self, node: &NodeId) -> bool {
        let asked = self.asked.get(node);
        asked.is_none_or(|asked| asked.failures >= FAILURES)
    }

    fn answered_since(&self, node: &NodeId, then: Timestamp) -> bool {
        self.answered.get(node).is_some_and(|at| *at >= then)
    }

    /// Whether the host has answered since `then`, or may have lacked the chance because probes had to wait.
    pub(super) fn may_have_answered_since(&self, node: &NodeId, then: Timestamp) -> bool {
        let were_delayed = self.last_delay.is_some_and(|at| at >= then);
        self.answered_since(node, then) || (were_delayed && !self.is_unreachable(node))
    }

    pub(super) fn due(&self) -> Option<Timestamp> {
        let probe = self.probes.first().map(|at| match self.probes_in_pass {
            PROBES_PER_PASS => at.max(self.pass_ends),
            _ => at,
        });
        probe.into_iter().chain(self.asked.first()).min()
    }

    /// Whether [`Hosts::fallen_silent`] has anything to decide.
    pub(super) fn may_be_silent(&self, now: Timestamp) -> bool {
        self.asked.first().is_some_and(|at| at <= now)
    }

    /// Returns the hosts whose next probe is due by `read`, as far as the pass has room. The longest wait comes first.
    pub(super) fn due_probes(&mut self, read: Timestamp, now: Timestamp) -> Vec<NodeId> {
        if self.pass_ends <= now {
            (self.pass_ends, self.probes_in_pass) = (now + PASS, 0);
        }
        let room = PROBES_PER_PASS - self.probes_in_pass;
        let due = Vec::from_iter(self.probes.due_by(read).take(room));
        self.probes_in_pass += due.len();
        // A leader that catches up may reach a deadline before these probes are answered.
        let are_late = !due.is_empty() && now.since(read) >= LATE;
        if are_late || self.probes_in_pass == PROBES_PER_PASS {
            self.last_delay = Some(now);
        }
        let next = due.iter().map(|node| (node.clone(), now + PERIOD));
        self.probes.extend(next);
        due
    }

    /// Returns the hosts that have been silent for too long. If `excused`, restarts their timeout instead.
    pub(super) fn fallen_silent(&mut self, now: Timestamp, excused: bool) -> Vec<NodeId> {
        let mut silent = Vec::new();
        for node in Vec::from_iter(self.asked.due_by(now)) {
            self.asked.change(&node, |asked| {
                if asked.failures < FAILURES {
                    asked.silent_at = Some(now + PERIOD);
                    return;
                }
                asked.silent_at = asked.silence.map(|silence| now + silence);
                if !excused {
                    silent.push(node.clone());
                }
            });
        }
        silent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp(1 << 40);

    #[test]
    fn a_host_whose_probe_had_to_wait_for_a_pass_is_not_taken_for_silent() {
        let mut hosts = Hosts::default();
        let ids = Vec::from_iter((0..150).map(|n| NodeId::from(n.to_string())));
        ids.iter().for_each(|id| hosts.start_probing_at(id, START));
        assert!(!hosts.may_have_answered_since(&ids[0], START));
        assert_eq!(hosts.due_probes(START, START).len(), 100);
        assert_eq!(
            (hosts.due(), hosts.due_probes(START, START).len()),
            (Some(START + PASS), 0)
        );
        assert!(hosts.may_have_answered_since(&ids[0], START));
        assert!(!hosts.may_have_answered_since(&ids[0], START + PASS));
        (0..FAILURES).for_each(|_| hosts.probe_failed(&ids[0]));
        assert!(!hosts.may_have_answered_since(&ids[0], START));
        assert_eq!(hosts.due_probes(START + PASS, START + PASS).len(), 50);
        ids.iter().for_each(|id| hosts.rest(id));
        assert_eq!(hosts.due(), None);
    }

    #[test]
    fn a_watched_host_is_silent_after_the_timeout_and_two_failed_probes() {
        let (mut hosts, mut node, timeout) =
            (Hosts::default(), crate::tests::node("a"), 4 * PERIOD);
        node.status.presence_port = Some(1);
        hosts.watch(&node, START, timeout);
        assert_eq!(
            hosts.due(),
            Some(START),
            "the probe comes before the verdict"
        );
        let is_due_at =
            |hosts: &Hosts, at| hosts.may_be_silent(at) && !hosts.may_be_silent(at - PASS);
        let mut now = START + timeout;
        // Whether this is excused, the hosts that are then silent, and the time until the next verdict.
        for (is_excused, silent, next) in
            [(false, 0, PERIOD), (true, 0, timeout), (false, 1, timeout)]
        {
            assert!(is_due_at(&hosts, now));
            hosts.probe_failed(&node.id);
            assert_eq!(hosts.fallen_silent(now, is_excused).len(), silent);
            now = now + next;
        }
        hosts.answers(&node.id, now);
        assert!(is_due_at(&hosts, now + timeout));
    }
}
