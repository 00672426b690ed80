//! Decides on this host's own backups, as the leader and the store do in a swarm. It uses no I/O and no clock.

use super::plan::{BackupPlan, problem};
use crate::backups::job::Answer;
use backend::Error;
use http::StatusCode;
use leader::volumes::backups::STALL_LIMIT;
use model::doctor::Problem;
use model::volume::backup::{
    BACKUP_LABEL, CheckPolicy, CheckedVolume, ClaimBackups, Destination, Failure, News, Phase,
    Progress, Report, Retention, Run, RunError, SnapshotOptions, VolumeBackupChange,
    damage_problem, shrink_problem,
};
use model::{BackupRunId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a failed backup is shown as a problem if its volume has no schedule. No later run would clear that problem.
pub(super) const FAILURE_SHOWN: Duration = Duration::from_secs(24 * 3600);
const SET_DESTINATION: &str = "set one with 'starling backup set'";

/// The backups of one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    /// When the volume was created. A later volume of the same name has another time, and so does not inherit these results.
    pub(super) created_at: u64,
    pub(super) backups: ClaimBackups,
}

#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub(super) destination: Option<Destination>,
    /// The volumes that have a policy, a request or a result.
    pub(super) volumes: BTreeMap<String, Entry>,
    pub(super) plan: BackupPlan,
    /// Why the file of the state cannot be used. The state then has no destination, so the file is never overwritten.
    pub(super) unreadable: Option<Problem>,
    /// Why the file lacks the latest results.
    pub(super) unsaved: Option<Problem>,
}

/// A volume's next backup or check. These are ordered by their time, and then by the volume's name.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Due<'a> {
    at: Timestamp,
    volume: &'a String,
}

fn new_run(id: &BackupRunId, phase: Phase, stops: bool, now: Timestamp) -> Run {
    Run {
        id: id.clone(),
        node: "".into(),
        began: now,
        stops,
        phase,
        progress: Progress::default(),
        since: now,
    }
}

impl State {
    pub(super) fn check_readable(&self) -> Result<(), Error> {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        (self.unreadable.as_ref()).map_or(Ok(()), |it| Err(Error::Status(status, it.to_string())))
    }

    /// Adopts a new plan. The run of a volume that is gone ends with its entry.
    pub(super) fn follow(&mut self, plan: BackupPlan, now: Timestamp) {
        self.plan = plan;
        let existing = &self.plan.volumes;
        (self.volumes).retain(|name, it| existing.get(name) == Some(&it.created_at));
        for name in Vec::from_iter(self.plan.covered.keys().cloned()) {
            self.entry(&name);
        }
        self.update_policies(now);
    }

    fn update_policies(&mut self, now: Timestamp) {
        self.volumes.retain(|name, Entry { backups, .. }| {
            let covered = self.plan.covered.get(name);
            backups.set_policy(covered.map(|it| it.policy.clone()).unwrap_or_default());
            backups.schedule_checks(now);
            let is_scheduled = backups.policy.every.is_some() && self.destination.is_some();
            backups.scheduled_since = is_scheduled.then(|| backups.scheduled_since.unwrap_or(now));
            covered.is_some() || *backups != ClaimBackups::default()
        });
    }

    /// Returns the backups of a volume, and creates its entry if needed. Returns `None` if the plan lacks the volume.
    fn entry(&mut self, name: &str) -> Option<&mut ClaimBackups> {
        let new = Entry {
            created_at: *self.plan.volumes.get(name)?,
            backups: ClaimBackups::default(),
        };
        Some(&mut self.volumes.entry(name.into()).or_insert(new).backups)
    }

