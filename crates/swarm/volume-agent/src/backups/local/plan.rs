//! Which volumes the labels of standalone containers cover, and with which policy.

use engine::{ContainerRecord, MountKind, Volume};
use model::doctor::Problem;
use model::volume::backup::{BACKUP_LABEL, Policy, Retention};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The check of the doctor that these problems belong to.
const CHECK: &str = "volume backups";

pub(super) fn problem(problem: String, remedy: impl Into<String>) -> Problem {
    Problem::warning(CHECK, problem, remedy)
}

/// What the labels ask for one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Covered {
    pub(super) policy: Policy,
    /// The volumes of the same container, this one included. They are backed up from one snapshot.
    pub(super) group: BTreeSet<String>,
}

/// What this host has, and what its labels ask for.
#[derive(Clone, Debug, Default)]
pub(super) struct BackupPlan {
    /// The creation time of each volume whose files are in the data root. Volumes that a container's labels cover, but that
    /// the swarm has claimed, are left out.
    pub(super) volumes: BTreeMap<String, u64>,
    pub(super) covered: BTreeMap<String, Covered>,
    /// The labels that do not have the effect that they ask for.
    pub(super) problems: Vec<Problem>,
    pub(super) in_swarm: bool,
    claimed: BTreeSet<String>,
}

impl BackupPlan {
    pub(super) fn new(
        mut containers: Vec<Arc<ContainerRecord>>,
        volumes: Vec<Volume>,
        in_swarm: bool,
        is_claimed: &dyn Fn(&str) -> bool,
    ) -> BackupPlan {
        let on_disk = volumes.into_iter().filter(|it| it.options.is_empty());
        let mut plan = BackupPlan {
            volumes: on_disk.map(|it| (it.name, it.created_at)).collect(),
            in_swarm,
            ..BackupPlan::default()
        };
        containers.sort_by_key(|it| it.created_at);
        for container in containers.iter().filter(|it| !it.config.managed) {
            // Only the container's own labels count, because the author of its image must not choose when backups are deleted.
            match model::VolumeLabels::of(&container.config.labels).backups {
                Ok(None) => {}
                Ok(Some(policy)) => plan.add(container, &policy, is_claimed),
                Err(why) => plan.ignore(container, &why, "create it again with valid labels"),
            }
        }
        plan.volumes.retain(|name, _| !plan.claimed.contains(name));
        plan
    }

    fn ignore(&mut self, container: &ContainerRecord, why: &str, remedy: &str) {
        let name = &container.config.name;
        let text = format!("the labels about backups of the container {name} are ignored ({why})");
        self.problems.push(problem(text, remedy));
    }

    fn add(
        &mut self,
        container: &ContainerRecord,
        policy: &Policy,
        is_claimed: &dyn Fn(&str) -> bool,
    ) {
        let writable = container.config.mounts.iter().filter(|it| !it.read_only);
        let named = writable.filter_map(|mount| match &mount.kind {
            MountKind::Volume(volume) if !volume.anonymous => Some(volume.name.clone()),
            _ => None,
        });
        let local = named.filter(|name| self.volumes.contains_key(name));
        let (claimed, group): (BTreeSet<_>, BTreeSet<_>) = local.partition(|it| is_claimed(it));
        for name in &claimed {
            self.claimed.insert(name.clone());
            let why = format!("the swarm has claimed its volume {name}");
            let remedy = format!("give the label {BACKUP_LABEL} to the service of that volume");
            self.ignore(container, &why, &remedy);
        }
        if group.is_empty() && claimed.is_empty() {
            let why = "it writes to no named volume in the data root";
            self.ignore(container, why, "mount one, or remove the labels");
        }
        for name in &group {
            let mut covered = Covered {
                policy: policy.clone(),
                group: group.clone(),
            };
            if let Some(older) = self.covered.get(name).filter(|it| it.policy != *policy) {
                // Two containers ask for different policies. The volume gets the shorter interval and keeps all its
                // backups, so that neither container loses a backup that it asks for.
                let intervals = [older.policy.every, policy.every];
                covered.policy.every = intervals.into_iter().flatten().min();
                covered.policy.is_auto |= older.policy.is_auto;
                covered.policy.retention = Retention::default();
                self.problems.push(problem(
                    format!("the containers of the volume {name} have different labels about backups, so none of its backups is removed"),
                    "give them the same labels, or label only one",
                ));
            }
            self.covered.insert(name.clone(), covered);
        }
    }
}
