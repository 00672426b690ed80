//! What a step waits for. Each function says what is missing. Its text must not change during the wait, because each
//! new text is written to the log.

use super::Facts;
use model::reboot::HostStatus;
use model::replicas::Replicas;
use model::volume::standby::CopyStatus;
use model::{
    Availability, Claim, Intent, Node, NodeId, NodeState, Service, ServiceId, Task, TaskState,
};
use std::time::Duration;
use store::Store;

/// How much older than its interval a current copy may be, for the time that a round takes.
const ROUND_SLACK: Duration = Duration::from_secs(60);

/// Whether the swarm counts on the node. An operator can leave a broken worker out by draining it.
pub(super) fn is_in_service(node: &Node) -> bool {
    node.manager.is_some() || node.spec.availability != Availability::Drain
}

pub(super) fn absent(facts: &Facts, node: &Node) -> Option<String> {
    let name = node.hostname();
    if node.description.as_ref().is_some_and(|it| it.is_locked) {
        return Some(format!("manager {name} is locked"));
    }
    if node.status.state != NodeState::Ready {
        return Some(format!("{name} is not ready"));
    }
    let votes = facts
        .voters
        .contains(&(node.manager.as_ref()?.raft_id, true));
    (!votes || !facts.hosts.contains_key(&node.id))
        .then(|| format!("manager {name} is not reachable"))
}

/// What the step says of a host that does not answer after its order. A locked manager cannot answer.
pub(super) fn not_returned(view: &Store, node: &Node) -> String {
    match view.has_autolock() && node.manager.is_some() {
        true => "it has not returned, or is locked: run 'starling swarm unlock' on it".into(),
        false => "it has not returned".into(),
    }
}

/// Whether the host may yet reboot. A command may take effect after its run has given up on it.
pub(super) fn is_due(status: &HostStatus) -> bool {
    !status.obeyed.is_empty() && status.error.is_empty()
}

/// Why a host other than `node` counts as away, if one does. Only one host may be away at a time.
pub(super) fn absent_other(view: &Store, facts: &Facts, node: &NodeId) -> Option<String> {
    absent_other_with_remedy(view, facts, node).map(|(why, _)| why)
}

pub(super) fn absent_other_with_remedy(
    view: &Store,
    facts: &Facts,
    node: &NodeId,
) -> Option<(String, &'static str)> {
    let mut others = view
        .nodes()
        .filter(|other| other.id != *node && is_in_service(other));
    others.find_map(|other| match absent(facts, other) {
        Some(why) if view.has_autolock() && other.manager.is_some() => {
            Some((why, "bring it back and run 'starling swarm unlock' on it, or remove it"))
        }
        Some(why) => Some((why, "bring it back, or remove it")),
        None => facts.hosts.get(&other.id).is_some_and(is_due).then(|| {
            (
                format!("{} has yet to complete an earlier reboot", other.hostname()),
                "its reboot-command has not rebooted it, so reboot it yourself, or correct that command and restart its daemon",
            )
        }),
    })
}

pub(super) fn has_standby(claim: &Claim) -> bool {
    claim
        .standbys
        .as_ref()
        .is_some_and(|it| !it.members.is_empty())
}

/// Names an outdated standby or an operation in progress among the volumes of which `node` is the primary or a standby.
pub(super) fn outdated_standby(view: &Store, facts: &Facts, node: &NodeId) -> Option<String> {
    let mut claims = view
        .claims()
        .filter(|claim| claim.node == *node || claim.standby_on(node).is_some());
    claims.find_map(|claim| {
        claim
            .objection(Intent::Change)
            .or_else(|| outdated_copy(facts, claim))
    })
}

fn outdated_copy(facts: &Facts, claim: &Claim) -> Option<String> {
    let volume = &claim.volume;
    let status = facts
        .standbys
        .iter()
        .find(|status| status.volumes.contains(volume));
    let state = claim.standbys.as_ref()?;
    state.members.iter().find_map(|member| {
        let copy =
            status.and_then(|status| status.copies.iter().find(|copy| copy.member == *member));
        let is_young = |age: std::time::Duration| match state.policy.is_sync {
            true => age.is_zero(),
            false => age <= state.policy.every + ROUND_SLACK,
        };
        let is_current = |copy: &CopyStatus| {
            copy.is_reachable && !copy.is_overdue && copy.age.is_some_and(is_young)
        };
        let host = &member.host;
        (!copy.is_some_and(is_current))
            .then(|| format!("{host} has no current copy of volume {volume}"))
    })
}

