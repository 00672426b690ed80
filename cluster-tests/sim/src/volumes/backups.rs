//! A host's part in backups.

use super::{Hosts, VOLUME, exchange};
use model::volume::backup::{
    CheckOutcome, Destination, Location, News, Order, Phase, Progress, Report, Saved,
    VolumeBackupChange,
};
use store::Store;

/// The change that gives the swarm a destination.
pub(super) fn set_destination(paused: bool) -> VolumeBackupChange {
    let location = Location {
        destination: "/backups".into(),
        s3: None,
    };
    VolumeBackupChange::SetDestination(Box::new(Destination {
        location,
        paused,
        ..Destination::default()
    }))
}

impl Hosts {
    /// One step of the work on the first volume of an order.
    pub(super) fn work_on_backup(&mut self, host: usize, order: Order, view: &Store) {
        if let Order::Check { id, volumes, .. } = &order
            && self.rng.chance(10)
        {
            let news = News::Checked(match self.goes_wrong(20) {
                true => CheckOutcome::NotPassed("the destination is away".into()),
                false => CheckOutcome::Passed { is_restored: false },
            });
            let (id, volume) = (id.clone(), volumes[0].name.clone());
            self.note("checked", host);
            self.tell(host, exchange::News::Backup(Report { id, volume, news }));
        }
        let Order::Volumes {
            id,
            volumes,
            may_snapshot,
            ..
        } = order
        else {
            return;
        };
        let claim = &volumes[0].0;
        let volume = claim.volume.clone();
        if may_snapshot && self.goes_wrong(1) {
            self.stuck_backups.insert(id.clone());
        }
        let key = (id.clone(), volume.clone());
        let last = self[host].daemon.phases.get(&key).copied();
        // Only the leader's time limit ends the pause of such a run.
        if self.stuck_backups.contains(&id)
            && last.is_none_or(|it| it <= Phase::Snapshot)
            && (!self.is_calm || view.claim(&volume).is_some_and(|it| it.is_paused()))
        {
            return;
        }
        let phase = match last {
            _ if !may_snapshot => Phase::Stopping,
            None | Some(Phase::Preparing | Phase::Stopping) => Phase::Snapshot,
            Some(Phase::Snapshot) => Phase::Saving,
            Some(Phase::Saving | Phase::Pruning | Phase::Checking) => Phase::Pruning,
        };
        let failed = |error: &str| News::Ended {
            saved: None,
            error: Some(error.into()),
        };
        let disk = &mut self.all[host].disk;
        let news =
            if phase <= Phase::Saving && (!disk.check(claim) || disk.volumes[&volume].is_leaving) {
                failed("the volume is missing")
            } else if self.goes_wrong(3) {
                failed("the disk is full")
            } else if last == Some(Phase::Pruning) && self.rng.chance(50) {
                let saved = Some(Saved {
                    id: "5".repeat(64),
                    ..Saved::default()
                });
                News::Ended { saved, error: None }
            } else {
                if phase == Phase::Saving && volume == VOLUME {
                    self.stored = self[host].disk.volumes[VOLUME].clone();
                    self.note("backed up", host);
                }
                self[host].daemon.phases.insert(key, phase);
                News::Progress(phase, Progress::default())
            };
        self.tell(host, exchange::News::Backup(Report { id, volume, news }));
    }
}
