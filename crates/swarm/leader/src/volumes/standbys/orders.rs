//! Answers a node's report with its orders, and grants leases.

use super::groups::{self, Group};
use super::{Coordinator, TimedReport, disposal, in_step, is_recovering};
use crate::volumes::moves::reason;
use model::volume::standby::{
    CopyReport, Job, Member, Orders, Peer, Primary, Report, Standby, Volume,
};
use model::{Claim, ClaimState, NodeId, StandbyId};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::time::Duration;
use store::Store;

/// The port on which each node serves volumes.
type Ports = BTreeMap<NodeId, u16>;

fn peer(view: &Store, ports: &Ports, copy: &StandbyId, node: &NodeId) -> Peer {
    let address = view.node(node).and_then(|it| it.status.addr.parse().ok());
    let addr = address
        .zip(ports.get(node))
        .map(|(ip, port)| SocketAddr::new(ip, *port));
    Peer {
        copy: copy.clone(),
        node: node.clone(),
        addr,
    }
}

fn primary(view: &Store, ports: &Ports, group: &Group<'_>) -> Primary {
    let volume = |claim: &&Claim| Volume {
        name: claim.volume.clone(),
        mark: (claim.state == ClaimState::Marked).then(|| claim.mark.to_string()),
    };
    let state = group.state;
    Primary {
        term: state.term.clone(),
        volumes: group.claims.iter().map(volume).collect(),
        standbys: Vec::from_iter(
            state
                .members
                .iter()
                .map(|it| peer(view, ports, &it.id, &it.node)),
        ),
        every: state.policy.every,
        is_sync: state.policy.is_sync,
        max_pause: state.policy.max_pause,
        needs_lease: state.needs_lease(),
        is_granted: state.needs_lease() && group.failing_over().is_none(),
    }
}

fn job(group: &Group<'_>, member: &Member) -> Job {
    if let Some(failover) = group.failing_over().filter(|it| it.to.id == member.id) {
        return Job::Reserve(failover.id.clone());
    }
    let moving = group
        .claims
        .iter()
        .find_map(|it| it.moving())
        .filter(|it| it.receiver == member.node);
    match moving.and_then(|it| Some((it.id.clone(), it.phase.pass()?))) {
        Some((id, pass)) => Job::Move { id, pass },
        None => Job::Follow,
    }
}

/// For each node that has orders, a number that changes with them.
pub(crate) fn versions(view: &Store, ports: &Ports) -> BTreeMap<NodeId, u64> {
    let mut all = BTreeMap::<&NodeId, DefaultHasher>::new();
    for group in groups::recorded(view) {
        primary(view, ports, &group).hash(all.entry(group.node()).or_default());
        for order in group.claims.iter().filter_map(|it| in_step::order(it)) {
            order.hash(all.entry(group.node()).or_default());
        }
        for member in &group.state.dropped {
            member.id.hash(all.entry(&member.node).or_default());
        }
        for member in &group.state.members {
            let order = (
                peer(view, ports, &member.id, group.node()),
                job(&group, member),
                &group.state.term,
                group.failing_over().map(|it| &it.id),
            );
            order.hash(all.entry(&member.node).or_default());
        }
    }
    BTreeMap::from_iter(
        all.into_iter()
            .map(|(node, it)| (node.clone(), it.finish())),
    )
}

impl Coordinator {
    /// Takes the report of `node`. Since it arrived, a quorum must have confirmed this leader. Returns `None` while a
    /// restored swarm waits for its nodes.
    pub(crate) fn exchange(
        &mut self,
        view: &Store,
        ports: &Ports,
        node: &NodeId,
        mut report: Report,
        now: Duration,
    ) -> Option<Orders> {
        if is_recovering(view) {
            return None;
        }
        self.reception.note_report(now);
        self.missed.remove(node);
        let copies = std::mem::take(&mut report.copies).into_iter();
        let mut copies = BTreeMap::from_iter(copies.map(|it| (it.id.clone(), it)));
        let (mut orders, intact) = (Orders::default(), BTreeSet::from_iter(&report.intact));
        let groups = groups::recorded(view);
        for group in &groups {
            let state = group.state;
            let gone = state
                .dropped
                .iter()
                .filter(|it| it.node == *node && !copies.contains_key(&it.id));
            self.deleted.extend(gone.map(|it| it.id.clone()));
            if group.node() == node {
                let (mut order, notes) = (primary(view, ports, group), self.notes(group));
                notes.primary.take(group, &report, now);
                order.is_granted &= !notes.primary.has_stopped();
                notes.intact = intact.contains(&state.term).then_some(now);
                notes.outlived = std::mem::replace(&mut notes.dropped, state.dropped.clone());
                if order.is_granted {
                    notes.granted = now;
                }
                orders.primaries.push(order);
                orders.serve.extend(self.serve(view, group, now));
            }
            if let Some(member) = group.claims[0].standby_on(node) {
                let copy = copies.remove(&member.id);
                if disposal::may_be_ahead(view, &group.claims, member) {
                    continue;
                }
                if let Some(copy) = copy {
                    if let Some(failover) = group.failing_over() {
                        (self.notes(group).reported_in)
                            .insert(member.id.clone(), failover.id.clone());
                    }
                    self.copies.insert(
                        member.id.clone(),
                        TimedReport {
                            at: now,
                            report: bounded(copy),
                        },
                    );
                    match report.unconfirmed.contains(&member.id) {
                        true => self.unconfirmed.insert(member.id.clone()),
                        false => self.unconfirmed.remove(&member.id),
                    };
                }
                orders
                    .superseded
                    .extend(self.superseded(view, group, member, now));
                orders
                    .comparable
                    .extend(self.comparable(view, group, member, now));
                orders.standbys.push(Standby {
                    primary: peer(view, ports, &member.id, group.node()),
                    term: state.term.clone(),
                    volumes: state.volumes.clone(),
                    every: state.policy.every,
                    is_sync: state.policy.is_sync,
                    job: job(group, member),
                    images: self.notes(group).images.clone(),
                });
            }
        }

        for volume in report.leased {
            match view.claim(&volume).filter(|it| it.node == *node) {
                Some(claim) if claim.standbys.as_ref().is_some_and(|it| it.needs_lease()) => {}
                None if view.claims_are_on() => orders.revoke.push(volume),
                _ => orders.release.push(volume),
            }
        }
        for served in report
            .served
            .into_iter()
            .filter(|it| !orders.revoke.contains(&it.volume))
        {
            orders.serve.extend(self.take_served(view, node, served));
        }
        if !copies.is_empty() {
            self.dispose(view, &groups, copies, now, &mut orders);
        }
        Some(orders)
    }
}

/// Limits the texts that the leader keeps of a node.
fn bounded(mut copy: CopyReport) -> CopyReport {
    copy.error = reason(&copy.error);
    copy.reserved_for = copy.reserved_for.map(|it| reason(it.as_str()).into());
    if let Some(snapshot) = &mut copy.snapshot {
        snapshot.term = reason(&snapshot.term);
    }
    copy
}
