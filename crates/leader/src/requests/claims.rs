//! Volume claims: turning them on, and releasing one.

use super::{Planned, Rejected, RequestContext, not_found, precondition};
use model::control::Written;
use model::{Change, Claim, NodeId};
use std::collections::BTreeMap;
use store::Store;

/// Creates the claims that keep existing services on their current nodes.
pub(super) fn adopt(view: &Store) -> Result<Vec<Change>, Rejected> {
    let mut claims: BTreeMap<String, Claim> = BTreeMap::new();
    for claim in orchestrator::claims_to_adopt(view) {
        let Claim {
            volume,
            host,
            service,
            ..
        } = &claim;
        if !view.node(&claim.node).is_some_and(|node| node.has_claims()) {
            return precondition(format!(
                "node {host} has the volume {volume} of service {service}, and runs a version of starling that does not know volume claims: upgrade it first"
            ));
        }
        if let Some(other) = claims.get(volume).filter(|other| other.node != claim.node) {
            return precondition(format!(
                "service {service} on {host} and service {} on {} have different volumes that are both named {volume}, and a claim is for one: give one of the mounts another name, or the label {}=false",
                other.service,
                other.host,
                model::claim::CLAIM_LABEL
            ));
        }
        claims.entry(volume.clone()).or_insert(claim);
    }
    for service in view.services().filter(|service| service.is_idle()) {
        let placement = service.spec.task.placement.as_ref();
        let is_constrained = placement.is_some_and(|p| !p.constraints.is_empty());
        let mut volumes = service.volumes_to_claim().into_iter();
        if !is_constrained && let Some(volume) = volumes.find(|v| !claims.contains_key(&v.name)) {
            let (name, volume) = (&service.spec.name, volume.name);
            return precondition(format!(
                "service {name} has no task, so the host of its volume {volume} is unknown: name it with 'starling service update --constraint-add node.hostname==HOST {name}', or remove the service"
            ));
        }
    }
    let create = |claim| Change::CreateClaim(Box::new(claim));
    Ok(claims.into_values().map(create).collect())
}

/// Claims an imported volume. The first task that uses it marks it.
pub(super) fn create(
    context: &RequestContext<'_>,
    volume: String,
    node: NodeId,
    mark: model::TaskId,
) -> Planned {
    if !model::validate::is_volume_name(&volume) {
        return super::invalid(format!("{volume:?} is not a valid volume name"));
    }
    let Some(host) = context.view.node(&node).map(|node| node.hostname().into()) else {
        return not_found("node", node.as_str());
    };
    let changes = match context.view.claim(&volume) {
        Some(claim) if claim.node == node => Vec::new(),
        Some(claim) => {
            return precondition(format!("volume {volume} is claimed on {}", claim.host));
        }
        None => vec![Change::CreateClaim(Box::new(Claim {
            moved: None,
            retired: Vec::new(),
            discarded: Vec::new(),
            volume,
            meta: model::Meta::default(),
            node,
            host,
            service: "(imported)".into(),
            task: mark,
            state: model::ClaimState::Adopted,
        }))],
    };
    Ok((changes, Written::Done))
}

pub(super) fn release(context: &RequestContext<'_>, volume: String) -> Planned {
    let view = context.view;
    let Some(claim) = view.claim(&volume) else {
        return not_found("claim of volume", &volume);
    };
    if let Some(why) = view.why_not_releasable(claim) {
        return precondition(why);
    }
    Ok((vec![Change::RemoveClaim { volume }], Written::Done))
}

/// Refuses to remove a node with claimed volumes, which may hold the only copy of a service's data.
pub(super) fn ensure_none_on(view: &Store, node: &NodeId) -> Result<(), Rejected> {
    let claims = view.claims().filter(|claim| claim.node == *node);
    let volumes: Vec<&str> = claims.map(|claim| claim.volume.as_str()).collect();
    if volumes.is_empty() {
        return Ok(());
    }
    precondition(format!(
        "node {node} has claimed volumes ({}): move them with 'starling volume move', release them with 'starling volume release', or use --force, after which their tasks wait until you do",
        volumes.join(", ")
    ))
}
