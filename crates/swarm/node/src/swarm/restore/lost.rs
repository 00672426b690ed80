//! A restore without any of the former hosts: which volumes must come from their backups, and what else is in the way.
//! Pure.
//!
//! Such a volume is claimed on a node that is down or does not exist, so it gets neither a task nor a backup. Its restore
//! replaces that claim once all files are there. The state therefore says at any time what is left to do.

use super::repositories::Newest;
use api_types::backup::SavedVolume;
use model::assignment::Inventory;
use model::snapshot::Snapshot;
use model::volume::claim::Mounted;
use model::{
    Availability, Claim, ClaimState, IdSource, Mark, Meta, Node, NodeId, NodeState, Proposal,
    Service, ServiceSpec, Timestamp, constraint,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// The slots of one service whose volumes' names are expanded. A job may have a million.
const MAX_SLOTS: u64 = 1_000;

/// The names of the volumes that a service claims when its tasks are placed.
fn volumes_to_claim(service: &Service) -> Vec<String> {
    let (spec, mut volumes) = (&service.spec, service.volumes_to_claim());
    let total = (spec.completions()).map_or(spec.replicas(), |(_, total)| total);
    let slots = match volumes.iter().any(|it| it.per_slot) {
        true => total.max(spec.stopped.unwrap_or(0)).min(MAX_SLOTS),
        false => 1,
    };
    for slot in 2..=slots {
        let of_slot = spec.volumes_of_slot(&service.id, slot).into_iter();
        volumes.extend(of_slot.filter(|it| it.per_slot && it.is_claimed_by(spec)));
    }
    volumes.into_iter().map(|it| it.name).collect()
}

/// Claims, on no node, the volumes that may have been claimed after the backup: those that a service would create empty
/// although they may have a backup, and those with a backup that is newer than the swarm's.
pub(super) fn claim_later_volumes(saved: &mut Snapshot, newest: &Newest, ids: &mut dyn IdSource) {
    if !saved.cluster.iter().any(|it| it.spec.volume_claims) {
        return;
    }
    let mut later = BTreeMap::new();
    for (volume, backup) in newest.0.iter().flatten() {
        // Another swarm may share the destination.
        let is_own = |swarm: &str| {
            swarm.is_empty() || saved.cluster.iter().any(|it| it.id.as_str() == swarm)
        };
        let mut in_time = backup.iter().filter(|it| !it.is_too_new);
        if in_time.any(|it| it.stored.at > saved.time && is_own(&it.stored.swarm)) {
            later.insert(volume.clone(), "(restored)".to_owned());
        }
    }
    for service in &saved.services {
        let mut volumes = volumes_to_claim(service);
        volumes.retain(|volume| !matches!(newest.of(volume), Ok(None)));
        later.extend(
            volumes
                .into_iter()
                .map(|it| (it, service.spec.name.clone())),
        );
    }
    for claim in &saved.claims {
        later.remove(&claim.volume);
    }
    let nowhere = NodeId::generate(ids);
    for (volume, service) in later {
        let made = newest.of(&volume).ok().flatten().map(|it| &it.stored);
        // With the mark of the lost copy, the restored one succeeds it, should its host return.
        let lineage = made.map(|it| &it.lineage);
        let mark = model::volume::copies::chain("", lineage).pop();
        saved.claims.push(Arc::new(Claim {
            meta: Meta::default(),
            node: nowhere.clone(),
            host: made.map_or("a lost host", |it| it.host.as_str()).into(),
            service,
            mark: mark.map_or_else(|| Mark::generate(ids), |it| it.as_str().into()),
            follows: Vec::new(),
            state: ClaimState::Marked,
            moved: None,
            retired: Vec::new(),
            discarded: Vec::new(),
            unrelated: Vec::new(),
            origin: None,
            backups: None,
            standbys: None,
            volume,
        }));
    }
    saved.claims.sort_by(|a, b| a.volume.cmp(&b.volume));
}

/// Ends the tasks of the nodes that are down, so that not even `--host-wait` delays their replacements.
pub(super) fn end_tasks(state: Snapshot, now: Timestamp) -> Result<Snapshot, String> {
    let mut store = Store::restore(state);
    let mut changes = Vec::new();
    for node in store.nodes() {
        if node.status.state == NodeState::Down {
            let none = Inventory::default();
            changes.extend(leader::recovery::stopped_tasks(
                &store, &node.id, &none, now,
            ));
        }
    }
    if changes.is_empty() {
        return Ok(store.snapshot());
    }
    let proposal = Proposal {
        request: None,
        at: now,
        changes,
    };
    match store.apply(store.index(), &[proposal]).outcomes.pop() {
        Some(Err(why)) => Err(format!("cannot end the tasks of the lost hosts: {why}")),
        _ => Ok(store.snapshot()),
    }
}

/// The claims that came with the backup, and whose nodes have not been heard of since. No later claim counts, so
/// repeating a restore never replaces a volume that the restored swarm has used.
pub(super) fn open_claims(state: &Snapshot) -> Vec<Arc<Claim>> {
    let recovery = state.cluster.iter().flat_map(|it| &it.backups.recovery);
    let epoch = recovery.map(|it| it.epoch).max().unwrap_or(0);
    let is_heard = |node: &&Arc<Node>| node.copies.is_reported || node.manager.is_some();
    let heard = BTreeSet::from_iter(state.nodes.iter().filter(is_heard).map(|it| &it.id));
    let mut claims = state.claims.clone();
    claims.retain(|claim| claim.meta.version <= epoch && !heard.contains(&claim.node));
    claims
}

/// What can be done for each of these claims. `here` has the names of this host's volumes.
pub(super) fn volumes(
    state: &Snapshot,
    claims: &[Arc<Claim>],
    newest: &Newest,
    here: &[String],
) -> Vec<SavedVolume> {
    let mounted = Mounted::by(state.services.iter().map(AsRef::as_ref));
    let describe = |claim: &Arc<Claim>| {
        let mut volume = SavedVolume {
            volume: claim.volume.clone(),
            host: claim.host.clone(),
            exists_here: here.contains(&claim.volume),
            unused: !mounted.has(claim),
            ..SavedVolume::default()
        };
        match newest.of(&claim.volume) {
            Ok(None) => {}
            Ok(Some(backup)) => {
                let made = &backup.stored;
                volume.backup_id.clone_from(&made.id);
                volume.backed_up_at = Some(api_types::Timestamp::from_unix_nanos(made.at.0));
                volume.other_lineage = !backup.is_of_claim && claim.mark.as_str() != made.lineage;
                volume.warnings.clone_from(&backup.warnings);
                volume.doubt = backup.doubt.clone().unwrap_or_default();
            }
            Err(error) => volume.error = error.into(),
        }
        volume
    };
    claims.iter().map(describe).collect()
}

/// A note about the repositories of volumes that have no claim, and so are not restored.
pub(super) fn unclaimed(claims: &[Arc<Claim>], newest: &Newest) -> Option<String> {
    let claimed = BTreeSet::from_iter(claims.iter().map(|it| it.volume.as_str()));
    let names = newest.0.iter().flatten().map(|(name, _)| name.as_str());
    let names = Vec::from_iter(names.filter(|name| !claimed.contains(name)));
    (!names.is_empty()).then(|| {
        format!(
            "Volumes with a repository but no claim, which start empty unless you first run `starling volume backup restore VOLUME`: {}.",
            names.join(", ")
        )
    })
}

/// The IDs of the images that nodes keep copies of: those that services run, and those of a rollback.
pub(super) fn pinned_images(state: &Snapshot) -> BTreeSet<String> {
    let ids = specs_with_history(state).filter_map(|it| it.task.pinned_id());
    ids.map(str::to_owned).collect()
}

fn specs_with_history(state: &Snapshot) -> impl Iterator<Item = &ServiceSpec> {
    let of_services = state.services.iter().flat_map(|it| it.specs_with_history());
    of_services.chain(state.stacks.iter().flat_map(|it| it.specs()))
}

/// The names of the services that have an earlier revision with one of the `missing` images.
pub(super) fn without_rollback(state: &Snapshot, missing: &[String]) -> Vec<String> {
    let in_use = state.services.iter().flat_map(|it| it.specs_in_use());
    let in_use = BTreeSet::from_iter(in_use.filter_map(|it| it.task.pinned_id()));
    let is_missing = |id: &str| !in_use.contains(id) && missing.iter().any(|it| it == id);
    let specs = specs_with_history(state).filter(|it| it.task.pinned_id().is_some_and(is_missing));
    Vec::from_iter(BTreeSet::from_iter(specs.map(|it| it.name.clone())))
}

/// Why services cannot run, or addresses cannot be held, on the nodes that are not down.
pub(super) fn obstacles(state: &Snapshot) -> Vec<String> {
    let Some(cluster) = &state.cluster else {
        return Vec::new();
    };
    let is_usable = |it: &&Arc<Node>| {
        it.status.state != NodeState::Down && it.spec.availability == Availability::Active
    };
    let nodes = Vec::from_iter(state.nodes.iter().filter(is_usable));
    let mut obstacles = Vec::new();
    // Without an active node, the operator has asked that nothing starts.
    if nodes.is_empty() {
        return obstacles;
    }
    let recovery = cluster.backups.recovery.as_ref();
    for service in state.services.iter().filter(|it| !it.is_idle()) {
        let (name, task) = (&service.spec.name, &service.spec.task);
        let constraints = (task.placement.as_ref()).map_or(&[][..], |it| &it.constraints[..]);
        let mut allowed = nodes.clone();
        allowed.retain(|node| constraint::all_match(constraints, node));
        let has_platform = |node: &&Arc<Node>| {
            let (wanted, has) = (task.platforms(), node.description.as_ref());
            let runs =
                |has: &model::NodeDescription| wanted.iter().any(|it| it.runs_on(&has.platform));
            wanted.is_empty() || has.is_none_or(runs)
        };
        if let Some(why) = recovery.and_then(|it| it.frozen.get(&service.id)) {
            // The notes name the jobs, which are frozen so that they do not run twice.
            if !service.spec.mode.is_job() {
                obstacles.push(format!("{why}, so it is frozen: deploy or update it"));
            }
        } else if allowed.is_empty() {
            obstacles.push(format!(
                "no node meets the constraints of service {name} ({}): add or label one, or use 'starling service update --constraint-rm'",
                constraints.join(", ")
            ));
        } else if !allowed.iter().any(has_platform) {
            obstacles.push(format!(
                "no node has the platform of the image of service {name}: add one"
            ));
        }
    }
    let routing = &cluster.routing;
    for address in routing.addresses.iter().filter(|_| !routing.suspended) {
        if !nodes.iter().any(|node| address.admits(node)) {
            obstacles.push(format!(
                "no node meets the constraints of the floating address {} ({}): add or label one",
                address.spec.address,
                address.spec.constraints.join(", ")
            ));
        }
    }
    obstacles
}

#[cfg(test)]
mod tests;
