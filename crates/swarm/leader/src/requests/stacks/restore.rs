//! Records the steps of a [restore](StackRestore), and stops and starts its services in the same proposals.

use super::change;
use crate::requests::services::with_host_name;
use crate::requests::{Rejected, RequestContext, in_sequence, invalid, precondition};
use model::control::ControlError;
use model::service::RevisionCause;
use model::stack::{MAX_RESTORED_VOLUMES, RestorePhase, Stack, StackRestore, StackStep};
use model::volume::moves::retired_name;
use model::{Change, Claim, Feature, Mode, NodeState, Service, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{MAX_EMPTY_SLOTS, Store};

pub(super) fn in_progress(stack: &str) -> String {
    format!(
        "stack {stack} is being restored: wait for that with 'starling stack restore --wait {stack}', or end it with 'starling stack restore --undo {stack}'"
    )
}

/// Refuses to start a service on volumes of which a restore may have switched only some.
pub(in crate::requests) fn ensure_stays_stopped(
    view: &Store,
    spec: &ServiceSpec,
) -> Result<(), Rejected> {
    let has_stopped = |it: &&Arc<Stack>| {
        it.open_restore()
            .is_some_and(|it| it.stopped.contains(&spec.name))
    };
    match view
        .stacks()
        .filter(|_| spec.replicas() > 0)
        .find(has_stopped)
    {
        Some(stack) => precondition(in_progress(&stack.name)),
        None => Ok(()),
    }
}

fn with_replicas(view: &Store, service: &Service, replicas: u64, stopped: Option<u64>) -> Change {
    let spec = ServiceSpec {
        mode: Mode::Replicated {
            replicas: Some(replicas),
        },
        stopped,
        ..ServiceSpec::clone(&service.spec)
    };
    Change::UpdateService {
        id: service.id.clone(),
        if_version: service.meta.version,
        spec: with_host_name(view, service, Arc::new(spec)),
        cause: RevisionCause::Update,
        status: None,
    }
}

/// Stops the services of any stack that mount a volume. A job is left alone, because a start would run it again.
fn stop(view: &Store, restore: &mut StackRestore) -> Vec<Change> {
    let volumes = BTreeSet::from_iter(restore.volumes.iter().map(|it| &it.name));
    let mut changes = Vec::new();
    for service in view
        .services()
        .filter(|it| matches!(it.spec.mode, Mode::Replicated { .. }))
    {
        let replicas = service.spec.replicas();
        let mounts = |slot| {
            (view.volumes_of_slot(&service.id, slot).iter()).any(|it| volumes.contains(&it.name))
        };
        if (1..=replicas.min(MAX_EMPTY_SLOTS)).any(mounts) {
            changes.push(with_replicas(view, service, 0, Some(replicas)));
            restore.stopped.push(service.spec.name.clone());
        }
    }
    restore.stopped.sort();
    restore.stopped.dedup();
    changes
}

fn start(view: &Store, restore: &StackRestore) -> Vec<Change> {
    let services = restore
        .stopped
        .iter()
        .filter_map(|it| view.service_by_name(it));
    Vec::from_iter(services.filter_map(|it| Some(with_replicas(view, it, it.spec.stopped?, None))))
}

/// Refuses an undo after which volumes that run together would be on different hosts, or on one that cannot run their
/// services. The former data stays on the host that had it, also if the volume has moved or failed over since.
fn ensure_undo_fits(view: &Store, undo: &StackRestore) -> Result<(), Rejected> {
    let hosts = BTreeMap::from_iter(undo.volumes.iter().filter_map(|volume| {
        let mut copies = view.copies_of(&volume.name).into_iter();
        let (node, _) = copies.find(|(_, copy)| {
            copy.mark == volume.source && (!volume.is_chosen || copy.name == volume.copy)
        })?;
        Some((&volume.name, node))
    }));
    let mut checked = BTreeSet::new();
    for (name, node) in &hosts {
        let claim = view.claim(name).filter(|it| it.node != node.id);
        let Some(claim) = claim.filter(|_| !checked.contains(*name)) else {
            continue;
        };
        let (tied, host) = (scheduler::tied_volumes(view, &[claim]), node.hostname());
        let start = format!("the former data of volume {name} is on {host}");
        let is_apart = |other: &&String| hosts.get(other).is_none_or(|it| it.id != node.id);
        if let Some(other) = tied.iter().find(is_apart) {
            return precondition(match hosts.get(other) {
                Some(third) => format!(
                    "{start}, and that of volume {other} on {}: restore a time before the last restore",
                    third.hostname()
                ),
                None => format!(
                    "{start}, but volume {other} would stay on {}: first run 'starling volume move {name} {host}'",
                    claim.host
                ),
            });
        }
        if let Some(why) = scheduler::misfit(view, &tied, node) {
            return precondition(format!("{start}, but {why}"));
        }
        checked.extend(tied);
    }
    Ok(())
}

/// Refuses a restore from backups while one of its volumes is on a lost host, unless the user has confirmed that this is
/// off, and all volumes that run together leave it. The confirmation covers no other host.
fn settle_lost_hosts(view: &Store, name: &str, restore: &mut StackRestore) -> Result<(), Rejected> {
    let mut lost = Vec::new();
    for volume in &mut restore.volumes {
        let claim = view.claim(&volume.name).filter(|claim| {
            (view.node(&claim.node)).is_none_or(|it| it.status.state == NodeState::Down)
        });
        if let Some(claim) = claim.filter(|_| !volume.is_forced) {
            return precondition(format!(
                "volume {} is on {}, which is lost and may still be writing: bring it back, or make sure that it is off, and add --force to restore stack {name} on another host",
                claim.volume, claim.host
            ));
        }
        volume.is_forced = claim.is_some();
        lost.extend(claim.map(AsRef::as_ref));
    }
    let restored = BTreeSet::from_iter(restore.volumes.iter().map(|it| &it.name));
    let tied = scheduler::tied_volumes(view, &lost);
    let mut others =
        (tied.iter().filter(|it| !restored.contains(it))).filter_map(|it| view.claim(it));
    match others.find(|it| lost.iter().any(|own| own.node == it.node)) {
        Some(claim) => precondition(format!(
            "volume {0} would stay on {1}, and the stack could not run without it: restore it too, or give it up with 'starling volume release {0}'",
            claim.volume, claim.host
        )),
        None => Ok(()),
    }
}

/// The name that the copy of a standby with every write gets when it is retired.
fn copy_in_step(claim: &Claim) -> Option<String> {
    let state = claim.standbys.as_ref().filter(|it| it.policy.each_write)?;
    let member = state.members.iter().find(|it| state.lists(it))?;
    Some(retired_name(&claim.volume, member.id.as_str()))
}

pub(super) fn write(
    context: &RequestContext<'_>,
    stack: &Stack,
    mut next: StackRestore,
) -> Result<Vec<Change>, Rejected> {
    let (view, name, open) = (context.view, &stack.name, stack.open_restore());
    if next.volumes.len() > MAX_RESTORED_VOLUMES {
        return invalid(format!(
            "a restore may have {MAX_RESTORED_VOLUMES} volumes: name fewer"
        ));
    }
    let is_new = open.is_none_or(|it| it.number != next.number);
    if open.is_some_and(|it| is_new && !it.is_cancelled) {
        return precondition(in_progress(name));
    }
    // A user's undo must not lose the race against the restore's own steps.
    if let Some(open) = open.filter(|_| !is_new && next.is_cancelled && next.is_open()) {
        next = StackRestore {
            is_cancelled: true,
            step: open.step + 1,
            ..open.clone()
        };
    }
    in_sequence(
        stack.restore.as_ref().map_or(0, |it| it.step) + 1,
        next.step,
    )?;
    if open.is_none() {
        if stack.open().is_some_and(|it| it.timeout.is_some()) {
            return precondition(format!(
                "stack {name} has an atomic deploy that may still return: wait for its end, or run 'starling stack rollback {name}'"
            ));
        }
        let shares = |other: &&Arc<Stack>| {
            let mut theirs = other.open_restore().into_iter().flat_map(|it| &it.volumes);
            theirs.any(|it| next.volumes.iter().any(|own| own.name == it.name))
        };
        if let Some(other) = view.stacks().find(shares) {
            return precondition(in_progress(&other.name));
        }
        match next.at {
            Some(_) => settle_lost_hosts(view, name, &mut next)?,
            None => ensure_undo_fits(view, &next)?,
        }
    }
    // The stack may have failed over since the undo began.
    let is_unchanged = |it: &&StackRestore| !is_new && it.at.is_none() && !it.may_be_mixed();
    if let Some(open) = open.filter(is_unchanged).filter(|_| next.is_open())
        && let Err(Rejected(ControlError::FailedPrecondition(why))) = ensure_undo_fits(view, open)
    {
        (next.phase, next.obstacle) = (RestorePhase::Failed, why);
        next.volumes.clone_from(&open.volumes);
    }
    for volume in next
        .volumes
        .iter_mut()
        .filter(|_| view.has(Feature::EarlierRestores))
    {
        let claim = view
            .claim(&volume.name)
            .filter(|it| it.mark.as_str() == volume.replaces);
        if let Some(claim) = claim {
            volume.standby = copy_in_step(claim).unwrap_or_default();
        }
    }
    // A restore that ends without a switch must not displace the one that can be undone.
    let last = (stack.restore.as_ref())
        .filter(|_| view.has(Feature::EarlierRestores) && !next.has_begun_to_switch());
    next.earlier = Vec::from_iter(last.into_iter().flat_map(|it| it.replaced()).cloned());
    next.stopped = open.map(|it| it.stopped.clone()).unwrap_or_default();
    next.since =
        (open.filter(|it| !is_new && it.phase == next.phase)).map_or(context.now, |it| it.since);
    let mut changes = match next.phase {
        RestorePhase::Copying => Vec::new(),
        RestorePhase::Stopping | RestorePhase::Switching => stop(view, &mut next),
        RestorePhase::Succeeded | RestorePhase::Failed => start(view, &next),
    };
    changes.push(change(stack, StackStep::Restore(Box::new(next))));
    Ok(changes)
}
