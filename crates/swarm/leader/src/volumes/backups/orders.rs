//! The orders that follow from the runs in the state, and the changes that follow from the nodes' reports.

use super::active_destination;
use super::runs::{by_run, cannot_stop, enter, failure};
use crate::volumes::moves::reason;
use model::volume::backup::{
    CheckOutcome, News, Order, Phase, Progress, Report, Run, SnapshotOptions, VolumeBackupChange,
};
use model::volume::standby::Standbys;
use model::{Change, Claim, Meta, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// The least time between two log entries that only record the progress of one volume.
pub const PROGRESS_PAUSE: Duration = Duration::from_secs(1);
/// The length of the ID of restic's snapshot: a SHA-256 in hexadecimal.
const ID_DIGITS: usize = 64;

/// The orders for the volumes of all nodes that have any.
pub(crate) fn orders(view: &Store) -> BTreeMap<NodeId, Vec<Order>> {
    let mut all: BTreeMap<NodeId, Vec<Order>> = BTreeMap::new();
    if active_destination(view).is_none() {
        return all;
    }
    for (id, group) in by_run(view.claims().map(AsRef::as_ref)) {
        let (first, run) = group[0];
        let policy = |claim: &Claim| {
            let policy = claim.backups.as_ref().map(|it| it.policy.clone());
            policy.unwrap_or_default()
        };
        if run.phase == Phase::Checking {
            let volumes = group
                .iter()
                .filter_map(|(claim, _)| Some(claim.backups.as_ref()?.to_check(&claim.volume)));
            let order = Order::Check {
                id: id.clone(),
                volumes: volumes.collect(),
                policy: policy(first).check,
            };
            all.entry(run.node.clone()).or_default().push(order);
            continue;
        }
        // The order leaves out the fields that change with progress, so that it stays the same during the run.
        let plain = |claim: &Claim| Claim {
            meta: Meta::default(),
            moved: None,
            retired: Vec::new(),
            discarded: Vec::new(),
            backups: None,
            standbys: (claim.unsaved_failover().and(claim.standbys.as_ref())).map(|it| {
                Box::new(Standbys {
                    failover: it.failover.clone(),
                    ..Standbys::default()
                })
            }),
            ..claim.clone()
        };
        let volumes = group.iter();
        let volumes = volumes.map(|(it, _)| {
            (
                Arc::new(plain(it)),
                it.backups
                    .as_ref()
                    .map(|it| it.retention())
                    .unwrap_or_default(),
            )
        });
        let order = Order::Volumes {
            id: id.clone(),
            volumes: volumes.collect(),
            snapshot: SnapshotOptions {
                stop: run.stops,
                ..policy(first).snapshot
            },
            may_snapshot: group.iter().all(|(_, run)| run.phase >= Phase::Snapshot),
            may_skip: group
                .iter()
                .any(|(claim, _)| claim.backups.as_ref().is_some_and(|it| it.is_routine_run())),
            reads_back: group.iter().any(|(claim, _)| claim.needs_read_back()),
        };
        all.entry(run.node.clone()).or_default().push(order);
    }
    all
}

/// A report is about work that its node has no order for, or no longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NotOrdered;

/// The changes for a report of `node` about a volume, as one proposal. There are none for progress that comes soon after
/// the last. A report of [`Phase::Pruning`] always has one: only a commit proves that this leader is not deposed.
///
/// # Errors
/// If the run is not the node's, or the node has run ahead of its order.
pub(crate) fn report(
    view: &Store,
    now: Timestamp,
    node: &NodeId,
    report: Report,
) -> Result<Vec<Change>, NotOrdered> {
    let Report { id, volume, news } = report;
    let claim = view.claim(&volume).ok_or(NotOrdered)?;
    let is_ordered = |run: &&Run| run.id == id && run.node == *node && claim.node == *node;
    let run = claim.backup_run().filter(is_ordered);
    let run = active_destination(view).and(run).ok_or(NotOrdered)?;
    let may_snapshot = run.phase >= Phase::Snapshot;
    if matches!(news, News::Progress(Phase::Checking, _) | News::Checked(_))
        != (run.phase == Phase::Checking)
    {
        return Err(NotOrdered);
    }
    let changes = match news {
        News::Progress(phase, _) if phase >= Phase::Snapshot && !may_snapshot => {
            return Err(NotOrdered);
        }
        News::Progress(phase, progress) => advance(view, now, claim, run, phase, progress),
        News::Ended { saved, error } => {
            let is_id =
                |id: &str| id.len() == ID_DIGITS && id.bytes().all(|it| it.is_ascii_hexdigit());
            let mut saved = saved.filter(|it| may_snapshot && is_id(&it.id));
            if let Some(saved) = &mut saved {
                (saved.shrunk_from).take_if(|id| !is_id(id));
                let is_auto = claim.backups.as_ref().is_some_and(|it| it.policy.is_auto);
                (saved.stretch, saved.is_first) = (saved.stretch.filter(|_| is_auto), false);
            }
            let error = match (&saved, error) {
                (None, None) => {
                    Some("the node reported neither a valid backup nor an error".into())
                }
                (_, error) => error.map(|error| error.map_text(reason)),
            };
            // A backup shows that the snapshot is taken, even if the report of that was lost.
            let others = saved
                .iter()
                .flat_map(|_| behind(view, claim, run, Phase::Saving));
            let mut changes = Vec::from_iter(others.map(|it| enter(&id, it, Phase::Saving)));
            changes.push(VolumeBackupChange::End {
                id,
                volume,
                saved,
                error,
            });
            changes
        }
        News::Checked(outcome) => {
            let outcome = match outcome {
                CheckOutcome::Passed { .. } => outcome,
                CheckOutcome::NotPassed(error) => CheckOutcome::NotPassed(error.map_text(reason)),
                CheckOutcome::Damaged(why) => CheckOutcome::Damaged(reason(&why)),
            };
            vec![VolumeBackupChange::EndCheck {
                id,
                volume,
                outcome,
            }]
        }
        News::Images { .. } => return Err(NotOrdered),
    };
    Ok(changes.into_iter().map(Change::VolumeBackups).collect())
}

/// The other claims of the run that have not reached `phase`.
fn behind<'a>(view: &'a Store, claim: &Claim, run: &Run, phase: Phase) -> Vec<&'a Claim> {
    let is_behind = |other: &Run| other.id == run.id && other.phase < phase;
    let others = view.claims().filter(|it| it.volume != claim.volume);
    let others = others.filter(|it| it.backup_run().is_some_and(is_behind));
    others.map(AsRef::as_ref).collect()
}

