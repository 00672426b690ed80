//! Records which nodes have a nearly full disk, and the routes that an older log format could not hold. A session has the node's last word, and the log follows it.

use super::{Leader, SessionId, Step};
use model::{Change, Feature, NodeDescription, NodeId};
use std::collections::BTreeSet;
use store::{Changed, Event, Store};

/// The description without what older managers would drop.
pub(super) fn recordable(view: &Store, mut description: NodeDescription) -> NodeDescription {
    if !view.has(Feature::HostRoutes) {
        description.routes.clear();
    }
    description
}

impl Leader {
    pub(super) fn disk_reported(
        &mut self,
        step: &mut Step<'_>,
        node: &NodeId,
        session: SessionId,
        is_nearly_full: bool,
    ) {
        self.heard(step, node, session);
        if let Some(current) = self.sessions.get_mut(node).filter(|it| it.id == session)
            && current.description.disk_nearly_full != is_nearly_full
        {
            current.description.disk_nearly_full = is_nearly_full;
            let changes = Vec::from_iter(self.unrecorded_disk(step.view, node));
            self.propose_status(step, changes);
        }
    }

    /// Catches up with reports that came while an earlier one was in flight, or before all managers were upgraded.
    pub(super) fn correct_disks(&mut self, step: &mut Step<'_>, events: &[Event]) {
        let touched = events.iter().filter_map(|event| match event {
            Event::Node(Changed { id, .. }) => Some(id),
            _ => None,
        });
        let mut nodes: BTreeSet<&NodeId> = touched.collect();
        if self.described_in != step.view.format() {
            self.described_in = step.view.format();
            nodes.extend(self.sessions.keys());
        }
        let unrecorded = |node| self.unrecorded_disk(step.view, node);
        let changes = nodes.into_iter().filter_map(unrecorded).collect();
        self.propose_status(step, changes);
    }

    fn unrecorded_disk(&self, view: &Store, node: &NodeId) -> Option<Change> {
        let said = &self.sessions.get(node)?.description;
        let known = view.node(node)?;
        let lacks_disk = known.disk_nearly_full() != said.disk_nearly_full;
        let lacks_routes = known.routes() != said.routes && view.has(Feature::HostRoutes);
        (lacks_disk || lacks_routes).then(|| Change::SetNodeDescription {
            id: node.clone(),
            description: Box::new(recordable(view, said.clone())),
        })
    }
}
