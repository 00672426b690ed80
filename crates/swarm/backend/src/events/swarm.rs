//! Changes of the cluster as events, with Docker's attributes (`moby/daemon/events.go`).

use super::{TASK, event};
use api_types::StringMap;
use api_types::events::Event;
use api_types::starling::StarlingEvent;
use model::actor::STACK_LABEL;
use model::service::Service;
use model::stack::Stack;
use model::{
    DesiredState, Labels, Network, Node, NodeId, SecretOrConfig, SecretOrConfigKind, ServiceId,
    SlotKey, Task, TaskId, TaskState,
};
use std::sync::Arc;

fn indexed(
    kind: &str,
    action: &str,
    id: &str,
    attributes: StringMap,
    index: u64,
    at: i64,
) -> Event {
    let mut event = event(kind, action, id, attributes, "swarm", at);
    event.starling = Some(StarlingEvent { index });
    event
}

/// The attribute that names the stack of an object with these labels. Deployers see only the events of their stacks.
fn stack(labels: &Labels) -> Option<(String, String)> {
    model::stack::of(labels).map(|stack| (STACK_LABEL.into(), stack.into()))
}

fn action<T>(old: Option<&T>, new: Option<&T>) -> &'static str {
    match (old, new) {
        (None, _) => "create",
        (Some(_), None) => "remove",
        (Some(_), Some(_)) => "update",
    }
}

fn changed(attributes: &mut StringMap, name: &str, old: &str, new: &str) {
    if old != new {
        for (which, text) in [("old", old), ("new", new)] {
            if !text.is_empty() {
                attributes.insert(format!("{name}.{which}"), text.into());
            }
        }
    }
}

/// The event of a change of a service: with Docker's attributes for what changed.
///
/// `index` is that of the log entry, `now` is in Unix nanoseconds.
pub fn of_service(
    old: Option<&Service>,
    new: Option<&Service>,
    index: u64,
    now: i64,
) -> Option<Event> {
    let subject = new.or(old)?;
    let mut attributes = StringMap::from([("name".into(), subject.spec.name.clone())]);
    let mut at = now;
    if let (Some(old), Some(new)) = (old, new) {
        let replicas = |s: &Service| s.spec.replicas().to_string();
        changed(&mut attributes, "replicas", &replicas(old), &replicas(new));
        let image = |s: &Service| s.spec.task.container.image.clone();
        changed(&mut attributes, "image", &image(old), &image(new));
        let state = |s: &Service| s.update_status.as_ref().map_or("", |u| u.state.name());
        changed(&mut attributes, "updatestate", state(old), state(new));
        let canary = |s: &Service| s.canary_state().map_or("", |it| it.name());
        changed(&mut attributes, "canary", canary(old), canary(new));
        if old.meta.version == new.meta.version && attributes.len() == 1 {
            return None;
        }
    } else if let Some(new) = new {
        at = new.meta.created_at.0;
    }
    attributes.extend(stack(&subject.spec.labels));
    let id = subject.id.as_str();
    Some(indexed(
        "service",
        action(old, new),
        id,
        attributes,
        index,
        at,
    ))
}

/// The event of a change of a node, or `None` if nothing changed that clients can see.
pub fn of_node(old: Option<&Node>, new: Option<&Node>, index: u64, now: i64) -> Option<Event> {
    let subject = new.or(old)?;
    let hostname = subject
        .description
        .as_ref()
        .map_or(String::new(), |d| d.hostname.clone());
    let mut attributes = StringMap::from([("name".into(), hostname)]);
    if let (Some(old), Some(new)) = (old, new) {
        changed(
            &mut attributes,
            "availability",
            old.spec.availability.name(),
            new.spec.availability.name(),
        );
        changed(
            &mut attributes,
            "role",
            old.spec.role.name(),
            new.spec.role.name(),
        );
        changed(
            &mut attributes,
            "state",
            old.status.state.name(),
            new.status.state.name(),
        );
        if old.meta.version == new.meta.version && attributes.len() == 1 {
            return None;
        }
    }
    let id = subject.id.as_str();
    Some(indexed(
        "node",
        action(old, new),
        id,
        attributes,
        index,
        now,
    ))
}

/// The event of a manager gaining or losing leadership. The log does not record the leader, so it has no index.
pub fn of_leader(node: &Node, leads: bool, now: i64) -> Event {
    let hostname = node.description.as_ref().map(|d| d.hostname.clone());
    let mut attributes = StringMap::from([("name".into(), hostname.unwrap_or_default())]);
    let word = |leads: bool| if leads { "true" } else { "false" };
    changed(&mut attributes, "leader", word(!leads), word(leads));
    event("node", "update", node.id.as_str(), attributes, "swarm", now)
}

/// The event of a change of a secret or a config.
pub fn of_secret_or_config(
    old: Option<&SecretOrConfig>,
    new: Option<&SecretOrConfig>,
    index: u64,
    now: i64,
) -> Option<Event> {
    let subject = new.or(old)?;
    let kind = match subject.kind {
        SecretOrConfigKind::Secret => "secret",
        SecretOrConfigKind::Config => "config",
    };
    let mut attributes = StringMap::from([("name".into(), subject.spec.name.clone())]);
    attributes.extend(stack(&subject.spec.labels));
    let id = subject.id.as_str();
    Some(indexed(kind, action(old, new), id, attributes, index, now))
}

