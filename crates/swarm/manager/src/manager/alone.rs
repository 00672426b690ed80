//! The first steps of a manager that continues without the other managers.

use super::{End, Manager};
use model::control::ControlError;
use model::{Change, Node, NodeId, NodeSpec, Role};
use std::time::Duration;
use store::Store;

/// The time that a single-member group has to elect itself. It reads its log first.
const ELECTION_WAIT: Duration = Duration::from_secs(60);
/// The delay before retrying a proposal that came too early.
const PROPOSE_RETRY_DELAY: Duration = Duration::from_millis(50);

impl Manager {
    /// Waits to become the leader as the only manager, and demotes all other managers.
    pub async fn lead_alone(&self) -> Result<(), ControlError> {
        let led = async {
            let mut leadership = self.leadership();
            // The sender lives as long as this manager.
            let _ = leadership
                .wait_for(|now| now.is_leader || now.halted.is_some())
                .await;
            loop {
                let changes = self.local(|view| sole_manager(view, &self.inner.node));
                if changes.is_empty() {
                    return;
                }
                match self.inner.here.driver.propose(changes).await {
                    Ok(()) => return,
                    Err(error) => tracing::debug!(%error, "the other managers are not workers yet"),
                }
                tokio::time::sleep(PROPOSE_RETRY_DELAY).await;
            }
        };
        tokio::select! {
            done = tokio::time::timeout(ELECTION_WAIT, led) => done.map_err(|_| {
                let text = format!("this manager did not become the leader within {} s", ELECTION_WAIT.as_secs());
                ControlError::Unavailable(text.into())
            }),
            end = self.halted() => {
                let (End::Removed(why) | End::Failed(why)) = end;
                Err(ControlError::Unavailable(why.into()))
            }
        }
    }
}

/// The changes that make `me` the only manager in the state.
fn sole_manager(view: &Store, me: &NodeId) -> Vec<Change> {
    let set_role = |node: &Node, role| Change::UpdateNodeSpec {
        id: node.id.clone(),
        if_version: node.meta.version,
        spec: NodeSpec {
            role,
            ..node.spec.clone()
        },
    };
    let mut changes = leader::volumes::standbys::empty_lists(view);
    for node in view.nodes() {
        if node.id == *me {
            // It may have been about to be demoted.
            if node.spec.role != Role::Manager {
                changes.push(set_role(node, Role::Manager));
            }
        } else if (node.spec.role, node.role) != (Role::Worker, Role::Worker) {
            let id = node.id.clone();
            changes.extend([
                set_role(node, Role::Worker),
                Change::SetNodeRole {
                    id: id.clone(),
                    role: Role::Worker,
                },
                Change::SetNodeManager { id, manager: None },
            ]);
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::node::{ManagerStatus, NodeStatus};
    use model::{Meta, Proposal, Timestamp};

    fn node(id: &str, desired: Role, role: Role) -> Node {
        Node {
            certificate: None,
            copies: Default::default(),
            id: id.into(),
            meta: Meta::default(),
            spec: NodeSpec {
                name: format!("name of {id}"),
                role: desired,
                ..NodeSpec::default()
            },
            role,
            description: None,
            status: NodeStatus::default(),
            manager: (role == Role::Manager).then(ManagerStatus::default),
        }
    }

    #[test]
    fn the_others_become_workers_and_nothing_else_changes() {
        use Role::{Manager, Worker};
        let nodes = [
            // It was about to be demoted when the majority was lost.
            node("me", Worker, Manager),
            node("lost", Manager, Manager),
            node("half", Worker, Manager),
            node("worker", Worker, Worker),
        ];
        let mut store = Store::new();
        let apply = |store: &mut Store, changes| {
            let proposal = Proposal {
                request: None,
                at: Timestamp(1),
                changes,
            };
            let applied = store.apply(store.index() + 1, &[proposal]);
            assert_eq!(applied.outcomes, [Ok(())]);
        };
        let create = |node: Node| Change::CreateNode(Box::new(node));
        apply(&mut store, nodes.clone().map(create).into());
        let me = NodeId::from("me");
        let changes = sole_manager(&store, &me);
        apply(&mut store, changes);
        for before in nodes {
            let now = store.node(&before.id).unwrap();
            let role = if before.id == me { Manager } else { Worker };
            assert_eq!((now.spec.role, now.role), (role, role), "{}", now.id);
            assert_eq!(now.manager.is_some(), before.id == me);
            assert_eq!(now.spec.name, before.spec.name);
        }
        assert_eq!(sole_manager(&store, &me), []);
    }
}
