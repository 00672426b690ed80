//! What nodes are sent: secrets and configs before the tasks that use them, and nothing that no task uses.

use super::super::events::Id;
use super::super::world::World;
use super::CheckResult;
use model::assignment::{AssignmentChange, Assignments};
use model::{NodeId, SecretOrConfigId, secret_or_config};
use std::collections::BTreeSet;
use store::Store;

impl World {
    /// Checks the assignments that a leader sends to a node against the leader's current state.
    pub(crate) fn check_assignments(
        &mut self,
        manager: Id,
        node: &NodeId,
        session: usize,
        assignments: &Assignments,
    ) {
        let view = &self.managers[manager].store;
        let sent = &mut self.sessions[session].secrets_and_configs;
        if let Err(what) = follow(view, sent, node, assignments) {
            self.fail(|| format!("assignments of {node}: {what}"));
        }
    }
}

fn follow(
    view: &Store,
    sent: &mut BTreeSet<SecretOrConfigId>,
    node: &NodeId,
    assignments: &Assignments,
) -> CheckResult {
    if assignments.complete {
        sent.clear();
    }
    for change in &assignments.changes {
        match change {
            AssignmentChange::PutSecretOrConfig(secret_or_config) => {
                sent.insert(secret_or_config.id.clone());
            }
            AssignmentChange::RemoveSecretOrConfig(id) if !sent.remove(id) => {
                return Err(format!("{id} is taken back, which was never sent"));
            }
            AssignmentChange::Put(task) if view.task(&task.id).is_some_and(|t| t.may_run()) => {
                let used = secret_or_config::used_by(&task.spec.container);
                let is_missing = |id: &&SecretOrConfigId| {
                    view.secret_or_config(id).is_some() && !sent.contains(*id)
                };
                if let Some(missing) = used.iter().find(is_missing) {
                    return Err(format!("task {} comes before {missing}", task.id));
                }
                let service = view.service(&task.service);
                if service.is_some_and(|s| s.spec.registry_auth != task.registry_auth) {
                    return Err(format!("task {} has other credentials", task.id));
                }
            }
            _ => {}
        }
    }
    let needed = needed(view, node);
    if let Some(id) = sent.iter().find(|id| !needed.contains(*id)) {
        return Err(format!("it has {id}, which no task of it uses"));
    }
    let is_missing =
        |id: &&SecretOrConfigId| view.secret_or_config(id).is_some() && !sent.contains(*id);
    match needed.iter().find(is_missing) {
        Some(id) => Err(format!("it lacks {id}, which one of its tasks uses")),
        None => Ok(()),
    }
}

/// The secrets and configs used by the tasks that may run on a node.
pub(super) fn needed(view: &Store, node: &NodeId) -> BTreeSet<SecretOrConfigId> {
    let tasks = view.tasks_on_node(node).filter(|t| t.holds_resources());
    tasks
        .flat_map(|t| secret_or_config::used_by(&t.spec.container))
        .collect()
}
