//! Volume claims: turning them on, and making one or giving it up.

use super::{Planned, Rejected, not_found, precondition};
use crate::recovery::dismiss;
use crate::volumes::copies::settle_all;
use model::control::Written;
use model::volume::copies::{VolumeCopy, chain};
use model::volume::standby::StandbyChange;
use model::{Change, Claim, ClaimState, Intent, Mark, Node, NodeId, Task, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// Creates the claims that keep existing services on their current nodes.
pub(super) fn adopt(view: &Store) -> Result<Vec<Change>, Rejected> {
    let mut claims: BTreeMap<String, Claim> = BTreeMap::new();
    for claim in orchestrator::claims_to_adopt(view) {
        let Claim {
            volume,
            host,
            service,
            ..
        } = &claim;
        if let Some(other) = claims.get(volume).filter(|other| other.node != claim.node) {
            return precondition(format!(
                "service {service} on {host} and service {} on {} have different volumes that are both named {volume}, and a claim is for one: give one of the mounts another name, or the label {}=false",
                other.service,
                other.host,
                model::volume::claim::CLAIM_LABEL
            ));
        }
        if let Some(now) = moved_to(view, &claim).map(Node::hostname) {
            return precondition(format!(
                "volume {volume} has moved from {host} to {now} since service {service} last ran: start it there with 'starling service update --constraint-add node.hostname=={now} {service}', or remove the service"
            ));
        }
        claims.entry(volume.clone()).or_insert(claim);
    }
    for service in view.services().filter(|service| service.is_idle()) {
        let placement = service.spec.task.placement.as_ref();
        let is_constrained = placement.is_some_and(|p| !p.constraints.is_empty());
        let mut volumes = service.volumes_to_claim().into_iter();
        if !is_constrained && let Some(volume) = volumes.find(|v| !claims.contains_key(&v.name)) {
            let (name, volume) = (&service.spec.name, volume.name);
            return precondition(format!(
                "service {name} has no task, so the host of its volume {volume} is unknown: name it with 'starling service update --constraint-add node.hostname==HOST {name}', or remove the service"
            ));
        }
    }
    let create = |claim| Change::CreateClaim(Box::new(claim));
    Ok(claims.into_values().map(create).collect())
}

/// The node to which an earlier claim has taken the volume, if the node of `claim` is left with only a retired copy.
fn moved_to<'a>(view: &'a Store, claim: &Claim) -> Option<&'a Node> {
    let (volume, own) = (&claim.volume, view.node(&claim.node)?);
    let has_volume = (own.copies.named.iter()).any(|it| it.get(volume).is_some())
        || own.copies.list.iter().any(|it| it.name == *volume);
    let has_retired = |mark: &String| own.copies.list.iter().any(|it| it.mark == *mark);
    let mut copies = view.copies_of(volume).into_iter().filter(|_| !has_volume);
    let moved = copies.find(|(_, it)| it.name == *volume && it.follows.iter().any(has_retired));
    moved.map(|(node, _)| node)
}

/// Claims a volume that an operator has imported or chosen. Its node marks it at once if it has an earlier mark, and
/// else for the first task.
pub(super) fn create(
    view: &Store,
    volume: String,
    node: &NodeId,
    mark: Mark,
    replace: bool,
) -> Planned {
    if !model::validate::is_volume_name(&volume) {
        return super::invalid(format!("{volume:?} is not a valid volume name"));
    }
    let Some(node) = view.node(node) else {
        return not_found("node", node.as_str());
    };
    let mut changes = Vec::from_iter(settle_all(view, &volume));
    let service = running_service(view, &volume).unwrap_or("(imported)");
    let mut new = Claim::with_mark(volume, mark, service, node, ClaimState::Adopted);
    if let Some(old) = view.claim(&new.volume) {
        let volume = new.volume.clone();
        if old.node == node.id && (old.mark == new.mark || !replace) {
            return Ok((changes, Written::Done));
        }
        if !replace {
            return precondition(format!("volume {volume} is claimed on {}", old.host));
        }
        changes.extend(remove(view, old, old.node == node.id)?);
        new.service.clone_from(&old.service);
        new.inherit(old);
        new.origin = old.next_origin();
        // The chosen copy's mark goes near the start, so that it fits even into a full chain. A node reopens a
        // copy that a move has left only if the chain has its mark.
        let chosen = node.copies.list.iter().find(|copy| copy.name == volume);
        let replaced = VolumeCopy::of(old);
        let nearest = [&replaced].into_iter().chain(chosen).map(|copy| &copy.mark);
        new.follows = chain(new.mark.as_str(), nearest.chain(&replaced.follows));
    }
    changes.push(Change::CreateClaim(Box::new(new)));
    Ok((changes, Written::Done))
}

