//! The backups of claimed volumes.

use manager::Manager;
use metrics::{Labels, Page};
use model::volume_backup::{ClaimBackups, Failure};
use model::{Claim, Timestamp};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

type Reading = fn(&ClaimBackups, Timestamp) -> u64;

#[rustfmt::skip]
const READINGS: [(&str, &str, Reading); 4] = [
    ("starling_volume_backup_last_success_timestamp_seconds", "The point in time of a claimed volume's last backup, or 0",
        |it, _| it.last_good.as_ref().map_or(0, |it| it.at.since(Timestamp::default()).as_secs())),
    ("starling_volume_backup_interval_seconds", "The time between a volume's scheduled backups, or 0",
        |it, _| it.policy.every.as_ref().map_or(0, Duration::as_secs)),
    ("starling_volume_backup_overdue", "Whether a volume's backup is more than an interval late", |it, now| it.is_overdue(now).into()),
    ("starling_volume_backup_last_run_failed", "Whether a volume's last backup has failed, or could not prune",
        |it, _| it.failure.as_ref().is_some_and(|it| it.error != Failure::CANCELED).into()),
];

pub(super) fn write(page: &mut Page, manager: &Manager) {
    let claims: Vec<Arc<Claim>> = manager.local(|view| view.claims().cloned().collect());
    let now = Timestamp::default() + UNIX_EPOCH.elapsed().unwrap_or_default();
    let labels = |claim: &Arc<Claim>| Labels::of([("volume", claim.volume.as_str())]);
    let labels = Vec::from_iter(claims.iter().map(labels));
    for (name, help, reading) in READINGS {
        let mut family = page.gauges(name, help);
        for (claim, labels) in claims.iter().zip(&labels) {
            let backups = claim.backups.as_deref();
            family.add(labels, backups.map_or(0, |it| reading(it, now)));
        }
    }
}