/// Names a volume that has just left `node`, and has no current standby again yet.
pub(super) fn missing_standby(view: &Store, facts: &Facts, node: &NodeId) -> Option<String> {
    let mut left = view
        .claims()
        .filter(|claim| claim.retired.last().is_some_and(|copy| copy.node == *node));
    left.find_map(|claim| {
        let (volume, state) = (&claim.volume, claim.standbys.as_ref()?);
        let has_no_node = (facts.standbys.iter())
            .any(|status| status.volumes.contains(volume) && !status.shortage.is_empty());
        match state.members.len() < state.policy.copies as usize && !has_no_node {
            true => Some(format!("volume {volume} has no new standby yet")),
            false => outdated_copy(facts, claim),
        }
    })
}

/// The tasks that have or may get a process on `node`.
pub(super) fn tasks_on<'a>(view: &'a Store, node: &'a NodeId) -> impl Iterator<Item = &'a Task> {
    view.tasks_on_node(node)
        .map(AsRef::as_ref)
        .filter(|task| task.holds_resources())
}

/// The services with active tasks on `node`, each once. Disposable ones are left out, because no reboot waits for them.
pub(super) fn services_on<'a>(
    view: &'a Store,
    node: &'a NodeId,
) -> impl Iterator<Item = &'a Service> {
    let services = view.services().map(AsRef::as_ref);
    services.filter(move |service| {
        view.active_on(&service.id, node) > 0 && !view.is_disposable(&service.id)
    })
}

/// Names a job, an update or a restore that must end before `node` is drained. A drain would restart a job from the
/// beginning, and mix its own replacements of tasks with those of an update.
pub(super) fn unfinished_work(view: &Store, node: &NodeId) -> Option<String> {
    if crate::recovery::wait_until(view).is_some() {
        return Some("the restored swarm waits for its nodes".into());
    }
    services_on(view, node).find_map(|service| {
        let (name, update) = (&service.spec.name, service.update_status.as_ref());
        if service.spec.mode.is_job() {
            return Some(format!("job {name} is running"));
        }
        update
            .is_some_and(|it| it.state.is_under_way())
            .then(|| format!("service {name} is being updated"))
    })
}

pub(super) fn runs_elsewhere(view: &Store, service: &ServiceId, node: &NodeId) -> bool {
    view.tasks_of_service(service)
        .any(|task| serves(task) && task.node.as_ref() != Some(node))
}

fn serves(task: &Task) -> bool {
    task.is_wanted() && task.status.state == TaskState::Running && task.status.error.is_empty()
}

pub(super) fn is_healthy(view: &Store, service: &Service) -> bool {
    let tasks = Vec::from_iter(view.tasks_of_service(&service.id).cloned());
    let count = Replicas::of(service, &tasks, |id| {
        view.node(id).map(|node| node.status.state)
    });
    // Finished slots count as healthy, except in a global service, whose desired number already leaves them out.
    let finished = match service.spec.mode.is_global() {
        true => 0,
        false => service.finished_slots(&tasks).len() as u64,
    };
    count.healthy + finished >= count.desired
}

/// Names one of `services` that is not healthy again after `node` has returned.
pub(super) fn unhealthy_service(
    view: &Store,
    services: &[ServiceId],
    node: &Node,
) -> Option<String> {
    // The desired number of a global service includes only the tasks that exist, so its task on this node is checked
    // separately.
    let lacks_task = |service: &Service| {
        service.spec.mode.is_global()
            && service.spec.stopped.is_none()
            && node.spec.availability == Availability::Active
            && view.active_on(&service.id, &node.id) == 0
            && {
                let slot = model::SlotKey::Node(node.id.clone());
                service
                    .finished_slots(view.tasks_in_slot(&service.id, &slot))
                    .is_empty()
            }
    };
    let mut services = services.iter().filter_map(|id| view.service(id));
    let service = services.find(|service| !is_healthy(view, service) || lacks_task(service))?;
    Some(format!("service {} is not healthy yet", service.spec.name))
}
