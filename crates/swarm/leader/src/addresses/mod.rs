//! Gives each floating address one holder, and another when the holder can no longer serve it.
//!
//! A move breaks the connections to the address. So an address stays while its holder serves without a daemon, while the
//! holder's host answers a new leader, and when a better node comes back. This loop does not wait for the others: its
//! decisions depend on no task, and a site is down until they are applied.

mod assignment;
mod change;
mod handover;
mod probes;
mod rank;
mod serving;
mod watch;
mod witnesses;

pub use assignment::obstacle;
pub(crate) use assignment::stuck_at;
pub use change::moved;
pub use rank::choose;
pub(crate) use rank::is_known;

use super::liveness::{self, Liveness};
use super::{Leader, Output, ProbeKind, ProposalToken, SessionId, Step};
use model::address::FloatingAddress;
use model::node::Away;
use model::{Change, Node, NodeId, NodeState, Proposal, Timestamp};
use rank::{Grade, Load, Said};
use serving::{Fault, Serving};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use store::{Event, Store};
use watch::Watches;

/// How long an address does not return to a node at which it got no answer, if its next holder gives no answer either. The
/// cause then moves with the address, like a flood of requests, and each further move would only break all connections.
const HOLD_DOWN: Duration = Duration::from_secs(15 * 60);
/// The reason of an address in a clone.
const SUSPENDED: &str = "this swarm is a clone, and announces no address until routing is resumed";
/// What is wrong with a holder that keeps an address although it refuses it.
const NOT_ADDED: &str = "cannot add it (see 'starling swarm doctor')";

/// The loop's state. It is reset when leadership changes.
#[derive(Default)]
pub(super) struct Addresses {
    /// Whether nothing has happened since the loop last ran.
    is_settled: bool,
    under_way: BTreeSet<ProposalToken>,
    memory: BTreeMap<IpAddr, Memory>,
    pub(super) holders: Watches,
    /// When the holders are checked next.
    checks_at: Option<Timestamp>,
    pub(super) probes: probes::Probes,
    /// The nodes that have yet to be told of a probe or a handover.
    pub(super) concerned: BTreeSet<NodeId>,
}

/// What the loop remembers of one address.
#[derive(Default)]
struct Memory {
    /// The nodes that could not hold the address, each with the session in which it reported that. A node stops
    /// reporting it when the address leaves, so without this record two such nodes would pass the address back and forth.
    refused_by: BTreeMap<NodeId, SessionId>,
    serving: Serving,
    /// The former holders at which clients got no answer, and when. A node is removed from here only when it holds
    /// the address again.
    doubted: BTreeMap<NodeId, Timestamp>,
    /// Whether the holder had a [`Fault`] when the loop last ran.
    is_faulty: bool,
    /// The last generation that was noticed, with its holder.
    seen: Option<Seen>,
    handover: Option<handover::Handover>,
    witnesses: witnesses::Witnesses,
}

/// A generation of an address, and the node that held it.
struct Seen {
    generation: u64,
    holder: Option<NodeId>,
}

