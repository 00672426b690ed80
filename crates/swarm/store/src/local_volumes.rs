//! The local volumes of tasks and slots.
//!
//! A service may have hundreds of templates in its volumes' names, and hundreds of slots. The leader reads those names in
//! every pass while it holds the state, so each list is expanded at its first use and then kept. Without templates in the
//! names, all tasks of a spec share one list.

use crate::Store;
use crate::tables::Tables;
use model::container::{Mount, MountKind};
use model::volume::claim::LocalVolume;
use model::{Service, ServiceId, Task, TaskId, TaskSpec};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// A task's expanded list is cached only if it has at most this many mounts for each template. The limit on templated
/// volumes times tasks then bounds the cache. Any other list costs little more to expand than to copy.
const MOUNTS_PER_TEMPLATE: usize = 8;
/// If the tasks of a spec share a list of more mounts than this, its claims are looked up once for all of them.
const LONG_LIST: usize = 16;
/// The most slots of one service that are examined although they have no task. A job may have a million.
pub const MAX_EMPTY_SLOTS: u64 = 1_000;

type Volumes = Arc<[LocalVolume]>;

/// The cache of expanded lists of volumes. Copies of the store share the lists.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expansions {
    tasks: BTreeMap<TaskId, Arc<OnceLock<Volumes>>>,
    /// The lists of each service's slots, indexed by the number of the slot.
    slots: BTreeMap<ServiceId, Arc<[OnceLock<Volumes>]>>,
    /// The specs of stored tasks that have mounts, by their [`address`].
    specs: BTreeMap<usize, OfSpec>,
    /// The names of the claimed volumes of each spec whose shared list is longer than [`LONG_LIST`], by its [`address`].
    claimed: BTreeMap<usize, OnceLock<Arc<[String]>>>,
}

#[derive(Clone, Debug)]
struct OfSpec {
    tasks: usize,
    /// See [`templated_volumes`].
    templated: usize,
    /// The list of all its tasks, if nothing is templated.
    shared: OnceLock<Volumes>,
}

/// The memory address of the task's spec, as a key. No other spec can have that address while the task is stored.
fn address(task: &Task) -> usize {
    Arc::as_ptr(&task.spec).addr()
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
        |mount: &&Mount| matches!(mount.kind, MountKind::Volume(_)) && mount.source.contains("{{");
    spec.container.mounts.iter().filter(is_templated).count()
}

fn is_kept(spec: &TaskSpec, templated: usize) -> bool {
    (1..=templated * MOUNTS_PER_TEMPLATE).contains(&spec.container.mounts.len())
}

/// Whether both tasks have the same inputs for templates. It compares pointers, so it may say no for equal tasks.
pub(crate) fn is_alike(a: &Task, b: &Task) -> bool {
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
            if let Some(of_spec) = self.specs.get_mut(&address(old)) {
                of_spec.tasks -= 1;
                if of_spec.tasks == 0 {
                    self.specs.remove(&address(old));
                    self.claimed.remove(&address(old));
                }
            }
        }
        let Some(new) = new.filter(|it| !it.spec.container.mounts.is_empty()) else {
            return;
        };
        let of_spec = self.specs.entry(address(new)).or_insert_with(|| OfSpec {
            tasks: 0,
            templated: templated_volumes(&new.spec),
            shared: OnceLock::new(),
        });
        of_spec.tasks += 1;
        if is_kept(&new.spec, of_spec.templated) {
            self.tasks.insert(new.id.clone(), Arc::default());
        } else if of_spec.templated == 0 && new.spec.container.mounts.len() > LONG_LIST {
            self.claimed.entry(address(new)).or_default();
        }
    }

    /// Clears the cached names of claimed volumes. Called when a claim is created or given up.
    pub(crate) fn forget_claims(&mut self) {
        self.claimed.values_mut().for_each(|it| drop(it.take()));
    }

    pub(crate) fn service_changed(&mut self, old: Option<&Service>, new: Option<&Service>) {
        let specs = |it: &Service| Vec::from_iter(it.specs_in_use().map(Arc::as_ptr));
        if old.map(specs) == new.map(specs) {
            return;
        }
        if let Some(old) = old {
            self.slots.remove(&old.id);
        }
        let keeps = |spec: &TaskSpec| is_kept(spec, templated_volumes(spec));
        if let Some(new) = new.filter(|it| it.specs_in_use().any(|spec| keeps(&spec.task))) {
            let completions = new.spec.completions().map_or(1, |(_, total)| total);
            let last = (new.spec.concurrent_tasks()).max(completions.min(MAX_EMPTY_SLOTS));
            let slots = 0..=last.min(model::validate::MAX_TASKS);
            let lists = slots.map(|_| OnceLock::new()).collect();
            self.slots.insert(new.id.clone(), lists);
        }
    }
}

impl Tables {
    /// The list that the task shares with all tasks of its spec. There is none if the spec has templates, or for a
    /// global task.
    fn shared_list(&self, task: &Task) -> Option<&OnceLock<Volumes>> {
        let of_spec = self.indexes.expansions.specs.get(&address(task))?;
        (of_spec.templated == 0 && task.slot > 0).then_some(&of_spec.shared)
    }

    pub(crate) fn has_plain_volumes(&self, task: &Task) -> bool {
        self.shared_list(task).is_some()
    }

    /// The names of the task's volumes that have claims; `None` if these are not cached for its spec.
    pub(crate) fn claimed_volumes(&self, task: &Task) -> Option<&[String]> {
        let claimed = self.indexes.expansions.claimed.get(&address(task));
        let names = claimed.filter(|_| task.slot > 0)?.get_or_init(|| {
            let volumes = self.local_volumes(task);
            let names = volumes.iter().map(|it| &it.name);
            let names = names.filter(|name| self.claims.contains_key(*name));
            names.cloned().collect()
        });
        Some(names)
    }

    fn kept_list(&self, task: &Task) -> Option<&OnceLock<Volumes>> {
        let list = self.indexes.expansions.tasks.get(&task.id)?;
        // A node may report a task with the ID of a stored one.
        is_alike(self.tasks.get(&task.id)?, task).then_some(list)
    }

    pub(crate) fn local_volumes(&self, task: &Task) -> Volumes {
        let expand = || Volumes::from(task.local_volumes());
        let mounts = &task.spec.container.mounts;
        if mounts.is_empty() || task.slot == 0 {
            return Volumes::default();
        }
        self.count_steps(mounts.len());
        match self.shared_list(task).or_else(|| self.kept_list(task)) {
            Some(list) => list.get_or_init(expand).clone(),
            None => expand(),
        }
    }

    /// Whether the task mounts this local volume, and with `to_write`, may write to it.
    pub(crate) fn mounts(&self, task: &Task, volume: &str, to_write: bool) -> bool {
        if self.kept_list(task).is_none() {
            let is_it = |mount: &Mount| {
                mount.source == volume && mount.is_claimable() && !(to_write && mount.read_only)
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

    /// Whether both are known to have the same local volumes, without looking at them.
    pub fn share_volumes(&self, a: &Task, b: &Task) -> bool {
        Arc::ptr_eq(&a.spec, &b.spec) && [a, b].iter().all(|it| self.tables.has_plain_volumes(it))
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
        let volumes = match lists.and_then(|it| it.get(usize::try_from(slot).ok()?)) {
            Some(list) => list.get_or_init(expand).clone(),
            None => expand(),
        };
        self.count_steps(volumes.len());
        volumes
    }
}
