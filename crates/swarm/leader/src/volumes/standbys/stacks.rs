//! Joins the groups of a stack that runs on one host.
//!
//! A standby's copy has a fixed set of volumes, so a group that gains one would have no standby until all are copied again.
//! It therefore stays a *part* of its own, with its standbys on the same nodes as the other parts. They fail over in one
//! step. After that or a move they need new copies anyway, and become one group. For the same reason, a group keeps a
//! volume that its service has given up, or whose service has got more replicas.
//!
//! A small group is copied again if its standbys lack the latest writes, because only one snapshot gives all volumes the
//! same time. So it is during a stack's first deploy, whose volumes begin one after another.

use super::groups::{Group, Wanted, active};
use super::{Coordinator, REPORT_LIFE};
use model::actor::STACK_LABEL;
use model::stack::{self, has_placement};
use model::volume::standby::{Member, Standbys};
use model::{Change, Claim, NodeId, Timestamp};
use notation::mounts::HOST_LABEL;
use scheduler::{Mounter, VolumeGroups};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// The largest copy that may be given up to join its group with others. A link of 1 Gbit/s sends it again in about 10 s.
const MAX_REPEATED_BYTES: u64 = 1 << 30;

/// Whether a group keeps its standbys, although its stack has further volumes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keeps {
    No,
    /// The primary or a standby has yet to report. If the primary is lost, the group fails over as it is.
    ForNow,
    Yes,
}

fn joined<'a>(groups: &[Wanted<'a>]) -> Wanted<'a> {
    let mut claims = Vec::from_iter(groups.iter().flat_map(|it| it.claims.iter().copied()));
    claims.sort_by_key(|it| &it.volume);
    Wanted {
        claims,
        mounters: groups.iter().flat_map(|it| it.mounters.clone()).collect(),
        policy: groups[0].policy,
    }
}

/// Whether a failover of the group loses no write, so that its volumes need no common snapshot.
fn has_each_write(wanted: &Wanted<'_>) -> bool {
    (wanted.policy).is_some_and(|it| it.each_write && !it.allows_older_copies())
}

/// The largest copy of a stack's volumes that may be given up to join it with others, if any may.
fn repeatable_bytes(view: &Store, stack: &Wanted<'_>) -> Option<u64> {
    let is_beginning = |mounter: &&Mounter<'_>| {
        let history = stack::of(&mounter.spec.labels).and_then(|it| view.stack(it));
        history.is_some_and(|it| it.open().is_some_and(|open| open.number == 1))
    };
    (!has_each_write(stack) || stack.mounters.iter().all(is_beginning))
        .then_some(MAX_REPEATED_BYTES)
}

/// The nodes that have standbys of the claims.
fn standby_nodes(wanted: &Wanted<'_>) -> BTreeSet<NodeId> {
    let states = wanted.claims.iter().filter_map(|it| active(it));
    let members = states.flat_map(|it| &it.members);
    members.map(|it| it.node.clone()).collect()
}

/// The stack of a group whose services have several replicas. None if one has rules of its own, which could leave the
/// whole stack without a standby that fits.
fn scaled_in<'a>(group: &Wanted<'a>) -> Option<&'a String> {
    let mut specs = group.mounters.iter().map(|it| &it.service.spec);
    let stack = specs.clone().next()?.labels.get(STACK_LABEL);
    stack.filter(|_| {
        group.policy.is_some() && specs.all(|it| it.concurrent_tasks() > 1 && !has_placement(it))
    })
}

