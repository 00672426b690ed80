//! What the reboot of a host would move, what it would pause, and what rules it out.

use super::Facts;
use super::health::{self, has_standby};
use super::receivers::{IsLater, begin_move, better_standby, in_order, lack_of_memory, weight};
use super::services::{Departure, pauses_for_move};
use super::steps::set_availability;
use crate::volumes::standbys::unsuited;
use model::reboot::{Forecast, Selection};
use model::start::Verdict;
use model::{Availability, Claim, IdSource, Intent, Node, NodeId, NodeState};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The most tasks that the simulated drains of one dry run may copy, which takes some seconds. The hosts beyond that
/// are checked only when their turn comes.
const MAX_SIMULATED_TASKS: usize = 100_000;

/// A forecast, and what the caller needs besides.
pub(super) struct Prediction {
    pub(super) forecast: Forecast,
    /// The questions whether a task could start that hosts have not answered yet. A run waits for these answers.
    pub(super) doubts: Vec<String>,
    /// Each volume that moves, with its receiver.
    moves: Vec<(String, NodeId)>,
}

impl Prediction {
    pub(super) fn add_verdict(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Yes => {}
            Verdict::NotAsked(text) => self.forecast.actions.push(text),
            Verdict::Unknown(text) => self.doubts.push(text),
            Verdict::No(_, text) => self.forecast.obstacles.push(text),
        }
    }

    fn into_forecast(mut self) -> Forecast {
        self.forecast.obstacles.append(&mut self.doubts);
        self.forecast
    }
}

/// The forecasts of a dry run; `facts` must have the answers of all hosts. Each host is judged as if it were rebooted
/// first, except that the volumes which it would get from earlier hosts are counted.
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
    // Usually no host is absent, and this one search then saves a search for each host.
    let is_any_absent = health::absent_other(view, facts, &"".into()).is_some();
    let positions = BTreeMap::from_iter(nodes.iter().enumerate().map(|(at, node)| (&node.id, at)));
    let mut arrivals = BTreeMap::<NodeId, Vec<String>>::new();
    let forecast = |(position, node): (usize, &Node)| {
        let is_later = |id: &NodeId| positions.get(id).is_some_and(|at| *at > position);
        let mut prediction = predict(view, facts, node, position < simulated, &is_later, ids);
        for (volume, receiver) in std::mem::take(&mut prediction.moves) {
            arrivals.entry(receiver).or_default().push(volume);
        }
        let mut forecast = prediction.into_forecast();
        add_second_moves(
            &mut forecast,
            view,
            &arrivals.remove(&node.id).unwrap_or_default(),
        );
        let absent = is_any_absent
            .then(|| health::absent_other_with_remedy(view, facts, &node.id))
            .flatten();
        forecast.obstacles.extend(
            absent.map(|(why, remedy)| format!("{why}, and only one host may be away: {remedy}")),
        );
        forecast
    };
    nodes.iter().copied().enumerate().map(forecast).collect()
}

fn add_second_moves(forecast: &mut Forecast, view: &Store, volumes: &[String]) {
    forecast.actions.extend(
        volumes
            .iter()
            .map(|volume| format!("volume {volume} moves again")),
    );
    let tasks = volumes
        .iter()
        .filter_map(|it| view.claim(it))
        .flat_map(|it| view.tasks_using(it));
    let mut pauses = BTreeSet::from_iter(
        tasks
            .filter(|it| it.is_wanted())
            .map(|it| pauses_for_move(&it.service_name)),
    );
    pauses.retain(|text| !forecast.actions.contains(text));
    forecast.actions.extend(pauses);
}

pub(super) fn of_node(
    view: &Store,
    facts: &Facts,
    node: &Node,
    simulates: bool,
    ids: &mut dyn IdSource,
) -> Forecast {
    predict(view, facts, node, simulates, &|_| false, ids).into_forecast()
}

pub(super) fn predict(
    view: &Store,
    facts: &Facts,
    node: &Node,
    simulates: bool,
    is_later: IsLater<'_>,
    ids: &mut dyn IdSource,
) -> Prediction {
    let mut forecast = Forecast {
        host: super::host(node),
        actions: Vec::new(),
        pauses: Vec::new(),
        obstacles: Vec::from_iter(refusal(facts, node)),
    };
    if node.spec.availability == Availability::Pause
        && health::tasks_on(view, &node.id).any(|task| !view.is_disposable(&task.service))
    {
        forecast
            .obstacles
            .push("it is paused, so its tasks could not return: activate or drain it".into());
    }
    add_manager(&mut forecast, view, facts, node);
    let mut prediction = Prediction {
        forecast,
        doubts: Vec::new(),
        moves: Vec::new(),
    };
    let moved = add_volumes(&mut prediction, view, facts, node, is_later, ids);
    let forecast = &mut prediction.forecast;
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
    let drain = vec![set_availability(
        node,
        Availability::Drain,
        Some(super::steps::START_FIRST),
    )];
    let simulates = simulates && !view.is_out_of_budget();
    let drained = simulates
        .then(|| crate::plan::outcome(view, facts.now, &facts.limits, drain))
        .flatten();
    match drained {
        Some(_) => {}
        None if simulates && !view.is_out_of_budget() => forecast
            .obstacles
            .push("its drain cannot be predicted: wait for the updates in progress".into()),
        None => forecast
            .actions
            .push("its services are checked at its turn".into()),
    }
    let departure = Departure {
        view,
        node,
        drained: drained.as_ref(),
        moved: &moved,
    };
    for service in health::services_on(view, &node.id).filter(|service| !service.spec.mode.is_job())
    {
        departure.add_service(&mut prediction, service);
    }
    prediction
}

