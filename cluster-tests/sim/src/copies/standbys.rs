//! A host's part in standby copies and in backups. Hosts only lose power here, so leases are left to `crate::standbys`.

use super::host::Directory;
use super::{VOLUME, World};
use model::copies::VolumeCopy;
use model::moves::{News, Pass, Progress, retired_name};
use model::standby::{CopyReport, Fault, Job, Primary, Report, Snapshot, Standby};
use model::volume_backup::{self, Saved};
use model::{MoveId, StandbyId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The complete snapshot of a standby.
#[derive(Clone, Debug)]
pub(super) struct StandbyCopy {
    /// With the mark that it had on the primary.
    pub(super) files: Directory,
    term: String,
    taken: Timestamp,
    pub(super) reserved_for: Option<MoveId>,
    /// It cannot be reserved, until the next round.
    pub(super) is_damaged: bool,
}

impl StandbyCopy {
    pub(super) fn as_copy(&self, id: &StandbyId) -> Option<VolumeCopy> {
        let marks = std::iter::once(&self.files.mark).chain(&self.files.follows);
        VolumeCopy::of_standby(VOLUME, id.as_str(), &Vec::from_iter(marks.cloned()))
    }
}

impl World {
    pub(super) fn decide_standbys(&mut self) {
        let now = self.now.since(self.took_office);
        let decided = (self.coordinator).decide(&self.store, now, self.now, &mut self.ids);
        for changes in decided.proposals {
            self.write(changes);
        }
    }

    /// Reports to the leader, and follows its answer.
    pub(super) fn keep_standbys(&mut self, host: usize) {
        let (report, now) = (self.report(host), self.now.since(self.took_office));
        self.note_confirmation(&report.intact);
        let (node, ports) = (&self.hosts[host].node, BTreeMap::new());
        let Some(orders) = (self.coordinator).exchange(&self.store, &ports, node, report, now)
        else {
            return;
        };
        self.hosts[host].orders = orders.clone();
        if self.hosts[host].has_dead_disk {
            return;
        }
        for id in &orders.delete {
            let copy = self.hosts[host].standbys.remove(id);
            self.check_deletion(id, copy.map(|it| it.files));
        }
        for id in &orders.retire {
            self.retire_standby(host, id);
        }
        for order in &orders.standbys {
            let own = &mut self.hosts[host];
            match &order.job {
                Job::Follow => self.follow(host, order),
                Job::Reserve(id) => drop(self.reserve(host, &order.primary.copy, id)),
                Job::Move { id, pass } => {
                    let news = match own.plain_move.as_ref() == Some(id) {
                        true => self.receive(host, id.as_str(), &order.primary.node, *pass),
                        false => self.pass(host, order, id, *pass),
                    };
                    self.tell(host, id.clone(), news);
                }
            }
        }
    }

    fn has_volume_of(&self, host: usize, group: &Primary) -> bool {
        let own = self.hosts[host].disk.get(VOLUME);
        let own = own.filter(|_| !self.hosts[host].has_dead_disk);
        let mut marks = group.volumes.iter().filter_map(|it| it.mark.as_ref());
        own.is_some_and(|own| marks.all(|mark| *mark == own.mark))
    }

    fn report(&self, host: usize) -> Report {
        let own = &self.hosts[host];
        let groups = own.orders.primaries.iter();
        let (intact, broken): (Vec<_>, Vec<_>) =
            groups.partition(|it| self.has_volume_of(host, it));
        let faults = Vec::from_iter(broken.iter().map(|it| Fault {
            term: it.term.clone(),
            error: "its volume cannot be used".into(),
        }));
        if own.has_dead_disk {
            return Report {
                faults,
                ..Report::default()
            };
        }
        let ordered = own.orders.standbys.iter().map(|it| &it.primary.copy);
        let copy = |id: &StandbyId| {
            let copy = own.standbys.get(id);
            let obstacle = own.obstacle();
            CopyReport {
                id: id.clone(),
                snapshot: copy.map(|it| Snapshot {
                    term: it.term.clone(),
                    age: self.now.since(it.taken),
                    bytes: 1,
                }),
                reserved_for: copy.and_then(|it| it.reserved_for.clone()),
                since_grant: Duration::from_secs(3600),
                is_blocked: obstacle.is_some(),
                error: obstacle.unwrap_or_default(),
            }
        };
        let unbegun = ordered.filter(|id| !own.standbys.contains_key(*id));
        Report {
            faults,
            intact: intact.iter().map(|it| it.term.clone()).collect(),
            copies: own.standbys.keys().chain(unbegun).map(copy).collect(),
            ..Report::default()
        }
    }

    pub(super) fn retire_standby(&mut self, host: usize, id: &StandbyId) {
        if let Some(copy) = self.hosts[host].standbys.remove(id) {
            self.note("retired a standby", host);
            let name = retired_name(VOLUME, id.as_str());
            let VolumeCopy { mark, follows, .. } = copy.as_copy(id).unwrap_or_default();
            let files = Directory {
                follows,
                ..copy.files.marked(&mark)
            };
            self.hosts[host].disk.insert(name, files);
        }
    }

    fn follow(&mut self, host: usize, order: &Standby) {
        let copy = self.hosts[host].standbys.get_mut(&order.primary.copy);
        let is_due = copy.is_none_or(|it| {
            it.reserved_for = None;
            it.term != order.term || self.now >= it.taken + order.every
        });
        if is_due {
            self.round(host, order, false);
        }
    }

    /// Returns whether it has succeeded, or `None` if the primary is not ready for it.
    fn round(&mut self, host: usize, order: &Standby, is_last: bool) -> Option<bool> {
        let (source, id) = (self.host_of(&order.primary.node)?, &order.primary.copy);
        let primary = Some(&self.hosts[source]).filter(|it| it.is_up)?;
        let mut groups = primary.orders.primaries.iter();
        let group = groups.find(|it| it.standbys.iter().any(|it| it.copy == *id))?;
        if primary.fails_snapshots || !self.has_volume_of(source, group) {
            return Some(false);
        }
        let files = Some(&primary.disk[VOLUME]).filter(|it| it.is_leaving || !is_last)?;
        let copy = StandbyCopy {
            files: files.clone(),
            term: group.term.clone(),
            taken: self.now,
            reserved_for: None,
            is_damaged: false,
        };
        let old = self.hosts[host].standbys.insert(id.clone(), copy);
        self.lose("round", old.map(|it| it.files));
        Some(true)
    }

    fn reserve(&mut self, host: usize, id: &StandbyId, mark: &MoveId) -> Result<(), String> {
        let copy = self.hosts[host].standbys.get(id);
        if copy.is_none_or(|it| it.is_damaged) {
            self.note("not reserved", host);
            return Err("the copy is damaged".into());
        }
        self.vacate(host)?;
        let copy = self.hosts[host].standbys.get_mut(id);
        copy.expect("a copy").reserved_for = Some(mark.clone());
        Ok(())
    }

    /// A pass of a move to a standby.
    fn pass(&mut self, host: usize, order: &Standby, id: &MoveId, pass: Pass) -> Option<News> {
        let copy = self.hosts[host].standbys.get(&order.primary.copy);
        if copy.is_none_or(|it| it.reserved_for.as_ref() != Some(id)) {
            match (self.round(host, order, pass == Pass::Last)?, pass) {
                (true, Pass::First) => {}
                (true, Pass::Last) => match self.reserve(host, &order.primary.copy, id) {
                    Ok(()) => self.note("moved by rounds", host),
                    Err(why) => return Some(News::Failed(why)),
                },
                (false, Pass::First) => {
                    self.note("moved without rounds", host);
                    self.hosts[host].plain_move = Some(id.clone());
                    return None;
                }
                (false, Pass::Last) => return Some(News::Failed("no snapshot".into())),
            }
        }
        let progress = Progress::default();
        Some(News::Copied { pass, progress })
    }

    pub(super) fn back_up(&mut self, host: usize) {
        let node = self.hosts[host].node.clone();
        let orders = leader::backups::orders(&self.store).remove(&node);
        for order in orders.unwrap_or_default() {
            let volume_backup::Order::Volumes { id, volumes, .. } = order else {
                continue;
            };
            let own = &mut self.hosts[host];
            let is_saved = own.check(&volumes[0].0) && !own.disk[VOLUME].is_leaving;
            if is_saved {
                self.stored = Some(own.disk[VOLUME].clone());
                self.note("backed up", host);
            }
            let saved = is_saved.then(|| Saved {
                id: "5".repeat(64),
                ..Saved::default()
            });
            let (volume, error) = (VOLUME.into(), String::new());
            let news = volume_backup::News::Ended { saved, error };
            let report = volume_backup::Report { id, volume, news };
            let changes = leader::backups::report(&self.store, self.now, &node, report);
            self.write(changes.unwrap_or_default());
        }
    }
}
