//! One list of a volume's current copy, standbys, old copies and backups, from the daemon's answers.

use crate::volume::backup;
use api_types::Timestamp;
use api_types::standby::StandbyMember;
use api_types::starling::{StarlingVolumeList, VolumeClaim, VolumeCopy};
use api_types::volume_backup::Backup;
use console::table::short_id;
use std::cmp::Reverse;

/// What precedes the part of a retired copy's name that tells it from the others.
pub(super) const RETIRED: &str = ".retired-";
/// What the name of a backup begins with.
pub(super) const BACKUP: &str = "backup:";
/// What stands for the host's name without a swarm.
pub(super) const LOCAL: &str = "local";
const MAY_DIFFER: &str = "may have writes that the current copy lacks";

/// What an entry is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Current,
    Standby,
    /// A retired, released or unclaimed copy, which is the volume `name` on its host.
    Old {
        name: String,
    },
    Backup {
        id: String,
    },
}

/// A copy or a backup.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The name by which a user chooses it.
    pub(super) id: String,
    pub(super) kind: Kind,
    /// Its node's ID; empty for a backup, and without a swarm.
    pub(super) node: String,
    /// For a backup, the host that made it.
    pub(super) host: String,
    /// Absent for a backup, and if the swarm does not say.
    pub(super) is_reachable: Option<bool>,
    /// When its data was current, if that is known.
    pub(super) time: Option<Timestamp>,
    pub(super) size: Option<u64>,
    pub(super) note: &'static str,
}

/// All that is known to hold a volume's data.
pub(super) struct Inventory {
    pub(super) volume: String,
    /// The claims of all volumes.
    pub(super) claims: Vec<VolumeClaim>,
    /// The current copy, and then the others, newest first.
    pub(super) entries: Vec<Entry>,
    /// Whether no task starts until an operator has chosen a copy.
    pub(super) is_in_doubt: bool,
    pub(super) now: Timestamp,
}

/// Whether a node with this status is connected.
pub(super) fn is_up(status: &str) -> bool {
    matches!(status, "ready" | "drain" | "pause")
}

/// The name under which `volume copies` lists the retired copy `name`. `place` is what the list calls its host.
pub(super) fn retired_id(place: &str, name: &str) -> String {
    let suffix = name.rsplit_once(RETIRED).map_or(name, |(_, suffix)| suffix);
    format!("{place}:{suffix}")
}

impl Inventory {
    pub(super) fn new(volume: &str, listed: StarlingVolumeList, now: Timestamp) -> Inventory {
        let StarlingVolumeList { claims, mut copies } = listed;
        copies.retain(|copy| copy.volume == volume);
        let is_in_doubt = copies.iter().any(|copy| copy.state == "unclaimed");
        let claim = claims.iter().find(|claim| claim.volume == volume);
        copies.extend(claim.map(|it| unreported(it, &copies)).unwrap_or_default());
        let entry = |copy: &VolumeCopy| of_copy(copy, claim, now);
        let mut entries = Vec::from_iter(copies.iter().map(entry));
        let standbys = claim.and_then(|claim| claim.standbys.as_ref());
        let is_sync = standbys.is_some_and(|it| !it.sync.is_empty());
        let members = standbys.into_iter().flat_map(|it| &it.members);
        let current = entries.iter().find(|it| it.kind == Kind::Current);
        let current_size = current.and_then(|it| it.size);
        entries.extend(members.map(|member| {
            let mut entry = of_standby(member, is_sync, now);
            // The size that a standby reports is up to a minute old.
            if member.in_step {
                entry.size = current_size.or(entry.size);
            }
            entry
        }));
        name_all(&mut entries, volume);
        let mut inventory = Inventory {
            volume: volume.into(),
            claims,
            entries,
            is_in_doubt,
            now,
        };
        inventory.sort();
        inventory
    }

    pub(super) fn claim(&self) -> Option<&VolumeClaim> {
        self.claims.iter().find(|claim| claim.volume == self.volume)
    }

    pub(super) fn current(&self) -> Option<&Entry> {
        self.entries.iter().find(|it| it.kind == Kind::Current)
    }

    /// Whether the entry is a standby that has all commits.
    pub(super) fn is_in_step(&self, entry: &Entry) -> bool {
        let mut members = self
            .claim()
            .into_iter()
            .flat_map(|it| &it.standbys)
            .flat_map(|it| &it.members);
        entry.kind == Kind::Standby && members.any(|it| it.node_id == entry.node && it.in_step)
    }

    /// The last backup that the claim records.
    pub(super) fn last_backup(&self) -> Option<Backup> {
        let saved = self.claim()?.backups.as_ref()?.last_good.as_ref()?;
        Some(Backup {
            id: saved.id.clone(),
            time: saved.time,
            size: saved.size,
            ..Backup::default()
        })
    }

