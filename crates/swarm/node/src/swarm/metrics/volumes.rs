//! The backups and standbys of claimed volumes.

use metrics::{Labels, Page};
use model::problem::Problem;
use model::volume::backup::ClaimBackups;
use model::volume::standby::{Standbys, Status};
use model::{Claim, Timestamp};
use problems::Kind;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

type Reading = fn(&ClaimBackups) -> u64;

#[rustfmt::skip]
const READINGS: [(&str, &str, Reading); 4] = [
    ("starling_volume_backup_last_success_timestamp_seconds", "The point in time of a claimed volume's last backup, or 0",
        |it| it.last_good.as_ref().map_or(0, |it| it.at.since(Timestamp::default()).as_secs())),
    ("starling_volume_backup_last_check_timestamp_seconds", "When the last check of a volume's backups that passed began, or 0",
        |it| it.checks.passed.map_or(0, |at| at.since(Timestamp::default()).as_secs())),
    ("starling_volume_backup_last_restore_timestamp_seconds", "When a volume's last restore test that passed began, or 0",
        |it| it.checks.restored.map_or(0, |at| at.since(Timestamp::default()).as_secs())),
    ("starling_volume_backup_interval_seconds", "The time between a volume's scheduled backups, or 0",
        |it| it.every().as_ref().map_or(0, Duration::as_secs)),
];

/// Each is 1 while the list has such a problem of the volume.
#[rustfmt::skip]
const PROBLEMS: [(&str, &str, Kind); 4] = [
    ("starling_volume_backup_overdue", "Whether a volume's backup is more than an interval late", Kind::VolumeBackupOverdue),
    ("starling_volume_backup_last_run_failed", "Whether a volume's last backup has failed, or could not prune", Kind::VolumeBackupFailed),
    ("starling_volume_failover_blocked", "Whether a volume's host is down and no standby takes over", Kind::FailoverBlocked),
    ("starling_volume_unprotected", "Whether a volume has no standby, no backup and no schedule for one", Kind::VolumeUnprotected),
];

type StandbyReading = fn(&Standbys, &Status) -> u64;

#[rustfmt::skip]
const STANDBY_READINGS: [(&str, &str, StandbyReading); 5] = [
    ("starling_volume_standbys_wanted", "The standbys that a volume's labels ask for", |it, _| it.policy.copies.into()),
    ("starling_volume_standbys_complete", "A volume's reachable standbys that have a complete copy",
        |_, heard| heard.copies.iter().filter(|it| it.is_reachable && it.age.is_some()).count() as u64),
    ("starling_volume_standbys_in_step", "A volume's synchronous standbys that have all commits",
        |_, heard| heard.copies.iter().filter(|it| it.is_in_step).count() as u64),
    ("starling_volume_standbys_overdue", "A volume's standbys that are too old or silent, or whose first round has failed",
        |_, heard| heard.copies.iter().filter(|it| it.is_overdue).count() as u64),
    ("starling_volume_last_failover_timestamp_seconds", "When a volume's last failover succeeded, or 0",
        |it, _| it.failover.as_ref().filter(|it| it.age.is_some()).map_or(0, |it| it.since.since(Timestamp::default()).as_secs())),
];

pub(super) fn write(
    page: &mut Page,
    claims: &[Arc<Claim>],
    heard: &[Status],
    problems: &[Problem],
) {
    let labels = |claim: &Arc<Claim>| Labels::of([("volume", claim.volume.as_str())]);
    let labels = Vec::from_iter(claims.iter().map(labels));
    for (name, help, reading) in READINGS {
        let mut family = page.gauges(name, help);
        for (claim, labels) in claims.iter().zip(&labels) {
            let backups = claim.backups.as_deref();
            family.add(labels, backups.map_or(0, reading));
        }
    }
    write_standbys(page, claims, &labels, heard);
    for (name, help, kind) in PROBLEMS {
        let listed = problems.iter().filter(|it| it.kind == kind.name());
        let volumes = BTreeSet::from_iter(listed.map(|it| &it.volume));
        let mut family = page.gauges(name, help);
        for (claim, labels) in claims.iter().zip(&labels) {
            family.add(labels, u8::from(volumes.contains(&claim.volume)));
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use model::volume::standby::{CopyStatus, Failover, Member};
    use model::{ClaimState, Node};

    fn claim(volume: &str) -> Claim {
        let node = Node {
            id: "n".into(),
            meta: Default::default(),
            spec: Default::default(),
            role: model::Role::Worker,
            description: None,
            status: Default::default(),
            manager: None,
            certificate: None,
            copies: Default::default(),
        };
        Claim::with_mark(volume.into(), "t".into(), "db", &node, ClaimState::Marked)
    }

    #[test]
    fn each_volume_has_the_values_of_its_own_backups_standbys_and_problems() {
        let seconds = Duration::from_secs;
        let member = |host: &str| Member {
            id: host.into(),
            node: host.into(),
            host: host.into(),
        };
        let mut data = claim("data");
        let backups = data.backups.get_or_insert_default();
        backups.policy.every = Some(seconds(3600));
        backups.last_good.get_or_insert_default().at = Timestamp(0) + seconds(70);
        let standbys = data.standbys.get_or_insert_default();
        standbys.policy.copies = 3;
        standbys.failover = Some(Failover {
            id: "f".into(),
            from: "w0".into(),
            to: member("w1"),
            is_forced: false,
            since: Timestamp(0) + seconds(50),
            age: Some(seconds(1)),
            error: String::new(),
        });
        let copy = |host, is_reachable, age: Option<u64>, is_overdue: bool| CopyStatus {
            is_in_step: !is_overdue,
            member: member(host),
            is_reachable,
            age: age.map(seconds),
            bytes: 0,
            is_overdue,
            error: String::new(),
        };
        let heard = Status {
            volumes: vec!["data".into()],
            copies: vec![
                copy("w2", true, Some(9), false),
                copy("w3", false, Some(600), true),
                copy("w4", true, None, true),
            ],
            ..Status::default()
        };
        let problems = [
            (Kind::VolumeBackupOverdue, "data"),
            (Kind::FailoverBlocked, "data"),
            (Kind::VolumeBackupFailed, "bare"),
            (Kind::VolumeUnprotected, "bare"),
        ];
        let problems = problems.map(|(kind, volume)| Problem {
            volume: volume.into(),
            ..kind.warning(volume, "", "")
        });
        let mut page = Page::default();
        write(
            &mut page,
            &[data.into(), claim("bare").into()],
            &[heard],
            &problems,
        );
        for (name, data, bare) in [
            ("backup_last_success_timestamp_seconds", "70", "0"),
            ("backup_interval_seconds", "3600", "0"),
            ("backup_overdue", "1", "0"),
            ("backup_last_run_failed", "0", "1"),
            ("standbys_wanted", "3", "0"),
            ("standbys_complete", "1", "0"),
            ("standbys_in_step", "1", "0"),
            ("standbys_overdue", "2", "0"),
            ("standby_age_seconds", "9 600", ""),
            ("failover_blocked", "1", "0"),
            ("last_failover_timestamp_seconds", "50", "0"),
            ("unprotected", "0", "1"),
        ] {
            let values = ["data", "bare"].map(|volume| {
                let start = format!(r#"starling_volume_{name}{{volume="{volume}""#);
                let lines = page.text().lines().filter(|it| it.starts_with(&start));
                Vec::from_iter(lines.filter_map(|it| it.rsplit(' ').next())).join(" ")
            });
            assert_eq!(values, [data, bare], "{name}");
        }
    }
}
