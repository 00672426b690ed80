//! Which tasks of a node use each local volume.
//!
//! The leader asks this for every claim, and a node may have thousands of claims and of tasks. So the first lookup
//! visits all tasks of the node, and the result is cached until a task with mounts comes or goes.

use crate::indexes::Indexes;
use crate::local_volumes::is_alike;
use crate::tables::Tables;
use model::{Claim, Task, TaskId};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// The cached users of one node's volumes. Copies of the store share the cache.
#[derive(Clone, Debug, Default)]
pub(crate) struct VolumeUsers(Arc<OnceLock<Groups>>);

/// The cache is not part of the state, so it makes no difference in comparisons.
impl PartialEq for VolumeUsers {
    fn eq(&self, _: &VolumeUsers) -> bool {
        true
    }
}

#[derive(Debug, Default)]
struct Groups {
    /// The tasks of a group have the same volumes.
    tasks: Vec<Vec<TaskId>>,
    /// The positions in `tasks`, by volume.
    of_volume: BTreeMap<String, Vec<usize>>,
}

fn may_use_volumes(task: &Task) -> bool {
    task.holds_resources() && !task.spec.container.mounts.is_empty()
}

impl Indexes {
    pub(crate) fn users_changed(&mut self, old: Option<&Arc<Task>>, new: Option<&Arc<Task>>) {
        let [old, new] = [old, new].map(|it| it.filter(|task| may_use_volumes(task)));
        if (old.zip(new)).is_some_and(|(old, new)| old.node == new.node && is_alike(old, new)) {
            return;
        }
        for task in old.into_iter().chain(new) {
            if let Some(on_node) = task.node.as_ref().and_then(|id| self.nodes.get_mut(id)) {
                on_node.users = VolumeUsers::default();
            }
        }
    }
}

impl Tables {
    /// The tasks on the claim's node that mount the volume and have not ended.
    pub(crate) fn tasks_using<'a>(&'a self, claim: &'a Claim) -> impl Iterator<Item = &'a Task> {
        let groups = self.indexes.nodes.get(&claim.node).map(|on_node| {
            let group = || self.group(on_node.tasks.values());
            on_node.users.0.get_or_init(group)
        });
        let ids = groups.into_iter().flat_map(move |groups| {
            let positions = groups.of_volume.get(&claim.volume).into_iter().flatten();
            positions.flat_map(move |at| &groups.tasks[*at])
        });
        ids.filter_map(move |id| {
            self.count_steps(1);
            self.tasks.get(id).map(AsRef::as_ref)
        })
    }

    fn group<'a>(&self, tasks: impl ExactSizeIterator<Item = &'a Arc<Task>>) -> Groups {
        self.count_steps(tasks.len());
        let (mut groups, mut of_template) = (Groups::default(), BTreeMap::new());
        for task in tasks.filter(|it| may_use_volumes(it)) {
            let next = groups.tasks.len();
            let at = match self.has_plain_volumes(task) {
                true => *of_template.entry(Arc::as_ptr(&task.spec)).or_insert(next),
                false => next,
            };
            if at == next {
                groups.tasks.push(Vec::new());
                for volume in self.local_volumes(task).iter() {
                    let positions = groups.of_volume.entry(volume.name.clone());
                    positions.or_default().push(at);
                }
            }
            groups.tasks[at].push(task.id.clone());
        }
        groups
    }
}
