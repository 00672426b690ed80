//! What the reboot of a host would move, what it would pause, and what rules it out.

use super::Facts;
use super::health::{self, has_standby};
use super::steps::{begin_move, set_availability};
use model::container::MountKind;
use model::feature::Outdated;
use model::reboot::{Forecast, Selection};
use model::service::UpdateState;
use model::{Availability, Feature, IdSource, Intent, Node, NodeState, Service, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The tasks that the drains of one dry run may copy, which takes some seconds. Later hosts are checked at their turns.
const MAX_SIMULATED_TASKS: usize = 100_000;

/// Primaries come after their standbys, so that a volume moves only once. The leader is the last among its equals.
pub(super) fn in_order<'a>(
    view: &Store,
    facts: &Facts,
    nodes: impl Iterator<Item = &'a Node>,
) -> Vec<&'a Node> {
    let primaries = BTreeSet::from_iter(
        view.claims()
            .filter(|claim| has_standby(claim))
            .map(|claim| &claim.node),
    );
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_by_key(|node| {
        (
            primaries.contains(&node.id),
            node.id == facts.own,
            node.manager.is_some(),
            node.hostname(),
        )
    });
    nodes
}

/// A dry run, for which all hosts were asked. It takes each host as if it were the first.
pub fn forecasts(
    view: &Store,
    facts: &Facts,
    selection: &Selection,
    ids: &mut dyn IdSource,
) -> Vec<Forecast> {
    let is_selected = |node: &&Node| {
        let is_named = match selection.nodes.is_empty() {
            true => health::is_in_service(node) || node.status.state == NodeState::Ready,
            false => selection.nodes.contains(&node.id),
        };
        is_named
            && (!selection.if_needed || facts.hosts.get(&node.id).is_none_or(|it| it.is_needed))
    };
    let nodes = in_order(
        view,
        facts,
        view.nodes().map(AsRef::as_ref).filter(is_selected),
    );
    let simulated = MAX_SIMULATED_TASKS / (view.tasks().len() + view.nodes().len()).max(1);
    // One search instead of one for each host.
    let is_any_absent = health::absent_other(view, facts, &"".into()).is_some();
    let forecast = |(position, node): (usize, &Node)| {
        let mut forecast = of_node(view, facts, node, position < simulated, ids);
        let absent = is_any_absent
            .then(|| health::absent_other(view, facts, &node.id))
            .flatten();
        forecast.obstacles.extend(absent.map(|why| {
            format!("{why}, and only one host may be away: bring it back, or remove it")
        }));
        forecast
    };
    nodes.into_iter().enumerate().map(forecast).collect()
}

pub(super) fn of_node(
    view: &Store,
    facts: &Facts,
    node: &Node,
    simulates: bool,
    ids: &mut dyn IdSource,
) -> Forecast {
    let mut forecast = Forecast {
        host: super::host(node),
        actions: Vec::new(),
        pauses: Vec::new(),
        obstacles: Vec::from_iter(refusal(facts, node)),
    };
    if node.spec.availability == Availability::Pause
        && health::tasks_on(view, &node.id).next().is_some()
    {
        forecast
            .obstacles
            .push("it is paused, so its tasks could not return: activate or drain it".into());
    }
    add_manager(&mut forecast, view, facts, node);
    add_volumes(&mut forecast, view, facts, node, ids);
    for address in view
        .cluster()
        .iter()
        .flat_map(|cluster| &cluster.routing.addresses)
    {
        let ip = address.spec.address.addr();
        if address.holder.as_ref() != Some(&node.id) {
            continue;
        }
        match super::steps::can_leave(view, address, &node.id) {
            true => forecast.actions.push(format!("address {ip} moves")),
            false => forecast
                .pauses
                .push(format!("no other node can hold address {ip}")),
        }
    }
    let drain = vec![set_availability(node, Availability::Drain, None)];
    match simulates
        .then(|| crate::plan::outcome(view, facts.now, &facts.limits, drain))
        .flatten()
    {
        Some(drained) => {
            for service in
                health::services_on(view, &node.id).filter(|service| !service.spec.mode.is_job())
            {
                add_service(&mut forecast, view, &drained, node, service);
            }
        }
        None if simulates => forecast
            .obstacles
            .push("its drain cannot be predicted: wait for the updates in progress".into()),
        None => forecast
            .actions
            .push("its services are checked at its turn".into()),
    }
    forecast
}

/// Why the host would not obey.
pub(super) fn refusal(facts: &Facts, node: &Node) -> Option<String> {
    if !node.has(Feature::Reboots) {
        return Some(Outdated::Node(node.hostname()).refusal(Feature::Reboots.name()));
    }
    let why = match facts.hosts.get(&node.id) {
        None => "it does not answer: see 'starling node ls'",
        Some(status) if !status.is_allowed => {
            "its daemon has no reboot-command: set one in /etc/starling/daemon.json, and reload the daemon"
        }
        Some(status) if status.boot_id.is_empty() => {
            "it cannot read /proc/sys/kernel/random/boot_id, so its reboot could not be confirmed"
        }
        Some(_) => return None,
    };
    Some(why.into())
}

