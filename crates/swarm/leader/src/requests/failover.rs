//! An operator's request for a failover.

use super::moves::{known_claim, refuse_if};
use super::{Planned, Rejected, RequestContext, precondition};
use crate::volumes::standbys::{is_listed, misfit, unsuited, verdict};
use model::control::Written;
use model::volume::standby::{STANDBY_LABEL, StandbyChange};
use model::{Change, Claim, Intent, MoveId, NodeId, NodeState};
use std::collections::BTreeSet;

/// Fails over the volume's group, and the other parts of its stack that have a standby on the same node.
pub(super) fn begin(
    context: &mut RequestContext<'_>,
    volume: &str,
    to: &NodeId,
    force: bool,
    is_impaired: bool,
) -> Planned {
    let view = context.view;
    let claim = known_claim(view, volume, "failed over")?;
    let mut changes = of_group(context, claim, to, force, is_impaired)?;
    let mut standbys = BTreeSet::from_iter(claim.standby_on(to).map(|it| &it.id));
    for other in scheduler::tied_volumes(view, &[claim]) {
        let other = known_claim(view, &other, "failed over")?;
        if other
            .standby_on(to)
            .is_some_and(|it| standbys.insert(&it.id))
        {
            changes.extend(of_group(context, other, to, force, is_impaired)?);
        }
    }
    Ok((changes, Written::Done))
}

fn of_group(
    context: &mut RequestContext<'_>,
    claim: &Claim,
    to: &NodeId,
    force: bool,
    is_impaired: bool,
) -> Result<Vec<Change>, Rejected> {
    let (view, volume) = (context.view, &claim.volume);
    if claim.failing_over().is_some_and(|it| it.to.node == *to) {
        return Ok(Vec::new());
    }
    let (Some(state), Some(member), Some(node)) =
        (&claim.standbys, claim.standby_on(to), view.node(to))
    else {
        return precondition(format!(
            "volume {volume} has no standby on that node: 'starling volume ls' lists those that the label {STANDBY_LABEL} has made"
        ));
    };
    refuse_if(claim.objection(Intent::Choose).or_else(|| unsuited(node)))?;
    let mut mounters = scheduler::all_mounters(view);
    mounters
        .retain(|it| (it.failing_over_together().iter()).any(|name| state.volumes.contains(name)));
    refuse_if(misfit(view, mounters.iter(), node))?;
    let rejection = verdict(view, mounters.iter(), node)
        .rejection()
        .filter(|_| !force);
    refuse_if(rejection.map(|why| format!("{why}; correct that, or use --force")))?;
    let (from, to) = (&claim.host, &member.host);
    let primary = view.node(&claim.node);
    let primary = primary.map_or(NodeState::Down, |node| node.status.state);
    let seems_well = primary == NodeState::Ready && !is_impaired;
    // A standby in step has all commits, so no symptom is needed: a disk that hangs may show none.
    let is_in_step = is_listed(view, state, member);
    if seems_well && (!force || (!is_in_step && view.tasks_using(claim).next().is_some())) {
        let otherwise = match is_in_step {
            true => {
                "If its disk hangs or its copy is damaged, --force loses only writes that were not synced"
            }
            false => "If its copy is damaged, stop the service and use --force",
        };
        return precondition(format!(
            "{from} is not down: 'starling volume move {volume} {to}' loses no writes. {otherwise}"
        ));
    }
    if !force && primary != NodeState::Down {
        let risk = match state.needs_lease() {
            true => String::new(),
            false => format!(", and {from} may accept more until it learns of that"),
        };
        return precondition(format!(
            "{from} is not down, and may recover with all writes: --force gives up those since the copy on {to}{risk}"
        ));
    }
    if !force && !state.needs_lease() && !is_in_step {
        return precondition(format!(
            "{from} may only be cut off, and still be writing to volume {volume}: make sure that it is off, and use --force"
        ));
    }
    let begin = StandbyChange::Begin {
        id: MoveId::generate(context.ids),
        standby: member.id.clone(),
        is_forced: force,
    };
    let mut changes = Vec::from_iter(super::claims::end_failover(claim));
    changes.push(Change::Standbys(begin));
    Ok(changes)
}
