//! The leader's part of the runs in progress: the wait for tasks to stop, and the time limits.

use super::places::Places;
use super::policies::Writers;
use super::starts::is_requested;
use super::{Decided, active_destination};
use crate::volumes::moves::{PAUSE_LIMIT, must_keep_running, stop_limit};
use model::volume::backup::{Phase, Progress, Run, RunError, VolumeBackupChange};
use model::{Availability, BackupRunId, Claim, DesiredState, NodeState, Task, Timestamp};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// How long work may go without progress while the tasks run. It includes a dump, and nodes notice stalls earlier.
pub const STALL_LIMIT: Duration = Duration::from_secs(30 * 60);
/// How long a run continues after its node is declared down. A short fault of the network must not undo hours of work.
pub const DOWN_LIMIT: Duration = Duration::from_secs(60);

/// How long a move waits for a backup whose destination takes nothing.
const MOVE_LIMIT: Duration = Duration::from_secs(20);

/// The claims of each run.
pub(super) fn by_run<'a>(
    claims: impl Iterator<Item = &'a Claim>,
) -> BTreeMap<&'a BackupRunId, Vec<(&'a Claim, &'a Run)>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for claim in claims {
        if let Some(run) = claim.backup_run() {
            groups.entry(&run.id).or_default().push((claim, run));
        }
    }
    groups
}

/// The changes that end a run with an error.
pub(super) fn failure(
    id: &BackupRunId,
    claims: &[&Claim],
    error: &RunError,
) -> Vec<VolumeBackupChange> {
    let end = |claim: &&Claim| VolumeBackupChange::End {
        id: id.clone(),
        volume: claim.volume.clone(),
        saved: None,
        error: Some(error.clone()),
    };
    claims.iter().map(end).collect()
}

/// The change with which one volume of a run enters a phase.
pub(super) fn enter(id: &BackupRunId, claim: &Claim, phase: Phase) -> VolumeBackupChange {
    VolumeBackupChange::Advance {
        id: id.clone(),
        volume: claim.volume.clone(),
        phase,
        progress: Progress::default(),
    }
}

pub(super) fn has_job(view: &Store, claim: &Claim) -> bool {
    (view.tasks_using(claim)).any(|task| task.desired == DesiredState::Complete)
}

/// Why the tasks of these claims, which are on one node, must not be stopped: they might not start again.
pub(super) fn cannot_stop(view: &Store, claims: &[&Claim]) -> Option<String> {
    let node = view.node(&claims.first()?.node)?;
    let volumes = BTreeSet::from_iter(claims.iter().map(|it| it.volume.clone()));
    let of_task = |task: &Task| {
        let (service, name) = (view.service(&task.service)?, &task.service_name);
        if task.desired == DesiredState::Complete {
            return Some(format!("job {name} would start again from the beginning"));
        }
        // Such a task runs only because it cannot move.
        let must_leave = node.spec.availability == Availability::Drain
            || !orchestrator::dirty::satisfies_constraints(&service.spec.task, node);
        if task.is_wanted() && must_leave {
            let host = node.hostname();
            return Some(format!(
                "service {name} could not restart after the snapshot, because {host} is drained or no longer meets its constraints"
            ));
        }
        (task.is_wanted() && service.held_back().is_some()).then(|| {
            format!("service {name} starts no new task, because its spec is too large: see 'starling info'")
        })
    };
    let mut tasks = claims.iter().flat_map(|claim| view.tasks_using(claim));
    let why = must_keep_running(view, &volumes, node, "after the snapshot")
        .or_else(|| tasks.find_map(of_task))?;
    Some(format!("the tasks were not stopped: {why}"))
}

/// Whether a request on its node waits for the end of the check of `checked`, or would soon.
fn is_in_the_way<'a>(
    checked: &[&'a Claim],
    claims: &[&Claim],
    places: &Places<'_>,
    writers: &LazyCell<Writers<'a>, impl FnOnce() -> Writers<'a>>,
) -> bool {
    let first = checked[0];
    let requests = claims
        .iter()
        .filter(|it| it.node == first.node && is_requested(it));
    let requests = Vec::from_iter(requests);
    !requests.is_empty()
        && (requests.iter().any(|it| places.gives_way(first, it))
            || writers.tied(first).into_iter().any(is_requested))
}

/// Whether the claim's check must be canceled, because a move waits for it, or its node is down or being rebooted.
/// The check is repeated later.
fn displaces_check(view: &Store, claim: &Claim) -> bool {
    claim.moving().is_some()
        || view.is_being_rebooted(&claim.node)
        || view
            .node(&claim.node)
            .is_none_or(|node| node.status.state == NodeState::Down)
}

/// Decides the next step of each run of `claims`.
pub(super) fn advance(view: &Store, claims: &[&Claim], now: Timestamp, decided: &mut Decided) {
    let has_destination = active_destination(view).is_some();
    let (all, places) = (claims, Places::of(view, claims));
    let writers = LazyCell::new(|| Writers::of(view));
    for (id, group) in by_run(claims.iter().copied()) {
        let claims: Vec<&Claim> = group.iter().map(|(claim, _)| *claim).collect();
        let (first, run) = group[0];
        // A node stores one volume after the other, so progress of any counts for all.
        let since = group.iter().map(|(_, run)| run.since).max();
        let since = since.unwrap_or(run.since);
        let tasks = || claims.iter().flat_map(|claim| view.tasks_using(claim));
        let is_stopping = group.iter().all(|(_, run)| run.phase == Phase::Stopping);
        let host = &first.host;
        let (deadline, error) = match view.node(&run.node) {
            _ if !has_destination => (now, "the destination was removed or paused".to_owned()),
            _ if run.phase == Phase::Checking
                && (claims.iter().any(|claim| displaces_check(view, claim))
                    || is_in_the_way(&claims, all, &places, &writers)) =>
            {
                decided
                    .proposals
                    .push(failure(id, &claims, &RunError::Canceled));
                continue;
            }
            None => (now, format!("node {host} was removed")),
            Some(_) if claims.iter().any(|it| view.is_in_doubt(&it.volume)) => {
                (now, "another copy of the volume may be newer".to_owned())
            }
            Some(node) if node.status.state == NodeState::Down => {
                let is_paused = claims.iter().any(|it| it.is_paused());
                let end = node.status.since + DOWN_LIMIT;
                let end = if is_paused { now } else { end };
                (end, format!("node {host} is down"))
            }
            Some(_) if is_stopping => {
                let Some(task) = tasks().max_by_key(|task| stop_limit(task)) else {
                    let changes = claims.iter().map(|it| enter(id, it, Phase::Snapshot));
                    decided.proposals.push(changes.collect());
                    continue;
                };
                let error = format!("task {} did not stop", task.name());
                (since + PAUSE_LIMIT + stop_limit(task), error)
            }
            Some(_)
                if claims.iter().any(|it| it.moving().is_some())
                    && group
                        .iter()
                        .all(|(_, run)| matches!(run.phase, Phase::Saving | Phase::Pruning)) =>
            {
                let seconds = MOVE_LIMIT.as_secs();
                let error =
                    format!("it made no progress for {seconds} s, and a move waited for it");
                (since + MOVE_LIMIT, error)
            }
            Some(_) => {
                let limit = match claims.iter().any(|it| it.is_paused()) {
                    true => PAUSE_LIMIT,
                    false => STALL_LIMIT,
                };
                let seconds = limit.as_secs();
                let error = format!("node {host} reported no progress for {seconds} s");
                (since + limit, error)
            }
        };
        if decided.has_come(deadline, now) {
            decided.proposals.push(failure(id, &claims, &error.into()));
        }
    }
}
