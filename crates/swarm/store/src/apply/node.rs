//! Changes to nodes. A change with no effect emits no event.

use super::Run;
use crate::guard::{exists, version};
use model::{Change, Node, NodeDescription, NodeId, Refusal};

impl Run<'_> {
    pub(super) fn change_node(&mut self, change: &Change) -> Result<(), Refusal> {
        match change {
            Change::CreateNode(node) => {
                if self.tables.nodes.contains_key(&node.id) {
                    return Err(exists("node", node.id.as_str()));
                }
                let mut new = Node::clone(node);
                new.meta = self.new_meta();
                self.put(new);
                Ok(())
            }
            Change::UpdateNodeSpec {
                id,
                if_version,
                spec,
            } => {
                let mut new = Node::clone(&*self.tables.known_node(id)?);
                version(new.meta.version, *if_version)?;
                new.spec = spec.clone();
                self.write_spec(&mut new.meta);
                self.put(new);
                Ok(())
            }
            Change::SetNodeDescription { id, description } => self.write_node(id, |node| {
                node.description = Some(NodeDescription::clone(description));
            }),
            Change::SetNodeStatus { id, status } => {
                self.write_node(id, |node| node.status = status.clone())
            }
            Change::SetNodeRole { id, role } => self.write_node(id, |node| node.role = *role),
            Change::SetNodeCertificate { id, record } => {
                self.write_node(id, |node| node.certificate = Some(record.clone()))
            }
            Change::SetNodeManager { id, manager } => {
                self.write_node(id, |node| node.manager = manager.clone())
            }
            Change::SetNodeCopies { id, copies } => {
                let old = self.tables.known_node(id)?;
                let copies = self.tables.copies_after(&old, copies, self.format);
                self.write_node(id, |node| node.copies = copies)
            }
            Change::RemoveNode { id } => {
                let old = self.tables.known_node(id)?;
                self.tables.node_may_be_removed(&old)?;
                self.remove_standalone_containers_of(id);
                self.end_runs_on(id);
                self.remove::<Node>(id);
                Ok(())
            }
            _ => unreachable!("Run::one sends only changes of nodes"),
        }
    }

    pub(super) fn write_node(
        &mut self,
        id: &NodeId,
        write: impl FnOnce(&mut Node),
    ) -> Result<(), Refusal> {
        let old = self.tables.known_node(id)?;
        let mut new = Node::clone(&old);
        write(&mut new);
        if new != *old {
            self.put(new);
        }
        Ok(())
    }
}
