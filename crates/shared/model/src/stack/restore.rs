//! A restore of a stack's volumes, which the swarm carries out.
//!
//! It first copies each backup beside its volume, while the services run. Then it stops them, gives each copy its volume's
//! name, and starts them again. They start only when all volumes or none are switched, since the leader stops and starts
//! them in the same proposal that records the phase. The replaced data stays as old copies, to which an undo switches back.

use crate::{Node, NodeId, NodeState, Timestamp};
use std::collections::BTreeSet;

/// The most volumes of one restore. Each step writes all of them to the log.
pub const MAX_RESTORED_VOLUMES: usize = 500;

/// The open or the last restore of a stack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackRestore {
    /// From 1. An undo is a restore of its own.
    pub number: u64,
    /// Counts the writes of all restores of the stack. A write must have the next value, so a former leader changes nothing.
    pub step: u64,
    /// Who began it; empty under a hold. Written by the store.
    pub user: String,
    /// The time to which it goes back; absent in an undo.
    pub at: Option<Timestamp>,
    /// How far it has come.
    pub phase: RestorePhase,
    /// When it entered that phase. Written by the leader.
    pub since: Timestamp,
    /// Why it waits, or why it has failed.
    pub obstacle: String,
    /// Whether a user has asked to undo it before its end.
    pub is_cancelled: bool,
    /// Whether its volumes may have been from different times when it began, as in the undo of an open restore.
    pub began_mixed: bool,
    /// What the operator must know about its switches, such as the backups that are held.
    pub warnings: Vec<String>,
    /// Its volumes.
    pub volumes: Vec<RestoredVolume>,
    /// The services that it has stopped, by name. Written by the leader.
    pub stopped: Vec<String>,
    /// Until its switch begins, the volumes of the last restore that had one. Written by the leader.
    pub earlier: Vec<RestoredVolume>,
}

/// A volume of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredVolume {
    /// The name of its claim.
    pub name: String,
    /// The full ID of the backup that it gets. In an undo, this is the mark of the old copy that it gets.
    pub source: String,
    /// In an undo, the time until which that copy was the volume. It tells which backups the copy continues.
    pub source_until: Timestamp,
    /// The node of its claim when the restore last looked.
    pub from: NodeId,
    /// The node that gets the backup. It differs from `from` only if that is lost.
    pub to: NodeId,
    /// The name of the retired copy that has the backup until the switch.
    pub copy: String,
    /// The bytes that are in that copy, of `total`.
    pub bytes: u64,
    /// The size of the backup; 0 until it is known.
    pub total: u64,
    /// Whether the copy is complete.
    pub is_copied: bool,
    /// The mark of the data that it replaces; empty until the switch begins.
    pub replaces: String,
    /// When the switch began.
    pub replaced_at: Timestamp,
    /// Whether the volume has its new data.
    pub is_switched: bool,
    /// Whether `from` was lost when the restore began, and the user has confirmed that it is off.
    pub is_forced: bool,
    /// Whether `copy` on `to` was chosen, and exists already. It is neither made nor deleted. For `volume use`, `source` is
    /// empty unless it has a backup's files.
    pub is_chosen: bool,
    /// The name that the volume on `to` has got at the switch; empty if there was none, or it is unknown.
    pub retired: String,
    /// The name of the copy of a standby that had every write of the replaced data; empty if none had. Written by the leader.
    pub standby: String,
}

/// How far a restore has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestorePhase {
    /// The backups are copied to the volumes' nodes, and those that the restore passes over are held.
    #[default]
    Copying,
    /// The services are stopped, and their tasks end.
    Stopping,
    /// The copies take the places of the volumes.
    Switching,
    /// All volumes are switched, and the services are started.
    Succeeded,
    /// It has ended otherwise, and the services are started.
    Failed,
}

impl RestoredVolume {
    /// One on `node`, of which nothing is done yet.
    pub fn new(name: String, source: String, copy: String, node: &NodeId) -> RestoredVolume {
        RestoredVolume {
            name,
            source,
            source_until: Timestamp::default(),
            replaced_at: Timestamp::default(),
            from: node.clone(),
            to: node.clone(),
            copy,
            bytes: 0,
            total: 0,
            is_copied: false,
            replaces: String::new(),
            is_switched: false,
            is_forced: false,
            is_chosen: false,
            retired: String::new(),
            standby: String::new(),
        }
    }

    /// Whether the restore itself makes `copy`. That has only a backup's files, and no other volume ever gets its name.
    pub fn makes_copy(&self) -> bool {
        !self.is_chosen && !self.copy.is_empty()
    }
}

impl RestorePhase {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Copying => "copying",
            Self::Stopping => "stopping",
            Self::Switching => "switching",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
        }
    }
}

impl StackRestore {
    /// The name of the stack without services that has the restores of `volume use`.
    pub fn owner_for(volume: &str) -> String {
        let name = format!("volume.{volume}");
        name.chars().take(crate::validate::MAX_NAME_LEN).collect()
    }

    /// Whether it switches one volume to a [chosen](RestoredVolume::is_chosen) copy. That mixes no volumes, so it fails
    /// where another restore would wait, and its services start again.
    pub fn is_of_chosen_copy(&self) -> bool {
        self.at.is_some() && matches!(&self.volumes[..], [only] if only.is_chosen)
    }

    /// Whether it has yet to end.
    pub fn is_open(&self) -> bool {
        !matches!(self.phase, RestorePhase::Succeeded | RestorePhase::Failed)
    }

    /// Whether a volume may have been switched.
    pub fn has_begun_to_switch(&self) -> bool {
        self.volumes.iter().any(|it| !it.replaces.is_empty())
    }

    /// Whether some volumes may have their new data, and others not. After its end, only if it has failed.
    pub fn may_be_mixed(&self) -> bool {
        self.phase != RestorePhase::Succeeded && (self.began_mixed || self.has_begun_to_switch())
    }

    /// The volumes whose data this restore has replaced, or else the last one that has replaced any.
    pub fn replaced(&self) -> impl Iterator<Item = &RestoredVolume> {
        let all = match self.has_begun_to_switch() {
            true => &self.volumes,
            false => &self.earlier,
        };
        all.iter().filter(|it| !it.replaces.is_empty())
    }

    /// After its end, the copies of backups that it has left on a node which was away, and is ready again.
    pub fn leftovers<'a>(&self, nodes: impl Iterator<Item = &'a Node>) -> Vec<(NodeId, String)> {
        let all = self.volumes.iter().chain(&self.earlier);
        let made = BTreeSet::from_iter(all.filter(|it| it.makes_copy()).map(|it| &it.copy));
        if self.is_open() || made.is_empty() {
            return Vec::new();
        }
        let ready = nodes.filter(|it| it.status.state == NodeState::Ready);
        Vec::from_iter(ready.flat_map(|node| {
            let left = node.copies.list.iter().filter(|it| made.contains(&it.name));
            left.map(|it| (node.id.clone(), it.name.clone()))
        }))
    }

    /// The restore that gives the volumes the [replaced](Self::replaced) data again.
    #[must_use]
    pub fn undo(&self) -> StackRestore {
        let back = self.replaced().map(|it| RestoredVolume {
            is_copied: true,
            source_until: it.replaced_at,
            ..RestoredVolume::new(it.name.clone(), it.replaces.clone(), String::new(), &it.to)
        });
        StackRestore {
            number: self.number + 1,
            step: self.step,
            began_mixed: self.may_be_mixed(),
            volumes: back.collect(),
            ..StackRestore::default()
        }
    }
}
