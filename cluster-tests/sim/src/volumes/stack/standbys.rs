//! Synchronous standbys: a row is acknowledged only if each one that is listed as in step has it.

use super::hosts::FULL_DISK;
use super::{TICK, World};
use crate::volumes::disk::Directory;
use model::volume::copies::VolumeCopy;
use model::volume::moves::{News, Pass, Progress, retired_name};
use model::volume::standby::{CopyReport, InStep, Job, Orders, Report, Served, Snapshot, Standby};
use model::{MoveId, StandbyId, TaskId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time that a first copy takes. A fault may come in between.
const COPY_TIME: Duration = Duration::from_secs(3);

/// A standby's copy of a group.
pub(super) struct Replica {
    /// Empty until its first copy is complete.
    volumes: BTreeMap<String, Directory>,
    term: String,
    began_at: Timestamp,
    /// When it last had a stream from its primary.
    heard_at: Timestamp,
    reserved_for: Option<MoveId>,
}

impl Replica {
    pub(super) fn copies<'a>(&'a self, id: &'a StandbyId) -> impl Iterator<Item = VolumeCopy> + 'a {
        self.volumes.iter().filter_map(|(volume, files)| {
            let marks = std::iter::once(&files.mark).chain(&files.follows);
            VolumeCopy::of_standby(volume, id.as_str(), &Vec::from_iter(marks.cloned()))
        })
    }
}

impl World {
    /// The host of a standby copy, if that gets the changes of the volume on `primary` now.
    fn follower(&self, primary: usize, volume: &str, id: &StandbyId) -> Option<usize> {
        self.hosts.iter().position(|host| {
            let is_ordered = host.orders.standbys.iter().any(|it| {
                it.primary.copy == *id
                    && it.primary.node == self.hosts[primary].node
                    && !matches!(it.job, Job::Reserve(_))
            });
            let is_current = |copy: &Replica| {
                copy.reserved_for.is_none()
                    && copy.volumes.contains_key(volume)
                    && self.now.since(copy.heard_at) <= TICK
            };
            host.is_up
                && !host.is_full
                && is_ordered
                && host.standbys.get(id).is_some_and(is_current)
        })
    }

    pub(super) fn write_row(&mut self, host: usize, volume: &str, task: &TaskId) {
        self.check_rows(host, volume);
        if self.hosts[host].is_full {
            return;
        }
        let (writer, row) = (self.truth.writer(task), self.serial());
        let add = |files: Option<&mut Directory>| {
            files.expect("a checked volume").writes.insert(writer, row);
        };
        add(self.hosts[host].disk.volumes.get_mut(volume));
        let mut orders = self.hosts[host].orders.serve.iter();
        let order = orders
            .find(|it| it.volume == volume)
            .cloned()
            .unwrap_or_default();
        let mut is_acknowledged = true;
        for id in &order.members {
            match self.follower(host, volume, id) {
                Some(at) => add(self.hosts[at]
                    .standbys
                    .get_mut(id)
                    .and_then(|it| it.volumes.get_mut(volume))),
                // The server must also wait for a standby that the log lists without its knowledge.
                None => {
                    is_acknowledged &=
                        !order.list.standbys.contains(id) && !self.is_listed(volume, id)
                }
            }
        }
        if is_acknowledged {
            self.truth.acknowledge(volume, writer, row);
        }
    }

    fn is_listed(&self, volume: &str, id: &StandbyId) -> bool {
        let state = self.store.claim(volume).and_then(|it| it.standbys.as_ref());
        state.is_some_and(|it| it.list().standbys.contains(id))
    }

    pub(super) fn report_standbys(&self, host: usize) -> Report {
        let own = &self.hosts[host];
        let intact = own.orders.primaries.iter().filter(|group| {
            (group.volumes.iter())
                .all(|it| it.mark.iter().all(|mark| own.disk.has_mark(&it.name, mark)))
        });
        let served = own
            .orders
            .serve
            .iter()
            .filter(|it| it.policy.is_sync)
            .map(|order| {
                let able = order
                    .members
                    .iter()
                    .filter(|id| self.follower(host, &order.volume, id).is_some());
                let able = able.filter(|id| {
                    !order.incomplete.contains(id) || order.list.standbys.contains(id)
                });
                let request = InStep {
                    standbys: able.cloned().collect(),
                    ..order.list.clone()
                };
                Served {
                    volume: order.volume.clone(),
                    wait_reason: String::new(),
                    request: (request != order.list).then_some(request),
                }
            });
        let copies = own.standbys.iter().map(|(id, copy)| CopyReport {
            id: id.clone(),
            snapshot: (!copy.volumes.is_empty()).then(|| Snapshot {
                term: copy.term.clone(),
                age: self.now.since(copy.heard_at) + TICK,
                bytes: 1,
            }),
            reserved_for: copy.reserved_for.clone(),
            since_grant: self.now.since(copy.heard_at),
            silence: self.now.since(copy.heard_at),
            error: String::from_iter(own.is_full.then_some(FULL_DISK)),
            is_blocked: false,
            is_failing: own.is_full,
        });
        Report {
            intact: intact.map(|it| it.term.clone()).collect(),
            served: served.collect(),
            copies: copies.collect(),
            ..Report::default()
        }
    }

    pub(super) fn follow_standbys(&mut self, host: usize, orders: Orders) {
        let own = &mut self.hosts[host];
        for id in orders.delete.iter().chain(&orders.retire) {
            let Some(copy) = own.standbys.remove(id) else {
                continue;
            };
            let reserved = copy.reserved_for.as_ref().map(MoveId::as_str);
            (own.disk.sealed).retain(|(_, mark), _| Some(mark.as_str()) != reserved);
            for VolumeCopy {
                volume,
                mark,
                follows,
                ..
            } in copy.copies(id).filter(|_| orders.retire.contains(id))
            {
                let files = copy.volumes[&volume].clone().marked(&mark);
                (own.disk.volumes).insert(
                    retired_name(&volume, id.as_str()),
                    Directory { follows, ..files },
                );
            }
        }
        for name in &orders.superseded {
            own.disk.volumes.remove(name);
        }
        // A copy that has become the volumes is gone.
        own.standbys.retain(|_, copy| {
            let is_installed = |mark: &MoveId| {
                copy.volumes
                    .keys()
                    .any(|it| own.disk.has_mark(it, mark.as_str()))
            };
            !copy.reserved_for.as_ref().is_some_and(is_installed)
        });
        own.orders = orders;
    }

    pub(super) fn work_on_standby(&mut self, host: usize, order: &Standby) {
        let (id, primary) = (&order.primary.copy, self.host_of(&order.primary.node));
        let mut groups = self.hosts[primary].orders.primaries.iter();
        let is_served =
            groups.any(|it| it.term == order.term && it.standbys.iter().any(|it| it.copy == *id));
        let files = order
            .volumes
            .iter()
            .map(|it| Some((it.clone(), self.files(primary, it)?.clone())));
        let files = Option::<BTreeMap<_, _>>::from_iter(files).filter(|_| is_served);
        let (now, own) = (self.now, &mut self.hosts[host]);
        let copy = own.standbys.entry(id.clone()).or_insert(Replica {
            volumes: BTreeMap::new(),
            term: String::new(),
            began_at: now,
            heard_at: now,
            reserved_for: None,
        });
        let kept = match &order.job {
            Job::Follow => None,
            Job::Move { id, .. } | Job::Reserve(id) => Some(id),
        };
        if let Some(ended) = copy.reserved_for.take_if(|it| Some(&*it) != kept) {
            own.disk
                .sealed
                .retain(|(_, mark), _| mark != ended.as_str());
        }
        let is_following = copy.reserved_for.is_none() && !matches!(order.job, Job::Reserve(_));
        if let Some(files) = files.filter(|_| is_following && !own.is_full) {
            copy.heard_at = now;
            if now >= copy.began_at + COPY_TIME {
                (copy.volumes, copy.term) = (files, order.term.clone());
            }
        }
        let is_current = copy.heard_at == now && !copy.volumes.is_empty();
        let is_reserved = copy.reserved_for.is_some();
        match &order.job {
            Job::Follow => {}
            Job::Reserve(failover) => drop(self.reserve(host, id, failover)),
            Job::Move { id: moved, pass } => {
                let is_served = |volume: &String| self.serves(primary, (moved, volume), *pass);
                let outcome = if is_reserved {
                    Ok(())
                } else if self.hosts[host].is_full {
                    Err(FULL_DISK.into())
                } else if !is_current || !order.volumes.iter().all(is_served) {
                    return;
                } else if *pass == Pass::Last {
                    self.reserve(host, id, moved)
                } else {
                    Ok(())
                };
                let (pass, progress) = (*pass, Progress::default());
                let news = outcome.map_or_else(News::Failed, |()| News::Copied { pass, progress });
                for volume in &order.volumes {
                    self.hosts[host].tell_of_move(moved, volume, news.clone());
                }
            }
        }
    }

    /// Makes a complete copy ready to become the volumes with this mark.
    fn reserve(&mut self, host: usize, id: &StandbyId, mark: &MoveId) -> Result<(), String> {
        let (serial, own) = (self.serial(), &mut self.hosts[host]);
        let copy = &own.standbys[id];
        if copy.reserved_for.is_some() || copy.volumes.is_empty() {
            return Ok(());
        }
        let volumes = copy.volumes.clone();
        (volumes.keys()).try_for_each(|volume| own.vacate(volume, serial))?;
        for (volume, files) in volumes {
            (own.disk.sealed).insert((volume, mark.to_string()), files.marked(mark.as_str()));
        }
        (own.standbys.entry(id.clone())).and_modify(|it| it.reserved_for = Some(mark.clone()));
        Ok(())
    }
}
