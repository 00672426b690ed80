//! A host's disk: its volumes, the sealed copies of moves, and its standby copies.

use super::VOLUME;
use model::volume::copies::{Copies, VolumeCopy};
use model::volume::moves::retired_name;
use model::{Claim, ClaimState, MoveId, StandbyId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const DEAD_DISK: &str = "Input/output error";

/// A directory in `volumes`.
#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    /// Empty if it never had a claim.
    pub(super) mark: String,
    pub(super) follows: Vec<String>,
    pub(super) is_leaving: bool,
    pub(super) lease: Lease,
    /// When its files were last written. The swarm knows neither this nor the next fields.
    pub(super) written: u64,
    /// The operator has said that tasks may start without it.
    pub(super) is_given_up: bool,
    /// It came from a host that was not heard, and its own host has not reported since. So the swarm knows nothing of it.
    pub(super) is_unreported: bool,
    /// The last write of each task that has written to it, by the time of that task's start.
    pub(super) writes: BTreeMap<u64, u64>,
    /// When an import last replaced its files.
    pub(super) imported: u64,
}

/// How long the supervisor lets the writers of a volume run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Lease {
    #[default]
    Unlimited,
    /// A time of the host's clock.
    Until(Duration),
}

impl Directory {
    /// A directory that no claim has marked and no task has written to has taken the place of a volume that was lost.
    pub(super) fn is_stray(&self) -> bool {
        self.mark.is_empty() && self.written == 0
    }

    pub(super) fn has_writes_of(&self, other: &Directory) -> bool {
        (other.writes.iter()).all(|(run, last)| self.writes.get(run) >= Some(last))
    }

    /// Whether its last write was that of an overruled host.
    pub(super) fn has_overruled_write(&self) -> bool {
        self.writes.values().any(|last| *last > self.written)
    }

    /// Its files, in a new directory with this mark.
    pub(super) fn marked(self, mark: &str) -> Directory {
        Directory {
            mark: mark.into(),
            follows: Vec::new(),
            is_leaving: false,
            lease: Lease::Unlimited,
            ..self
        }
    }
}

/// The complete snapshot of a standby.
#[derive(Clone, Debug)]
pub(super) struct StandbyCopy {
    /// With the mark that it had on the primary.
    pub(super) files: Directory,
    pub(super) term: String,
    pub(super) taken: Timestamp,
    pub(super) reserved_for: Option<MoveId>,
    /// It cannot be reserved, until the next round.
    pub(super) is_damaged: bool,
}

impl StandbyCopy {
    pub(super) fn as_copy(&self, id: &StandbyId) -> Option<VolumeCopy> {
        let marks = std::iter::once(&self.files.mark).chain(&self.files.follows);
        VolumeCopy::of_standby(VOLUME, id.as_str(), &Vec::from_iter(marks.cloned()))
    }

    fn is_reserved_for(&self, mark: &str) -> bool {
        (self.reserved_for.as_ref()).is_some_and(|id| id.as_str() == mark)
    }
}

#[derive(Debug, Default)]
pub(super) struct Disk {
    pub(super) volumes: BTreeMap<String, Directory>,
    /// The copies of moves that are not installed, by volume and mark.
    pub(super) sealed: BTreeMap<(String, String), Directory>,
    pub(super) standbys: BTreeMap<StandbyId, StandbyCopy>,
    /// The daemon runs, but can neither read nor write any of these.
    pub(super) is_dead: bool,
}

impl Disk {
    pub(super) fn all_files(&self) -> impl Iterator<Item = &Directory> {
        let standbys = self.standbys.values().map(|it| &it.files);
        (self.volumes.values().chain(self.sealed.values())).chain(standbys)
    }

    pub(super) fn all_files_mut(&mut self) -> impl Iterator<Item = &mut Directory> {
        let standbys = self.standbys.values_mut().map(|it| &mut it.files);
        (self.volumes.values_mut().chain(self.sealed.values_mut())).chain(standbys)
    }

