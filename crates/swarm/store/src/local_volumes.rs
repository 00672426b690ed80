//! The local volumes of tasks and slots.
//!
//! A service may have hundreds of templates in its volumes' names, and hundreds of slots. The leader reads those names in
//! every pass while it holds the state, so each list is expanded at its first use and then kept.

use crate::Store;
use crate::tables::Tables;
use model::container::{Mount, MountKind};
use model::volume::claim::LocalVolume;
use model::{Service, ServiceId, Task, TaskId, TaskSpec};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// A list is kept if it has at most this many mounts for each template. The limit of templated volumes times tasks then
/// bounds the memory, and any other list costs little more to expand than to copy.
const MOUNTS_PER_TEMPLATE: usize = 8;
/// The slots of one service that are examined although they have no task. A job may have a million.
pub const MAX_EMPTY_SLOTS: u64 = 1_000;

type Volumes = Arc<[LocalVolume]>;

/// The lists that are kept. Copies of the store share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expansions {
    tasks: BTreeMap<TaskId, Arc<OnceLock<Volumes>>>,
    /// By the number of the slot.
    slots: BTreeMap<ServiceId, Arc<[OnceLock<Volumes>]>>,
}

/// The state does not depend on which lists have been used.
impl PartialEq for Expansions {
    fn eq(&self, other: &Expansions) -> bool {
        self.tasks.keys().eq(other.tasks.keys()) && self.slots.keys().eq(other.slots.keys())
    }
}

/// The number of templates in the names of its volumes.
pub fn templated_volumes(spec: &TaskSpec) -> usize {
    let is_templated =
        |it: &&Mount| matches!(it.kind, MountKind::Volume(_)) && it.source.contains("{{");
    spec.container.mounts.iter().filter(is_templated).count()
}

fn is_kept(spec: &TaskSpec) -> bool {
    (1..=templated_volumes(spec) * MOUNTS_PER_TEMPLATE).contains(&spec.container.mounts.len())
}

/// Whether both have the same inputs for templates. It may miss that they do.
fn is_alike(a: &Task, b: &Task) -> bool {
    Arc::ptr_eq(&a.spec, &b.spec)
        && Arc::ptr_eq(&a.service_labels, &b.service_labels)
        && (&a.service, &a.service_name, a.slot) == (&b.service, &b.service_name, b.slot)
}

impl Expansions {
    pub(crate) fn task_changed(&mut self, old: Option<&Arc<Task>>, new: Option<&Arc<Task>>) {
        if old.zip(new).is_some_and(|(old, new)| is_alike(old, new)) {
            return;
        }
        if let Some(old) = old {
            self.tasks.remove(&old.id);
        }
        if let Some(new) = new.filter(|it| is_kept(&it.spec)) {
            self.tasks.insert(new.id.clone(), Arc::default());
        }
    }

    pub(crate) fn service_changed(&mut self, old: Option<&Service>, new: Option<&Service>) {
        let specs = |it: &Service| Vec::from_iter(it.specs_in_use().map(Arc::as_ptr));
        if old.map(specs) == new.map(specs) {
            return;
        }
        if let Some(old) = old {
            self.slots.remove(&old.id);
        }
        if let Some(new) = new.filter(|it| it.specs_in_use().any(|spec| is_kept(&spec.task))) {
            let completions = new.spec.completions().map_or(1, |(_, total)| total);
            let last = (new.spec.concurrent_tasks()).max(completions.min(MAX_EMPTY_SLOTS));
            let slots = 0..=last.min(model::validate::MAX_TASKS);
            let lists = slots.map(|_| OnceLock::new()).collect();
            self.slots.insert(new.id.clone(), lists);
        }
    }
}

impl Tables {
    fn kept_list(&self, task: &Task) -> Option<&OnceLock<Volumes>> {
        let list = self.indexes.expansions.tasks.get(&task.id)?;
        // A node may report a task with the ID of a stored one.
        is_alike(self.tasks.get(&task.id)?, task).then_some(list)
    }

    pub(crate) fn local_volumes(&self, task: &Task) -> Volumes {
        let expand = || Volumes::from(task.local_volumes());
        match self.kept_list(task) {
            Some(list) => list.get_or_init(expand).clone(),
            None if task.spec.container.mounts.is_empty() => Volumes::default(),
            None => expand(),
        }
    }

    /// Whether the task mounts this local volume, and with `to_write`, may write to it.
    pub(crate) fn mounts(&self, task: &Task, volume: &str, to_write: bool) -> bool {
        if self.kept_list(task).is_none() {
            let is_it = |it: &Mount| {
                it.source == volume && it.is_claimable() && !(to_write && it.read_only)
            };
            let is_plain = task.slot > 0 && !volume.contains("{{");
            if is_plain && task.spec.container.mounts.iter().any(is_it) {
                return true;
            }
            if templated_volumes(&task.spec) == 0 {
                return false;
            }
        }
        let volumes = self.local_volumes(task);
        (volumes.iter()).any(|it| it.name == volume && (it.writable || !to_write))
    }
}

impl Store {
    /// [`Task::local_volumes`], without expanding them again.
    pub fn local_volumes(&self, task: &Task) -> Arc<[LocalVolume]> {
        self.tables.local_volumes(task)
    }

    /// Whether this is one of the task's local volumes.
    pub fn mounts(&self, task: &Task, volume: &str) -> bool {
        self.tables.mounts(task, volume, false)
    }

    /// The local volumes of a slot of a stored service, for each of its specs in use.
    pub fn volumes_of_slot(&self, id: &ServiceId, slot: u64) -> Arc<[LocalVolume]> {
        let expand = || {
            let specs = self
                .service(id)
                .into_iter()
                .flat_map(|it| it.specs_in_use());
            Volumes::from_iter(specs.flat_map(|spec| spec.volumes_of_slot(id, slot)))
        };
        let lists = self.tables.indexes.expansions.slots.get(id);
        match lists.and_then(|it| it.get(usize::try_from(slot).ok()?)) {
            Some(list) => list.get_or_init(expand).clone(),
            None => expand(),
        }
    }
}
