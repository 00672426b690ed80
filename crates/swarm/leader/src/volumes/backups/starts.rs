//! Begins the runs that are due or requested.

use super::Decided;
use super::places::Places;
use super::policies::{Writers, failed_over_at};
use super::runs::{cannot_stop, has_job};
use model::node::Away;
use model::volume::backup::{CheckPolicy, Phase, VolumeBackupChange};
use model::{
    BackupRunId, Claim, ClaimState, DesiredState, IdSource, Intent, NodeState, Task, TaskState,
    Timestamp,
};
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// How long after a failover a scheduled backup waits for the tasks of its stack, which start in turn. Until they run,
/// only some volumes have tracked writes, and those would be saved at other moments than the rest.
const RECOVERY_WAIT: Duration = orchestrator::START_WAIT;

/// How long a backup waits for the run of another volume of its stack, in order to save that volume too. The volumes of
/// one run end one after the other, and each may be due again at once. A longer run does not hold up the others.
const STACK_WAIT: Duration = Duration::from_secs(30);

/// Why nothing can be written to the destination, if so.
fn without_destination(view: &Store) -> Option<String> {
    let destination = view.cluster()?.volume_backups.destination.as_ref();
    let why = match destination {
        None => "the swarm has no destination for backups of volumes",
        Some(it) if it.paused => {
            "the destination for backups of volumes is paused, because this swarm is a clone"
        }
        Some(_) => return None,
    };
    Some(format!("{why}: run 'starling backup set'"))
}

/// Why the volume cannot be backed up until an operator acts or its node returns, if so.
pub(crate) fn refusal(view: &Store, claim: &Claim) -> Option<String> {
    if let Some(why) = without_destination(view) {
        return Some(why);
    }
    let volume = &claim.volume;
    let Some(node) = view.node(&claim.node) else {
        let host = &claim.host;
        return Some(format!(
            "node {host} was removed, and it had volume {volume}"
        ));
    };
    let host = node.hostname();
    if node.status.state == NodeState::Down {
        return Some(format!(
            "node {host} is down, and it has volume {volume}: bring it back first"
        ));
    }
    if let Some(why) = node.refusal_below_floor() {
        return Some(why);
    }
    if claim.state == ClaimState::New {
        return Some(format!(
            "no task has used volume {volume} yet: wait for its task"
        ));
    }
    let doubt = view.doubt(volume)?;
    Some(format!("{}: {}", doubt.problem, doubt.remedy))
}

/// What a run of this volume waits for, if that ends by itself.
fn delay(view: &Store, claim: &Claim) -> Option<String> {
    let status = &view.node(&claim.node)?.status;
    if status.state != NodeState::Ready || status.away == Away::Host {
        return Some(format!("node {} is not ready", claim.host));
    }
    // Such a backup would have a part of the restore, or follow its record with the former data.
    if view.is_being_restored(&claim.volume) {
        return Some("the volume is being restored".into());
    }
    // A job that is stopped starts again from the beginning.
    let job = || "a job uses the volume, and is not stopped for a snapshot".to_owned();
    (claim.objection(Intent::Change)).or_else(|| (stops(claim) && has_job(view, claim)).then(job))
}

/// Why no run of this volume begins now, as far as its own state tells.
pub fn obstacle(view: &Store, claim: &Claim) -> Option<String> {
    refusal(view, claim).or_else(|| delay(view, claim))
}

/// Why no check of this volume begins now. A restore test waits for a running task only until it is overdue. It then
/// runs and fails, which keeps the older backups from being pruned.
pub fn check_obstacle(view: &Store, claim: &Claim, now: Timestamp) -> Option<String> {
    obstacle(view, claim).or_else(|| {
        let (volume, node) = (&claim.volume, view.node(&claim.node)?);
        let Some(check) = check_of(claim) else {
            return Some(format!("volume {volume} has no backup yet: run 'starling volume backup create {volume}'"));
        };
        if view.is_being_rebooted(&node.id) {
            return Some(format!("node {} is being rebooted", claim.host));
        }
        let runs = view.tasks_using(claim).any(|task| task.service.as_str() == check.service && task.is_wanted() && task.status.state == TaskState::Running);
        (!runs && !check.command.is_empty() && !claim.backups.as_ref()?.is_check_overdue(now)).then(|| format!("the restore test of volume {volume} needs a running task of its service, whose image and settings it uses"))
    })
}

