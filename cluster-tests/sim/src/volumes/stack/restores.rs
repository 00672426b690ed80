//! The bucket, and what the hosts and the API do for the steps of a restore.

use super::hosts::FULL_DISK;
use super::{STACK, World};
use crate::volumes::disk::Directory;
use crate::volumes::exchange;
use leader::restores::{self, Facts, Outcome, Step};
use model::control::{Found, FoundNode, FoundTask, Write};
use model::stack::{RestoredVolume, StackAction, StackRestore};
use model::volume::backup::{CheckOutcome, News, Order, Phase, Progress, Report, Saved};
use model::volume::copies::{VolumeCopy, chain_after};
use model::volume::moves::retired_name;
use model::{BackupRunId, Intent, Mark, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Bucket {
    /// All backups; the position of each is its ID.
    backups: Vec<Directory>,
    /// The last backup of each volume.
    newest: BTreeMap<String, usize>,
    /// The runs that have their snapshots.
    begun: BTreeSet<BackupRunId>,
    /// Whether a backup makes no progress, and a restore fails.
    pub(super) fails: bool,
}

impl World {
    pub(super) fn work_on_backup(&mut self, host: usize, order: Order) {
        let (own, bucket) = (&mut self.hosts[host], &mut self.bucket);
        let mut tell = |id: &BackupRunId, volume: &String, news| {
            let (id, volume) = (id.clone(), volume.clone());
            own.news
                .push(exchange::News::Backup(Report { id, volume, news }));
        };
        match order {
            Order::Volumes { id, volumes, .. } => {
                let is_first_step = bucket.begun.insert(id.clone());
                for (claim, _) in volumes {
                    let files = own
                        .disk
                        .volumes
                        .get(&claim.volume)
                        .filter(|it| !it.is_leaving);
                    let news = match files {
                        Some(_) if is_first_step || bucket.fails => {
                            News::Progress(Phase::Saving, Progress::default())
                        }
                        Some(files) => {
                            bucket
                                .newest
                                .insert(claim.volume.clone(), bucket.backups.len());
                            bucket.backups.push(files.clone());
                            let saved = Saved {
                                id: format!("{:064}", bucket.backups.len() - 1),
                                ..Saved::default()
                            };
                            News::Ended {
                                saved: Some(saved),
                                error: None,
                            }
                        }
                        None => News::Ended {
                            saved: None,
                            error: Some("it is missing".into()),
                        },
                    };
                    tell(&id, &claim.volume, news);
                }
            }
            Order::Check { id, volumes, .. } if !bucket.fails => {
                for volume in volumes {
                    tell(
                        &id,
                        &volume.name,
                        News::Checked(CheckOutcome::Passed { is_restored: false }),
                    );
                }
            }
            Order::Check { .. } | Order::Images { .. } => {}
        }
    }

    fn facts(&self) -> Facts {
        let nodes = self.store.nodes().map(|it| FoundNode {
            node: Arc::clone(it),
            leader: false,
            reachable: true,
        });
        let tasks = self.store.tasks().map(|it| FoundTask {
            task: Arc::clone(it),
            up_to_date: true,
            is_on_trial: false,
            reason: None,
        });
        let found = Found {
            claims: self.store.claims().cloned().collect(),
            nodes: nodes.collect(),
            tasks: tasks.collect(),
            ..Found::default()
        };
        Facts {
            found,
            now: self.now,
        }
    }

    pub(super) fn last_restore(&self) -> StackRestore {
        let last = self.store.stack(STACK).and_then(|it| it.restore.as_deref());
        last.cloned().unwrap_or_default()
    }

    fn next_step(&self, mut restore: StackRestore) -> Write {
        restore.step += 1;
        self.of_stack(StackAction::Restore(Box::new(restore)))
    }

    /// `stack restore --force` of those among the volumes that have backups.
    pub(super) fn restore(&mut self, volumes: &BTreeSet<String>) -> Result<(), String> {
        let (last, serial) = (self.last_restore(), self.serial());
        let volumes = Vec::from_iter(volumes.iter().filter_map(|name| {
            let (backup, claim) = (self.bucket.newest.get(name)?, self.store.claim(name)?);
            let copy = retired_name(name, &serial.to_string());
            Some(RestoredVolume {
                is_forced: true,
                ..RestoredVolume::new(name.clone(), backup.to_string(), copy, &claim.node)
            })
        }));
        if volumes.is_empty() {
            return Err("no volume has a backup".into());
        }
        let restore = StackRestore {
            number: last.number + 1,
            step: last.step,
            at: Some(self.now),
            volumes,
            ..StackRestore::default()
        };
        self.request(&[], self.next_step(restore))
    }

    /// `stack restore --undo`.
    pub(super) fn undo(&mut self) -> Result<(), String> {
        let last = self.last_restore();
        let next = match self.store.stack(STACK).and_then(|it| it.open_restore()) {
            Some(open) => StackRestore {
                is_cancelled: open.at.is_some(),
                ..last
            },
            None => restores::undo(&last, &self.facts().found)?,
        };
        self.request(&[], self.next_step(next))
    }

    /// Takes one step of the open restore, or removes what the last one has left behind.
    pub(super) fn advance_restore(&mut self) {
        let Some(stored) = self
            .store
            .stack(STACK)
            .and_then(|it| it.restore.as_deref().cloned())
        else {
            return;
        };
        for (node, copy) in stored.leftovers(self.store.nodes().map(AsRef::as_ref)) {
            self.remove_copy(&node, &copy);
        }
        if !stored.is_open() {
            return;
        }
        let (mut next, facts) = (stored.clone(), self.facts());
        let step = restores::next(&mut next, &facts);
        let outcome = match &step {
            Step::Record | Step::AwaitTasks | Step::Wait(_) => Outcome::Done,
            Step::Copy(at) => self.copy(&next.volumes[*at]),
            Step::Switch { at, node, copy } => {
                let switched = self.switch(&next, &next.volumes[*at], self.host_of(node), copy);
                switched.map_or_else(Outcome::Failed, |()| Outcome::Switched(String::new()))
            }
            Step::Relocate(nodes) => nodes.first().cloned().map_or(
                Outcome::Failed("no node is ready".into()),
                Outcome::Accepted,
            ),
        };
        self.runner.conclude(&mut next, &facts, &step, outcome);
        let unused = restores::given_up(&stored, &next);
        if next != stored && self.ask(&[], self.next_step(next)).is_ok() {
            unused
                .iter()
                .for_each(|it| self.remove_copy(&it.to, &it.copy));
        }
    }

    fn remove_copy(&mut self, node: &NodeId, copy: &str) {
        let host = self.host_of(node);
        if self.hosts[host].is_up {
            self.hosts[host].disk.volumes.remove(copy);
        }
    }

    fn copy(&mut self, volume: &RestoredVolume) -> Outcome {
        let host = self.host_of(&volume.to);
        let own = &mut self.hosts[host];
        if !own.is_up {
            return Outcome::Unreachable("no answer".into());
        } else if own.is_full {
            return Outcome::Failed(FULL_DISK.into());
        } else if self.bucket.fails {
            return Outcome::Failed("503 Service Unavailable".into());
        }
        let backup = &self.bucket.backups[volume.source.parse::<usize>().expect("a position")];
        (own.disk.volumes).insert(volume.copy.clone(), backup.clone().marked(""));
        Outcome::Done
    }

    /// The routes `volume.reinstate` and `claim`, with their conditions.
    fn switch(
        &mut self,
        restore: &StackRestore,
        volume: &RestoredVolume,
        host: usize,
        copy: &str,
    ) -> Result<(), String> {
        let (name, node) = (&volume.name, self.hosts[host].node.clone());
        let claim = Arc::clone(self.store.claim(name).ok_or("it has no claim")?);
        claim.objection(Intent::Choose).map_or(Ok(()), Err)?;
        let files = self
            .files(host, copy)
            .ok_or("the node has no such copy")?
            .clone();
        let mark = Mark::generate(&mut self.ids);
        if copy == name {
            let own = self.hosts[host].disk.volumes.get_mut(name);
            own.expect("the copy").mark = mark.to_string();
        } else {
            let (claimed, serial) = (VolumeCopy::of(&claim), self.serial());
            let known = self.store.copies_of(name).into_iter().map(|(_, it)| it);
            let follows = chain_after(mark.as_str(), [&claimed].into_iter().chain(known));
            let own = &mut self.hosts[host];
            own.vacate(name, serial)?;
            own.disk.volumes.remove(copy);
            let files = files.clone().marked(mark.as_str());
            own.disk
                .volumes
                .insert(name.clone(), Directory { follows, ..files });
        }
        let write = Write::ClaimVolume {
            volume: name.clone(),
            node,
            mark,
            replace: true,
        };
        self.ask(&[], write)?;
        self.note_switch(restore, volume, &files);
        Ok(())
    }
}
