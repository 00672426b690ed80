//! Whether a stack's gate may wait for a group's standbys in place of its writers. [`Store::open_exit`] judges the stack's
//! shape, and the primary what only it can know.

use super::groups::Group;
use super::{Coordinator, is_down};
use model::stack;
use model::{Node, TaskState};
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// Whether the managers could still unlist a standby on this node after its loss. Otherwise the gate would stay closed.
fn keeps_quorum(view: &Store, node: &Node) -> bool {
    let managers = || view.nodes().filter(|it| it.manager.is_some());
    node.manager.is_none() || {
        let left = managers().filter(|it| it.id != node.id && !is_down(view, &it.id));
        2 * left.count() > managers().count()
    }
}

/// Why the leader does not allow it.
pub(super) fn obstacle(view: &Store, group: &Group<'_>) -> Option<String> {
    let (policy, primary) = (group.state.policy, group.node());
    if !policy.each_write || policy.needs_standby {
        return Some("it has alone=wait".into());
    }
    let users = group.claims.iter().flat_map(|it| view.tasks_using(it));
    let stacks = BTreeSet::from_iter(users.map(|it| stack::of(&it.service_labels)));
    let name = match Vec::from_iter(stacks)[..] {
        [Some(name)] => name,
        [None] => return Some("its service belongs to no stack".into()),
        [] => return Some("no task uses it".into()),
        _ => return Some("it is not used by one stack alone".into()),
    };
    if let Some(why) = view.open_exit(name) {
        return Some(why);
    }
    let services = view.services_in(name).filter(|it| !it.spec.mode.is_job());
    let mut tasks = services.flat_map(|it| view.tasks_of_service(&it.id));
    let is_elsewhere = |task: &&std::sync::Arc<model::Task>| {
        task.status.state == TaskState::Running
            && task
                .placed_on()
                .is_some_and(|it| it != primary && !is_down(view, it))
    };
    if let Some(task) = tasks.find(is_elsewhere) {
        return Some(format!(
            "service {} runs on another host",
            task.service_name
        ));
    }
    let mut members = group.state.members.iter();
    let needed = members.find(|it| {
        view.node(&it.node)
            .is_some_and(|it| !keeps_quorum(view, it))
    })?;
    Some(format!(
        "without its standby {}, the managers would lose their quorum",
        needed.host
    ))
}

impl Coordinator {
    /// Why each write of the group waits for its standbys.
    pub(super) fn wait_reason(
        &self,
        view: &Store,
        group: &Group<'_>,
        now: Duration,
    ) -> Option<String> {
        let (state, notes) = (group.state, self.groups.get(&group.state.term));
        let reported = |volume: &String| match notes.and_then(|it| it.wait_reasons.get(volume)) {
            Some(reason) => Some(reason.clone()).filter(|it| !it.is_empty()),
            None => Some("its host has not reported a server".into()),
        };
        let is_alone = || !(state.members.iter()).any(|it| self.is_in_step(view, state, it, now));
        obstacle(view, group)
            .or_else(|| state.volumes.iter().find_map(reported))
            .or_else(|| is_alone().then(|| "no standby is in step".into()))
    }
}
