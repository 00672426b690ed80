//! Floating addresses, and the certificates of routes.

use super::{Planned, Rejected, RequestContext, invalid, not_found, precondition};
use crate::addresses::{choose, is_known, moved};
use model::address::{AddressSpec, FloatingAddress, MAX_ADDRESSES};
use model::cluster::CLUSTER_NAME;
use model::control::{ControlError, Written};
use model::provider::{Call, Provider, ProviderChange, Purpose, server_remedy};
use model::routing::{RoutingChange, RoutingState, RoutingWrite};
use model::site_certificate::{CertificateChange, SiteCertificate};
use model::task::ReplaceReason;
use model::{Availability, Change, Node, NodeId, NodeState, Task, route};
use std::net::IpAddr;
use std::sync::Arc;
use store::Store;

type Changes = Result<Vec<Change>, Rejected>;

pub(super) fn write(context: &RequestContext<'_>, write: RoutingWrite) -> Planned {
    let Some(cluster) = context.view.cluster() else {
        return not_found("cluster", CLUSTER_NAME);
    };
    let state = &cluster.routing;
    let changes = match write {
        RoutingWrite::AddAddress(spec) => add(context, state, spec)?,
        RoutingWrite::MoveAddress { .. } if state.suspended => {
            return precondition(
                "this swarm is a clone, and announces no address: resume its routing first",
            );
        }
        RoutingWrite::MoveAddress { address, to } => relocate(context, known(state, address)?, to)?,
        RoutingWrite::RemoveAddress(address) => {
            known(state, address)?;
            only(RoutingChange::RemoveAddress(address))
        }
        RoutingWrite::Renew(host) => renew(context, &route::normal_host(&host))?,
        RoutingWrite::Resume => resume(context.view),
        RoutingWrite::Certificate(change) => only(RoutingChange::Certificate(change)),
        RoutingWrite::Provider(change) => provider(context.view, state, change)?,
    };
    Ok((changes, Written::Done))
}

fn only(change: RoutingChange) -> Vec<Change> {
    vec![Change::Routing(Box::new(change))]
}

/// Opens a clone. A task gets its way out when it starts, so those that have a node are replaced.
fn resume(view: &Store) -> Vec<Change> {
    let is_closed = |task: &&Arc<Task>| {
        let service = view.service(&task.service);
        view.is_closed()
            && task.is_wanted()
            && task.placed_on().is_some()
            && task.may_run()
            && service.is_some_and(|it| !it.spec.mode.is_job())
    };
    let restart = |task: &Arc<Task>| Change::SetReplace {
        id: task.id.clone(),
        reason: Some(ReplaceReason::Restart),
    };
    let mut changes = only(RoutingChange::Resume);
    changes.extend(view.tasks().filter(is_closed).map(restart));
    changes
}

fn known(state: &RoutingState, address: IpAddr) -> Result<&FloatingAddress, Rejected> {
    let missing = || not_found("floating address", &address.to_string());
    state.address(address).map_or_else(missing, Ok)
}

fn add(context: &RequestContext<'_>, state: &RoutingState, mut spec: AddressSpec) -> Changes {
    spec.validate()?;
    let (view, ip) = (context.view, spec.address.addr());
    if state.address(ip).is_some() {
        let text = format!("floating address {ip} already exists");
        return Err(Rejected(ControlError::AlreadyExists(text)));
    }
    if state.addresses.len() >= MAX_ADDRESSES {
        return precondition(format!(
            "there are {MAX_ADDRESSES} floating addresses already: remove those that are not used any more"
        ));
    }
    if let Some(node) = view.nodes().find(|it| it.status.addr.parse() == Ok(ip)) {
        return invalid(format!(
            "{ip} is the address of node {}: choose one that no host has",
            node.hostname()
        ));
    }
    if !spec.provider.is_empty()
        && !state
            .provider(&spec.provider)
            .is_some_and(|it| it.spec.moves_addresses)
    {
        return invalid(format!(
            "no provider named {:?} can move addresses: see 'starling provider set --help'",
            model::audit::object_name(&spec.provider)
        ));
    }
    if !spec.on_move.is_empty() {
        let job = view.service_by_name(&spec.on_move);
        let Some(job) = job.filter(|it| it.spec.mode.is_job()) else {
            return invalid(format!(
                "there is no job {}: create it with --mode replicated-job first",
                spec.on_move
            ));
        };
        // A move replaces the job's run, so of two addresses that move together only one would be assigned.
        let has_job = |other: &&FloatingAddress| {
            let theirs = view.service_by_name(&other.spec.on_move);
            theirs.is_some_and(|it| it.id == job.id)
        };
        if let Some(other) = state.addresses.iter().find(has_job) {
            return invalid(format!(
                "the job {} already runs for floating address {}: create another job for {ip}",
                job.spec.name,
                other.spec.address.addr()
            ));
        }
        spec.on_move.clone_from(&job.spec.name);
    }
    let address = FloatingAddress {
        spec,
        // A generation rises at most once in each log entry. So the index exceeds any generation from before a removal
        // of this address.
        generation: view.index(),
        moved_at: context.now,
        ..FloatingAddress::default()
    };
    // If no node can hold the address, the loop of addresses later replaces this reason.
    let first = choose(view, &address, None);
    Ok(moved(view, &address, first, "it was added", context.now))
}

