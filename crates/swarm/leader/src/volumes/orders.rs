//! The leader's side of [`model::volume::orders`]: the orders that follow from the state, and the changes and answers that
//! follow from the nodes' reports. The manager and the simulator both use it.

use crate::images::Directory;
use crate::volumes::backups::images::{ImageBackups, Next};
use crate::volumes::backups::{self, NotOrdered, active_destination};
use crate::volumes::standbys::{self, Coordinator, Decided};
use crate::{volumes::copies, volumes::moves};
use model::volume::backup::{self as volume_backup, Access, Destination, IMAGES_REPOSITORY, Order};
use model::volume::copies::Copies;
use model::volume::orders::{Answer, Orders, Part, ProtectedVolume};
use model::volume::standby::Status;
use model::{BackupRunId, Change, Claim, IdSource, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// Derives the keys of one repository. The leader has no cryptography of its own.
pub type DeriveAccess = fn(&Destination, &str) -> Access;

/// What a leader has heard and granted in one term of Raft. The next leader needs none of it.
#[derive(Debug, Default)]
pub struct Planner {
    /// The port on which each node that has called serves volumes.
    ports: BTreeMap<NodeId, u16>,
    images: ImageBackups,
    standbys: Coordinator,
}

/// The leader's two clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The time since it took office, on a monotonic clock.
    pub in_office: Duration,
    /// Comparable with the times in the state.
    pub wall: Timestamp,
}

/// What follows from a part of a report.
#[derive(Debug, PartialEq)]
pub struct Decision {
    /// The changes to propose together. If there are any, the final answer comes from [`Planner::conclude`].
    pub changes: Vec<Change>,
    /// The answer for the node. If it is absent, the caller must pass the part to [`Planner::take`] again later.
    pub answer: Option<Answer>,
}

/// The orders of all nodes at one index.
#[derive(Debug)]
pub struct AllOrders {
    /// The orders of each node that has any.
    by_node: BTreeMap<NodeId, Orders>,
    empty: Orders,
}

impl AllOrders {
    /// The list of one node.
    pub fn of(&self, node: &NodeId) -> &Orders {
        self.by_node.get(node).unwrap_or(&self.empty)
    }

    /// The list of a node, unless it differs from the `last` one only in its index.
    pub fn if_changed(&self, node: &NodeId, last: Option<&Orders>) -> Option<Orders> {
        let next = self.of(node);
        let is_same = |last: &Orders| {
            let Orders {
                index: _,
                moves,
                backups,
                repositories,
                standby_version,
                disposals,
                protected: _,
                protected_version,
            } = next;
            (moves, backups, repositories) == (&last.moves, &last.backups, &last.repositories)
                && *standby_version == last.standby_version
                && *disposals == last.disposals
                && *protected_version == last.protected_version
        };
        (!last.is_some_and(is_same)).then(|| next.clone())
    }

    fn entry(&mut self, node: NodeId) -> &mut Orders {
        let entry = self.by_node.entry(node);
        entry.or_insert_with(|| self.empty.clone())
    }
}

impl Decision {
    fn answer(answer: Answer) -> Decision {
        Decision {
            changes: Vec::new(),
            answer: Some(answer),
        }
    }

    fn record(changes: impl IntoIterator<Item = Change>) -> Decision {
        Decision {
            changes: changes.into_iter().collect(),
            answer: Some(Answer::Recorded),
        }
    }
}

impl Planner {
    /// Notes the port on which a node serves volumes.
    pub fn note_port(&mut self, node: &NodeId, port: u16) {
        self.ports.insert(node.clone(), port);
    }

    /// The orders of all nodes. A node gets the key of a repository only with an order to write to it.
    pub fn orders(&self, view: &Store, derive: DeriveAccess) -> AllOrders {
        let (protected, mut hasher) = (protected(view), DefaultHasher::new());
        protected.hash(&mut hasher);
        let mut all = AllOrders {
            by_node: BTreeMap::new(),
            empty: Orders {
                index: view.index(),
                protected_version: if protected.is_empty() {
                    0
                } else {
                    hasher.finish()
                },
                protected,
                ..Orders::default()
            },
        };
        for (node, orders) in moves::orders(view, &self.ports) {
            all.entry(node).moves = orders;
        }
        for (node, version) in standbys::versions(view, &self.ports) {
            all.entry(node).standby_version = version;
        }
        for (node, order) in super::disposable::orders(view) {
            all.entry(node).disposals.push(order);
        }
        let Some(destination) = active_destination(view) else {
            return all;
        };
        let of_images = self.images.order(destination);
        let of_images = of_images.map(|(node, order)| (node, vec![order]));
        for (node, orders) in backups::orders(view).into_iter().chain(of_images) {
            let own = all.entry(node);
            for name in orders.iter().flat_map(repositories) {
                own.repositories
                    .insert(name.into(), derive(destination, name));
            }
            own.backups.extend(orders);
        }
        all
    }

