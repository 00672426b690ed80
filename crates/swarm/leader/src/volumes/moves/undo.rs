//! Moves volumes back when their tasks do not start on the receiver. That is a move like any other, so it takes along all
//! that was written there.

use crate::requests::decide_own;
use model::control::Write;
use model::volume::moves::{Move, MoveChange, Undone};
use model::{Change, Claim, IdSource, NodeId, Task, Timestamp};
use std::time::Duration;
use store::Store;

/// If a service failed on the source within this time before its stop, it would fail there again, so the move is not undone.
const RECENT: Duration = Duration::from_secs(60);

/// The node that `last` has taken the volume from. The move records only its host name. The retired copy has its ID, but
/// is deleted as soon as a standby there supersedes it, or by an operator.
fn source_of<'a>(view: &'a Store, claim: &'a Claim, last: &Move) -> Option<&'a NodeId> {
    if let Some(copy) = claim.retired.iter().find(|copy| copy.id == last.id) {
        return Some(&copy.node);
    }
    let mut members = claim.standbys.iter().flat_map(|it| &it.members);
    match members.find(|member| member.host == last.from) {
        Some(member) => Some(&member.node),
        None => view.find_node(&last.from).ok().map(|node| &node.id),
    }
}

/// The change that undoes the claim's last move, after which `task` has failed with `error`. There is none if the source
/// cannot take the volume, or has failed too, or if that move has itself undone one.
pub(crate) fn begin(
    view: &Store,
    claim: &Claim,
    task: &Task,
    error: &str,
    now: Timestamp,
    ids: &mut dyn IdSource,
) -> Option<Change> {
    let last = claim.moved.as_ref().filter(|it| it.undoes.is_none())?;
    let source = source_of(view, claim, last)?;
    let on_source = view.failures_on(&task.service, task.spec_version, source);
    let stopped_at = last.stopped_at?;
    if on_source
        .last()
        .is_some_and(|at| *at + RECENT >= stopped_at)
    {
        return None;
    }
    let write = Write::MoveVolume {
        volume: claim.volume.clone(),
        receiver: Some(source.clone()),
        avoid: Vec::new(),
    };
    let Change::Move(MoveChange::Begin {
        id,
        volumes,
        receiver,
    }) = decide_own(view, now, ids, write).ok()?.pop()?
    else {
        return None;
    };
    let undone = Undone {
        id: last.id.clone(),
        node: last.receiver.clone(),
        error: error.into(),
    };
    Some(Change::Move(MoveChange::Undo {
        id,
        volumes,
        receiver,
        undone,
    }))
}
