//! Backups of volumes in some seeds: an operator who changes labels and the target, hosts that take their orders from
//! any manager that believes it leads and report late, and the rules about who may write to a repository.

use super::MANAGERS;
use super::events::{Event, Id};
use super::rng::Rng;
use super::world::World;
use model::control::Write;
use model::volume_backup::{
    BACKUP_LABEL, Location, News, Order, Phase, Progress, Report, SNAPSHOT_LABEL, Saved, Target,
    VolumeBackupChange,
};
use model::{BackupRunId, Claim, Feature, NodeId, Proposal, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pause between two steps of the operator and of the hosts.
const TICK: Duration = Duration::from_secs(1);

pub(super) struct Backups {
    pub(super) is_on: bool,
    rng: Rng,
    /// The last orders that each host has received.
    orders: BTreeMap<Id, Vec<Order>>,
    /// The last phase that each host has reported, by run and volume. A daemon's restart forgets them.
    phases: BTreeMap<(Id, BackupRunId, String), Phase>,
    /// The runs whose host hangs once it may take the snapshot.
    stuck: BTreeSet<BackupRunId>,
    /// The node whose report of pruning a manager has proposed, by run.
    pruners: BTreeMap<BackupRunId, NodeId>,
}

impl Backups {
    /// Half of the seeds with moves have backups.
    pub(super) fn new(seed: u64) -> Backups {
        Backups {
            is_on: seed % 10 == 5,
            rng: Rng::new(seed ^ 0xbac),
            orders: BTreeMap::new(),
            phases: BTreeMap::new(),
            stuck: BTreeSet::new(),
            pruners: BTreeMap::new(),
        }
    }
}

impl World {
    pub(super) fn plan_backups(&mut self) {
        if !self.backups.is_on {
            return;
        }
        for host in &mut self.hosts {
            let features = &mut host.description.features;
            *features = features.with(Feature::VolumeBackups, true);
        }
        self.after(TICK, Event::BackupTick);
    }

    /// Gives a service with volumes new labels, or none.
    pub(super) fn set_backup_labels(&mut self, spec: &mut ServiceSpec) {
        if !self.backups.is_on || spec.task.container.mounts.is_empty() {
            return;
        }
        for (key, value) in [(BACKUP_LABEL, "every=1m"), (SNAPSHOT_LABEL, "mode=stop")] {
            match self.backups.rng.chance(75) {
                true => spec.labels.insert(key.into(), value.into()),
                false => spec.labels.remove(key),
            };
        }
    }

    pub(super) fn backup_tick(&mut self) {
        self.after(TICK, Event::BackupTick);
        self.operate_backups();
        for manager in 0..MANAGERS {
            if self.managers[manager].leading.is_none() {
                continue;
            }
            let view = &self.managers[manager].store;
            let all = leader::backups::orders(view);
            if leader::backups::active_target(view).is_none() && !all.is_empty() {
                return self.fail(|| format!("a clone has orders: {all:?}"));
            }
            for host in 0..self.hosts.len() {
                self.follow_backups(host, manager, &all);
            }
        }
    }

    fn operate_backups(&mut self) {
        let (rng, view) = (&mut self.backups.rng, &self.checker.reference);
        let volumes = Vec::from_iter(view.claims().map(|claim| claim.volume.clone()));
        let is_active = leader::backups::active_target(view).is_some();
        let is_idle = !view
            .claims()
            .any(|claim| matches!(claim.paused_for(), Some(model::Operation::Backup(_))));
        let target = |paused| {
            let location = Location {
                destination: "/backups".into(),
                s3: None,
            };
            VolumeBackupChange::SetTarget(Box::new(Target {
                location,
                paused,
                ..Target::default()
            }))
        };
        let change = match rng.below(200) {
            // No schedule may stop tasks just before the end. A pause must have ended by itself before.
            _ if self.calm && is_active && is_idle => VolumeBackupChange::RemoveTarget,
            _ if self.calm => return,
            0..20 if !is_active => target(false),
            0 => target(true),
            1 if !volumes.is_empty() => VolumeBackupChange::Cancel(rng.pick(&volumes).clone()),
            2..10 if !volumes.is_empty() => VolumeBackupChange::Request(rng.pick(&volumes).clone()),
            _ => return,
        };
        self.send_new_request(Write::VolumeBackups(change));
    }

    fn follow_backups(&mut self, host: Id, manager: Id, all: &BTreeMap<NodeId, Vec<Order>>) {
        let state = &mut self.backups;
        if self.hosts[host].daemon.is_none() {
            state.orders.remove(&host);
            return state.phases.retain(|key, _| key.0 != host);
        }
        if !self.net.reaches(host, manager) {
            return;
        }
        let node = self.hosts[host].node.clone();
        if state.rng.chance(70) {
            let own = all.get(&node).cloned().unwrap_or_default();
            state.orders.insert(host, own);
        }
        for order in state.orders.get(&host).cloned().unwrap_or_default() {
            if let Some(report) = self.work_on_backup(host, order) {
                let is_late = !self.calm && self.backups.rng.chance(15);
                let delay = (self.backups.rng).millis(1, if is_late { 20_000 } else { 300 });
                let report = Box::new((manager, node.clone(), report));
                self.after(delay, Event::BackupReport(report));
            }
        }
    }

    /// One step of a host's work on the first volume of an order.
    fn work_on_backup(&mut self, host: Id, order: Order) -> Option<Report> {
        let Order::Volumes {
            id,
            volumes,
            may_snapshot,
            ..
        } = order
        else {
            return None;
        };
        let (state, volume) = (&mut self.backups, volumes.first()?.0.volume.clone());
        if !self.calm && may_snapshot && state.rng.chance(1) {
            state.stuck.insert(id.clone());
        }
        let key = (host, id.clone(), volume.clone());
        let last = state.phases.get(&key).copied();
        // Only the leader's time limit ends the pause of such a run.
        if state.stuck.contains(&id) && last.is_none_or(|it| it <= Phase::Snapshot) {
            let claim = self.checker.reference.claim(&volume);
            if !self.calm || claim.is_some_and(|it| it.is_paused()) {
                return None;
            }
        }
        let phase = match last {
            _ if !may_snapshot => Phase::Stopping,
            None | Some(Phase::Preparing | Phase::Stopping) => Phase::Snapshot,
            Some(Phase::Snapshot) => Phase::Saving,
            Some(Phase::Saving | Phase::Pruning) => Phase::Pruning,
        };
        state.phases.insert(key, phase);
        let saved = Saved {
            id: "5".repeat(64),
            ..Saved::default()
        };
        let ended = |saved, error: &str| News::Ended {
            saved,
            error: error.into(),
        };
        let news = match state.rng.below(100) {
            0..3 => ended(None, "the disk is full"),
            3..50 if last == Some(Phase::Pruning) => ended(Some(saved), ""),
            _ => News::Progress(phase, Progress::default()),
        };
        Some(Report { id, volume, news })
    }

    pub(super) fn backup_report(&mut self, (manager, node, report): (Id, NodeId, Report)) {
        if self.managers[manager].leading.is_none() {
            return;
        }
        let (at, id) = (self.clock_of(manager), report.id.clone());
        let prunes = matches!(report.news, News::Progress(Phase::Pruning, _));
        let view = &self.managers[manager].store;
        let Ok(changes) = leader::backups::report(view, at, &node, report) else {
            return;
        };
        if prunes {
            let other = self.backups.pruners.insert(id.clone(), node.clone());
            if changes.is_empty() || other.is_some_and(|it| it != node) {
                self.fail(|| {
                    format!("{node} may prune for {id} without an entry, or beside another")
                });
            }
        }
        if !changes.is_empty() {
            let proposal = Proposal {
                request: None,
                at,
                changes,
            };
            self.managers[manager].queue.push((None, proposal));
            self.submit(manager);
        }
    }

    /// Checks that a run, and so a prune, belongs to the claim's present node, and is the only one.
    pub(super) fn check_backup(&mut self, old: &Claim, new: &Claim) {
        let Some(run) = new.backup_run() else { return };
        let was = old.backup_run();
        let is_alone = was.is_none_or(|it| it.id == run.id)
            && (new.moving()).is_none_or(|it| it.phase == model::moves::Phase::Waiting);
        let may_prune = self.backups.pruners.get(&run.id) == Some(&new.node);
        if run.node != new.node || !is_alone || (run.phase == Phase::Pruning && !may_prune) {
            self.fail(|| format!("a backup has another writer: {old:?} became {new:?}"));
        }
        if was.is_none_or(|it| it.phase != run.phase) {
            self.summary.pruned += u64::from(run.phase == Phase::Pruning);
            self.summary.stopped_for_backup += u64::from(run.phase == Phase::Stopping);
        }
    }

    /// The other rules at rest then require that the tasks run.
    pub(super) fn backups_have_ended(&self) -> Result<(), String> {
        let mut claims = self.checker.reference.claims();
        match claims.find(|claim| matches!(claim.paused_for(), Some(model::Operation::Backup(_)))) {
            Some(claim) => Err(format!("a backup keeps tasks stopped: {claim:?}")),
            None => Ok(()),
        }
    }
}