fn provider(view: &Store, state: &RoutingState, change: ProviderChange) -> Changes {
    let no_longer_moves = match &change {
        ProviderChange::Set(spec) => {
            spec.validate()?;
            if let Some(why) = crate::providers::private_record(view, spec) {
                return precondition(why);
            }
            let mut others = state.providers.iter().map(|it| &it.spec);
            if let Some(other) = others.find(|other| {
                other.name != spec.name && other.zones.iter().any(|it| spec.zones.contains(it))
            }) {
                return invalid(format!(
                    "provider {} has one of these zones: remove it there first",
                    other.name
                ));
            }
            Some(&spec.name).filter(|_| !spec.moves_addresses)
        }
        ProviderChange::Remove(name) => Some(name),
        ProviderChange::Record { .. } | ProviderChange::Servers { .. } => None,
    };
    match state
        .addresses
        .iter()
        .find(|it| Some(&it.spec.provider) == no_longer_moves)
    {
        Some(used) => precondition(format!(
            "the provider moves the floating address {}: remove that first",
            used.spec.address.addr()
        )),
        None => {
            let reads = zones_to_read(view, state, &change).map(RoutingChange::Provider);
            Ok([RoutingChange::Provider(change)]
                .into_iter()
                .chain(reads)
                .flat_map(only)
                .collect())
        }
    }
}

/// The change that adds calls to read a provider's zones. It is committed together with the new settings, so that the
/// client finds the calls and waits for their outcome.
fn zones_to_read(
    view: &Store,
    state: &RoutingState,
    change: &ProviderChange,
) -> Option<ProviderChange> {
    let ProviderChange::Set(spec) = change else {
        return None;
    };
    let new = Provider {
        spec: spec.clone(),
        ..Provider::default()
    };
    let mut zones = crate::providers::goals(view, &new)?;
    zones.retain(|it| it.purpose == Purpose::Zone);
    zones.first()?;
    let old = state
        .provider(&spec.name)
        .into_iter()
        .flat_map(|it| &it.calls);
    let old = old
        .map(|it| it.goal.clone())
        .filter(|it| it.purpose != Purpose::Zone);
    let calls = old.chain(zones).map(|goal| Call {
        goal,
        ..Call::default()
    });
    Some(ProviderChange::Record {
        name: spec.name.clone(),
        calls: calls.collect(),
    })
}

fn relocate(
    context: &RequestContext<'_>,
    address: &FloatingAddress,
    to: Option<NodeId>,
) -> Changes {
    let (view, ip) = (context.view, address.spec.address.addr());
    let Some(to) = to.or_else(|| choose(view, address, address.holder.as_ref())) else {
        let known = match address.spec.provider.is_empty() {
            true => "",
            false => ", and that its provider knows",
        };
        return precondition(format!(
            "no other node can hold {ip}: it needs one that is ready, active and within its constraints{known}"
        ));
    };
    let Some(node) = view.node(&to) else {
        return not_found("node", to.as_str());
    };
    if address.holder.as_ref() == Some(&to) {
        return Ok(Vec::new());
    }
    if let Some(why) = unsuited(view, address, node) {
        return precondition(format!("{ip} cannot move there: {why}"));
    }
    let reason = "an operator moved it";
    Ok(moved(view, address, Some(to), reason, context.now))
}

/// Why the node cannot hold the address.
fn unsuited(view: &Store, address: &FloatingAddress, node: &Node) -> Option<String> {
    let name = node.hostname();
    let why = if node.status.state != NodeState::Ready {
        "is not ready"
    } else if node.spec.availability != Availability::Active {
        "is not active"
    } else if let Some(why) = node.refusal_below_floor() {
        return Some(why);
    } else if !address.admits(node) {
        "does not satisfy the constraints of the address"
    } else if view.has_routes() && !crate::routing::runs_router(view, node) {
        "runs no router"
    } else if is_known(view, address, node) == Some(false) {
        let (provider, remedy) = (&address.spec.provider, server_remedy(node));
        return Some(format!(
            "provider {provider} does not know node {name}: {remedy}"
        ));
    } else {
        return None;
    };
    Some(format!("node {name} {why}: choose another"))
}

fn renew(context: &RequestContext<'_>, host: &str) -> Changes {
    let view = context.view;
    let services = view.services_at(host);
    let mut routes = services.flat_map(|it| it.routes_in_force().into_owned());
    let Some(route) = routes.find(|it| it.https && it.host == host) else {
        return not_found("https route for", host);
    };
    if let Some(secret) = &route.cert {
        return precondition(format!(
            "the certificate of {host} comes from secret {}: create a secret with the new one, and name it in the route",
            secret.name
        ));
    }
    let old = view.site_certificate(host);
    let certificate = SiteCertificate {
        host: host.into(),
        renew: true,
        ..old.map(|it| SiteCertificate::clone(it)).unwrap_or_default()
    };
    if let Some(why) = crate::certificates::why_not_renewed(view, &certificate, context.now) {
        return precondition(format!(
            "no certificate can be ordered for {host} now: {why}"
        ));
    }
    Ok(only(RoutingChange::Certificate(CertificateChange::Put {
        expected: certificate.meta.changed,
        certificate: Box::new(certificate),
    })))
}
