//! What the labels of services ask for their volumes. Backups and standbys read labels only through this module.
//!
//! A deployer's labels affect only the volumes that its stack owns. Volumes that share a writer are backed up and
//! fail over together. So a deployer's service does not tie another stack's volume to its own, and its labels are ignored
//! if someone else's service does.

use crate::Mounter;
use model::container::MountKind;
use model::{ServiceSpec, stack, volume::backup as volume_backup, volume::standby};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The labels of one slot that count. Those that an older version has accepted may be invalid; `problems` reports them.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// From the labels for backups and snapshots.
    pub backup: Option<volume_backup::Policy>,
    /// From the label for standbys.
    pub standby: Option<standby::Policy>,
    /// A volume that a deployer's label would affect, if the stack owned it.
    pub denied: Option<String>,
    /// The volumes that it mounts, but must not affect.
    foreign: BTreeSet<String>,
}

impl Protection {
    pub(crate) fn asked_by(spec: &ServiceSpec) -> Protection {
        let asked = spec.labels.volumes();
        Protection {
            backup: asked.backups.clone().unwrap_or_default(),
            standby: asked.standbys.clone().unwrap_or_default(),
            ..Protection::default()
        }
    }
}

impl Mounter<'_> {
    /// The volumes that get its policy for backups, and one snapshot. Readers neither set a policy nor tie volumes
    /// together, or a job that reads the volumes of several databases would have them all stopped at once.
    pub fn backed_up_together(&self) -> Vec<&String> {
        self.written.difference(&self.protection.foreign).collect()
    }

    /// The volumes that get the slot's policy for standbys, and fail over together. With the label for standbys, that
    /// includes those that it only reads, because it needs them after a failover. Without the label, only the written
    /// ones count, so that a job that reads several databases does not tie them together.
    pub fn failing_over_together(&self) -> Vec<&String> {
        match self.protection.standby {
            Some(_) => self.volumes.difference(&self.protection.foreign).collect(),
            None => self.backed_up_together(),
        }
    }
}

/// The stack to which a service's labels are confined, if any. In a spec from before 0.5.0, a deployer's service is
/// marked only in its template, and only if that has a named volume. So a service without a named volume is always
/// confined to its stack, because its earlier tasks may still have one.
fn deployers_stack(spec: &ServiceSpec) -> Option<&str> {
    let mut mounts = spec.task.container.mounts.iter();
    let has_volume =
        mounts.any(|it| matches!(it.kind, MountKind::Volume(_)) && !it.source.is_empty());
    let marked = spec.labels_of.as_ref().or(spec.task.volumes_of.as_ref());
    (marked.map(String::as_str)).or(stack::of(&spec.labels).filter(|_| !has_volume))
}

/// A volume of a group that a stack does not own, by the group's number and the stack.
type Reached = BTreeMap<(usize, String), Option<String>>;

/// The volumes outside its stack that a slot's labels would affect through other services.
struct ForeignVolumes {
    /// The position of the slot among the mounters.
    at: usize,
    /// One such volume among those that are backed up with its own.
    of_backup: Option<String>,
    /// One such volume among those that fail over with its own.
    of_standby: Option<String>,
}

/// Removes from each deployer's [`Protection`] whatever would affect a volume that its stack does not own.
pub(crate) fn confine(view: &Store, mounters: &mut [Mounter<'_>]) {
    let is_foreign = |stack: &str, volume: &str| {
        view.claim(volume)
            .is_some_and(|claim| !view.stack_owns(stack, claim))
    };
    let mut labelled = Vec::new();
    for (at, mounter) in mounters.iter_mut().enumerate() {
        let Some(stack) = deployers_stack(&mounter.service.spec) else {
            continue;
        };
        let foreign = mounter.volumes.iter().filter(|it| is_foreign(stack, it));
        let own = &mut mounter.protection;
        own.foreign = foreign.cloned().collect();
        if own.backup.is_some() || own.standby.is_some() {
            let is_asked = |it: &&String| own.standby.is_some() || mounter.written.contains(*it);
            own.denied = own.foreign.iter().find(is_asked).cloned();
            labelled.push((at, stack));
        }
    }
    if labelled.is_empty() {
        return;
    }
    let backups = VolumeGroups::of(mounters.iter().map(Mounter::backed_up_together));
    let standbys = VolumeGroups::of(mounters.iter().map(Mounter::failing_over_together));
    // The results are cached by group, because all slots of a service may be in the same one.
    let (mut of_backups, mut of_standbys) = (Reached::new(), Reached::new());
    let mut verdicts = Vec::new();
    for (at, stack) in labelled {
        let reached = |groups: &VolumeGroups<'_>, known: &mut Reached, own: Vec<&String>| {
            let number = groups.number(own.first()?)?;
            let find = || {
                let mut all = groups.volumes(number).iter();
                all.find(|it| is_foreign(stack, it)).map(|it| (*it).clone())
            };
            known
                .entry((number, stack.into()))
                .or_insert_with(find)
                .clone()
        };
        let mounter = &mounters[at];
        verdicts.push(ForeignVolumes {
            at,
            of_backup: reached(&backups, &mut of_backups, mounter.backed_up_together()),
            of_standby: reached(&standbys, &mut of_standbys, mounter.failing_over_together()),
        });
    }
    for ForeignVolumes {
        at,
        of_backup,
        of_standby,
    } in verdicts
    {
        let own = &mut mounters[at].protection;
        if of_backup.is_some() && own.backup.take().is_some() {
            own.denied = of_backup;
        }
        if of_standby.is_some() && own.standby.take().is_some() {
            own.denied = of_standby;
        }
    }
}

/// The names of volumes that slots tie together, directly or through others.
pub struct VolumeGroups<'a> {
    groups: Vec<Vec<&'a String>>,
    /// The position in `groups`, by volume.
    positions: BTreeMap<&'a str, usize>,
}

impl<'a> VolumeGroups<'a> {
    /// Builds the groups. Each item of `ties` has the volumes of one slot.
    pub fn of(ties: impl Iterator<Item = Vec<&'a String>>) -> VolumeGroups<'a> {
        let (mut groups, mut positions) = (Vec::<Vec<&String>>::new(), BTreeMap::new());
        for tied in ties {
            let known = tied
                .iter()
                .filter_map(|it| positions.get(it.as_str()).copied());
            let largest = known.max_by_key(|at: &usize| groups[*at].len());
            let to = largest.unwrap_or_else(|| {
                groups.push(Vec::new());
                groups.len() - 1
            });
            for volume in tied {
                let joining = match positions.get(volume.as_str()) {
                    Some(at) if *at == to => continue,
                    Some(at) => std::mem::take(&mut groups[*at]),
                    None => vec![volume],
                };
                positions.extend(joining.iter().map(|it| (it.as_str(), to)));
                groups[to].extend(joining);
            }
        }
        VolumeGroups { groups, positions }
    }

    /// The number of a volume's group.
    pub fn number(&self, volume: &str) -> Option<usize> {
        self.positions.get(volume).copied()
    }

    /// The volumes of the group with this number.
    pub(crate) fn volumes(&self, number: usize) -> &[&'a String] {
        &self.groups[number]
    }
}