    pub(super) fn add_backups(&mut self, backups: impl IntoIterator<Item = Backup>) {
        self.entries.extend(backups.into_iter().map(of_backup));
        self.sort();
    }

    fn sort(&mut self) {
        let key = |it: &Entry| (it.kind != Kind::Current, Reverse(it.time));
        self.entries.sort_by_key(key);
    }
}

/// The copies that only the claim knows of. A leader has none from a node that has not reported to it.
fn unreported(claim: &VolumeClaim, reported: &[VolumeCopy]) -> Vec<VolumeCopy> {
    let unmeasured = VolumeCopy {
        volume: claim.volume.clone(),
        size: -1,
        ..VolumeCopy::default()
    };
    let mut copies = Vec::new();
    if !reported.iter().any(|copy| is_claimed(copy, claim)) {
        copies.push(VolumeCopy {
            name: claim.volume.clone(),
            node_id: claim.node_id.clone(),
            host: claim.host.clone(),
            status: claim.status.clone(),
            ..unmeasured.clone()
        });
    }
    for retired in &claim.retired {
        if retired.host != claim.host && !reported.iter().any(|copy| copy.host == retired.host) {
            copies.push(VolumeCopy {
                name: retired.volume.clone(),
                host: retired.host.clone(),
                ..unmeasured.clone()
            });
        }
    }
    copies
}

fn is_claimed(copy: &VolumeCopy, claim: &VolumeClaim) -> bool {
    copy.name == claim.volume && copy.node_id == claim.node_id
}

fn of_copy(copy: &VolumeCopy, claim: Option<&VolumeClaim>, now: Timestamp) -> Entry {
    let is_current = claim.map_or(copy.state == "claimed", |claim| is_claimed(copy, claim));
    let is_reachable = is_up(&copy.status);
    let note = match copy.relation.as_str() {
        _ if is_current && is_reachable => "",
        _ if is_current => "may have later writes",
        "older" if copy.expires_at.is_some() => "older; it expires",
        "older" => "older",
        "newer" => "newer than the current copy",
        _ => MAY_DIFFER,
    };
    let name = copy.name.clone();
    Entry {
        id: String::new(),
        kind: if is_current {
            Kind::Current
        } else {
            Kind::Old { name }
        },
        node: copy.node_id.clone(),
        host: copy.host.clone(),
        is_reachable: (!copy.status.is_empty()).then_some(is_reachable),
        // Nodes measure only every few minutes, and no copy has later writes than the one in use.
        time: if is_current && is_reachable {
            Some(now)
        } else {
            copy.written_at
        },
        size: u64::try_from(copy.size).ok(),
        note,
    }
}

fn of_standby(member: &StandbyMember, is_sync: bool, now: Timestamp) -> Entry {
    let taken = |age: i64| Timestamp::from_unix_nanos(now.unix_nanos().saturating_sub(age));
    Entry {
        id: String::new(),
        kind: Kind::Standby,
        node: member.node_id.clone(),
        host: member.host.clone(),
        is_reachable: Some(member.reachable),
        time: member.age.map(taken),
        size: member.age.map(|_| member.bytes),
        note: match member.age {
            None => "has reported no complete copy",
            Some(_) if member.in_step => "in step: has all commits",
            Some(_) if is_sync => "not in step",
            Some(_) if member.overdue => "overdue",
            Some(_) => "",
        },
    }
}

fn of_backup(backup: Backup) -> Entry {
    let is_intact = !backup.damaged;
    Entry {
        id: format!("{BACKUP}{}", backup::short(&backup.id)),
        kind: Kind::Backup { id: backup.id },
        node: String::new(),
        host: backup.host,
        is_reachable: None,
        time: is_intact.then_some(backup.time),
        size: is_intact.then_some(backup.size),
        note: if is_intact { "" } else { "cannot be read" },
    }
}

/// Names each copy after its host. If two nodes have the same host name, as after a host has joined again, their IDs are
/// used instead.
fn name_all(entries: &mut [Entry], volume: &str) {
    let place = |entry: &Entry| {
        let is_namesake = |other: &Entry| other.host == entry.host && other.node != entry.node;
        match entry.host.as_str() {
            "" => LOCAL.to_owned(),
            _ if entries.iter().any(is_namesake) => short_id(&entry.node).to_string(),
            host => host.to_owned(),
        }
    };
    let places = Vec::from_iter(entries.iter().map(place));
    for (entry, place) in entries.iter_mut().zip(places) {
        entry.id = match &entry.kind {
            Kind::Standby => format!("{place}:standby"),
            Kind::Old { name } if name != volume => retired_id(&place, name),
            _ => place,
        };
        if entry.host.is_empty() {
            entry.host = LOCAL.into();
        }
    }
}