/// How its backups are checked, if it has any.
fn check_of(claim: &Claim) -> Option<&CheckPolicy> {
    claim
        .backups
        .as_ref()
        .filter(|it| it.last_good.is_some())
        .map(|it| &it.policy.check)
}

/// The volumes to check together with `claim`, if the check may begin now. A test command needs all volumes of its task.
fn to_check<'a>(
    view: &Store,
    claim: &'a Claim,
    writers: &Writers<'a>,
    now: Timestamp,
) -> Option<Vec<&'a Claim>> {
    let own = check_of(claim)?;
    let mut tied = writers.of_same_slot(claim, &own.service);
    tied.retain(|other| check_of(other).is_some_and(|check| check.service == own.service));
    tied.iter()
        .all(|other| !is_requested(other) && check_obstacle(view, other, now).is_none())
        .then_some(tied)
}

/// Whether the volume's tasks are stopped for a snapshot.
fn stops(claim: &Claim) -> bool {
    (claim.backups.as_ref()).is_some_and(|it| it.policy.snapshot.stop)
}

pub(super) fn is_requested(claim: &Claim) -> bool {
    (claim.backups.as_ref()).is_some_and(|it| it.requested.is_some())
}

/// A run that fails at once, which tells a waiting client and the doctor why.
fn failed(id: BackupRunId, claims: &[&Claim], error: &str) -> Vec<VolumeBackupChange> {
    let mut changes = vec![run(id.clone(), claims)];
    changes.extend(super::runs::failure(&id, claims, &error.into()));
    changes
}

fn run(id: BackupRunId, claims: &[&Claim]) -> VolumeBackupChange {
    VolumeBackupChange::Begin {
        id,
        volumes: claims.iter().map(|it| it.volume.clone()).collect(),
        phase: match claims.iter().any(|it| stops(it)) {
            true => Phase::Preparing,
            false => Phase::Snapshot,
        },
    }
}

/// A backup or a check that has been due since `at`.
struct DueRun<'a> {
    at: Timestamp,
    claim: &'a Claim,
    is_check: bool,
}

