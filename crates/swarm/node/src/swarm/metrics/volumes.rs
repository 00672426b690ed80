//! The backups and standbys of claimed volumes.

use manager::Manager;
use metrics::{Labels, Page};
use model::standby::{Standbys, Status};
use model::volume_backup::{ClaimBackups, Failure};
use model::{Claim, Timestamp};
use std::collections::BTreeMap;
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

type StandbyReading = fn(&Standbys, &Status) -> u64;

#[rustfmt::skip]
const STANDBY_READINGS: [(&str, &str, StandbyReading); 5] = [
    ("starling_volume_standbys_wanted", "The standbys that a volume's labels ask for", |it, _| it.policy.copies.into()),
    ("starling_volume_standbys_complete", "A volume's reachable standbys that have a complete copy",
        |_, heard| heard.copies.iter().filter(|it| it.is_reachable && it.age.is_some()).count() as u64),
    ("starling_volume_standbys_overdue", "A volume's standbys that are too old or silent, or whose first round has failed",
        |_, heard| heard.copies.iter().filter(|it| it.is_overdue).count() as u64),
    ("starling_volume_failover_blocked", "Whether a volume's host is down and its automatic failover cannot begin",
        |_, heard| (!heard.obstacle.is_empty()).into()),
    ("starling_volume_last_failover_timestamp_seconds", "When a volume's last failover succeeded, or 0",
        |it, _| it.failover.as_ref().filter(|it| it.age.is_some()).map_or(0, |it| it.since.since(Timestamp::default()).as_secs())),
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
    write_standbys(page, &claims, &labels, &manager.standbys());
    let help = "Whether a volume has no standby, no backup and no schedule for one";
    let mut family = page.gauges("starling_volume_unprotected", help);
    for (claim, labels) in claims.iter().zip(&labels) {
        let is_bare = (claim.backups.as_ref())
            .is_none_or(|it| it.last_good.is_none() && it.policy.every.is_none())
            && (claim.standbys.as_ref()).is_none_or(|it| it.members.is_empty());
        family.add(labels, u8::from(is_bare));
    }
}

fn write_standbys(page: &mut Page, claims: &[Arc<Claim>], labels: &[Labels], all: &[Status]) {
    let heard = all
        .iter()
        .flat_map(|it| it.volumes.iter().map(move |name| (name, it)));
    let (heard, unheard) = (BTreeMap::from_iter(heard), Status::default());
    for (name, help, reading) in STANDBY_READINGS {
        let mut family = page.gauges(name, help);
        for (claim, labels) in claims.iter().zip(labels) {
            let status = heard.get(&claim.volume).copied().unwrap_or(&unheard);
            let standbys = claim.standbys.as_deref();
            family.add(labels, standbys.map_or(0, |it| reading(it, status)));
        }
    }
    let help = "The age of a standby's complete copy";
    let mut family = page.gauges("starling_volume_standby_age_seconds", help);
    for (volume, status) in heard {
        for copy in &status.copies {
            let Some(age) = copy.age else { continue };
            let (host, id) = (copy.member.host.as_str(), copy.member.node.as_str());
            let labels = Labels::of([("volume", volume.as_str()), ("node", host), ("node_id", id)]);
            family.add(&labels, age.as_secs());
        }
    }
}