/// A service that runs with the volume already, as the replicas of a split one do.
fn running_service<'a>(view: &'a Store, volume: &str) -> Option<&'a str> {
    let runs_with_it =
        |task: &Task| task.status.state == TaskState::Running && view.mounts(task, volume);
    let mut services = view.services();
    let service = services.find(|it| view.tasks_of_service(&it.id).any(|task| runs_with_it(task)));
    service.map(|it| it.spec.name.as_str())
}

/// Ends the claim's failover, if one is under way. It may never succeed, and an operator has chosen otherwise.
pub(super) fn end_failover(claim: &Claim) -> Option<Change> {
    let id = claim.failing_over()?.id.clone();
    let error = "an operator has chosen other data".into();
    Some(Change::Standbys(StandbyChange::Fail { id, error }))
}

/// Removes a claim at an operator's request. `stays` tells whether its node gets the next one.
fn remove(view: &Store, claim: &Claim, stays: bool) -> Result<Vec<Change>, Rejected> {
    let mut changes = Vec::from_iter(end_failover(claim));
    let mut ended = claim.clone();
    ended.standbys = None;
    let tasks = Vec::from_iter(view.tasks_using(claim).filter(|task| task.is_wanted()));
    let is_idle = claim.allows(Intent::Choose)
        && !claim.is_paused()
        && tasks.iter().all(|it| it.status.state < TaskState::Running);
    // Tasks that have not started do not block an import, which has replaced the files by now. A service that keeps
    // failing always has one.
    if !(stays && is_idle)
        && let Some(why) = view.why_claim_must_stay(&ended)
    {
        return precondition(why);
    }
    // A frozen service keeps its tasks on a node that is down. They would use the former volume when that returns.
    changes.extend(tasks.into_iter().map(dismiss));
    let volume = ended.volume;
    changes.push(Change::RemoveClaim { volume });
    Ok(changes)
}

/// Gives up the claim and all copies, so that the next task may start anywhere.
pub(super) fn give_up(view: &Store, volume: String) -> Planned {
    let mut changes = Vec::from_iter(settle_all(view, &volume));
    match view.claim(&volume) {
        None if changes.is_empty() => return not_found("claim of volume", &volume),
        None => {}
        Some(claim) => changes.extend(remove(view, claim, false)?),
    }
    Ok((changes, Written::Done))
}

/// Gives up the claim of a volume that `node` is about to remove. Unsettled copies on other nodes stay unsettled.
pub(super) fn give_up_unused(view: &Store, volume: String, node: &NodeId, force: bool) -> Planned {
    let Some(claim) = view.claim(&volume).filter(|claim| claim.node == *node) else {
        return Ok((Vec::new(), Written::Done));
    };
    let mounters = scheduler::mounters(view, &BTreeSet::from([volume.clone()]));
    let services = BTreeMap::from_iter(mounters.iter().map(|it| (&it.spec.name, &it.service.id)));
    for (name, id) in &services {
        let mut tasks = view.tasks_of_service(id);
        if tasks.any(|task| task.may_run() && view.mounts(task, &volume)) {
            return precondition(format!(
                "service {name} has a task with the volume: stop or remove the service first"
            ));
        }
    }
    if let Some(name) = services.keys().next().filter(|_| !force) {
        return precondition(format!(
            "service {name} mounts the volume: remove the service first, or use 'starling volume rm --force', after which it starts with an empty volume"
        ));
    }
    match view.why_claim_must_stay(claim) {
        Some(why) => precondition(why),
        None => Ok((vec![Change::RemoveClaim { volume }], Written::Done)),
    }
}

/// Refuses to remove a node that may hold the only current copy of a service's data.
pub(super) fn ensure_none_on(view: &Store, node: &Node) -> Result<(), Rejected> {
    let claims = view.claims().filter(|claim| claim.node == node.id);
    let volumes: Vec<&str> = claims.map(|claim| claim.volume.as_str()).collect();
    if !volumes.is_empty() {
        return precondition(format!(
            "node {} has claimed volumes ({}): bring it back and run 'starling volume move', {}, or use --force, after which their tasks wait until you restore them or give them up",
            node.hostname(),
            volumes.join(", "),
            model::volume::restore::advice("VOLUME")
        ));
    }
    Ok(())
}

/// Refuses to forget a copy that may be the newest: tasks would start on an older or empty one, which nobody has chosen.
pub(super) fn ensure_settled_on(view: &Store, node: &Node) -> Result<(), Rejected> {
    let unsettled = node.copies.list.iter().find(|copy| !copy.is_settled);
    match unsettled.and_then(|copy| view.doubt(&copy.volume)) {
        Some(doubt) => precondition(format!(
            "node {} cannot be removed yet, because {}: {}",
            node.hostname(),
            doubt.problem,
            doubt.remedy
        )),
        None => Ok(()),
    }
}
