//! Which backup a restore takes if nobody names one.
//!
//! A repository is named after its volume, so it may also have the backups of earlier volumes with that name, and those
//! of other swarms and hosts. The volume's own come first. The others are mentioned, and the operator has to choose if
//! one of them is likely to be the one that is wanted.

use super::{Restore, whole_lineage};
use crate::volume::copies::MAX_CHAIN;
use crate::{Labels, Timestamp};
use std::time::Duration;

/// For this long after a volume was replaced or restored, that is treated as a possible mistake.
pub(super) const RECENT: Duration = Duration::from_secs(7 * 24 * 3600);
/// The prefix of the lineage of a volume that has no claim.
const LOCAL: &str = "local-";

/// A backup in a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredBackup {
    /// The ID of restic's snapshot.
    pub id: String,
    /// Its point in time.
    pub at: Timestamp,
    /// The name of the host that made it.
    pub host: String,
    /// The bytes of its files.
    pub bytes: u64,
    /// The bytes by which the repository grew.
    pub added: u64,
    /// The volume's labels.
    pub labels: Labels,
    /// The identity of the volume, which tells it from other volumes that had the same name.
    pub lineage: String,
    /// The lineages whose data the volume continued.
    pub follows: Vec<String>,
    /// The ID of the swarm that made it. Empty for a host without one, and in the backups of 0.4.0.
    pub swarm: String,
    /// The run that made it.
    pub run: String,
    /// The other volumes of that run's snapshot. Backups before 0.7.0 name none.
    pub taken_with: Vec<String>,
    /// The ID of the backup before it, and the last time at which the volume was found unchanged since that one.
    pub idle: Option<(String, Timestamp)>,
    /// Why nothing may delete it, if so.
    pub hold: Option<Hold>,
    /// The restores and failovers that replaced the volume's files while this was its newest backup, oldest first.
    pub restores: Vec<Restore>,
}

/// Why a backup is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// A user has asked for that.
    Manual,
    /// The next backup was much smaller.
    Shrunk,
    /// The volume was restored from older or other data.
    PassedOver,
}

/// Whose backups are wanted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    /// The swarm's ID; empty for a host without one.
    pub swarm: String,
    /// The volume's lineage, and then those whose data it continues. Empty if there is no such volume.
    pub lineage: Vec<String>,
}

/// The result of [`Owner::choose`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chosen<'a> {
    /// The backup.
    pub backup: &'a StoredBackup,
    /// What the operator must know about it, or about another one.
    pub warnings: Vec<String>,
    /// Why it must not be restored unless the operator names it.
    pub doubt: Option<String>,
}

/// The lineage of the volume without a claim that was created at this time.
pub fn local_lineage(created_at: u64) -> String {
    format!("{LOCAL}{created_at}")
}

/// Formats a time, rounded down to whole seconds.
pub(super) fn show_time(at: Timestamp) -> String {
    notation::time::format_nanos(at.0 - at.0.rem_euclid(1_000_000_000))
}

impl StoredBackup {
    /// The ID of the swarm that made the backup, or the host's name if the volume had no claim. Empty for a swarm of 0.4.0.
    fn maker(&self) -> &str {
        match self.lineage.starts_with(LOCAL) {
            true => &self.host,
            false => &self.swarm,
        }
    }

    fn is_by_other_swarm(&self, swarm: &str) -> bool {
        !self.swarm.is_empty() && self.swarm != swarm
    }

    /// Whether both are of the same data, before or after its moves.
    pub(super) fn is_related(&self, other: &StoredBackup) -> bool {
        let is_linked = self.lineage == other.lineage
            || self.follows.contains(&other.lineage)
            || other.follows.contains(&self.lineage);
        is_linked && (self.swarm.is_empty() || !other.is_by_other_swarm(&self.swarm))
    }

