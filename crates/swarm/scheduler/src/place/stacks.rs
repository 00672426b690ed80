//! The tasks that go to their stack's [one host](OneHost).

use super::Placer;
use crate::OneHost;
use crate::one_host::{Penalties, cannot_start};
use model::task::{Resources, is_host_network};
use model::volume::claim::LocalVolume;
use model::{Node, Task, stack};

/// A node that a task might get.
pub(super) struct Candidate<'n> {
    pub(super) node: &'n Node,
    /// Without the task's predecessor.
    pub(super) reserved: Resources,
    /// Whether the service keeps failing there.
    pub(super) is_failing: bool,
    /// Whether the task would start beside the one that it replaces.
    pub(super) overlaps: bool,
}

impl<'a> Placer<'a> {
    /// The stack whose host the task goes to. That includes a job or a replica that has one of the stack's volumes,
    /// because it may be the first to claim that.
    pub(super) fn stack_of(&mut self, task: &Task, volumes: &[LocalVolume]) -> Option<&'a str> {
        let view = self.view;
        view.stacks_on_one_host().next()?;
        let service = view.service(&task.service)?;
        let name = stack::of(&service.spec.labels)?;
        let is_member = view.sharing_host(service).is_some();
        if task.node.is_some() || !is_member && volumes.is_empty() {
            return None;
        }
        let stack = (self.stacks.entry(name)).or_insert_with(|| OneHost::of(view, name));
        (is_member || volumes.iter().any(|it| stack.has_volume(&it.name))).then_some(name)
    }

    /// Records where a task of the stack was placed, after its claims were made.
    pub(super) fn note_in_stack(
        &mut self,
        name: &str,
        (task, volumes): (&Task, &[LocalVolume]),
        node: &Node,
    ) {
        if let Some(stack) = self.stacks.get_mut(name) {
            let mut own = volumes.iter().filter(|it| stack.has_volume(&it.name));
            let claim = own.find_map(|it| self.claimed.get(&it.name)).cloned();
            stack.note(&task.service, &node.id, claim);
        }
    }

    /// The penalties of a node for a task of the stack, or why the task must not have it.
    pub(super) fn penalties_in_stack(
        &self,
        stack: &OneHost<'_>,
        task: &Task,
        it: &Candidate<'_>,
    ) -> Result<Penalties, String> {
        let (node, asked) = (it.node, task.spec.reservations());
        if let Some(why) = stack.objection(node, it.reserved, asked) {
            return Err(why);
        }
        // On the host's network, both tasks would need the same port.
        let collides =
            it.overlaps && (task.spec.networks.iter()).any(|it| is_host_network(&it.target));
        let fails =
            it.is_failing && cannot_start(self.view, &task.service, task.spec_version, &node.id);
        Ok(stack.penalties(node, (it.reserved, asked), !(collides || fails)))
    }
}