    /// Takes one part of the report of `node`, which can change only what is that node's. If the part
    /// [needs a quorum](Part::needs_quorum), one must have confirmed this leader since the part arrived.
    pub fn take(&mut self, view: &Store, node: &NodeId, part: &Part, now: Now) -> Decision {
        // A call is authorized once, and may outlast its node's membership.
        if view.node(node).is_none() {
            return Decision::answer(Answer::Refused);
        }
        match part.clone() {
            Part::Move(report) => Decision::record(moves::report(view, node, report)),
            Part::Backup(report) => match self.take_backup(view, node, report, now.wall) {
                Ok(changes) => Decision::record(changes),
                Err(NotOrdered) => Decision::answer(Answer::Refused),
            },
            Part::Copies(copies) => take_copies(view, node, copies),
            Part::Standbys(report) => {
                let (standbys, ports) = (&mut self.standbys, &self.ports);
                let orders = standbys.exchange(view, ports, node, report, now.in_office);
                Decision::answer(orders.map_or(Answer::Refused, Answer::Standbys))
            }
        }
    }

    /// The answer to a part, once the store has applied or refused the changes of its [`Decision`].
    pub fn conclude(
        &mut self,
        part: &Part,
        answer: Option<Answer>,
        is_applied: bool,
    ) -> Option<Answer> {
        match part {
            // The run has changed meanwhile, but may not have ended, so the part is taken again. Only a commit may
            // allow pruning.
            Part::Backup(_) if !is_applied => return None,
            Part::Backup(report) => self.images.end(&report.id),
            // The store refuses what has become stale.
            Part::Move(_) | Part::Copies(_) | Part::Standbys(_) => {}
        }
        answer
    }

    fn take_backup(
        &mut self,
        view: &Store,
        node: &NodeId,
        report: volume_backup::Report,
        wall: Timestamp,
    ) -> Result<Vec<Change>, NotOrdered> {
        if report.volume != IMAGES_REPOSITORY {
            let is_first = matches!(&report.news, volume_backup::News::Ended { saved: Some(it), .. } if it.is_first);
            let changes = backups::report(view, wall, node, report)?;
            self.images.is_in_doubt |= is_first;
            return Ok(changes);
        }
        let change = self.images.report(view, wall, node, report)?;
        Ok(Vec::from_iter(change))
    }

    /// Decides about the members of groups, and about failovers.
    pub fn decide_standbys(&mut self, view: &Store, now: Now, ids: &mut dyn IdSource) -> Decided {
        self.standbys.decide(view, now.in_office, now.wall, ids)
    }

    /// The status of all groups of standbys.
    pub fn standby_status(&self, view: &Store, now: Now) -> Vec<Status> {
        self.standbys.status(view, now.in_office)
    }

    /// What all standbys have just reported.
    pub fn standby_reports(&self, view: &Store, now: Now) -> model::volume::standby::Report {
        self.standbys.current_reports(view, now.in_office)
    }

    /// Begins an attempt to store the pinned images, or gives up one that is stuck. `own` is the leader's node.
    pub fn decide_images(
        &mut self,
        view: &Store,
        directory: &Directory,
        own: &NodeId,
        now: Now,
        ids: &mut dyn IdSource,
    ) -> Next {
        self.images.decide(view, directory, own, now.wall, ids)
    }

    /// Ends the attempt `id` to store images, unless another has replaced it.
    pub fn end_images(&mut self, id: &BackupRunId) {
        self.images.end(id);
    }
}

fn protected(view: &Store) -> Arc<[ProtectedVolume]> {
    let is_protected = |claim: &&Arc<Claim>| {
        let service = view.service_by_name(&claim.service);
        claim
            .standbys
            .as_ref()
            .is_some_and(|it| it.policy.copies > 0)
            || claim
                .backups
                .as_ref()
                .is_some_and(|it| it.policy.every.is_some())
            || service.is_some_and(|it| crate::writers::asks_for_protection(&it.spec))
    };
    let claims = view.claims().filter(is_protected);
    Arc::from_iter(claims.map(|claim| ProtectedVolume {
        name: claim.volume.clone(),
        node: claim.node.clone(),
        host: claim.host.clone(),
        service: claim.service.clone(),
    }))
}

/// Decides about a node's list of copies.
fn take_copies(view: &Store, node: &NodeId, mut copies: Copies) -> Decision {
    copies.is_reported = true;
    Decision::record(copies::report(view, node, &copies))
}

/// The names of the repositories that an order writes.
fn repositories(order: &Order) -> Vec<&str> {
    match order {
        Order::Volumes { volumes, .. } => {
            Vec::from_iter(volumes.iter().map(|(claim, _)| claim.volume.as_str()))
        }
        Order::Check { volumes, .. } => volumes.iter().map(|volume| volume.name.as_str()).collect(),
        Order::Images { .. } => vec![IMAGES_REPOSITORY],
    }
}
