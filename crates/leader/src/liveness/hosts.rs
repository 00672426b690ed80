//! Probes of hosts whose daemon is unreachable.
//!
//! A host's supervisor accepts connections as long as it runs. If no manager has reached it, for example because of a
//! firewall, any response from the kernel means that containers may still be running.

use crate::ProbeTarget;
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

/// The probe state of each host.
#[derive(Default)]
pub(super) struct Hosts {
    /// When each host last responded. Silence means nothing for a host that never responds, such as behind a firewall.
    answered: BTreeMap<NodeId, Timestamp>,
    asked: BTreeMap<NodeId, ProbedHost>,
}

struct ProbedHost {
    next: Timestamp,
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

/// The address and target of the probe that shows whether tasks may be running on the host.
pub(super) fn target(node: &Node) -> Option<(SocketAddr, ProbeTarget)> {
    let kernel = kernel(node, &node.status.addr)?;
    Some(match node.status.presence_port {
        Some(port) => (
            SocketAddr::new(kernel.ip(), port),
            ProbeTarget::Presence(port),
        ),
        None => (kernel, ProbeTarget::Kernel),
    })
}

impl Hosts {
    /// Starts probing at `next`, only to learn whether the host is alive.
    pub(super) fn start_probing_at(&mut self, node: &NodeId, next: Timestamp) {
        let asked = ProbedHost {
            next,
            silence: None,
            silent_at: None,
            failures: 0,
        };
        self.asked.insert(node.clone(), asked);
    }

    /// Starts probing now. A host that has responded before, to this manager or an earlier leader, counts as silent
    /// after `silence` without a response.
    pub(super) fn watch(&mut self, node: &Node, now: Timestamp, silence: Duration) {
        let answers = node.status.presence_port.is_some() || self.answered.contains_key(&node.id);
        let asked = ProbedHost {
            next: now,
            silence: Some(silence),
            silent_at: answers.then(|| now + silence),
            failures: 0,
        };
        self.asked.insert(node.id.clone(), asked);
    }

    /// Stops probing, because the daemon is back or the result is no longer needed.
    pub(super) fn rest(&mut self, node: &NodeId) {
        self.asked.remove(node);
    }

    pub(super) fn answers(&mut self, node: &NodeId, now: Timestamp) {
        self.answered.insert(node.clone(), now);
        if let Some(asked) = self.asked.get_mut(node) {
            asked.silent_at = asked.silence.map(|silence| now + silence);
            asked.failures = 0;
        }
    }

    pub(super) fn probe_failed(&mut self, node: &NodeId) {
        if let Some(asked) = self.asked.get_mut(node) {
            asked.failures = asked.failures.saturating_add(1);
        }
    }

    pub(super) fn is_unreachable(&self, node: &NodeId) -> bool {
        let asked = self.asked.get(node);
        asked.is_none_or(|asked| asked.failures >= FAILURES)
    }

    pub(super) fn answered_since(&self, node: &NodeId, then: Timestamp) -> bool {
        self.answered.get(node).is_some_and(|at| *at >= then)
    }

    pub(super) fn due(&self) -> Option<Timestamp> {
        let asked = self.asked.values();
        let times = asked.flat_map(|asked| [Some(asked.next), asked.silent_at]);
        times.flatten().min()
    }

    /// Returns the hosts whose next probe is due.
    pub(super) fn due_probes(&mut self, now: Timestamp) -> Vec<NodeId> {
        let due = self.asked.iter_mut().filter(|(_, asked)| asked.next <= now);
        let due = due.map(|(node, asked)| {
            asked.next = now + PERIOD;
            node.clone()
        });
        due.collect()
    }

    /// Returns the hosts that have been silent for too long. If `excused`, restarts their timeout instead.
    pub(super) fn fallen_silent(&mut self, now: Timestamp, excused: bool) -> Vec<NodeId> {
        let mut silent = Vec::new();
        for (node, asked) in &mut self.asked {
            if asked.silent_at.is_none_or(|at| at > now) {
                continue;
            }
            if asked.failures < FAILURES {
                asked.silent_at = Some(now + PERIOD);
                continue;
            }
            asked.silent_at = asked.silence.map(|silence| now + silence);
            if !excused {
                silent.push(node.clone());
            }
        }
        silent
    }
}
