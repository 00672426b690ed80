//! Claims for tasks that are already placed. The scheduler creates the claims of a first placement.

use crate::plan::{Member, PlacementState, ServicePlan};
use model::volume::backup::Phase;
use model::{
    Change, Claim, ClaimState, Mark, Node, NodeState, Service, Task, TaskState, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// Claims the volumes of running tasks that now need a claim, such as the last remaining replica, and records which
/// claimed volumes their nodes have marked.
pub(crate) fn keep(plan: &mut ServicePlan<'_>) {
    let view = plan.view;
    if !view.claims_are_on() {
        return;
    }
    let (mut decided, mut splits) = (BTreeSet::new(), Splits::new());
    let (mut changes, mut examined) = (Vec::new(), None::<&Task>);
    for member in plan.slots.values().flatten() {
        let task = member.task.as_ref();
        let Some(task) = task.filter(|it| !it.spec.container.mounts.is_empty()) else {
            continue;
        };
        for claim in view.claims_held_by(task) {
            if has_marked(task, claim) && decided.insert(claim.volume.clone()) {
                changes.push(Change::MarkClaim {
                    volume: claim.volume.clone(),
                    mark: claim.mark.clone(),
                });
            }
        }
        if member.is_wanted() && member.is_running() && member.placement == PlacementState::Held {
            if examined.is_some_and(|other| view.share_volumes(other, task)) {
                continue;
            }
            examined = Some(task);
            let claims = adopted(view, plan.service, task, &mut splits).into_iter();
            let new = claims.filter(|claim| decided.insert(claim.volume.clone()));
            changes.extend(new.map(|claim| Change::CreateClaim(Box::new(claim))));
        }
    }
    plan.decision.changes.extend(changes);
}

/// Whether the slot's next task starts without the back-off, because the earlier failures, such as those on a dead disk, say
/// nothing about it. That is so if the volume of the last task that ended is now on another node, by a failover, a move or a
/// restore. It is also so if the volume's node rejected that task and has since been away and returned, as for a new disk.
pub(crate) fn skips_back_off(view: &Store, members: &[Member]) -> bool {
    let last = members.iter().rfind(|it| it.is_over());
    last.and_then(|it| it.task.as_ref()).is_some_and(|task| {
        let has_returned = |node: &Arc<Node>| {
            task.status.state == TaskState::Rejected
                && node.status.state == NodeState::Ready
                && node.status.since > task.status.applied_at
        };
        view.claims_of(task).into_iter().any(|claim| {
            task.placed_on().is_some_and(|node| {
                *node != claim.node || view.node(node).is_some_and(has_returned)
            })
        })
    })
}

/// Until when a move or a backup has kept one of the service's tasks from running, if one has.
pub(crate) fn paused_until(plan: &ServicePlan<'_>) -> Option<Timestamp> {
    let tasks = plan
        .slots
        .values()
        .flatten()
        .filter_map(|m| m.task.as_ref());
    let end = |claim: &Arc<Claim>| {
        if claim.is_paused() {
            return Some(plan.now);
        }
        let moved = claim.moved.as_ref().filter(|it| it.stopped_at.is_some());
        // A run does not record when its tasks could start again, but its last step was no earlier.
        let backups = claim.backups.as_ref().filter(|it| it.policy.snapshot.stop);
        let of_backup = backups.and_then(|backups| {
            let run = backups
                .run
                .as_ref()
                .filter(|run| run.phase >= Phase::Saving);
            (run.map(|run| run.since)).or(backups.failure.as_ref().map(|it| it.at))
        });
        moved.map(|it| it.since).max(of_backup)
    };
    let of_task = |task: &Task| plan.view.claims_of(task).into_iter().filter_map(end).max();
    let wanted = tasks.filter(|task| task.is_wanted());
    wanted.filter_map(|task| of_task(task)).max()
}

/// Whether the node received the claim with the task and has created the task's container.
fn has_marked(task: &Task, claim: &Claim) -> bool {
    let was_sent = task.meta.version > claim.meta.version
        || (claim.state == ClaimState::New && claim.mark.as_str() == task.id.as_str());
    let prepared = (TaskState::Ready..=TaskState::Running).contains(&task.status.state)
        || task.status.container.is_some();
    claim.state != ClaimState::Marked && was_sent && prepared
}

/// Whether the volume is in doubt because of a copy that succeeds the node's own. A claim would end that doubt, since its
/// new mark is in no chain.
fn is_outdated(view: &Store, node: &Node, volume: &str) -> bool {
    let own = node.copies.list.iter().find(|copy| copy.name == volume);
    own.is_some_and(|own| {
        let mut copies = view.copies_of(volume).into_iter();
        copies.any(|(_, copy)| !copy.is_settled && copy.succeeds(own))
    })
}

/// Whether each shared volume of one service is split. Finding that out visits all of its tasks.
type Splits = BTreeMap<String, bool>;

/// The claims that are missing for a task that has used its volumes.
fn adopted(view: &Store, service: &Service, task: &Task, splits: &mut Splits) -> Vec<Claim> {
    let Some(node) = task.placed_on().and_then(|id| view.node(id)) else {
        return Vec::new();
    };
    let mut is_split = |name: &String| {
        let known = splits.entry(name.clone());
        *known.or_insert_with(|| view.is_split(&service.id, name))
    };
    let volumes = view.local_volumes(task);
    volumes
        .iter()
        .filter(|v| v.is_claimed_by(&service.spec) && view.claim(&v.name).is_none())
        .filter(|v| !v.is_shared_in(&service.spec) || !is_split(&v.name))
        .filter(|v| !is_outdated(view, node, &v.name))
        .map(|v| {
            let (mark, service) = (unused_mark(view, &v.name, task), &task.service_name);
            Claim::with_mark(v.name.clone(), mark, service, node, ClaimState::Adopted)
        })
        .collect()
}

/// The task may have given its ID to an earlier claim. With that mark again, the volume would keep its place in the order
/// of copies, before those that were chosen since.
fn unused_mark(view: &Store, volume: &str, task: &Task) -> Mark {
    let id = task.id.as_str();
    if view.copies_of(volume).iter().any(|(_, it)| it.mark == id) {
        return format!("{id}-{}", view.index()).into();
    }
    id.into()
}

/// The claims to create when claims are enabled: for each slot, the volumes of the running task or of the last one that
/// ran. A volume appears more than once if several tasks use its name.
pub fn claims_to_adopt(view: &Store) -> Vec<Claim> {
    let mut claims = Vec::new();
    for service in view.services() {
        let mut splits = Splits::new();
        for (_, tasks) in view.slots_of_service(&service.id) {
            let has_run = |task: &&Arc<Task>| {
                let started = task.running_at.is_some() || task.status.had_process();
                started && task.desired != model::DesiredState::Remove
            };
            let ran = || tasks.iter().filter(has_run);
            let runs = ran().rfind(|task| task.is_wanted() && task.may_run());
            if let Some(task) = runs.or_else(|| ran().next_back()) {
                claims.extend(adopted(view, service, task, &mut splits));
            }
        }
    }
    claims
}