    pub(super) fn has_mark(&self, volume: &str, mark: &str) -> bool {
        self.volumes.get(volume).is_some_and(|it| it.mark == mark)
    }

    pub(super) fn reserved_for(&self, mark: &str) -> Option<&StandbyCopy> {
        self.standbys.values().find(|it| it.is_reserved_for(mark))
    }

    /// The complete copy that a move or a failover has made, whether or not it is installed.
    pub(super) fn arrived(&self, volume: &str, mark: &str) -> Option<&Directory> {
        (self.volumes.get(volume).filter(|it| it.mark == mark))
            .or_else(|| self.sealed.get(&(volume.into(), mark.into())))
            .or_else(|| Some(&self.reserved_for(mark)?.files))
    }

    /// Whether a copy that is not installed needs the volume's name.
    pub(super) fn is_arriving(&self, volume: &str) -> bool {
        self.sealed.keys().any(|(name, _)| name == volume)
            || self.standbys.values().any(|it| it.reserved_for.is_some())
    }

    pub(super) fn install(&mut self, volume: &str, mark: &str, follows: &[String]) {
        if !self.volumes.contains_key(volume) {
            let reserved = (self
                .standbys
                .extract_if(.., |_, it| it.is_reserved_for(mark)))
            .next();
            let reserved = reserved.map(|(_, it)| it.files.marked(mark));
            let sealed = reserved.or_else(|| self.sealed.remove(&(volume.into(), mark.into())));
            self.volumes.extend(sealed.map(|it| (volume.into(), it)));
        }
        let own = self.volumes.get_mut(volume).filter(|it| it.mark == mark);
        if let Some(own) = own.filter(|it| it.follows.len() < follows.len()) {
            own.follows = follows.to_vec();
        }
    }

    /// Whether the claim's volume is here. It is created or marked as the claim's state allows.
    pub(super) fn check(&mut self, claim: &Claim) -> bool {
        if self.is_dead {
            return false;
        }
        let (volume, mark) = (&claim.volume, claim.mark.as_str());
        self.install(volume, mark, &claim.follows);
        if claim.state == ClaimState::New && !self.is_arriving(volume) {
            self.volumes.entry(volume.clone()).or_default();
        }
        let has_had_mark = claim.state == ClaimState::Marked
            || self.volumes.contains_key(&retired_name(volume, mark));
        let Some(own) = self.volumes.get_mut(volume) else {
            return false;
        };
        own.is_leaving &= claim.state != ClaimState::Adopted || !claim.follows.contains(&own.mark);
        if own.mark != mark && !has_had_mark && !own.is_leaving {
            (own.mark, own.follows) = (mark.into(), claim.follows.clone());
        }
        own.mark == mark
    }

    pub(super) fn retire(&mut self, volume: &str, name: String) {
        let files = self.volumes.remove(volume);
        self.volumes.extend(files.map(|it| (name, it)));
    }

    /// Returns whether it had that copy.
    pub(super) fn retire_standby(&mut self, id: &StandbyId) -> bool {
        let Some(copy) = self.standbys.remove(id) else {
            return false;
        };
        let VolumeCopy { mark, follows, .. } = copy.as_copy(id).unwrap_or_default();
        let files = Directory {
            follows,
            ..copy.files.marked(&mark)
        };
        self.volumes
            .insert(retired_name(VOLUME, id.as_str()), files);
        true
    }

    pub(super) fn copies(&self) -> Copies {
        let copy = |(name, files): (&String, &Directory)| VolumeCopy {
            name: name.clone(),
            volume: name.split('.').next().unwrap_or(name).into(),
            mark: files.mark.clone(),
            follows: files.follows.clone(),
            ..VolumeCopy::default()
        };
        let standbys = self.standbys.iter().filter_map(|(id, it)| it.as_copy(id));
        Copies {
            is_reported: true,
            named: None,
            list: (self.volumes.iter().map(copy))
                .filter(|it| it.is_retired() || !it.mark.is_empty())
                .chain(standbys)
                .collect(),
        }
    }
}