/// The event of a change of a cluster network. Changes to the hosts on the network are internal and produce none.
pub fn of_network(
    old: Option<&Network>,
    new: Option<&Network>,
    index: u64,
    now: i64,
) -> Option<Event> {
    if old.is_some() && new.is_some() {
        return None;
    }
    let subject = new.or(old)?;
    let mut attributes = StringMap::from([
        ("name".into(), subject.spec.name.clone()),
        ("type".into(), subject.spec.driver.name.clone()),
    ]);
    attributes.extend(stack(&subject.spec.labels));
    let id = subject.id.as_str();
    Some(indexed(
        "network",
        action(old, new),
        id,
        attributes,
        index,
        now,
    ))
}

/// The event for a stack's new revision or outcome, or for a new phase of its restore. A Starling extension.
pub fn of_stack(old: Option<&Stack>, new: Option<&Stack>, index: u64, now: i64) -> Option<Event> {
    let name = &new.or(old)?.name;
    let mut attributes = StringMap::from([
        ("name".into(), name.clone()),
        (STACK_LABEL.into(), name.clone()),
    ]);
    let [was, is] = [old, new].map(|it| it?.restore.as_deref());
    if let Some(restore) = is.filter(|it| was != Some(it)) {
        let is_news = was.is_none_or(|it| (it.number, it.phase) != (restore.number, restore.phase));
        let action = restore.at.map_or("undo", |_| "restore");
        attributes.insert("restore".into(), restore.number.to_string());
        attributes.insert("phase".into(), restore.phase.name().into());
        return is_news.then(|| indexed("stack", action, name, attributes, index, now));
    }
    let [had, has] = [old, new].map(|it| it.map_or(&[][..], |it| &it.variables));
    if had != has && old.map_or(0, Stack::number) == new.map_or(0, Stack::number) {
        return Some(indexed("stack", "variables", name, attributes, index, now));
    }
    // A stack that only its volumes keep counts as removed.
    let [old, new] = [old, new].map(|it| it.filter(|it| it.last().is_some()));
    let last = new.or(old)?.last()?;
    // Its settings follow its services, which have events of their own.
    if old
        .zip(new)
        .is_some_and(|(old, new)| old.settings != new.settings)
    {
        return None;
    }
    attributes.insert("revision".into(), last.number.to_string());
    attributes.insert("outcome".into(), last.outcome.name().into());
    let action = action(old, new);
    Some(indexed("stack", action, name, attributes, index, now))
}

/// The event of a volume's failover or move, a Starling extension.
pub fn of_relocation(moved: &model::volume::relocation::Relocation, index: u64) -> Event {
    let mut attributes = StringMap::from([
        ("from".into(), moved.from.clone()),
        ("to".into(), moved.to.clone()),
        ("cause".into(), moved.cause.name().into()),
        ("loss".into(), moved.loss()),
    ]);
    attributes.extend((!moved.stack.is_empty()).then(|| (STACK_LABEL.into(), moved.stack.clone())));
    let action = if moved.is_failover {
        "failover"
    } else {
        "move"
    };
    indexed(
        "volume",
        action,
        &moved.volume,
        attributes,
        index,
        moved.at.0,
    )
}

/// A change of a task that clients can see. Its event is a Starling extension, sent only to clients that request this type.
pub struct TaskChange {
    // Not the task itself, which would keep the specification of a removed service in memory.
    id: TaskId,
    service: ServiceId,
    service_name: Arc<str>,
    slot: SlotKey,
    node: Option<NodeId>,
    stack: Option<(String, String)>,
    error: String,
    /// The state and the desired state before the change, unless it creates the task.
    old: Option<(TaskState, DesiredState)>,
    /// The same after the change, unless it removes the task.
    new: Option<(TaskState, DesiredState)>,
    pub(super) index: u64,
    at: i64,
    user: Option<String>,
}

impl TaskChange {
    /// `None` if nothing changed that clients can see. `user` made the request that caused the change.
    pub fn new(
        old: Option<&Arc<Task>>,
        new: Option<&Arc<Task>>,
        (index, at): (u64, i64),
        user: Option<&str>,
    ) -> Option<TaskChange> {
        let states = |task: &Arc<Task>| (task.status.state, task.desired);
        // The reason why a task is pending changes without its state.
        if let Some((old, new)) = old.zip(new)
            && states(old) == states(new)
            && old.status.error == new.status.error
        {
            return None;
        }
        let task = new.or(old)?;
        Some(TaskChange {
            id: task.id.clone(),
            service: task.service.clone(),
            service_name: Arc::clone(&task.service_name),
            slot: task.slot_key(),
            node: task.node.clone(),
            stack: stack(&task.service_labels),
            error: task.status.error.clone(),
            old: old.map(states),
            new: new.map(states),
            index,
            at,
            user: user.map(Into::into),
        })
    }

    /// The event for clients.
    pub fn event(&self) -> Event {
        let name = format!("{}.{}.{}", self.service_name, self.slot, self.id);
        let mut attributes = StringMap::from([
            ("name".into(), name),
            ("service.id".into(), self.service.to_string()),
            ("service.name".into(), self.service_name.to_string()),
        ]);
        attributes.extend(self.stack.clone());
        attributes.extend(self.user.clone().map(|user| ("user".into(), user)));
        if let Some(node) = &self.node {
            attributes.insert("node.id".into(), node.to_string());
        }
        let names = |states: Option<(TaskState, DesiredState)>| {
            states.map_or(("", ""), |(state, desired)| (state.name(), desired.name()))
        };
        let (before, after) = (names(self.old), names(self.new));
        changed(&mut attributes, "state", before.0, after.0);
        changed(&mut attributes, "desiredstate", before.1, after.1);
        if !self.error.is_empty() {
            attributes.insert("error".into(), self.error.clone());
        }
        let action = action(self.old.as_ref(), self.new.as_ref());
        indexed(
            TASK,
            action,
            self.id.as_str(),
            attributes,
            self.index,
            self.at,
        )
    }
}