    /// Whether both backups descend from the same data. This applies only if the volume has moved more often than a
    /// chain of marks can record, so that [`Self::is_related`] may miss the link.
    fn shares_origin(&self, other: &StoredBackup) -> bool {
        self.follows.len() > MAX_CHAIN
            && self.swarm == other.swarm
            && other.follows.iter().any(|mark| self.follows.contains(mark))
    }

    pub(super) fn describe(&self) -> String {
        let id = self.id.get(..8).unwrap_or(&self.id);
        let at = show_time(self.at);
        let swarm = match self.swarm.as_str() {
            "" => String::new(),
            id => format!(" of swarm {id}"),
        };
        format!("{id} ({at}, {} bytes, on {}{swarm})", self.bytes, self.host)
    }
}

impl Owner {
    /// Whether the backup is of this volume's data, also after a move of which the owner does not know.
    pub fn continues(&self, backup: &StoredBackup) -> bool {
        let own = self.lineage.first();
        self.lineage.contains(&backup.lineage) || own.is_some_and(|it| backup.follows.contains(it))
    }

    /// This owner, with its lineage extended by the older marks that only the backups in `all` still record.
    pub(super) fn completed(&self, all: &[StoredBackup]) -> Owner {
        let ours = all.iter().filter(|it| !it.is_by_other_swarm(&self.swarm));
        Owner {
            swarm: self.swarm.clone(),
            lineage: whole_lineage(&self.lineage, ours.map(|it| (&it.lineage, &it.follows[..]))),
        }
    }

    /// How much a restore prefers this backup, from 0 to 3. A backup of rank 2 or 3 counts as the owner's own.
    pub(super) fn rank(&self, backup: &StoredBackup) -> u8 {
        match self.continues(backup) {
            true if !backup.is_by_other_swarm(&self.swarm) => 3,
            _ if !self.swarm.is_empty() && backup.swarm == self.swarm => 2,
            // The backup has this volume's data but comes from another swarm, so this swarm is a clone of that one.
            true => 1,
            false => 0,
        }
    }

    /// Whether the backup is one of this volume's.
    pub fn is_own(&self, backup: &StoredBackup) -> bool {
        self.rank(backup) >= 2
    }

