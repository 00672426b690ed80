//! Queries of the replicated state.

use model::control::{ControlError, Found, FoundNode, FoundTask, Query, Selector, TaskSelector};
use model::node::{Away, NodeState, NodeStatus};
use model::replicas::Replicas;
use model::secret_or_config::SecretOrConfigData;
use model::{
    Network, NetworkId, Node, NodeId, SecretOrConfig, SecretOrConfigId, SecretOrConfigKind,
    SecretOrConfigSpec, Service, ServiceId, Task, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{AddressOwner, FindError, Store};

/// Information about managers that only the leader has.
#[derive(Default)]
pub(crate) struct Managers {
    /// The leader's node ID.
    pub(crate) leader: Option<NodeId>,
    /// The Raft IDs of the managers that the leader can reach.
    pub(crate) reachable: Vec<u64>,
}

/// Answers a query from `view` as of `now`. Objects are shared, not copied. Does not compute plans.
pub(crate) fn answer(
    view: &Store,
    managers: &Managers,
    now: Timestamp,
    query: &Query,
) -> Result<Found, ControlError> {
    let mut found = Found::default();
    match query {
        Query::Cluster => found.cluster = view.cluster().cloned(),
        Query::Nodes(selector) => {
            let nodes = select_nodes(view, selector)?;
            let nodes = nodes.into_iter().map(|node| found_node(node, managers));
            found.nodes = nodes.collect();
        }
        Query::Services(selector) => found.services = select_services(view, selector)?,
        Query::Stack(name) => {
            found.stack = view.stack(name).cloned();
            found.services = view.services_in(name).cloned().collect();
        }
        Query::HeldBack => {
            let held_back = view.services().filter(|it| it.held_back().is_some());
            found.services = held_back.cloned().collect();
        }
        Query::Tasks(selector) => {
            let tasks = select_tasks(view, selector)?;
            let mut trials = BTreeMap::new();
            found.tasks = tasks
                .into_iter()
                .map(|task| found_task(view, task, now, &mut trials))
                .collect();
        }
        Query::Audit => found.audit = view.audit_records(),
        Query::SecretsAndConfigs(kind, selector) => {
            let secrets_and_configs = select_secrets_and_configs(view, *kind, selector)?;
            found.secrets_and_configs = secrets_and_configs
                .into_iter()
                .map(without_secret)
                .collect();
        }
        Query::Networks(selector) => found.networks = select_networks(view, selector)?,
        Query::Claims => {
            found.claims = view.claims().cloned().collect();
            found.backup_waits = leader::volumes::backups::waits(view, now);
            let ids: BTreeSet<&NodeId> = view.claims().map(|claim| &claim.node).collect();
            let has_any = |it: &&Arc<Node>| ids.contains(&it.id) || !it.copies.list.is_empty();
            let nodes = view.nodes().filter(has_any).cloned();
            found.nodes = nodes.map(|node| found_node(node, managers)).collect();
        }
        Query::Routes => found.routes = super::routes::list(view, now),
        Query::Relocations => found.relocations = view.relocations().cloned().collect(),
        Query::Plan(..)
        | Query::Usage
        | Query::Balance(_)
        | Query::TestReceiver(_)
        | Query::TestProvider(_)
        | Query::RebootRequests
        | Query::Reboots(_)
        | Query::WhatIf(_)
        | Query::WorseAfter(..)
        | Query::Diagnosis
        | Query::Problems(_)
        | Query::Images(_)
        | Query::Replicas(_) => {
            let text = "only the leader can answer this query";
            return Err(ControlError::FailedPrecondition(text.into()));
        }
    }
    Ok(found)
}

/// The counts of a service's tasks, if it exists.
pub(crate) fn replicas(view: &Store, id: &ServiceId) -> Option<Replicas> {
    let tasks: Vec<Arc<Task>> = view.tasks_of_service(id).cloned().collect();
    let state = |node: &NodeId| view.node(node).map(|node| node.status.state);
    Some(Replicas::of(view.service(id)?, &tasks, state))
}

fn found_node(node: Arc<Node>, managers: &Managers) -> FoundNode {
    let raft_id = node.manager.as_ref().map(|manager| manager.raft_id);
    FoundNode {
        leader: managers.leader.as_ref() == Some(&node.id),
        reachable: raft_id.is_some_and(|id| managers.reachable.contains(&id)),
        node,
    }
}

/// Adds the reason a task is waiting, or what happens to it while its node is away. These reasons are derived from the
/// state and not stored. `trials` remembers which services have an open trial.
fn found_task(
    view: &Store,
    task: Arc<Task>,
    now: Timestamp,
    trials: &mut BTreeMap<ServiceId, bool>,
) -> FoundTask {
    let service = view.service(&task.service);
    let node = task.node.as_ref().and_then(|id| view.node(id));
    let up_to_date = service.is_some_and(|service| {
        !orchestrator::dirty::is_dirty(service, &task, node.map(Arc::as_ref))
    });
    let is_on_trial = service.filter(|_| up_to_date).is_some_and(|service| {
        let is_open = || orchestrator::has_open_trial(now, view, service);
        let is_open = || *trials.entry(service.id.clone()).or_insert_with(is_open);
        orchestrator::is_too_young(now, service, &task, is_open)
    });
    let reason = orchestrator::waits_for(view, &task, now);
    let waits = Some(&task).filter(|task| task.status.error.is_empty());
    let waits = waits.and_then(|task| {
        let is_away = |it: &NodeStatus| it.away != Away::No && it.state != NodeState::Down;
        let away = node.filter(|n| is_away(&n.status) && !task.status.state.is_terminal());
        let away = away.map(|node| format!("on its node {}", node.status.message));
        away.or_else(|| orchestrator::stack_order_reason(view, task, now))
            .or_else(|| orchestrator::waiting_reason(task, now))
            .or_else(|| orchestrator::stop_delay_reason(service?, task, now))
    });
    let task = match orchestrator::silence_reason(view, &task, now).or(waits) {
        Some(text) => {
            let mut waiting = Task::clone(&task);
            waiting.status.error = text;
            Arc::new(waiting)
        }
        None => task,
    };
    FoundTask {
        task,
        up_to_date,
        is_on_trial,
        reason,
    }
}

/// Strips a secret's data, which the managers send only to the nodes that need it.
fn without_secret(secret_or_config: Arc<SecretOrConfig>) -> Arc<SecretOrConfig> {
    if secret_or_config.kind != SecretOrConfigKind::Secret {
        return secret_or_config;
    }
    let spec = SecretOrConfigSpec {
        data: SecretOrConfigData::default(),
        ..SecretOrConfigSpec::clone(&secret_or_config.spec)
    };
    Arc::new(SecretOrConfig {
        spec: Arc::new(spec),
        ..SecretOrConfig::clone(&secret_or_config)
    })
}

fn not_found(error: FindError) -> ControlError {
    match error {
        FindError::NotFound { .. } => ControlError::NotFound(error.to_string()),
        FindError::Ambiguous { .. } => ControlError::InvalidArgument(error.to_string()),
    }
}

fn select_nodes(view: &Store, selector: &Selector<NodeId>) -> Result<Vec<Arc<Node>>, ControlError> {
    match selector {
        Selector::All => Ok(view.nodes().cloned().collect()),
        Selector::Id(id) => Ok(view.node(id).cloned().into_iter().collect()),
        Selector::Reference(text) => {
            let node = view.find_node(text).map_err(not_found)?;
            Ok(vec![Arc::clone(node)])
        }
    }
}

fn select_services(
    view: &Store,
    selector: &Selector<ServiceId>,
) -> Result<Vec<Arc<Service>>, ControlError> {
    match selector {
        Selector::All => Ok(view.services().cloned().collect()),
        Selector::Id(id) => Ok(view.service(id).cloned().into_iter().collect()),
        Selector::Reference(text) => {
            let service = view.find_service(text).map_err(not_found)?;
            Ok(vec![Arc::clone(service)])
        }
    }
}

fn select_networks(
    view: &Store,
    selector: &Selector<NetworkId>,
) -> Result<Vec<Arc<Network>>, ControlError> {
    match selector {
        Selector::All => Ok(view.networks().cloned().collect()),
        Selector::Id(id) => Ok(view.network(id).cloned().into_iter().collect()),
        Selector::Reference(text) => {
            let network = view.find_network(text).map_err(not_found)?;
            Ok(vec![Arc::clone(network)])
        }
    }
}

fn select_secrets_and_configs(
    view: &Store,
    kind: SecretOrConfigKind,
    selector: &Selector<SecretOrConfigId>,
) -> Result<Vec<Arc<SecretOrConfig>>, ControlError> {
    match selector {
        Selector::All => Ok(view.secrets_and_configs(kind).cloned().collect()),
        Selector::Id(id) => {
            let secret_or_config = view.secret_or_config(id).filter(|p| p.kind == kind);
            Ok(secret_or_config.cloned().into_iter().collect())
        }
        Selector::Reference(text) => {
            let secret_or_config = view.find_secret_or_config(kind, text).map_err(not_found)?;
            Ok(vec![Arc::clone(secret_or_config)])
        }
    }
}

fn select_tasks(view: &Store, selector: &TaskSelector) -> Result<Vec<Arc<Task>>, ControlError> {
    let mut tasks: Vec<Arc<Task>> = match selector {
        TaskSelector::All => return Ok(view.tasks().cloned().collect()),
        TaskSelector::Id(id) => view.task(id).cloned().into_iter().collect(),
        TaskSelector::Reference(text) => {
            let task = view.find_task(text).map_err(not_found)?;
            vec![Arc::clone(task)]
        }
        TaskSelector::Services(ids) => {
            let tasks = ids.iter().flat_map(|id| view.tasks_of_service(id));
            tasks.cloned().collect()
        }
        TaskSelector::OnNetwork(id) => {
            let tasks = view.taken_on(id).filter_map(|(_, holder)| match holder {
                AddressOwner::Task(task) => view.task(task),
                _ => None,
            });
            tasks.cloned().collect()
        }
        TaskSelector::Labelled(name, value) => {
            let has_label = |task: &&Arc<Task>| task.service_labels.get(name) == Some(value);
            view.tasks().filter(has_label).cloned().collect()
        }
        TaskSelector::Nodes(ids) => {
            let tasks = ids.iter().flat_map(|id| view.tasks_on_node(id));
            tasks.cloned().collect()
        }
    };
    tasks.sort_by(|a, b| a.id.cmp(&b.id));
    tasks.dedup_by(|a, b| a.id == b.id);
    Ok(tasks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Change, DesiredState, NewTask, Proposal, ServiceSpec, TaskState, TaskStatus};
    use std::time::Duration;

    fn apply(store: &mut Store, changes: Vec<Change>) {
        let proposal = Proposal {
            request: None,
            at: Timestamp(0),
            changes,
        };
        let applied = store.apply(store.index() + 1, &[proposal]);
        assert_eq!(applied.outcomes, [Ok(())]);
    }

    #[test]
    fn a_waiting_task_shows_a_reason_that_is_not_stored() {
        let mut store = Store::new();
        let spec = Arc::new(ServiceSpec {
            name: "web".into(),
            ..ServiceSpec::default()
        });
        let (id, service) = (model::TaskId::from("t"), ServiceId::from("s"));
        let create = Change::CreateService {
            id: service.clone(),
            spec,
        };
        apply(&mut store, vec![create]);
        let task = NewTask {
            id: id.clone(),
            service,
            spec_version: 1,
            slot: 1,
            node: None,
            desired: DesiredState::Ready,
            start_after: Some(Timestamp(0) + Duration::from_secs(40)),
            restarts: vec![Timestamp(0); 6],
        };
        let pending = TaskStatus::new(TaskState::Pending, Timestamp(0), "pending task scheduling");
        let status = Change::SetTaskStatus {
            id: id.clone(),
            status: pending,
        };
        apply(&mut store, vec![Change::CreateTask(task), status]);
        let managers = Managers {
            leader: None,
            reachable: vec![],
        };
        let query = Query::Tasks(TaskSelector::Id(id.clone()));
        let error = |seconds| {
            let now = Timestamp(0) + Duration::from_secs(seconds);
            let found = answer(&store, &managers, now, &query).unwrap();
            found.tasks[0].task.status.error.clone()
        };
        assert!(error(10).starts_with("restart in 30s"), "{}", error(10));
        let reason = |seconds| {
            let now = Timestamp(0) + Duration::from_secs(seconds);
            answer(&store, &managers, now, &query).unwrap().tasks[0].reason
        };
        assert_eq!(reason(10), Some(model::reason::Reason::RestartDelay));
        assert_eq!(reason(50), None);
        assert_eq!(error(50), "", "its time has come");
        assert_eq!(store.task(&id).unwrap().status.error, "");
    }
}
