//! What the hosts and the manager's runner do for moves and restores.

use super::*;
use crate::restores::{self, Facts};
use model::control::{Found, FoundNode, FoundTask};
use model::stack::{RestorePhase, RestoredVolume, StackRestore};
use model::volume::copies::VolumeCopy;
use model::volume::moves::Phase;

/// The retired copies of restores, by node.
#[derive(Default)]
pub(super) struct Hosts {
    copies: BTreeMap<NodeId, Vec<VolumeCopy>>,
    marks: u32,
}

impl World {
    fn is_up(&self, node: &NodeId) -> bool {
        !self.s.h.agents[node.as_str()].silent
    }

    /// Each move gets one pass further.
    pub(super) fn finish_moves(&mut self) {
        for claim in Vec::from_iter(self.s.h.store.claims().cloned()) {
            let Some(moving) = claim.moving() else {
                continue;
            };
            let pass = match moving.phase {
                Phase::Copying => Pass::First,
                Phase::Finishing => Pass::Last,
                _ => continue,
            };
            if self.is_up(&claim.node) && self.is_up(&moving.receiver) {
                let change =
                    self.s
                        .h
                        .change_for(moving.receiver.as_str(), &claim.volume, copied(pass));
                self.s.h.write(Vec::from_iter(change));
                self.s.h.settle();
            }
        }
    }

    fn facts(&self) -> Facts {
        let store = &self.s.h.store;
        let node = |it: &Arc<Node>| FoundNode {
            node: Arc::clone(it),
            leader: false,
            reachable: true,
        };
        let task = |it: &Arc<Task>| FoundTask {
            task: Arc::clone(it),
            up_to_date: true,
            is_on_trial: false,
            reason: None,
        };
        let found = Found {
            claims: store.claims().cloned().collect(),
            nodes: store.nodes().map(node).collect(),
            tasks: store.tasks().map(task).collect(),
            ..Found::default()
        };
        Facts {
            found,
            now: self.s.h.now,
        }
    }

    fn last_restore(&self) -> StackRestore {
        let stack = self.s.h.store.stack("shop");
        stack
            .and_then(|it| it.restore.as_deref().cloned())
            .unwrap_or_default()
    }

    fn record(&mut self, mut restore: StackRestore) {
        restore.step += 1;
        self.ask(&[], StackAction::Restore(Box::new(restore)));
    }

    pub(super) fn begin_restore(&mut self) {
        let (last, mounted) = (self.last_restore(), self.mounted());
        let claims = mounted.iter().filter_map(|it| self.s.h.store.claim(it));
        let volumes = claims.map(|it| {
            let copy = format!("{}.retired-{}", it.volume, last.number);
            RestoredVolume::new(it.volume.clone(), "backup".into(), copy, &it.node)
        });
        let restore = StackRestore {
            number: last.number + 1,
            step: last.step,
            at: Some(self.s.h.now),
            volumes: volumes.collect(),
            ..StackRestore::default()
        };
        self.record(restore);
    }

    pub(super) fn begin_undo(&mut self) {
        if let Ok(undo) = restores::undo(&self.last_restore(), &self.facts().found) {
            self.record(undo);
        }
    }

    fn edit_copies(&mut self, node: &NodeId, edit: impl FnOnce(&mut Vec<VolumeCopy>)) {
        let copies = self.hosts.copies.entry(node.clone()).or_default();
        edit(copies);
        self.s.h.has(node.as_str(), copies);
    }

    fn switch(&mut self, volume: &str, node: &NodeId, copy: &str) -> bool {
        let old = Arc::clone(self.s.h.store.claim(volume).unwrap());
        self.hosts.marks += 1;
        let mark = format!("restored{}", self.hosts.marks);
        let write = Write::ClaimVolume {
            volume: volume.into(),
            node: node.clone(),
            mark: mark.as_str().into(),
            replace: true,
        };
        if !self.is_up(node) || self.s.h.execute(write).is_err() {
            return false;
        }
        self.edit_copies(node, |all| all.retain(|it| it.name != copy));
        let name = format!("{volume}.retired-{mark}");
        self.edit_copies(&old.node, |all| {
            all.push(VolumeCopy {
                name,
                ..VolumeCopy::of(&old)
            })
        });
        true
    }

    /// Takes one step of the open restore.
    pub(super) fn advance_restore(&mut self) {
        let Some(stored) = self
            .s
            .h
            .store
            .stack("shop")
            .and_then(|it| it.open_restore())
            .cloned()
        else {
            return;
        };
        let (mut next, facts) = (stored.clone(), self.facts());
        match restores::next(&mut next, &facts) {
            restores::Step::Record | restores::Step::AwaitTasks | restores::Step::Wait(_) => {}
            restores::Step::Copy(at) => {
                next.volumes[at].is_copied = self.is_up(&next.volumes[at].to)
            }
            restores::Step::Switch { at, node, copy } => {
                next.volumes[at].is_switched = self.switch(&stored.volumes[at].name, &node, &copy);
            }
            restores::Step::Relocate(candidates) => {
                for volume in next.volumes.iter_mut().filter(|it| facts.is_down(&it.to)) {
                    (volume.to, volume.is_copied, volume.is_switched) =
                        (candidates[0].clone(), false, false);
                }
                next.phase = RestorePhase::Copying;
            }
        }
        if next != stored {
            self.record(next);
        }
    }
}
