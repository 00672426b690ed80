//! Hosts that are asked whether they are there while their daemon is not.
//!
//! The supervisor of their containers takes connections as long as it lives. Where no manager has reached it, as behind a
//! firewall, any answer of the kernel says that containers may still run.

use crate::leader::Witness;
use model::{Node, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// How often a host is asked: four times before it counts as silent, as nodes speak while their daemon is there.
const PERIOD: Duration = Duration::from_millis(500);
/// Where workers are asked: the port of cluster traffic, which firewalls between nodes let through if any.
const PORT: u16 = 2377;

/// Probes that must fail in a row before a host counts as silent. Time alone proves nothing: an overloaded leader sends probes
/// and reads their answers late.
const FAILURES: u32 = 2;

/// What is known of hosts apart from their daemons.
#[derive(Default)]
pub(super) struct Hosts {
    /// When each answered last. One that never does (behind a firewall) says nothing by its silence.
    answered: BTreeMap<NodeId, Timestamp>,
    asked: BTreeMap<NodeId, Asked>,
}

struct Asked {
    next: Timestamp,
    /// It counts as silent after this time without an answer; none while nothing follows from that.
    silence: Option<Duration>,
    silent_at: Option<Timestamp>,
    /// Probes that have failed since the last answer.
    failures: u32,
}

/// Where the host's kernel is asked; `addr` is what its session came from. None when that is not known.
pub(super) fn kernel(node: &Node, addr: &str) -> Option<SocketAddr> {
    match &node.manager {
        Some(manager) => manager.addr.parse().ok(),
        None => Some(SocketAddr::new(addr.parse().ok()?, PORT)),
    }
}

/// Where and by whom it is said whether tasks may run on the host.
pub(super) fn witness(node: &Node) -> Option<(SocketAddr, Witness)> {
    let kernel = kernel(node, &node.status.addr)?;
    Some(match node.status.presence_port {
        Some(port) => (SocketAddr::new(kernel.ip(), port), Witness::Presence(port)),
        None => (kernel, Witness::Kernel),
    })
}

impl Hosts {
    /// Asks from then on, so that it is known whether the host is there.
    pub(super) fn ask_from(&mut self, node: &NodeId, next: Timestamp) {
        let asked = Asked {
            next,
            silence: None,
            silent_at: None,
            failures: 0,
        };
        self.asked.insert(node.clone(), asked);
    }

    /// Asks from now on, and calls the host silent when it answered before (this manager, or an earlier one) and does not
    /// for this time.
    pub(super) fn watch(&mut self, node: &Node, now: Timestamp, silence: Duration) {
        let answers = node.status.presence_port.is_some() || self.answered.contains_key(&node.id);
        let asked = Asked {
            next: now,
            silence: Some(silence),
            silent_at: answers.then(|| now + silence),
            failures: 0,
        };
        self.asked.insert(node.id.clone(), asked);
    }

    /// Its daemon speaks for it again, or nobody asks any more.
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

    /// Those whose turn it is.
    pub(super) fn whose_turn(&mut self, now: Timestamp) -> Vec<NodeId> {
        let due = self.asked.iter_mut().filter(|(_, asked)| asked.next <= now);
        let due = due.map(|(node, asked)| {
            asked.next = now + PERIOD;
            node.clone()
        });
        due.collect()
    }

    /// Those that have been silent for too long. They are given as long again when `excused`.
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