/// Why an address should leave its holder, with the words for the user.
enum Cause {
    /// The node may not hold it any more, even if no other can.
    Barred(&'static str),
    /// The node probably does not serve it. Any other is better.
    Lost(&'static str),
    /// It moves only to a node with a better grade.
    Lesser(Grade, &'static str),
    /// The provider keeps refusing this holder. The address returns to the last confirmed node, or the others are
    /// tried in turn.
    Unassigned,
}

impl Addresses {
    /// Makes the loop run again.
    pub(super) fn reconsider(&mut self) {
        self.is_settled = false;
    }

    pub(super) fn due(&self) -> Option<Timestamp> {
        let due = [self.holders.due(), self.checks_at, self.probes.due()];
        due.into_iter().flatten().min()
    }

    /// Notes the events of an entry. Services matter because the first route requires a router of each holder.
    pub(super) fn note(&mut self, events: &[Event]) {
        let matters =
            |it: &Event| matches!(it, Event::Cluster(_) | Event::Node(_) | Event::Service(_));
        // A handover may wait for a job.
        self.is_settled &= !events.iter().any(matters) && !self.has_handovers();
    }

    /// Takes the outcome of a proposal. Returns whether it was this loop's.
    pub(super) fn settle(&mut self, token: ProposalToken) -> bool {
        if !self.under_way.remove(&token) {
            return false;
        }
        self.reconsider();
        true
    }
}

fn all(view: &Store) -> &[FloatingAddress] {
    view.cluster().map_or(&[], |it| &it.routing.addresses)
}

/// Whether the node holds a floating address.
pub(super) fn is_holder(view: &Store, node: &NodeId) -> bool {
    all(view).iter().any(|it| it.holder.as_ref() == Some(node))
}

impl Leader {
    /// Probes the holders that are silent, and proposes the moves that are due.
    pub(super) fn place_addresses(&mut self, step: &mut Step<'_>) {
        let (view, now) = (step.view, step.now);
        self.addresses.is_settled &= self.addresses.checks_at.is_none_or(|at| now < at);
        if !self.addresses.is_settled {
            self.begin_handovers(step);
            self.end_handovers(step);
            self.check_holders(step);
            self.hear_witnesses(step);
            self.watch_holders(step);
        }
        for node in self.addresses.holders.due_probes(now) {
            // The end of a holder's absence limit is noticed at these times too.
            self.addresses.reconsider();
            if let Some(addr) = view.node(&node).and_then(|it| Liveness::kernel_of(it)) {
                let kind = ProbeKind::Kernel;
                step.out.push(Output::ProbeHost { node, addr, kind });
            }
        }
        self.addresses.is_settled &= !self.addresses.holders.find_lost(now);
        // No node is told anything during a recovery's wait.
        let waits = crate::recovery::wait_until(view).is_some();
        if self.addresses.is_settled || !self.addresses.under_way.is_empty() || waits {
            return;
        }
        self.addresses.is_settled = true;
        let exists = |ip: &IpAddr| all(view).iter().any(|it| it.spec.address.addr() == *ip);
        self.addresses.memory.retain(|ip, _| exists(ip));
        let mut load = Load::of(view);
        for address in all(view) {
            self.note_refusal(address);
            self.note_fault(step, address);
            let changes = self.decide_holder(step, address, &mut load);
            let changes = changes.or_else(|| assignment::completed(view, address));
            if let Some(changes) = changes.or_else(|| self.show_flaw(step, address)) {
                let proposal = Proposal {
                    request: None,
                    at: now,
                    changes,
                };
                let token = self.propose(step, proposal);
                self.addresses.under_way.insert(token);
            }
        }
    }

    /// Watches the hosts of all holders and no others, except this manager's own host.
    fn watch_holders(&mut self, step: &Step<'_>) {
        let (view, watches) = (step.view, &mut self.addresses.holders);
        watches.retain(|node| is_holder(view, node));
        let holders = all(view).iter().filter_map(|it| it.holder.as_ref());
        let holders = holders.filter(|id| self.own.as_ref() != Some(id));
        for node in holders.filter_map(|id| view.node(id)) {
            let has_session = self.sessions.contains_key(&node.id);
            let silence = has_session.then(|| liveness::silence(view, &self.limits));
            watches.add(node, step.now, silence);
        }
    }

    /// Remembers whether the holder can hold the address.
    fn note_refusal(&mut self, address: &FloatingAddress) {
        let ip = address.spec.address.addr();
        let refused_by = &mut self.addresses.memory.entry(ip).or_default().refused_by;
        refused_by.retain(|node, session| {
            let is_current = self.sessions.get(node).is_some_and(|it| it.id == *session);
            is_current && address.holder.as_ref() != Some(node)
        });
        if let Some(holder) = &address.holder
            && let Some(session) = self.sessions.get(holder)
            && (session.router_status.as_ref())
                .is_some_and(|it| it.refused.contains(&ip) && !it.unplugged.contains(&ip))
        {
            refused_by.insert(holder.clone(), session.id);
        }
    }

    /// Remembers whether the holder serves the address.
    fn note_fault(&mut self, step: &Step<'_>, address: &FloatingAddress) {
        let fault = self.fault(step.view, address, step.now);
        let memory = self.addresses.memory.entry(address.spec.address.addr());
        let memory = memory.or_default();
        memory.is_faulty = fault.is_some();
        let is_other = |id: &NodeId| address.holder.as_ref() != Some(id);
        (memory.doubted).retain(|id, _| is_other(id) && step.view.node(id).is_some());
        if fault.is_some_and(Fault::is_lasting) {
            (memory.doubted).extend(address.holder.clone().map(|id| (id, step.now)));
        }
    }

    /// The change that records whether the holder serves an address that does not move; `None` if the address is up to date.
    fn show_flaw(&self, step: &Step<'_>, address: &FloatingAddress) -> Option<Vec<Change>> {
        let (view, holder) = (step.view, step.view.node(address.holder.as_ref()?)?);
        let said = self.said(address, &holder.id).filter(|it| it.has_reported);
        let flaw = match (said, self.fault(view, address, step.now)) {
            (Some(said), _) if said.refuses => Some(NOT_ADDED),
            (Some(said), _) if said.is_failing && crate::routing::runs_router(view, holder) => {
                Some(Grade::NoRouter.flaw())
            }
            (_, Some(fault)) => Some(fault.flaw()),
            (Some(_), None) => None,
            (None, None) => return None,
        };
        change::shown(address, flaw)
    }

    /// What a node has said on its session; `None` if it has none or is shutting down.
    fn said(&self, address: &FloatingAddress, node: &NodeId) -> Option<Said> {
        let session = self.sessions.get(node)?;
        let memory = self.addresses.memory.get(&address.spec.address.addr());
        let status = session.router_status.as_ref();
        (!self.liveness.is_leaving(node)).then(|| Said {
            has_reported: status.is_some(),
            is_failing: status.is_some_and(|it| it.failing),
            refuses: memory.is_some_and(|it| it.refused_by.contains_key(node))
                || status.is_some_and(|it| it.unplugged.contains(&address.spec.address.addr())),
            is_doubted: address.holder.as_ref() != Some(node)
                && memory.is_some_and(|it| it.doubted.contains_key(node)),
        })
    }

    /// The changes that give the address a new holder or a new reason, if it needs one.
    fn decide_holder(
        &self,
        step: &Step<'_>,
        address: &FloatingAddress,
        load: &mut Load,
    ) -> Option<Vec<Change>> {
        let (view, now) = (step.view, step.now);
        let release = |reason: &str| {
            let is_known = address.holder.is_none() && address.reason == reason;
            (!is_known).then(|| moved(view, address, None, reason, now))
        };
        if view.cluster()?.routing.suspended {
            return release(SUSPENDED);
        }
        let holder = address.holder.as_ref();
        let cause = match holder.map(|id| view.node(id)) {
            None => None,
            Some(None) => Some(Cause::Barred("was removed")),
            Some(Some(node)) => Some(self.cause(view, address, node, now)?),
        };
        // A node that has not reported yet may be worse than the holder, and the address would come back.
        let can_wait = matches!(cause, Some(Cause::Lesser(..)));
        // If only the leader gets no answer, its own link may be the cause, so its node must not become the holder.
        let fault = self.fault(view, address, now);
        let suspect = self
            .own
            .as_ref()
            .filter(|_| fault == Some(Fault::Unreached));
        let memory = self.addresses.memory.get(&address.spec.address.addr());
        let has_just_failed = |id: &NodeId| {
            let doubted_at = memory.and_then(|it| it.doubted.get(id));
            fault.is_some_and(Fault::is_lasting)
                && doubted_at.is_some_and(|at| now < *at + HOLD_DOWN)
        };
        let better = memory.map(|it| &it.witnesses.better);
        let better = better.filter(|_| can_wait && fault == Some(Fault::NoTask));
        let said = |id: &NodeId| {
            let is_candidate = !has_just_failed(id)
                && better.is_none_or(|it| it.contains(id))
                && ![holder, suspect].contains(&Some(id))
                && !self.liveness.quiet().contains(id);
            self.said(address, id)
                .filter(|it| is_candidate && (it.has_reported || !can_wait))
        };
        let best = |skipped: &[NodeId]| {
            rank::best(view, address, load, |id| {
                said(id).filter(|_| !skipped.contains(id))
            })
        };
        let origin = self.serving_origin(view, address);
        let next = match cause {
            Some(Cause::Unassigned) if origin.is_some() => rank::best(view, address, load, |id| {
                said(id).filter(|_| origin == Some(id))
            }),
            // The address would leave a drained node again at once.
            Some(Cause::Unassigned) => assignment::tried(address)
                .filter_map(|it| best(&it))
                .find(|(_, grade)| *grade < Grade::NoRouter && *grade != Grade::Drained),
            _ => best(&[]),
        };
        let (to, what) = match (next, cause) {
            (None, None | Some(Cause::Barred(_))) => return release(rank::why_none(view, address)),
            (None, Some(_)) => return None,
            (Some((to, _)), None) => (to, ""),
            (Some((to, _)), Some(Cause::Barred(what) | Cause::Lost(what))) => (to, what),
            (Some((to, _)), Some(Cause::Unassigned)) => (to, "did not get it from the provider"),
            (Some((to, grade)), Some(Cause::Lesser(own, what))) if grade < own => (to, what),
            (Some(_), Some(Cause::Lesser(..))) => return None,
        };
        let reason = match holder {
            Some(id) => {
                let name = view.node(id).map_or(id.as_str(), |node| node.hostname());
                format!("node {name} {what}")
            }
            None => "no node held it".to_owned(),
        };
        load.shift(holder, &to);
        Some(moved(view, address, Some(to), &reason, now))
    }

    /// Why the address should leave `holder`, if it should.
    fn cause(
        &self,
        view: &Store,
        address: &FloatingAddress,
        holder: &Node,
        now: Timestamp,
    ) -> Option<Cause> {
        let (status, said) = (&holder.status, self.said(address, &holder.id));
        if !address.admits(holder) {
            return Some(Cause::Barred("no longer matches the constraints"));
        }
        // The status of a node that has just come back is about to be corrected.
        if said.is_none() {
            if status.state == NodeState::Down {
                return Some(Cause::Barred("is down"));
            }
            if status.away == Away::Host {
                return Some(Cause::Barred("is shutting down"));
            }
            // After its absence limit, a host without a daemon ends its router and drops the address. It is declared
            // down only later.
            let limit = status.absence_limit.filter(|_| status.away == Away::Daemon);
            if limit.is_some_and(|limit| status.since + limit <= now) {
                return Some(Cause::Lost("has had no daemon for its absence limit"));
            }
        }
        if self.addresses.holders.is_lost(&holder.id) {
            return Some(Cause::Lost("does not answer"));
        }
        let grade = rank::grade(view, address, holder, said.unwrap_or_default());
        let memory = self.addresses.memory.get(&address.spec.address.addr());
        let fault = self.fault(view, address, now);
        match fault.filter(|fault| memory.is_some_and(|it| it.witnesses.blame_the_holder(*fault))) {
            Some(fault) if grade < Grade::NoRouter => {
                Some(Cause::Lesser(Grade::NoRouter, fault.flaw()))
            }
            _ if grade > Grade::Paused => Some(Cause::Lesser(grade, grade.flaw())),
            _ => self
                .is_unassigned(view, address, now)
                .then_some(Cause::Unassigned),
        }
    }
}