    pub(super) fn apply(
        &mut self,
        change: VolumeBackupChange,
        now: Timestamp,
    ) -> Result<(), Error> {
        self.check_readable()?;
        let refuse = |status, text| Err(Error::Status(status, text));
        match change {
            VolumeBackupChange::SetDestination(destination) => {
                self.set_destination(Some(*destination), now)
            }
            VolumeBackupChange::RemoveDestination => self.set_destination(None, now),
            VolumeBackupChange::Request(_) if self.destination.is_none() => {
                let text = format!(
                    "this host has no destination for backups of volumes: {SET_DESTINATION}"
                );
                return refuse(StatusCode::CONFLICT, text);
            }
            VolumeBackupChange::Request(name) => {
                let Some(backups) = self.entry(&name) else {
                    let text = format!(
                        "this host has no volume {name} with its files in the data root: see 'starling volume ls'"
                    );
                    return refuse(StatusCode::NOT_FOUND, text);
                };
                backups.requested.get_or_insert(now);
                for entry in self
                    .volumes
                    .values_mut()
                    .filter(|it| it.backups.is_checking())
                {
                    entry.backups.end_run(None, Some(RunError::Canceled), now);
                }
            }
            VolumeBackupChange::RequestCheck(name) => match self
                .volumes
                .get_mut(&name)
                .filter(|it| it.backups.last_good.is_some())
            {
                Some(entry) => entry.backups.checks.is_requested = true,
                None => {
                    return refuse(
                        StatusCode::CONFLICT,
                        format!(
                            "volume {name} has no backup yet: run 'starling volume backup create {name}'"
                        ),
                    );
                }
            },
            VolumeBackupChange::Reviewed { volume, backup } => {
                if let Some(entry) = self.volumes.get_mut(&volume) {
                    entry.backups.review(&backup);
                }
            }
            VolumeBackupChange::Cancel(name) => {
                if let Some(Entry { backups, .. }) = self.volumes.get_mut(&name) {
                    (backups.requested, backups.checks.is_requested) = (None, false);
                    backups.end_run(None, Some(RunError::Canceled), now);
                }
            }
            VolumeBackupChange::Checked { volume, damage } => {
                if let Some(backups) = self.entry(&volume) {
                    backups.set_damage(damage.as_deref());
                }
            }
            _ => {
                return refuse(
                    StatusCode::BAD_REQUEST,
                    "only a leader makes this change".into(),
                );
            }
        }
        self.update_policies(now);
        Ok(())
    }

    fn set_destination(&mut self, destination: Option<Destination>, now: Timestamp) {
        let both = self.destination.as_ref().zip(destination.as_ref());
        if !both.is_some_and(|(old, new)| old.has_repositories_of(new)) {
            for Entry { backups, .. } in self.volumes.values_mut() {
                (backups.last_good, backups.failure, backups.scheduled_since) = (None, None, None);
                backups.damage = None;
                backups.end_run(
                    None,
                    Some("the destination was changed or removed".into()),
                    now,
                );
                backups.checks = Default::default();
                backups.requested = backups.requested.filter(|_| destination.is_some());
            }
        }
        self.destination = destination;
    }

    pub(super) fn run_of(&self, volume: &str) -> Option<&Run> {
        self.volumes.get(volume)?.backups.run.as_ref()
    }

    pub(super) fn retention_of_run(&self) -> BTreeMap<String, Retention> {
        let running = (self.volumes.iter()).filter(|(_, it)| it.backups.run.is_some());
        (running.map(|(name, it)| (name.clone(), it.backups.retention()))).collect()
    }

    /// When the run counts as stalled, if there is one.
    fn deadline(&self) -> Option<Timestamp> {
        let runs = (self.volumes.values()).filter_map(|it| it.backups.run.as_ref());
        runs.map(|it| it.since + STALL_LIMIT).max()
    }

