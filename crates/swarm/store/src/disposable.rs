//! Reads of disposable stacks and their volumes; see [`model::stack::disposable`].

use crate::Store;
use model::{Claim, Node, NodeState, ServiceId, stack};

/// A volume that its node has reported with the stamp of a removed stack.
#[derive(Clone, Copy, Debug)]
pub struct DueVolume<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its node.
    pub node: &'a Node,
    /// The stamp.
    pub stamp: &'a str,
    /// The name of the stack.
    pub stack: &'a str,
    /// Its claim, if that names this node.
    pub claim: Option<&'a Claim>,
}

impl Store {
    /// The stamp of the service's stack, if that is disposable.
    pub fn stamp_of(&self, service: &ServiceId) -> Option<&String> {
        let stamps = &self.cluster()?.users.disposable;
        if stamps.is_empty() {
            return None;
        }
        stamps.get(stack::of(&self.service(service)?.spec.labels)?)
    }

    /// Whether the service belongs to a disposable stack.
    pub fn is_disposable(&self, service: &ServiceId) -> bool {
        self.stamp_of(service).is_some()
    }

    /// Whether the stack with this name is disposable.
    pub fn is_disposable_stack(&self, name: &str) -> bool {
        (self.cluster()).is_some_and(|it| it.users.disposable.contains_key(name))
    }

    /// Whether only a disposable stack has data in the volume. The data may be from before the stack became
    /// disposable, so this is not enough to delete the volume.
    pub fn has_disposable_data(&self, claim: &Claim) -> bool {
        let Some(users) = self.cluster().map(|it| &it.users) else {
            return false;
        };
        let stamps = self.tables.indexes.stamps.get(&claim.volume);
        if let Some(stamp) = stamps.and_then(|it| it.get(&claim.node))
            && (users.disposed.contains_key(stamp)
                || users.disposable.values().any(|it| it == stamp))
        {
            return true;
        }
        let service = self.service_by_name(&claim.service);
        let name = service.and_then(|it| stack::of(&it.spec.labels));
        name.is_some_and(|it| self.is_disposable_stack(it) && self.stack_owns(it, claim))
            && (self.tasks_using(claim)).all(|task| self.is_disposable(&task.service))
    }

    /// The volumes of removed stacks, without those whose copies are in doubt.
    pub fn due_volumes(&self) -> impl Iterator<Item = DueVolume<'_>> {
        let names = self.tables.indexes.stamps.keys();
        names.flat_map(|name| self.due_named(name))
    }

    fn due_named<'a>(&'a self, volume: &str) -> impl Iterator<Item = DueVolume<'a>> + use<'a> {
        let found = self.tables.indexes.stamps.get_key_value(volume);
        found.into_iter().flat_map(move |(name, stamps)| {
            stamps.iter().filter_map(move |(id, stamp)| {
                let stack = self.cluster()?.users.disposed.get(stamp)?;
                let claim = self.claim(name).map(AsRef::as_ref);
                let due = DueVolume {
                    name,
                    node: self.node(id)?,
                    stamp,
                    stack,
                    claim: claim.filter(|it: &&Claim| it.node == *id),
                };
                (!self.is_in_doubt(name)).then_some(due)
            })
        })
    }

    /// The volume of a removed stack that still has this name. A new task must wait for its deletion, or it would get
    /// the old data.
    pub fn awaited_deletion(&self, volume: &str) -> Option<DueVolume<'_>> {
        (self.due_named(volume))
            .find(|it| it.claim.is_some() || it.node.status.state != NodeState::Down)
    }
}
