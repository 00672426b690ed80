//! Requests to move a volume, and to cancel a move.

use super::{Planned, Rejected, RequestContext, not_found, precondition};
use crate::volumes::moves::{IF_FAILED, absence, must_keep_running, unavailability};
use model::control::{ControlError, Written};
use model::volume::moves::{Fault, Move, MoveChange};
use model::{Change, Claim, ClaimState, Intent, MoveId, Node, NodeId, NodeState, TaskState};
use std::collections::BTreeSet;
use store::Store;

/// The claim of a volume that is to be moved or backed up, which `verb` says.
pub(super) fn known_claim<'a>(
    view: &'a Store,
    volume: &str,
    verb: &str,
) -> Result<&'a Claim, Rejected> {
    let hint = match view.claims_are_on() {
        true => format!("'starling volume ls --cluster' lists the volumes that can be {verb}"),
        false => "run 'starling swarm update --volume-claims' first".to_owned(),
    };
    let missing = || {
        Rejected(ControlError::NotFound(format!(
            "volume {volume} has no claim: {hint}"
        )))
    };
    view.claim(volume).map(AsRef::as_ref).ok_or_else(missing)
}

pub(super) fn refuse_if(why: Option<String>) -> Result<(), Rejected> {
    why.map_or(Ok(()), precondition)
}

pub(super) fn begin(
    context: &mut RequestContext<'_>,
    volume: &str,
    receiver: Option<&NodeId>,
    avoid: &[NodeId],
) -> Planned {
    let view = context.view;
    let claim = known_claim(view, volume, "moved")?;
    if let Some(moving) = claim.moving()
        && receiver.map_or(!avoid.contains(&moving.receiver), |receiver| {
            *receiver == moving.receiver
        })
    {
        return Ok((Vec::new(), Written::Done));
    }
    let source = view.node(&claim.node);
    let Some(source) = source.filter(|it| it.status.state != NodeState::Down) else {
        let state = source.map_or("was removed", |_| "is down");
        return precondition(format!(
            "node {} {state}, and it has the volume: bring it back, or {}",
            claim.host,
            model::volume::restore::advice(volume)
        ));
    };
    let volumes = scheduler::tied_volumes(view, &[claim]);
    for tied in volumes.iter().filter_map(|name| view.claim(name)) {
        let name = &tied.volume;
        refuse_if((view.doubt(name)).map(|it| format!("{}: {}", it.problem, it.remedy)))?;
        refuse_if(
            tied.objection(Intent::Change)
                .or_else(|| doubt_after_restore(view, tied)),
        )?;
        refuse_if((tied.state == ClaimState::New).then(|| {
            format!("no task has used volume {name} yet: wait for its task, or run 'starling volume release {name}'")
        }))?;
    }
    refuse_if(absence(source).or_else(|| must_keep_running(view, &volumes, source, IF_FAILED)))?;
    let mounters = scheduler::mounters(view, &volumes);
    let cannot_start = |node: &Node| crate::starts::of_mounters(view, &mounters, node).refusal();
    let receiver = match receiver {
        Some(id) if *id == source.id => {
            return precondition(format!(
                "volume {volume} is already on {}",
                source.hostname()
            ));
        }
        Some(id) => {
            let Some(node) = view.node(id) else {
                return not_found("node", id.as_str());
            };
            let incoming = scheduler::incoming_volumes(view, id);
            let all: BTreeSet<String> = volumes.union(&incoming).cloned().collect();
            refuse_if(unsuited(node).or_else(|| scheduler::misfit(view, &all, node)))?;
            refuse_if(cannot_start(node))?;
            id.clone()
        }
        None => {
            let is_other = |node: &&Node| node.id != source.id && !avoid.contains(&node.id);
            let nodes = view.nodes().map(AsRef::as_ref).filter(is_other);
            let mut nodes = Vec::from_iter(nodes.filter(|node| unsuited(node).is_none()));
            let refusal = nodes.iter().find_map(|node| cannot_start(node));
            nodes.retain(|node| cannot_start(node).is_none());
            // A standby needs only the latest changes.
            let standbys = nodes
                .iter()
                .copied()
                .filter(|it| claim.standby_on(&it.id).is_some());
            let chosen = scheduler::choose_receiver(view, &volumes, standbys);
            match chosen.or_else(|_| scheduler::choose_receiver(view, &volumes, nodes.into_iter()))
            {
                Ok(node) => node.id.clone(),
                Err(why) => return precondition(refusal.unwrap_or(why)),
            }
        }
    };
    let (id, volumes) = (MoveId::generate(context.ids), Vec::from_iter(volumes));
    let begin = MoveChange::Begin {
        id,
        volumes,
        receiver,
    };
    Ok((vec![Change::Move(begin)], Written::Done))
}

/// Why a volume whose claim comes from a swarm's backup cannot move yet. It may have moved since that backup, and a
/// new move would open its outdated copy again. A running task rules that out, because no task starts with such a copy.
fn doubt_after_restore(view: &Store, claim: &Claim) -> Option<String> {
    let recovery = view.recovery().filter(|it| claim.is_unproven(it.epoch))?;
    let mut tasks = view.tasks_using(claim);
    let is_confirmed = !recovery.unheard.contains(&claim.node)
        && tasks.any(|task| task.status.state == TaskState::Running);
    (!is_confirmed).then(|| {
        format!(
            "the claim of volume {} is from a backup, and the volume may have moved since: first let a task run with it on {}",
            claim.volume, claim.host
        )
    })
}

/// Why a node cannot take any volume now, if it cannot.
fn unsuited(node: &Node) -> Option<String> {
    let is_away = node.status.state != NodeState::Ready;
    let away = || is_away.then(|| format!("node {} is not ready", node.hostname()));
    absence(node).or_else(|| unavailability(node)).or_else(away)
}

pub(super) fn cancel(context: &RequestContext<'_>, volume: &str) -> Planned {
    let claim = known_claim(context.view, volume, "moved")?;
    let Some(moving) = claim.moving() else {
        return precondition(format!(
            "volume {volume} is not being moved: it is on {}",
            claim.host
        ));
    };
    let (id, error) = (moving.id.clone(), Move::CANCELED.into());
    let fail = MoveChange::Fail {
        id,
        fault: Fault::Canceled,
        error,
    };
    Ok((vec![Change::Move(fail)], Written::Done))
}