    /// The volume whose backup is due next, and when. Nothing is due without a destination.
    fn next_run(&self, now: Timestamp) -> Option<Due<'_>> {
        let due = self.volumes.iter().filter_map(|(volume, entry)| {
            let at = entry.backups.next_run(now)?;
            Some(Due { at, volume })
        });
        due.min()
    }

    /// The volume whose check is due next, and when.
    fn next_check(&self, now: Timestamp) -> Option<Due<'_>> {
        let due = self.volumes.iter().filter_map(|(volume, entry)| {
            let at = entry.backups.next_check(now)?;
            Some(Due { at, volume })
        });
        due.min()
    }

    /// When the schedule must be advanced again, unless an event comes first: at the deadline of the run in progress, or
    /// else when the next backup or check is due.
    pub(super) fn next_time(&self, now: Timestamp) -> Option<Timestamp> {
        self.deadline().or_else(|| {
            Some(
                self.next_run(now)
                    .into_iter()
                    .chain(self.next_check(now))
                    .min()?
                    .at,
            )
        })
    }

    pub(super) fn end_stalled(&mut self, now: Timestamp) {
        for Entry { backups, .. } in self.volumes.values_mut() {
            backups.run.iter_mut().for_each(|it| it.since.clamp_to(now));
            backups
                .failure
                .iter_mut()
                .for_each(|it| it.at.clamp_to(now));
        }
        if self.deadline().is_some_and(|it| it <= now) {
            let error = "it has stopped making progress: check the destination and the command that runs before it";
            (self.volumes.values_mut())
                .for_each(|it| it.backups.end_run(None, Some(error.into()), now));
        }
    }

    /// Begins the backup that has been due longest, unless a run is in progress. Returns the volumes of the new run with
    /// their creation times, and the options for their snapshot.
    pub(super) fn begin(
        &mut self,
        id: &BackupRunId,
        now: Timestamp,
    ) -> Option<(BTreeMap<String, u64>, SnapshotOptions)> {
        let is_due = |due: &Due<'_>| due.at <= now && self.deadline().is_none();
        let first = self.next_run(now).filter(is_due)?.volume.clone();
        let covered = self.plan.covered.get(&first).cloned().unwrap_or_default();
        let (mut volumes, snapshot) = (BTreeMap::new(), covered.policy.snapshot);
        for (name, entry) in &mut self.volumes {
            if *name == first || covered.group.contains(name) {
                entry.backups.requested = None;
                entry.backups.run = Some(new_run(id, Phase::Snapshot, snapshot.stop, now));
                volumes.insert(name.clone(), entry.created_at);
            }
        }
        Some((volumes, snapshot))
    }

    /// Begins the check that has been due longest, unless a backup is requested or has been due longer.
    pub(super) fn begin_check(
        &mut self,
        id: &BackupRunId,
        now: Timestamp,
    ) -> Option<(Vec<CheckedVolume>, CheckPolicy)> {
        let (at, first) = self.next_check(now).map(|it| (it.at, it.volume.clone()))?;
        let is_busy = self
            .volumes
            .values()
            .any(|it| it.backups.requested.is_some() || it.backups.run.is_some());
        if at > now || is_busy || self.next_run(now).is_some_and(|backup| backup.at < at) {
            return None;
        }
        let (covered, mut volumes) = (
            self.plan.covered.get(&first).cloned().unwrap_or_default(),
            Vec::new(),
        );
        for (name, Entry { backups, .. }) in &mut self.volumes {
            let shares_command = covered.group.contains(name)
                && backups.policy.check.command == covered.policy.check.command;
            if (*name == first || shares_command) && backups.last_good.is_some() {
                (backups.run, backups.checks.is_requested) =
                    (Some(new_run(id, Phase::Checking, false, now)), false);
                volumes.push(backups.to_check(name));
            }
        }
        Some((volumes, covered.policy.check))
    }

    pub(super) fn note(&mut self, report: Report, now: Timestamp) -> Answer {
        let Some(Entry { backups, .. }) = self.volumes.get_mut(&report.volume) else {
            return Answer::Refused;
        };
        let Some(run) = backups.run.as_mut().filter(|it| it.id == report.id) else {
            return Answer::Refused;
        };
        match report.news {
            News::Progress(phase, progress) if (phase, progress) != (run.phase, run.progress) => {
                (run.phase, run.progress, run.since) = (phase, progress, now);
            }
            News::Ended { saved, error } => backups.end_run(saved, error, now),
            News::Checked(outcome) => backups.end_check(&outcome, now),
            News::Progress(..) | News::Images { .. } => {}
        }
        Answer::Accepted
    }

    pub(super) fn problems(&self, now: Timestamp) -> Vec<Problem> {
        let of_file = self.unreadable.iter().chain(&self.unsaved);
        let of_volumes = (self.volumes.iter()).filter_map(|(name, it)| self.problem(name, it, now));
        let known = of_file.chain(&self.plan.problems).cloned();
        let doubts = self
            .volumes
            .iter()
            .flat_map(|(name, Entry { backups, .. })| {
                let damage = backups.damage.as_ref().map(|why| damage_problem(name, why));
                [
                    damage,
                    backups.check_problem(name, now),
                    shrink_problem(name, backups),
                ]
            });
        known
            .chain(doubts.flatten().map(|(text, remedy)| problem(text, remedy)))
            .chain(of_volumes)
            .collect()
    }

    fn problem(&self, name: &str, entry: &Entry, now: Timestamp) -> Option<Problem> {
        let (backups, in_swarm) = (&entry.backups, self.plan.in_swarm);
        let is_scheduled = backups.policy.every.is_some();
        if self.destination.is_none() {
            let (why, remedy) = match in_swarm {
                true => (
                    "a swarm backs up only the volumes of services",
                    format!("run its container as a service with the label {BACKUP_LABEL}"),
                ),
                false => ("this host has no destination", SET_DESTINATION.into()),
            };
            let text = format!("the volume {name} is not backed up, because {why}");
            return (is_scheduled && self.unreadable.is_none()).then(|| problem(text, remedy));
        }
        let is_shown = |it: &&Failure| is_scheduled || now.since(it.at) < FAILURE_SHOWN;
        let text = match backups.failure.as_ref().filter(is_shown) {
            Some(failure) if backups.last_good.iter().any(|good| good.run == failure.run) => {
                format!(
                    "older backups of the volume {name} are damaged or could not be deleted ({})",
                    failure.error
                )
            }
            Some(failure) => format!(
                "the last backup of the volume {name} has failed ({})",
                failure.error
            ),
            None if backups.is_overdue(now) => {
                format!("the backup of the volume {name} is overdue")
            }
            None => return None,
        };
        let remedy = match in_swarm {
            true => "check the destination that this host had before it joined the swarm".into(),
            false => format!("try it with 'starling volume backup create {name}'"),
        };
        Some(problem(text, remedy))
    }
}