/// Begins runs for those of `claims` whose time has come: requests first, then the longest due.
pub(super) fn begin(
    view: &Store,
    claims: &[&Claim],
    now: Timestamp,
    ids: &mut dyn IdSource,
    decided: &mut Decided,
) {
    if without_destination(view).is_some() {
        return;
    }
    let mut places = Places::of(view, claims);
    let mut due = Vec::new();
    for &claim in claims {
        if let Some(backups) = claim.backups.as_ref().filter(|it| it.run.is_none()) {
            let lasting = view
                .tasks_using(claim)
                .filter(|it| it.desired == DesiredState::Running);
            let started_at = lasting.filter_map(|it| it.running_at).max();
            let runs = [backups.next_run(now), claim.extra_backup(started_at)];
            let both = [
                (runs.into_iter().flatten().min(), false),
                (backups.next_check(now), true),
            ];
            for (at, is_check) in both {
                due.extend(at.filter(|at| decided.has_come(*at, now)).map(|at| DueRun {
                    at,
                    claim,
                    is_check,
                }));
            }
        }
    }
    due.sort_by_key(|it| (it.is_check || !is_requested(it.claim), it.at));
    let writers = LazyCell::new(|| Writers::of(view));
    let recovering = LazyCell::new(|| writers.of_recovering_stacks(view));
    let mut begun = BTreeSet::new();
    // If one volume has to wait, so do those that are tied to it. This set saves finding that out again for each.
    let mut waiting = BTreeSet::new();
    for DueRun {
        at,
        claim,
        is_check,
    } in due
    {
        if let Some(why) = refusal(view, claim) {
            // Only a request fails. A scheduled backup just waits, so that no retry delay holds it up when the node is back.
            if !is_check && is_requested(claim) && claim.moving().is_none() {
                decided.proposals.push(match claim.state {
                    ClaimState::New => vec![VolumeBackupChange::Cancel(claim.volume.clone())],
                    _ => failed(BackupRunId::generate(ids), &[claim], &why),
                });
            }
            continue;
        }
        // A volume has nothing to save before its first task is healthy.
        let is_starting = |task: &Task| task.is_wanted() && task.status.state < TaskState::Running;
        let waits_until = |claim: &Claim| {
            let until = claim.backups.as_ref()?.awaits_tasks_until(now)?;
            view.tasks_using(claim).any(is_starting).then_some(until)
        };
        if waits_until(claim).is_some_and(|until| !decided.has_come(until, now)) {
            continue;
        }
        if let Some(at) = failed_over_at(claim).filter(|at| !at.is_future(now))
            && !is_check
            && !is_requested(claim)
            && !decided.has_come(at + RECOVERY_WAIT, now)
            && recovering.contains(claim.volume.as_str())
        {
            continue;
        }
        let has_turn =
            !begun.contains(&claim.volume) && places.occupants(claim, is_check).is_none();
        if !has_turn || waiting.contains(&claim.volume) || delay(view, claim).is_some() {
            continue;
        }
        let mut tied = writers.tied(claim);
        tied.retain(|it| it.state != ClaimState::New && !view.is_in_doubt(&it.volume));
        if (tied.iter()).any(|it| !it.allows(Intent::Backup) || delay(view, it).is_some()) {
            waiting.extend(tied.iter().map(|it| &it.volume));
            continue;
        }
        if is_check {
            if let Some(checked) = to_check(view, claim, &writers, now) {
                begun.extend(tied.iter().map(|it| &it.volume));
                let (id, volumes) = (
                    BackupRunId::generate(ids),
                    checked.iter().map(|it| it.volume.clone()).collect(),
                );
                places.take(&id, &checked, true);
                decided.proposals.push(vec![VolumeBackupChange::Begin {
                    id,
                    volumes,
                    phase: Phase::Checking,
                }]);
            }
            continue;
        }
        let is_ready = |other: &&Claim| {
            !begun.contains(&other.volume)
                && other.allows(Intent::Backup)
                && obstacle(view, other).is_none()
                && waits_until(other).is_none_or(|until| until <= now)
        };
        let busy_since = |other: &&Claim| {
            let is_new = begun.contains(&other.volume).then_some(now);
            other.backup_run().map(|it| it.began).or(is_new)
        };
        let others = writers.of_same_stack(view, &tied);
        let last_begun = others.iter().flatten().filter_map(busy_since).max();
        if last_begun.is_some_and(|since| !decided.has_come(since.min(at) + STACK_WAIT, now)) {
            continue;
        }
        let others = others.into_iter().filter(|it| it.iter().all(is_ready));
        let others = Vec::from_iter(others.flatten());
        // The stack's other volumes join only while one is in use. If all are stopped, a restore may be replacing them
        // one by one.
        let is_in_use = |it: &&Claim| view.tasks_using(it).any(Task::is_wanted);
        if tied.iter().chain(&others).any(is_in_use) {
            tied.extend(others);
        }
        begun.extend(tied.iter().map(|it| &it.volume));
        let id = BackupRunId::generate(ids);
        let must_stop = tied.iter().any(|it| stops(it));
        let changes = match must_stop.then(|| cannot_stop(view, &tied)).flatten() {
            Some(why) => failed(id, &tied, &why),
            None => {
                places.take(&id, &tied, false);
                vec![run(id, &tied)]
            }
        };
        decided.proposals.push(changes);
    }
}
