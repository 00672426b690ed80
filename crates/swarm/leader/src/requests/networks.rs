//! Networks (`swarmkit/manager/controlapi/network.go`), and the network requirements of services.

use super::{FOREIGN_SERVICE, Planned, Rejected, RequestContext, invalid, not_found, precondition};
use allocator::NetworkError;
use model::actor::UserRole;
use model::control::{ControlError, Written};
use model::network::{Port, Protocol, PublishMode};
use model::{
    Change, Network, NetworkId, NetworkSpec, NodeState, Service, ServiceId, ServiceSpec, TaskSpec,
    validate,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::AddressOwner;

pub(super) fn create(context: &mut RequestContext<'_>, spec: Arc<NetworkSpec>) -> Planned {
    validate::network(&spec)?;
    let unused = unused_ingress(context);
    let replaced = unused.as_ref().filter(|_| spec.ingress);
    let stays = |network: &&Arc<Network>| Some(&network.id) != replaced;
    if context
        .view
        .network_by_name(&spec.name)
        .filter(stays)
        .is_some()
    {
        let text = format!("network with name {} already exists", spec.name);
        return Err(Rejected(ControlError::AlreadyExists(text)));
    }
    let ingress = context.view.networks().find(|network| network.spec.ingress);
    if let Some(ingress) = ingress.filter(stays).filter(|_| spec.ingress) {
        let text = format!("ingress network ({}) is already present", ingress.id);
        return Err(Rejected(ControlError::AlreadyExists(text)));
    }
    if spec.is_encrypted() {
        all_can_encrypt(context)?;
    }
    let (changes, id) = match make(context, replaced, Arc::clone(&spec)) {
        // The unused ingress network may have the subnet or the VNI. The first published port creates it again.
        Err(_) if unused.is_some() && !spec.ingress => make(context, unused.as_ref(), spec),
        made => made,
    }?;
    Ok((changes, Written::Network(id)))
}

/// The default ingress network, if nothing has used it yet. It was allocated before the other networks and nodes were
/// known, so they take precedence.
fn unused_ingress(context: &RequestContext<'_>) -> Option<NetworkId> {
    let ingress = context.view.networks().find(|it| it.spec.ingress)?;
    let is_unused = (ingress.hosts.is_empty() || context.view.encryption() != model::encryption::Encryption::Off)
        && *ingress.spec == NetworkSpec::default_ingress()
        // A service may publish a port that the allocator has not seen yet.
        && remove(context, ingress.id.clone()).is_ok();
    is_unused.then(|| ingress.id.clone())
}

/// The changes that remove `replaced` and create a network.
fn make(
    context: &mut RequestContext<'_>,
    replaced: Option<&NetworkId>,
    spec: Arc<NetworkSpec>,
) -> Result<(Vec<Change>, NetworkId), Rejected> {
    let id = NetworkId::generate(context.ids);
    let stored = context
        .view
        .networks()
        .filter(|it| Some(&it.id) != replaced);
    let mut others = Vec::from_iter(stored.map(AsRef::as_ref));
    let stored = others.len();
    others.extend(context.proposed_networks.iter().map(|it| &it.1));
    let beside =
        |others| allocator::network_beside(context.view, others, id.clone(), Arc::clone(&spec));
    // A proposal is not a reason to refuse: it may fail, or be an earlier attempt of this request.
    let network = beside(&others[..]).or_else(|_| beside(&others[..stored]));
    let network = network.map_err(|error| {
        let text = error.to_string();
        Rejected(match error {
            NetworkError::Vni(_) | NetworkError::Host(..) | NetworkError::Outside(_) => {
                ControlError::InvalidArgument(text)
            }
            NetworkError::Overlap | NetworkError::Exhausted => {
                ControlError::FailedPrecondition(text)
            }
        })
    })?;
    let mut changes = Vec::from_iter(replaced.map(|id| Change::RemoveNetwork { id: id.clone() }));
    changes.push(Change::CreateNetwork(Box::new(network)));
    Ok((changes, id))
}

pub(super) fn remove(context: &RequestContext<'_>, id: NetworkId) -> Planned {
    let Some(network) = context.view.network(&id) else {
        return not_found("network", id.as_str());
    };
    if network.spec.ingress && context.view.encryption().is_switching() {
        return precondition(
            "hosts probe their new tunnels on the ingress network: wait until the change of --encrypt is complete",
        );
    }
    let uses = |service: &&Arc<Service>| {
        let specs = service.specs_in_use();
        let mut joined = specs.flat_map(|spec| spec.task.joined_networks());
        joined.any(|target| target == id.as_str())
            || (network.spec.ingress && service.specs_in_use().any(|spec| spec.joins_ingress()))
    };
    if let Some(service) = context.view.services().find(uses) {
        return precondition(match network.spec.ingress {
            _ if !context.may_name(service) => {
                format!("network {id} is in use by {FOREIGN_SERVICE}")
            }
            true => format!(
                "ingress network cannot be removed because service {} depends on it",
                service.id
            ),
            false => format!("network {id} is in use by service {}", service.id),
        });
    }
    let mut holders = context
        .view
        .taken_on(&id)
        .filter_map(|(_, holder)| match holder {
            AddressOwner::Service(service) => Some(format!("service {service}")),
            AddressOwner::Task(task) => context
                .view
                .is_meant_to_run(task)
                .then(|| format!("task {task}")),
            AddressOwner::Node(_) => None,
            AddressOwner::StandaloneContainer(node, container) => {
                let node = context.view.node(node)?;
                let is_up = node.status.state != NodeState::Down;
                is_up.then(|| format!("container {container:.12} on node {}", node.hostname()))
            }
        });
    if let Some(mut holder) = holders.next() {
        if context.grant.role == UserRole::Deployer {
            holder = "a task or a container".into();
        }
        return precondition(format!("network {id} is in use by {holder}"));
    }
    Ok((vec![Change::RemoveNetwork { id }], Written::Done))
}

/// Resolves the network names in a spec to IDs. Also returns the changes that must precede it: a published port or a
/// route needs the ingress network.
pub(super) fn connect(
    context: &mut RequestContext<'_>,
    service: Option<&ServiceId>,
    spec: Arc<ServiceSpec>,
) -> Result<(Vec<Change>, Arc<ServiceSpec>), Rejected> {
    ports_are_free(context, service, &spec)?;
    let before = match spec.joins_ingress() {
        true => usable_ingress(context)?,
        false => Vec::new(),
    };
    let mut networks = spec.task.networks.clone();
    for network in &mut networks {
        if model::task::predefined_network(&network.target).is_some() {
            continue;
        }
        let found = context.view.find_network(&network.target);
        let Ok(found) = found else {
            return not_found("network", &network.target);
        };
        if found.spec.ingress {
            return invalid(format!(
                "Service cannot be explicitly attached to the ingress network {:?}",
                found.spec.name
            ));
        }
        network.target = found.id.to_string();
    }
    if networks == spec.task.networks {
        return Ok((before, spec));
    }
    let task = TaskSpec {
        networks,
        ..spec.task.as_ref().clone()
    };
    let spec = ServiceSpec {
        task: Arc::new(task),
        ..spec.as_ref().clone()
    };
    Ok((before, Arc::new(spec)))
}

/// Checks a change of the swarm's encryption. Returns the creation of a missing ingress network, on which hosts probe.
pub(crate) fn before_switch(
    context: &mut RequestContext<'_>,
    encrypt: bool,
) -> Result<Vec<Change>, Rejected> {
    if encrypt {
        all_can_encrypt(context)?;
    }
    usable_ingress(context)
}

/// The changes that create the ingress network if there is none, or replace an unused one that contains a node or hides a route.
fn usable_ingress(context: &mut RequestContext<'_>) -> Result<Vec<Change>, Rejected> {
    let ingress = context.view.networks().find(|network| network.spec.ingress);
    let is_in_the_way = |it: &Arc<Network>| {
        allocator::contains_host(context.view, it) || allocator::could_avoid_route(context.view, it)
    };
    let replaced = unused_ingress(context).filter(|_| ingress.is_some_and(is_in_the_way));
    if ingress.is_some() && replaced.is_none() {
        return Ok(Vec::new());
    }
    Ok(make(
        context,
        replaced.as_ref(),
        Arc::new(NetworkSpec::default_ingress()),
    )?
    .0)
}

/// Checks that all nodes can encrypt. Tasks on a node that cannot would be unable to reach any peer.
fn all_can_encrypt(context: &RequestContext<'_>) -> Result<(), Rejected> {
    let mut described = context
        .view
        .nodes()
        .filter_map(|node| node.description.as_ref());
    match described.find(|description| description.tunnel_key.is_none()) {
        Some(plain) => precondition(format!(
            "node {} cannot encrypt packets: its kernel needs IPv6, and WireGuard or /dev/net/tun, and it needs this version of starling",
            plain.hostname
        )),
        None => Ok(()),
    }
}

/// Checks for port conflicts. An ingress port belongs to one service. Several services may share a host-mode port,
/// because the scheduler puts them on different nodes.
pub(super) fn ports_are_free(
    context: &RequestContext<'_>,
    service: Option<&ServiceId>,
    spec: &ServiceSpec,
) -> Result<(), Rejected> {
    let asked = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let asked = Vec::from_iter(asked.filter(|port| port.published != 0));
    if asked.is_empty() {
        return Ok(());
    }
    let managers = manager_ports(context);
    for port in &asked {
        if let Some(use_of_it) = own_use(context, &managers, port) {
            return invalid(format!(
                "port '{}' is reserved by Starling for {use_of_it}: publish another one",
                port.published
            ));
        }
    }
    let asked = BTreeSet::from_iter(asked.iter().map(|it| (it.protocol, it.published, it.mode)));
    let conflicts = |taken: &&Port| {
        let is_asked = |mode| asked.contains(&(taken.protocol, taken.published, mode));
        is_asked(PublishMode::Ingress)
            || (taken.mode == PublishMode::Ingress && is_asked(PublishMode::Host))
    };
    let own = service
        .and_then(|id| context.view.service(id))
        .map(|it| &**it);
    for other in context.view.services().filter(|s| Some(&s.id) != service) {
        // The other service's requested ports may not be allocated yet.
        let requested = other.spec.endpoint.iter().flat_map(|e| &e.ports);
        // The allocator frees a port of outdated tasks when another service asks for it.
        let is_firm = |port: &&Port| !crate::outdated::is_former(context.view, other, port);
        let allocated = other
            .endpoint
            .ports
            .iter()
            .filter(conflicts)
            .filter(is_firm);
        let mut taken = allocated.chain(requested.filter(conflicts));
        if let Some(port) = taken.find(|it| !crate::handover::may_share(own, spec, other, it)) {
            if !context.may_name(other) {
                return invalid(format!(
                    "port '{}' is already in use by {FOREIGN_SERVICE}: publish another one",
                    port.published
                ));
            }
            let kind = match port.mode {
                PublishMode::Ingress => "an ingress port",
                PublishMode::Host => "a host-published port",
            };
            return invalid(format!(
                "port '{}' is already in use by service '{}' ({}) as {kind}",
                port.published, other.spec.name, other.id
            ));
        }
    }
    Ok(())
}

pub(super) fn manager_ports(context: &RequestContext<'_>) -> BTreeSet<u16> {
    let nodes = context.view.nodes();
    let managers = nodes.filter_map(|node| node.manager.as_ref());
    let ports = managers.filter_map(|manager| manager.addr.rsplit_once(':')?.1.parse().ok());
    ports.collect()
}

/// The purpose for which Starling itself uses a port, if any. Publishing it would disconnect the hosts.
fn own_use(
    context: &RequestContext<'_>,
    managers: &BTreeSet<u16>,
    port: &Port,
) -> Option<&'static str> {
    let networks = context.view.cluster().map(|c| c.spec.networks.data_port());
    match port.protocol {
        Protocol::Tcp if managers.contains(&port.published) => Some("managers"),
        Protocol::Udp => {
            // The ports for plain tunnels, encrypted tunnels, and the tunnels inside those.
            let own = networks.map(|first| first..=first.saturating_add(2));
            own.is_some_and(|own| own.contains(&port.published))
                .then_some("overlay traffic")
        }
        _ => None,
    }
}
