//! The rules, which compare what the swarm does with the truth on the hosts' disks.
//!
//! - Only the claim's node writes, unless an operator has overruled another one that may still run.
//! - No task starts on a copy while a host that has reported has one with later writes, unless the operator has given
//!   that one up.
//! - A move switches a claim only to a copy with every write, while nothing can use the old one.
//! - No automatic failover loses more than the policy allows, one after a last round loses nothing, and none undoes an
//!   import.
//! - Nothing deletes the last copy of a write, unless the operator has removed or replaced that copy. A backup does not count
//!   as a copy, except [just after a fault](Hosts::check_expiry). Standby copies are compared only
//!   [as exactly as reports allow](Hosts::check_loss_of_standby).
//! - A backup, and so a prune, belongs to the claim's present node, and is the only one.

#[cfg(test)]
mod tests;

use super::disk::{Directory, StandbyCopy};
use super::exchange::Answer;
use super::network::{MAX_DELAY, Message};
use super::{Hosts, VOLUME};
use model::volume::backup::{Phase, VolumeBackupChange};
use model::volume::moves::{self, Move};
use model::volume::standby::lease::{EXPIRY, LEASE};
use model::volume::standby::{Failover, Snapshot, Standbys};
use model::{BackupRunId, Change, Claim, Mark, MoveId, NodeId, StandbyId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// What the rules remember.
#[derive(Default)]
pub(super) struct History {
    /// The writes that the operator has deleted.
    removed: Directory,
    /// The standby copies that the operator has given up by removing the label.
    unwanted: BTreeSet<StandbyId>,
    /// The failed moves whose source had shown that it still had the volume, before a fault took that.
    outlived: BTreeSet<MoveId>,
    /// The last volume that a fault has taken, and when.
    taken: (Directory, Timestamp),
    /// The time of the last write to [`VOLUME`] on a host that was not overruled.
    written_at: Timestamp,
    /// The number of the last of those writes, by time.
    writes: BTreeMap<Timestamp, u64>,
    /// The node whose report of pruning a manager has accepted, by run.
    pruners: BTreeMap<BackupRunId, NodeId>,
    /// The failovers that an operator has requested, knowing the age of the copy.
    pub(super) requested: BTreeSet<MoveId>,
    /// The marks that moves have given to claims.
    pub(super) switched: BTreeSet<Mark>,
    /// The volumes and marks that moves have left behind.
    pub(super) outdated: BTreeSet<(String, Mark)>,
}

impl Hosts {
    /// The host's task writes to the volume, unless it is paused. Returns whether it has.
    pub(super) fn write(&mut self, host: usize, volume: &str) -> bool {
        if !self[host].can_write(volume, self.now) {
            return false;
        }
        let (tick, own) = (self.tick(), &mut self.all[host]);
        let files = own.disk.volumes.get_mut(volume).expect("a volume");
        files.writes.insert(own.users[volume], tick);
        // Such writes must be kept, but the operator has chosen to go on without them.
        if !own.is_overruled {
            files.written = tick;
            if volume == VOLUME {
                self.history.written_at = self.now;
                self.history.writes.insert(self.now, tick);
            }
        }
        true
    }

    pub(super) fn check_writers(&mut self, view: &Store) {
        let writes = |host: &usize| self[*host].can_write(VOLUME, self.now);
        let (overruled, writers): (Vec<_>, Vec<_>) =
            (self.numbers().filter(writes)).partition(|host| self[*host].is_overruled);
        let is_former =
            |host: &usize| (view.claim(VOLUME)).is_some_and(|claim| claim.node != self[*host].node);
        if writers.len() > 1 || writers.iter().any(is_former) {
            self.fail(format!("a former primary can write: {writers:?}"));
        }
        if !overruled.is_empty() && !writers.is_empty() {
            self.count("an overruled host writes");
        }
    }

    /// Checks a task that starts, and makes it the volume's user.
    pub(super) fn start(&mut self, host: usize, volume: &str, view: &Store) {
        let tick = self.tick();
        self[host].users.insert(volume.into(), tick);
        let own = self[host].disk.volumes.get(volume);
        let Some(own) = own.filter(|_| !self[host].is_overruled) else {
            return;
        };
        let (mark, written) = (own.mark.clone(), own.written);
        self.note("started", (host, mark, written));
        let is_newer =
            |copy: &Directory| copy.written > written && !copy.is_given_up && !copy.is_unreported;
        let known = self.all.iter().position(|other| {
            let is_known = other.is_heard && view.node(&other.node).is_some();
            let standbys = other.disk.standbys.values().map(|it| &it.files);
            is_known && other.disk.volumes.values().chain(standbys).any(is_newer)
        });
        if let Some(other) = known {
            self.fail(format!(
                "host {host} starts a task, and host {other} has later writes"
            ));
        }
        (self[host].disk.volumes.entry(volume.into())).and_modify(|it| it.is_given_up = false);
    }

    /// The leader has got a list of the host's copies.
    pub(super) fn note_copies(&mut self, host: usize) {
        self[host].is_heard = true;
        (self[host].disk.all_files_mut()).for_each(|it| it.is_unreported = false);
    }

    /// Tasks may from now on start without the writes that exist.
    pub(super) fn give_up_all(&mut self, kind: &'static str, host: usize) {
        self.note(kind, host);
        self.give_up_until(u64::MAX);
    }

    /// The same for the copies that have no write after `written`.
    pub(super) fn give_up_until(&mut self, written: u64) {
        let stored = self
            .all
            .iter_mut()
            .flat_map(|host| host.disk.all_files_mut());
        let sent = (self.network.packets.iter_mut()).filter_map(|it| match &mut it.message {
            Message::Round(_, _, Some(copy), _) => Some(&mut copy.files),
            _ => None,
        });
        stored
            .chain(sent)
            .for_each(|it| it.is_given_up |= it.written <= written);
    }

    /// An operator has decided without the hosts. Those that are only cut off may go on with the tasks that they have.
    pub(super) fn overrule(&mut self) {
        self.all.iter_mut().for_each(|it| it.is_overruled = true);
    }

    /// Checks a committed change of a claim.
    pub(super) fn check_claim(&mut self, old: &Claim, new: &Claim) {
        if let Some(moved) = old.moving() {
            if moved.id.as_str() == new.mark.as_str() {
                self.check_switch(old, moved);
            } else if new.moving().is_none() && old.is_paused() {
                self.note("move failed in its pause", new.moved.as_ref());
            }
        }
        if let Some(failover) = old.failing_over().filter(|_| new.failing_over().is_none()) {
            let ended = new.standbys.as_ref().and_then(|it| it.failover.as_ref());
            match ended.and_then(|it| it.age).zip(old.standbys.as_ref()) {
                Some((age, state)) => {
                    self.check_takeover(state, self.host_of(&old.node), failover, age)
                }
                None => self.note("failover failed", ended.map(|it| &it.error)),
            }
        }
        self.check_backup(old, new);
    }

    fn check_switch(&mut self, old: &Claim, moved: &Move) {
        let (volume, mark) = (&old.volume, moved.id.as_str());
        self.history.switched.insert(mark.into());
        (self.history.outdated).insert((volume.clone(), old.mark.clone()));
        let (Some(source), Some(receiver)) =
            (self.host_of(&old.node), self.host_of(&moved.receiver))
        else {
            return;
        };
        self.note("moved", (source, receiver, mark));
        if old.standby_on(&moved.receiver).is_some() {
            self.count(match self[receiver].disk.reserved_for(mark) {
                Some(_) => "moved by rounds",
                None => "moved without rounds",
            });
        }
        let copy = self[receiver].disk.arrived(volume, mark);
        let left = self[source].disk.volumes.get(volume);
        let left = left.filter(|it| !it.is_stray());
        let is_whole = copy.is_some_and(|copy| left.is_none_or(|it| it.writes == copy.writes));
        let is_usable =
            self[source].users.contains_key(volume) || left.is_some_and(|it| !it.is_leaving);
        if !is_whole || is_usable {
            self.fail(format!(
                "volume {volume} moved from {left:?} to {copy:?}; still usable: {is_usable}"
            ));
        }
    }

    fn check_takeover(
        &mut self,
        state: &Standbys,
        former: Option<usize>,
        failover: &Failover,
        age: Duration,
    ) {
        let mut disks = self.all.iter().map(|host| &host.disk);
        let copy = disks.find_map(|disk| disk.reserved_for(failover.id.as_str()));
        let Some(copy) = copy.cloned() else {
            return self.fail("a standby that is not reserved has taken over");
        };
        let is_replaced = (self.all.iter())
            .filter_map(|host| host.disk.volumes.get(VOLUME))
            .any(|it| it.mark == copy.files.mark && it.imported != copy.files.imported);
        if is_replaced {
            self.fail("a failover brings back the files that an import has replaced");
        }
        let lost = self.history.written_at.since(copy.taken);
        let is_automatic = !self.history.requested.contains(&failover.id);
        if is_automatic && lost >= state.policy.max_loss + 2 * LEASE {
            self.fail(format!("a failover loses the writes of {lost:?}"));
        }
        if age.is_zero() {
            self.count("handed over");
            if !lost.is_zero() {
                self.fail("a last round lacks writes");
            }
        }
        let former = former.map(|host| &self[host]);
        if former.is_some_and(|host| host.disk.is_dead && host.is_up) {
            self.count("failed over for a dead disk");
        }
        let (term, bytes) = (copy.term, 0);
        if failover.is_forced && !state.is_fenced_by(&Snapshot { term, age, bytes }) {
            self.overrule();
        }
        if is_automatic {
            self.count("failed over automatically");
        }
        self.give_up_all("failed over", self.host_of(&failover.to.node).unwrap_or(0));
    }

    fn check_backup(&mut self, old: &Claim, new: &Claim) {
        let Some(run) = new.backup_run() else { return };
        let was = old.backup_run();
        let is_alone = was.is_none_or(|it| it.id == run.id)
            && (new.moving()).is_none_or(|it| it.phase == moves::Phase::Waiting);
        let may_prune = self.history.pruners.get(&run.id) == Some(&new.node);
        if run.node != new.node || !is_alone || (run.phase == Phase::Pruning && !may_prune) {
            self.fail(format!(
                "a backup has another writer: {old:?} became {new:?}"
            ));
        }
        match run.phase {
            phase if was.is_some_and(|it| it.phase == phase) => {}
            Phase::Pruning => self.count("pruned"),
            Phase::Stopping => self.count("stopped for a backup"),
            _ => {}
        }
    }

    /// Checks what a manager with the state `view` answers to `node`.
    pub(super) fn check_answer(&mut self, view: &Store, node: &NodeId, answer: &Answer) {
        if leader::volumes::backups::active_destination(view).is_none()
            && !answer.orders.backups.is_empty()
        {
            self.fail(format!("a clone has orders: {:?}", answer.orders.backups));
        }
        for run in &answer.may_prune {
            let has_entry = answer.proposals.iter().flatten().any(|change| {
                matches!(change, Change::VolumeBackups(VolumeBackupChange::Advance { id, phase: Phase::Pruning, .. }) if id == run)
            });
            let other = self.history.pruners.insert(run.clone(), node.clone());
            if !has_entry || other.is_some_and(|it| it != *node) {
                self.fail(format!(
                    "{node} may prune for {run} without an entry, or beside another"
                ));
            }
        }
    }

    /// Notes the dropped copies of a volume that is to have no standby, and which its primary has outlived.
    pub(super) fn note_confirmation(&mut self, view: &Store, intact: &[String]) {
        let state = view.claim(VOLUME).and_then(|it| it.standbys.as_ref());
        let state = state.filter(|it| it.policy.copies == 0 && intact.contains(&it.term));
        let dropped = state.into_iter().flat_map(|it| &it.dropped);
        (self.history.unwanted).extend(dropped.map(|it| it.id.clone()));
    }

    /// Once the operator has removed the label and the primary has outlived that, a loss is that of a volume without
    /// standbys, whether or not their deletion has come first.
    pub(super) fn check_deletion(&mut self, id: &StandbyId, copy: Option<StandbyCopy>) {
        match self.history.unwanted.contains(id) {
            true => self.note("deleted an unwanted standby", id),
            false => self.check_loss_of_standby("deleted a standby", copy),
        }
    }

    /// The leader compares standby copies by their reported ages. A late report makes one seem younger by its delay, so that
    /// it passes for having the writes which another has from that time.
    pub(super) fn check_loss_of_standby(&mut self, kind: &'static str, copy: Option<StandbyCopy>) {
        let Some(StandbyCopy {
            mut files, taken, ..
        }) = copy
        else {
            return;
        };
        let earlier = self.history.writes.range(..=taken - MAX_DELAY).next_back();
        let recent = earlier.map_or(0, |(_, tick)| *tick);
        if !files.has_overruled_write() {
            files.writes.retain(|run, _| *run <= recent);
            files
                .writes
                .values_mut()
                .for_each(|last| *last = recent.min(*last));
        }
        self.check_loss(kind, Some(files).filter(|it| !it.is_stray()));
    }

    /// A fault is about to take the host's volume. If it has outlived a failed move, by recording that in its chain or by a
    /// later write, the order to discard the move's copy may be on its way, and nothing can recall it.
    pub(super) fn note_fault_of_disk(&mut self, host: usize) {
        let Some(own) = self.all[host].disk.volumes.get(VOLUME) else {
            return;
        };
        self.history.taken = (own.clone(), self.now);
        for ((_, id), copy) in self.all.iter().flat_map(|it| &it.disk.sealed) {
            if own.has_writes_of(copy) && (own.follows.contains(id) || own.written > copy.written) {
                self.history.outlived.insert(id.as_str().into());
            }
        }
    }

    pub(super) fn check_discard(&mut self, id: &MoveId, files: Option<Directory>) {
        if !self.history.outlived.contains(id) {
            self.check_loss("discarded", files);
        }
    }

    /// The leader needs up to [`EXPIRY`] to notice that a fault has taken the successor. The backup covers that time.
    pub(super) fn check_expiry(&mut self, files: Option<Directory>) {
        let (taken, at) = &self.history.taken;
        let is_covered = files.as_ref().is_some_and(|it| {
            self.now < *at + EXPIRY && taken.has_writes_of(it) && self.stored.has_writes_of(it)
        });
        if !is_covered {
            self.check_loss("expired", files);
        }
    }

    /// Checks files that were deleted or overwritten without the operator's word.
    pub(super) fn check_loss(&mut self, kind: &'static str, files: Option<Directory>) {
        let Some(files) = files else { return };
        self.count(kind);
        let disks = self.all.iter().map(|it| &it.disk).filter(|it| !it.is_dead);
        let others = disks.flat_map(|disk| disk.all_files());
        let others = Vec::from_iter(others.chain([&self.history.removed]));
        let is_kept = |(run, last): (&u64, &u64)| {
            (others.iter()).any(|it| it.writes.get(run).is_some_and(|has| has >= last))
        };
        if !files.writes.iter().all(is_kept) {
            self.fail(format!("{kind}: no other copy has the writes of {files:?}"));
        }
    }

    /// Notes the writes that the operator has removed or replaced on purpose.
    pub(super) fn remove_on_purpose(&mut self, files: Option<Directory>) {
        for (run, last) in files.into_iter().flat_map(|it| it.writes) {
            let known = self.history.removed.writes.entry(run).or_default();
            *known = last.max(*known);
        }
    }
}