impl Coordinator {
    /// Each item is one group, or the parts of a stack. A group whose labels differ from the stack's stays alone.
    pub(super) fn join_stacks<'a>(
        &self,
        view: &Store,
        groups: Vec<Wanted<'a>>,
        now: Duration,
    ) -> Vec<Vec<Wanted<'a>>> {
        let stacks_of = |group: &Wanted<'a>| {
            let labelled = (group.mounters.iter()).filter(|it| it.protection.standby.is_some());
            let sharing = labelled.filter(|it| view.sharing_host(it.service).is_some());
            Vec::from_iter(sharing.filter_map(|it| it.service.spec.labels.get(STACK_LABEL)))
        };
        // A volume that two stacks mount ties them together.
        let names = groups.iter().map(stacks_of).filter(|it| !it.is_empty());
        let scaled = groups.iter().filter_map(scaled_in);
        let tied = VolumeGroups::of(names.chain(scaled.map(|it| vec![it])));
        let (mut others, mut stacks) = (Vec::new(), BTreeMap::<_, Vec<Vec<Wanted<'a>>>>::new());
        let (sharing, rest): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|it| !stacks_of(it).is_empty());
        for group in sharing.into_iter().chain(rest) {
            let fits = |stack: &usize| {
                let known = stacks.get(&(*stack, &group.claims[0].node));
                self.stays_scaled(view, &group, known.into_iter().flatten().flatten(), now)
            };
            let stack = match stacks_of(&group).first() {
                Some(name) => tied.number(name),
                None => scaled_in(&group)
                    .and_then(|it| tied.number(it))
                    .filter(fits),
            };
            let Some(stack) = stack else {
                others.push(group);
                continue;
            };
            let claim = group.claims[0];
            let known = stacks.entry((stack, &claim.node)).or_default();
            match known.iter_mut().find(|it| it[0].policy == group.policy) {
                Some(alike) => alike.push(group),
                None => known.push(vec![group]),
            }
        }
        let mut stacks = Vec::from_iter(stacks.into_values().flatten());
        let mut of_term = BTreeMap::new();
        for (at, groups) in stacks.iter().enumerate() {
            let states = groups
                .iter()
                .flat_map(|it| &it.claims)
                .filter_map(|it| active(it));
            of_term.extend(states.map(|it| (&it.term, at)));
        }
        let mut all = Vec::new();
        for group in others {
            let at = active(group.claims[0]).and_then(|it| of_term.get(&it.term));
            match at.filter(|at| self.stays(view, &group, &stacks[**at][0], now)) {
                Some(at) => stacks[*at].push(group),
                None => all.push(vec![group]),
            }
        }
        for groups in stacks {
            let whole = joined(&groups);
            if whole.is_too_large() {
                all.extend(groups.into_iter().map(|it| vec![it]));
            } else if whole.recorded().is_some() {
                all.push(vec![whole]);
            } else {
                all.push(self.parts(view, whole, &groups, now));
            }
        }
        all
    }

    /// Whether the group of a [scaled](scaled_in) service keeps its standbys beside the `others` of its stack.
    fn stays_scaled<'a>(
        &self,
        view: &Store,
        group: &Wanted<'_>,
        mut others: impl Iterator<Item = &'a Wanted<'a>>,
        now: Duration,
    ) -> bool {
        let is_kept = |claim: &&Claim| {
            active(claim).is_some_and(|it| {
                !it.is_restored() && self.keeps(view, group, it, now) != Keeps::No
            })
        };
        let own = standby_nodes(group);
        let is_alike = |other: &Wanted<'_>| {
            let nodes = standby_nodes(other);
            other.policy == group.policy && (nodes.is_empty() || !nodes.is_disjoint(&own))
        };
        // With the label, it shares the stack's host again once it has one replica.
        let may_return =
            (group.mounters.iter()).all(|it| it.service.spec.labels.contains_key(HOST_LABEL));
        (may_return || group.recorded().is_none())
            && group.claims.iter().all(is_kept)
            && others.all(is_alike)
    }

    /// Whether volumes that no service mounts any more stay in the recorded group of a stack.
    fn stays(&self, view: &Store, group: &Wanted<'_>, stack: &Wanted<'_>, now: Duration) -> bool {
        let first = group.claims[0];
        active(first).is_some_and(|state| {
            let is_in_it = |claim: &&Claim| active(claim).is_some_and(|it| it.term == state.term);
            !state.is_restored()
                && first.node == stack.claims[0].node
                && group.claims.iter().all(is_in_it)
                && group.mounters.is_empty()
                && self.keeps(view, stack, state, now) != Keeps::No
        })
    }

    /// The recorded groups in `whole` that keep their standbys, and then one for all other volumes. `groups` are those
    /// that the services tie together.
    fn parts<'a>(
        &self,
        view: &Store,
        whole: Wanted<'a>,
        groups: &[Wanted<'a>],
        now: Duration,
    ) -> Vec<Wanted<'a>> {
        let term = |claim: &'a Claim| active(claim).map(|it| &it.term);
        // Each part's standbys must suit all services.
        let part = |claims| Wanted {
            claims,
            ..whole.clone()
        };
        // Unless its standbys have every write, a service needs one snapshot of all its volumes.
        let may_divide = has_each_write(&whole);
        let divides = |key| {
            let count = |it: &Wanted<'a>| it.claims.iter().filter(|it| term(it) == key).count();
            groups
                .iter()
                .any(|it| (1..it.claims.len()).contains(&count(it)))
        };
        let mut by_term = BTreeMap::<_, Vec<_>>::new();
        for &claim in &whole.claims {
            by_term.entry(term(claim)).or_default().push(claim);
        }
        let (mut parts, mut rest, mut is_decided) = (Vec::new(), Vec::new(), true);
        for (key, claims) in by_term {
            let part = part(claims);
            let recorded = part.recorded().filter(|it| {
                it.state.policy.is_sync == whole.is_sync() && may_divide || !divides(key)
            });
            match recorded.map_or(Keeps::No, |it| self.keeps(view, &whole, it.state, now)) {
                Keeps::No => rest.extend(part.claims),
                keeps => {
                    is_decided &= keeps == Keeps::Yes;
                    parts.push(part);
                }
            }
        }
        rest.sort_by_key(|it| &it.volume);
        let rest = (!rest.is_empty()).then(|| part(rest));
        // A new part that is soon joined with the others would be copied twice.
        parts.extend(rest.filter(|it| is_decided || it.recorded().is_some()));
        let recorded = parts.iter().filter(|it| it.recorded().is_some());
        let nodes = recorded.map(standby_nodes).filter(|it| !it.is_empty());
        match nodes.reduce(|a, b| &a & &b) {
            Some(common) if common.is_empty() && is_decided => vec![whole],
            _ => parts,
        }
    }

    /// Ends the failovers of all parts in one proposal. Otherwise a primary that returns could keep some of them.
    pub(super) fn end_failovers(
        &mut self,
        view: &Store,
        parts: &[Group<'_>],
        now: Duration,
        wall: Timestamp,
    ) -> Vec<Change> {
        let mut changes = Vec::new();
        let is_preparing = |part: &Group<'_>| {
            (part.failing_over())
                .is_some_and(|it| self.takeover_age(view, part, it, now) == Ok(None))
        };
        if !parts.iter().any(is_preparing) {
            for part in parts {
                let mut own = self.end_failover(view, part, now, wall);
                // One task may have volumes of several parts.
                own.retain(|it| !changes.contains(it));
                changes.extend(own);
            }
        }
        changes
    }

    fn keeps(&self, view: &Store, stack: &Wanted<'_>, state: &Standbys, now: Duration) -> Keeps {
        let (primary, limit) = (&stack.claims[0].node, repeatable_bytes(view, stack));
        let reports = || state.members.iter().map(|it| self.report_of(it, now));
        let is_worth_keeping = |member: &Member| {
            let snapshot = self.report_of(member, now).and_then(|it| it.snapshot);
            snapshot.is_some_and(|it| limit.is_none_or(|limit| it.bytes > limit))
        };
        let is_new_leader = now < REPORT_LIFE && reports().any(|it| it.is_none());
        if state.members.is_empty() {
            Keeps::No
        } else if is_new_leader || !self.is_intact(view, primary, &state.term, now) {
            Keeps::ForNow
        } else if state.members.iter().any(is_worth_keeping) {
            Keeps::Yes
        } else {
            Keeps::No
        }
    }
}