fn advance(
    view: &Store,
    now: Timestamp,
    claim: &Claim,
    run: &Run,
    reported: Phase,
    mut progress: Progress,
) -> Vec<VolumeBackupChange> {
    // A daemon that was restarted works through the phases again.
    let phase = reported.max(run.phase);
    let mut changes = Vec::new();
    if phase > run.phase {
        // The volumes of a run stop and resume together, because they share tasks.
        let shared = phase.min(Phase::Saving);
        let mut others = behind(view, claim, run, shared);
        changes.extend(others.iter().map(|it| enter(&run.id, it, shared)));
        others.push(claim);
        if phase == Phase::Stopping
            && let Some(why) = cannot_stop(view, &others)
        {
            return failure(&run.id, &others, &why.into());
        }
    } else if reported == Phase::Pruning {
        // A report of pruning needs a commit, and the store refuses an entry that changes nothing. So the counter is raised.
        progress.steps = (progress.steps).wrapping_add(u64::from(progress == run.progress));
    } else {
        let is_recent = (run.since..run.since + PROGRESS_PAUSE).contains(&now);
        // Progress is not recorded while tasks are stopping, because it would extend their time limit.
        if is_recent || progress == run.progress || phase == Phase::Stopping {
            return changes;
        }
    }
    changes.push(VolumeBackupChange::Advance {
        id: run.id.clone(),
        volume: claim.volume.clone(),
        phase,
        progress,
    });
    changes
}