fn add_manager(forecast: &mut Forecast, view: &Store, facts: &Facts, node: &Node) {
    if node.manager.is_none() {
        return;
    }
    if !super::steps::can_spare_a_manager(facts) {
        forecast.pauses.push(
            "the swarm has no quorum without it, because it has fewer than three managers".into(),
        );
    } else if node.id == facts.own {
        forecast
            .actions
            .push("another manager becomes the leader".into());
    }
    let has_autolock = view
        .cluster()
        .is_some_and(|cluster| cluster.spec.unlock_key.is_some());
    if has_autolock
        && facts
            .hosts
            .get(&node.id)
            .is_some_and(|status| !status.unlocks_itself)
    {
        forecast.pauses.push("autolock keeps it locked until you unlock it, because it has no unlock-key-file or unlock-key-command".into());
    }
}

fn add_volumes(
    forecast: &mut Forecast,
    view: &Store,
    facts: &Facts,
    node: &Node,
    ids: &mut dyn IdSource,
) {
    let claims = || view.claims().filter(|claim| claim.node == node.id);
    let protected = Vec::from_iter(
        claims()
            .map(AsRef::as_ref)
            .filter(|claim| has_standby(claim)),
    );
    let moved = scheduler::tied_volumes(view, &protected);
    // The volumes of a group move together, and planning a move examines all slots.
    let mut targets = BTreeMap::new();
    for claim in protected {
        let volume = &claim.volume;
        let group = claim.standbys.as_ref().map(|it| &it.members[0].id);
        let planned = || begin_move(view, facts, claim, ids).map(|(host, _)| host);
        let is_first = !targets.contains_key(&group);
        match targets.entry(group).or_insert_with(planned) {
            Ok(host) => forecast
                .actions
                .push(format!("volume {volume} moves to {host}")),
            // The run waits for the end of that operation.
            Err(_) if !is_first || !claim.allows(Intent::Change) => {}
            Err(why) => forecast.obstacles.push(why.clone()),
        }
    }
    for claim in view
        .claims()
        .filter(|claim| claim.node == node.id || claim.standby_on(&node.id).is_some())
    {
        let waits = claim.standbys.as_ref().is_some_and(|it| {
            it.policy.needs_standby && (it.policy.copies == 1 || it.members.len() == 1)
        });
        if waits && view.tasks_using(claim).any(|task| task.is_wanted()) {
            forecast.pauses.push(format!(
                "writes to volume {} wait for it, because of alone=wait with one standby",
                claim.volume
            ));
        }
    }
    for claim in claims().filter(|claim| !moved.contains(&claim.volume)) {
        if let Some(task) = view.tasks_using(claim).find(|task| task.is_wanted()) {
            forecast.pauses.push(format!(
                "service {} stops, because volume {} has no standby",
                task.service_name, claim.volume
            ));
        }
    }
}

fn add_service(
    forecast: &mut Forecast,
    view: &Store,
    drained: &Store,
    node: &Node,
    service: &Service,
) {
    let name = &service.spec.name;
    let update = service.update_status.as_ref().map(|status| status.state);
    let is_paused = matches!(
        update,
        Some(UpdateState::Paused | UpdateState::RollbackPaused)
    );
    if view.is_frozen(&service.id) || service.held_back().is_some() || is_paused {
        let why = format!(
            "the tasks of service {name} cannot be replaced as they are: see 'starling swarm doctor', and update the service or roll it back"
        );
        return forecast.obstacles.push(why);
    }
    let mut tasks = health::tasks_on(view, &node.id)
        .filter(|task| task.service == service.id && task.is_wanted());
    // Tasks with a claim follow their volumes.
    let Some(task) = tasks.find(|task| {
        task.status.state == TaskState::Running && view.claims_held_by(task).is_empty()
    }) else {
        return;
    };
    let successors = drained.tasks_in_slot(&service.id, &task.slot_key());
    let moves = successors
        .iter()
        .any(|next| next.is_wanted() && next.holds_resources());
    let is_alone = !health::runs_elsewhere(view, &service.id, &node.id);
    let exclusive =
        Vec::from_iter(orchestrator::exclusive_mounts(&service.spec).filter(|_| moves && is_alone));
    if let Some(bind) = exclusive
        .iter()
        .find(|mount| matches!(mount.kind, MountKind::Bind(_)))
    {
        let why = format!(
            "service {name} would leave its files in {} behind: constrain it to this host, or give it --update-order start-first if it may run anywhere",
            bind.source
        );
        forecast.obstacles.push(why);
    } else if moves && !view.claims_are_on() && !task.local_volumes().is_empty() {
        let why = format!(
            "service {name} would start elsewhere with an empty volume: run 'starling swarm update --volume-claims'"
        );
        forecast.obstacles.push(why);
    } else if !exclusive.is_empty() {
        forecast.actions.push(format!(
            "service {name} stops, and then starts on another node"
        ));
    } else if moves {
        forecast
            .actions
            .push(format!("service {name} moves its tasks"));
    } else if health::runs_elsewhere(drained, &service.id, &node.id) {
        forecast
            .actions
            .push(format!("service {name} runs with fewer tasks"));
    } else {
        forecast.pauses.push(nowhere_else(name));
    }
}

pub(super) fn nowhere_else(service: &str) -> String {
    format!("service {service} stops, because no other node runs it")
}
