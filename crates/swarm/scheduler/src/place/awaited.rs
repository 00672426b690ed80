//! The room that nodes keep for tasks with volumes, which can run nowhere else.

use crate::filter::takes_tasks;
use crate::one_host::sum;
use model::node::Away;
use model::task::Resources;
use model::{Availability, Claim, Node, NodeId, NodeState, ServiceId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// How long a node keeps room for the tasks of a volume that it has got. It covers the longest restart delay.
const ARRIVAL: Duration = Duration::from_secs(300);

/// What some tasks need.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Room {
    pub(crate) reserved: Resources,
    pub(crate) weight: u64,
}

/// The tasks that are about to come to each node: after a failover, after a move, or because they wait for it now.
#[derive(Debug, Default)]
pub(crate) struct Awaited(BTreeMap<NodeId, BTreeMap<ServiceId, (Room, u64)>>);

/// The node that is about to get the claim.
fn next_node<'a>(view: &'a Store, claim: &'a Claim) -> Option<&'a NodeId> {
    if let Some(moving) = claim.moving() {
        return Some(&moving.receiver);
    }
    if let Some(failover) = claim.failing_over() {
        return Some(&failover.to.node);
    }
    let state = claim.standbys.as_deref().filter(|it| it.needs_lease())?;
    // The other tasks of such a node are replaced before its volumes leave.
    let is_leaving = |node: &Arc<Node>| {
        let is_protected = || {
            let service = view.service_by_name(&claim.service);
            service.is_some_and(|it| model::stack::is_protected(&it.spec.labels))
        };
        node.status.state == NodeState::Down
            || node.status.away == Away::Host
            || (node.spec.availability == Availability::Drain && is_protected())
    };
    if !view.node(&claim.node).is_none_or(is_leaving) {
        return None;
    }
    let able = state.members.iter().find(|member| {
        (state.lists(member) || state.policy.allows_older_copies())
            && view.node(&member.node).is_some_and(|it| takes_tasks(it))
    });
    able.map(|it| &it.node)
}

/// The claims that have just got their node, and no task there yet.
fn just_arrived(view: &Store) -> impl Iterator<Item = &Claim> {
    let recent = (view.relocations().rev()).take_while(|it| view.time() < it.at + ARRIVAL);
    let claims = recent
        .filter(|it| it.pause.is_none())
        .filter_map(|it| view.claim(&it.volume));
    claims.map(AsRef::as_ref).filter(|claim: &&Claim| {
        !(view.tasks_using(claim)).any(|it| it.is_wanted() && it.placed_on() == Some(&claim.node))
    })
}

impl Awaited {
    pub(crate) fn of(view: &Store) -> Awaited {
        let mut awaited = Awaited::default();
        if view.claims().len() == 0 {
            return awaited;
        }
        let coming = view
            .claims()
            .filter_map(|it| Some((&it.volume, next_node(view, it)?)));
        let coming = BTreeMap::from_iter(
            just_arrived(view)
                .map(|it| (&it.volume, &it.node))
                .chain(coming),
        );
        if !coming.is_empty() {
            let volumes = BTreeSet::from_iter(coming.keys().map(|it| (*it).clone()));
            for mounter in crate::mounters(view, &volumes) {
                if let Some(node) = mounter.volumes.iter().find_map(|it| coming.get(it)) {
                    let reserved = mounter.spec.task.reservations();
                    awaited.add(
                        view,
                        node,
                        &mounter.service.id,
                        reserved,
                        mounter.lasting_tasks(),
                    );
                }
            }
        }
        for (service, _, tasks) in view.pending_groups() {
            let tasks = tasks.take_while(|it| !it.spec.container.mounts.is_empty());
            for task in tasks {
                let claims = view.claims_of(task);
                // It would share the room of a predecessor on that node.
                let shared = view.predecessor(task).and_then(|it| it.placed_on());
                let claim = claims.first().filter(|it| shared != Some(&it.node));
                if let Some(claim) = claim.filter(|it| !coming.contains_key(&it.volume)) {
                    awaited.add(view, &claim.node, service, task.spec.reservations(), 1);
                }
            }
        }
        awaited
    }

    fn add(
        &mut self,
        view: &Store,
        node: &NodeId,
        service: &ServiceId,
        reserved: Resources,
        tasks: u64,
    ) {
        let each = Room {
            reserved,
            weight: view.weight(service),
        };
        if each != Room::default() && tasks > 0 {
            let of_node = self.0.entry(node.clone()).or_default();
            of_node.entry(service.clone()).or_insert((each, 0)).1 += tasks;
        }
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &NodeId> {
        self.0.keys()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes that a task of the service has got the node, so that it does not count twice.
    pub(crate) fn note_placed(&mut self, node: &NodeId, service: &ServiceId) {
        if let Some((_, tasks)) = self.0.get_mut(node).and_then(|it| it.get_mut(service)) {
            *tasks = tasks.saturating_sub(1);
        }
    }

    pub(crate) fn on(&self, node: &NodeId) -> Room {
        let all = self.0.get(node).into_iter().flat_map(BTreeMap::values);
        let each = all.flat_map(|(room, tasks)| (0..*tasks).map(move |_| room));
        each.fold(Room::default(), |total, it| Room {
            reserved: sum(total.reserved, it.reserved),
            weight: total.weight + it.weight,
        })
    }
}
