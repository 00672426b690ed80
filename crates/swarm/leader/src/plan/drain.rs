//! What a dry run adds for a change of a node: the volumes that leave by themselves, the pauses, and the tasks that stay.

use super::Simulation;
use crate::volumes::standbys::leaves_with_drain;
use model::id::IdSource;
use model::volume::moves::{MoveChange, Pass, Phase, Progress};
use model::{Availability, Change, Claim, MoveId, NodeId, TaskState};
use std::collections::BTreeSet;
use store::Store;

/// The standby that would get the claim. Only the leader's memory has the age of a copy that is made in rounds.
fn receiver(view: &Store, claim: &Claim, volumes: &BTreeSet<String>) -> Option<NodeId> {
    let state = claim.standbys.as_deref()?;
    let members = state.members.iter();
    let current = members.filter(|it| !state.policy.is_sync || state.lists(it));
    let nodes = current
        .filter_map(|it| view.node(&it.node))
        .map(AsRef::as_ref);
    let node = scheduler::choose_receiver(view, volumes, nodes).ok()?;
    Some(node.id.clone())
}

/// Carries out the moves that the leader begins when a node with protected volumes is drained. Returns a note on each.
pub(super) fn move_protected_volumes(world: &mut Simulation<'_>, node: &NodeId) -> Vec<String> {
    let claims = world.state.claims().filter(|claim| claim.node == *node);
    let mut notes = Vec::new();
    for volume in Vec::from_iter(claims.map(|claim| claim.volume.clone())) {
        let view = &*world.state;
        let Some(claim) = view.claim(&volume).filter(|it| it.node == *node) else {
            continue;
        };
        let volumes = scheduler::tied_volumes(view, &[claim.as_ref()]);
        let mounters = scheduler::mounters(view, &volumes);
        let mounters = Vec::from_iter(&mounters);
        let receiver =
            leaves_with_drain(view, claim, &mounters).then(|| receiver(view, claim, &volumes));
        let Some(receiver) = receiver.flatten() else {
            continue;
        };
        let host = view.node(&receiver).map_or("", |it| it.hostname());
        let note = format!("volume {volume} would move to its standby on {host}");
        let ids: &mut dyn IdSource = &mut world.ids;
        let id = MoveId::generate(ids);
        notes.extend(carry_out(world, &id, &volumes, receiver).map(|()| note));
    }
    notes
}

fn carry_out(
    world: &mut Simulation<'_>,
    id: &MoveId,
    volumes: &BTreeSet<String>,
    receiver: NodeId,
) -> Option<()> {
    let enter = |phase| {
        let (id, error) = (id.clone(), String::new());
        Change::Move(MoveChange::Enter { id, phase, error })
    };
    let copy = |pass| {
        volumes.iter().map(move |volume| {
            Change::Move(MoveChange::Progress {
                id: id.clone(),
                volume: volume.clone(),
                pass,
                progress: Progress::default(),
                copied: true,
            })
        })
    };
    let begin = Change::Move(MoveChange::Begin {
        id: id.clone(),
        volumes: volumes.iter().cloned().collect(),
        receiver,
    });
    let first = [begin, enter(Phase::Copying)]
        .into_iter()
        .chain(copy(Pass::First));
    world
        .apply(first.chain([enter(Phase::Stopping)]).collect())
        .ok()?;
    world.run();
    let last = [enter(Phase::Finishing)]
        .into_iter()
        .chain(copy(Pass::Last));
    world
        .apply(
            last.chain([enter(Phase::Starting), enter(Phase::Done)])
                .collect(),
        )
        .ok()
}

/// Names the services that would pause, and those with a task that would stay on `node` although it must leave.
pub(super) fn notes(world: &Simulation<'_>, node: &NodeId) -> Vec<String> {
    let view = &*world.state;
    let is_running =
        |task: &model::Task| task.is_wanted() && task.status.state == TaskState::Running;
    let interrupted = world.interrupted.iter().filter_map(|id| view.service(id));
    let back = interrupted.filter(|it| view.tasks_of_service(&it.id).any(|task| is_running(task)));
    let pauses = back.map(|service| {
        let name = &service.spec.name;
        format!("service {name} would pause: it stops, and then starts on another node")
    });
    let Some(node) = view.node(node) else {
        return pauses.collect();
    };
    let host = node.hostname();
    let stays = view.tasks_on_node(&node.id).filter(|task| {
        let mut slot = view.tasks_in_slot(&task.service, &task.slot_key()).iter();
        is_running(task)
            && (node.spec.availability == Availability::Drain
                || slot.any(|it| it.is_wanted() && it.is_refused()))
    });
    let stays = BTreeSet::from_iter(stays.map(|task| task.service_name.to_string()));
    let stays = stays.into_iter().map(|name| {
        format!(
            "service {name} would stay on {host} until it can run elsewhere: 'starling node drain --order stop-first {host}' stops it"
        )
    });
    pauses.chain(stays).collect()
}
