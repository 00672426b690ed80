//! The volumes of disposable stacks that were removed; see [`model::stack::disposable`].
//!
//! Everything follows from the stamps in the state and in the nodes' reports, so a new leader and a node that returns
//! simply go on. A claim is given up before its volume is deleted, so no claim ever names a missing volume. The scheduler
//! assigns no task with such a name meanwhile (`Store::awaited_deletion`).

use model::audit::{AuditRecord, object_name};
use model::container::MountKind;
use model::stack::{self, disposable::Disposal};
use model::{Change, Claim, NodeId, NodeState, Timestamp};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use store::{DueVolume, Store};

/// The user in the audit records. No user can have this name.
const SWARM: &str = "(swarm)";

/// For each name of a volume, the stacks whose services mount it as their own. `None` stands for any other mount.
type Users<'a> = BTreeMap<String, BTreeSet<Option<&'a str>>>;

fn users(view: &Store) -> Users<'_> {
    let mut all = Users::new();
    for service in view.services() {
        let own = stack::of(&service.spec.labels);
        let mounts = (service.specs_in_use()).flat_map(|it| &it.task.container.mounts);
        for mount in mounts.filter(|it| matches!(it.kind, MountKind::Volume(_))) {
            let declares = own.filter(|name| mount.is_declared_by(name));
            all.entry(mount.source.clone())
                .or_default()
                .insert(declares);
        }
    }
    // The mounts above have templates unexpanded, so the names that they yield are added here.
    for mounter in scheduler::all_mounters(view) {
        let own = stack::of(&mounter.service.spec.labels);
        for name in mounter.volumes {
            all.entry(name).or_default().insert(own);
        }
    }
    all
}

/// Whether the volume must be kept, because another service mounts it or a move involves it. A new stack with the
/// removed one's name does not count: it is to start with an empty volume.
fn is_needed(view: &Store, users: &Users<'_>, due: &DueVolume<'_>) -> bool {
    let has_moved = |claim: &Claim| {
        claim.moving().is_some()
            || (due.claim.is_none() && claim.retired.iter().any(|it| it.node == due.node.id))
    };
    let mut stacks = users.get(due.name).into_iter().flatten();
    stacks.any(|it| *it != Some(due.stack)) || view.claim(due.name).is_some_and(|it| has_moved(it))
}

/// For each claim to give up, a proposal with its audit record.
pub(crate) fn claims_to_give_up(view: &Store, now: Timestamp) -> Vec<Vec<Change>> {
    let users = LazyCell::new(|| users(view));
    let goes = |due: &DueVolume<'_>| {
        due.claim
            .is_some_and(|it| view.why_claim_must_stay(it).is_none())
            && !is_needed(view, &users, due)
    };
    let give_up = |due: DueVolume<'_>| {
        let record = AuditRecord {
            at: now,
            user: SWARM.into(),
            action: "volume.dispose".into(),
            object: object_name(due.name),
        };
        let volume = due.name.into();
        vec![Change::RemoveClaim { volume }, Change::Audit(record.into())]
    };
    view.due_volumes().filter(goes).map(give_up).collect()
}

/// The orders, each with its node.
pub(crate) fn orders(view: &Store) -> Vec<(NodeId, Disposal)> {
    // Nothing is deleted while a restored swarm waits for its nodes, because its state may be outdated.
    if crate::recovery::wait_until(view).is_some() {
        return Vec::new();
    }
    let users = LazyCell::new(|| users(view));
    let order = |due: DueVolume<'_>| {
        let deletes = !is_needed(view, &users, &due);
        let order = Disposal {
            volume: due.name.into(),
            stamp: due.stamp.into(),
            deletes,
        };
        (!deletes || due.claim.is_none()).then(|| (due.node.id.clone(), order))
    };
    let is_up = |due: &DueVolume<'_>| due.node.status.state != NodeState::Down;
    view.due_volumes().filter(is_up).filter_map(order).collect()
}