/// Why the host would not obey an order to reboot, if so.
pub(super) fn refusal(facts: &Facts, node: &Node) -> Option<String> {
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

/// The host that gets the volume, and its verdict on the services that follow.
fn receiver<'a>(
    view: &'a Store,
    facts: &Facts,
    claim: &Claim,
    is_later: IsLater<'_>,
    ids: &mut dyn IdSource,
) -> Result<(&'a Node, Verdict), String> {
    let (member, _) = begin_move(view, facts, claim, is_later, ids)?;
    let node = better_standby(view, claim, is_later).or(view.node(&member.node).map(AsRef::as_ref));
    let node = node.ok_or_else(|| format!("node {} was removed", member.host))?;
    let mounters = scheduler::mounters(view, &scheduler::tied_volumes(view, &[claim]));
    Ok((node, crate::starts::of_mounters(view, &mounters, node)))
}

/// Adds to the prediction what happens to the node's volumes. Returns the names of those that move.
fn add_volumes(
    prediction: &mut Prediction,
    view: &Store,
    facts: &Facts,
    node: &Node,
    is_later: IsLater<'_>,
    ids: &mut dyn IdSource,
) -> BTreeSet<String> {
    let claims = || view.claims().filter(|claim| claim.node == node.id);
    let protected = Vec::from_iter(
        claims()
            .map(AsRef::as_ref)
            .filter(|claim| has_standby(claim)),
    );
    let later = "its volumes are checked at its turn";
    if !protected.is_empty() && view.is_out_of_budget() {
        prediction.forecast.actions.push(later.into());
        return BTreeSet::new();
    }
    let moved = scheduler::tied_volumes(view, &protected);
    // The volumes of a group move together, and planning a move examines all slots.
    let (mut receivers, mut added) = (BTreeMap::new(), BTreeMap::<&NodeId, u64>::new());
    for claim in protected {
        if view.is_out_of_budget() {
            prediction.forecast.actions.push(later.into());
            break;
        }
        let volume = &claim.volume;
        let group = claim.standbys.as_ref().map(|it| &it.members[0].id);
        let is_first = !receivers.contains_key(&group);
        match receivers
            .entry(group)
            .or_insert_with(|| receiver(view, facts, claim, is_later, ids))
        {
            Ok((receiver, verdict)) => {
                let weight = if is_first { weight(view, claim) } else { 0 };
                if weight > 0 {
                    // A receiver that has filled up meanwhile is replaced by another standby.
                    let others = view
                        .nodes()
                        .map(AsRef::as_ref)
                        .filter(|it: &&Node| it.id != node.id && unsuited(it).is_none());
                    let has_room = |it: &&Node| {
                        view.memory(&it.id)
                            .shortfall(added.get(&it.id).unwrap_or(&0) + weight)
                            == 0
                    };
                    match std::iter::once(*receiver).chain(others).find(has_room) {
                        Some(with_room) => *added.entry(&with_room.id).or_default() += weight,
                        None => prediction.forecast.obstacles.push(lack_of_memory(claim)),
                    }
                }
                prediction
                    .forecast
                    .actions
                    .push(format!("volume {volume} moves to {}", receiver.hostname()));
                prediction.moves.push((volume.clone(), receiver.id.clone()));
                prediction.add_verdict(std::mem::replace(verdict, Verdict::Yes));
            }
            // A group's error is reported only once. An operation in progress is not an obstacle, because the run
            // waits for its end.
            Err(_) if !is_first || !claim.allows(Intent::Change) => {}
            Err(why) => prediction.forecast.obstacles.push(why.clone()),
        }
    }
    let forecast = &mut prediction.forecast;
    for claim in view
        .claims()
        .filter(|claim| claim.node == node.id || claim.standby_on(&node.id).is_some())
    {
        let waits = claim.standbys.as_ref().is_some_and(|state| {
            state.policy.needs_standby && (state.policy.copies == 1 || state.members.len() == 1)
        });
        if waits && view.tasks_using(claim).any(|task| task.is_wanted()) {
            forecast.pauses.push(format!(
                "writes to volume {} wait for it, because of alone=wait with one standby",
                claim.volume
            ));
        }
    }
    for claim in claims().filter(|claim| !moved.contains(&claim.volume)) {
        if let Some(task) = view
            .tasks_using(claim)
            .find(|task| task.is_wanted() && !view.is_disposable(&task.service))
        {
            forecast.pauses.push(format!(
                "service {} stops, because volume {} has no standby",
                task.service_name, claim.volume
            ));
        }
    }
    moved
}

pub(super) fn nowhere_else(service: &str) -> String {
    format!("service {service} stops, because no other node runs it")
}