    /// The backup with the data that the volume last had, or had at a time. `all` is in the order in which they were made.
    pub fn choose<'a>(
        &self,
        all: &'a [StoredBackup],
        until: Option<Timestamp>,
    ) -> Option<Chosen<'a>> {
        self.completed(all).choose_lineage(all, until)
    }

    fn choose_lineage<'a>(
        &self,
        all: &'a [StoredBackup],
        until: Option<Timestamp>,
    ) -> Option<Chosen<'a>> {
        let has_own = all.iter().any(|it| self.rank(it) >= 2);
        let fitting = all.iter().enumerate();
        let fitting = fitting.filter(|(_, it)| until.is_none_or(|until| it.at <= until));
        let allowed = (fitting.clone()).filter(|(_, it)| !has_own || self.rank(it) >= 2);
        let (position, backup) = allowed.max_by_key(|(_, it)| self.rank(it))?;
        let rank = self.rank(backup);
        let is_same = |other: &StoredBackup| match rank {
            3 => backup.is_related(other) || self.rank(other) == 3,
            _ => backup.is_related(other) || backup.shares_origin(other),
        };
        // The newest of each other lineage, newest first.
        let mut others: Vec<(usize, &StoredBackup)> = Vec::new();
        for (at, it) in fitting.rev() {
            let key = |it: &'a StoredBackup| (&it.lineage, &it.swarm);
            if key(it) != key(backup) && others.iter().all(|(_, known)| key(known) != key(it)) {
                others.push((at, it));
            }
        }
        let may_be_wanted = |(at, other): &&(usize, &StoredBackup)| {
            let is_smaller = backup.bytes < other.bytes;
            if backup.bytes == 0 && is_smaller && *at < position {
                return true;
            }
            match other.maker() == backup.maker() {
                _ if is_same(other) => false,
                // The same swarm or host made both, so one volume has replaced the other. An older one may be wanted
                // if it is larger and was replaced recently.
                true if *at < position => is_smaller && backup.at.since(other.at) < RECENT,
                true => !other.maker().is_empty(),
                false => rank == 0,
            }
        };
        let doubt = others.iter().find(may_be_wanted).map(|(_, other)| {
            format!(
                "the backups are of different volumes with this name, whose newest are {} and {}",
                backup.describe(),
                other.describe()
            )
        });
        let mut warnings = Vec::new();
        if backup.is_by_other_swarm(&self.swarm) || (rank != 3 && !self.lineage.is_empty()) {
            let text =
                "this volume has no backup of its own, so this is that of another with its name";
            warnings.push(format!("{text}: {}", backup.describe()));
        }
        if let Some((_, other)) = others.iter().find(|(_, it)| !is_same(it)) {
            let text = "another volume with this name has backups too, of which the newest is";
            warnings.push(format!("{text} {}", other.describe()));
        }
        let mut chosen = Chosen {
            backup,
            warnings,
            doubt,
        };
        let own = Vec::from_iter(all[..=position].iter().rev().filter(|it| is_same(it)));
        chosen.follow_restores(&own, all, until);
        Some(chosen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each backup is `ID SWARM LINEAGE[<EARLIER] DAY BYTES`, with `-` for no swarm. The result is the ID, with `?` for
    /// a doubt or `!` for a warning.
    fn chosen(owner: &str, backups: &[&str], until: Option<i64>) -> String {
        let day = |number: i64| Timestamp(number * 86_400_000_000_000);
        let all = Vec::from_iter(backups.iter().map(|line| {
            let words = Vec::from_iter(line.split(' '));
            let mut lineages = words[2].split('<').map(str::to_owned);
            StoredBackup {
                id: words[0].into(),
                host: words[0][..1].into(),
                swarm: words[1].replace('-', ""),
                lineage: lineages.next().unwrap(),
                follows: lineages.collect(),
                at: day(words[3].parse().unwrap()),
                bytes: words[4].parse().unwrap(),
                ..StoredBackup::default()
            }
        }));
        let mut words = owner.split(' ').map(str::to_owned);
        let owner = Owner {
            swarm: words.next().unwrap().replace('-', ""),
            lineage: words.collect(),
        };
        match owner.choose(&all, until.map(day)) {
            None => String::new(),
            Some(it) if it.doubt.is_some() => format!("{}?", it.backup.id),
            Some(it) if !it.warnings.is_empty() => format!("{}!", it.backup.id),
            Some(it) => it.backup.id.clone(),
        }
    }

    #[test]
    fn a_restore_takes_the_volumes_own_data_and_passes_over_no_other_silently() {
        #[rustfmt::skip]
        let cases: [(&str, &str, &[&str], &str); 28] = [
            ("a clock was ahead", "s m", &["a s m 999 5", "b s m 1 5"], "b"),
            ("it has moved", "s n m", &["a - m 1 9", "b s n<m 2 5"], "b"),
            ("it moved after the swarm's backup", "s m", &["a s m 1 5", "b s n<m 2 5"], "b"),
            ("a second swarm", "s m", &["a s m 1 5", "b t x 2 9"], "a!"),
            ("a second swarm, before", "s m", &["b t x 1 9", "a s m 2 5"], "a!"),
            ("two swarms of 0.4.0", "s m", &["a - m 1 5", "b - x 2 9"], "a!"),
            ("its clone", "s m", &["a s m 1 5", "b c n<m 2 5"], "a!"),
            ("a new clone", "c n m", &["a s m 1 5", "b t x 2 5"], "a!"),
            ("a rebuilt swarm", "r", &["a - m 1 5", "b - m 2 5"], "b"),
            ("a rebuilt swarm with an empty volume", "r e", &["a s m 1 5", "b r e 2 0"], "b?"),
            ("two predecessors", "r", &["a s m 1 5", "b t x 2 5"], "b?"),
            ("it was given up", "s e", &["a s m 1 9", "b s e 2 5"], "b?"),
            ("it was given up long ago", "s e", &["a s m 1 9", "b s e 99 5"], "b!"),
            ("0.4.0 has given it up", "s e m", &["a - m 1 9", "b s e<m 2 0"], "b?"),
            ("it was given up after the swarm's backup", "s m", &["a s m 1 9", "b s e 2 5"], "a?"),
            ("two lone hosts", "- local-1", &["a - local-1 1 5", "b - local-2 2 9"], "a!"),
            ("neither is this host", "-", &["a - local-1 1 5", "b - local-2 2 9"], "b?"),
            ("it went back to the copy before a move", "r", &["a - n<m 1 5", "b - m 2 5"], "b"),
            ("only one backup names its swarm", "r", &["a s m 1 5", "b - m 2 5"], "b"),
            ("it moved twice after the swarm's backup", "s m", &["a - n 1 9", "b s o<n<m 2 5"], "b"),
            ("two successors of one copy", "s", &["a s x<m 1 9", "b s y<m 2 5"], "b?"),
            ("a clone links it to another volume", "s m", &["a s m 1 5", "b c m<x 2 5", "c s x 3 5"], "a?"),
            ("it was small when it was given up", "s e", &["a s m 1 9", "b s m 2 3", "c s e 3 5"], "c!"),
            ("it was given up beside a second swarm", "s e", &["a s m 1 9", "b t x 2 5", "c s e 3 5"], "c?"),
            ("it was always empty", "s n m", &["a s m 1 0", "b s n<m 2 0"], "b"),
            ("it is empty beside a second swarm", "s m", &["a s m 1 0", "b t x 2 9"], "a!"),
            ("only another swarm has one", "r", &["a s m 1 5"], "a!"),
            ("only its predecessor has one", "s e", &["a s m 1 5"], "a!"),
        ];
        for (case, owner, backups, expected) in cases {
            assert_eq!(chosen(owner, backups, None), expected, "{case}");
        }
    }

    #[test]
    fn a_time_chooses_among_the_swarms_own_backups() {
        let backups = ["x t x 1 5", "a s old 2 5", "b s m 3 5", "c s m 4 5"];
        for (until, expected) in [(1, ""), (2, "a!"), (3, "b!")] {
            assert_eq!(chosen("s m", &backups, Some(until)), expected);
        }
    }

    #[test]
    fn no_number_of_moves_makes_a_backup_another_volumes() {
        let marks = Vec::from_iter((0..=MAX_CHAIN).map(|number| format!("m{number}")));
        let newest = format!("c s {}<first 3 5", marks.join("<"));
        let backups = ["a s first 1 9", "b s forgotten<first 2 9", &newest];
        for owner in [format!("s {} first", marks.join(" ")), "s".into()] {
            assert_eq!(chosen(&owner, &backups, None), "c", "{owner}");
        }
        for (other, expected) in [("b t clone<first 2 9", "c!"), ("b s y<x 2 9", "c?")] {
            assert_eq!(chosen("s", &[other, &newest], None), expected, "{other}");
        }
    }

    #[test]
    fn a_volume_owns_the_backups_of_its_swarm_and_its_own_from_before_swarms_were_named() {
        let owner = Owner {
            swarm: "s".into(),
            lineage: vec!["m".into()],
        };
        for (swarm, lineage, is_own) in [
            ("s", "m", true),
            ("s", "x", true),
            ("", "m", true),
            ("", "x", false),
            ("t", "m", false),
        ] {
            let backup = StoredBackup {
                swarm: swarm.into(),
                lineage: lineage.into(),
                ..StoredBackup::default()
            };
            assert_eq!(owner.is_own(&backup), is_own, "{swarm} {lineage}");
        }
    }
}
