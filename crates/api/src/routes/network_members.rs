//! Who is on a network, for `GET /networks/{id}`: hosts, this host's containers and, when asked for, services.

use crate::convert::local_network::show_member;
use crate::{Api, ApiError};
use api_types::StringMap;
use api_types::network::{EndpointResource, Network, PeerInfo, ServiceInfo, ServiceTask};
use engine::{ContainerView, NetworkMode, Phase};
use model::control::{ControlError, Query, Selector, TaskSelector};
use model::network::{Attachment, endpoint_mac_text};
use model::{Service, Task, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// Docker's word for the address at which packets of an overlay reach the host of a task.
const HOST_ADDRESS: &str = "Host IP";

/// Writes them into an overlay network, as of now.
pub(super) async fn fill(api: &Api, network: &mut Network, verbose: bool) -> Result<(), ApiError> {
    let found = match api.swarm.query(Query::Tasks(TaskSelector::All)).await {
        Err(ControlError::NotManager(_)) => {
            add_own_tasks(api, network);
            return Ok(());
        }
        found => found?,
    };
    let tasks = found.tasks.into_iter().map(|found| found.task);
    let tasks: Vec<Arc<Task>> = tasks
        .filter(|task| task.status.state == TaskState::Running)
        .filter(|task| place(&task.attachments, network).is_some())
        .collect();
    let nodes = api.swarm.query(Query::Nodes(Selector::All)).await?.nodes;
    let nodes: BTreeMap<_, _> = nodes.iter().map(|n| (&n.node.id, &*n.node)).collect();
    let hosts: BTreeSet<_> = tasks.iter().filter_map(|task| task.node.as_ref()).collect();
    let hosts = hosts.iter().filter_map(|id| nodes.get(id));
    network.peers = hosts
        .map(|node| PeerInfo {
            name: node
                .description
                .as_ref()
                .map_or_else(String::new, |d| d.hostname.clone()),
            ip: node.status.addr.clone(),
        })
        .collect();
    let here = api.swarm.local().node_id;
    let own = tasks
        .iter()
        .filter(|task| task.node.as_ref().is_some_and(|node| node.as_str() == here));
    let containers = own.filter_map(|task| {
        let container = task.status.container.as_ref()?;
        let place = place(&task.attachments, network)?;
        Some((container.id.clone(), endpoint(task, place)))
    });
    network.containers = containers.collect();
    if verbose {
        let services = api.swarm.query(Query::Services(Selector::All)).await?;
        for service in &services.services {
            let members = tasks.iter().filter(|task| task.service == service.id);
            let members = members.filter_map(|task| {
                let node = task.node.as_ref().and_then(|id| nodes.get(id));
                let host = node.map(|node| node.status.addr.clone());
                Some(ServiceTask {
                    name: task.name(),
                    endpoint_id: task.id.to_string(),
                    endpoint_ip: first(place(&task.attachments, network)?),
                    info: host.map(|host| StringMap::from([(HOST_ADDRESS.to_owned(), host)])),
                })
            });
            let members: Vec<ServiceTask> = members.collect();
            if !members.is_empty() {
                let info = info(service, network, members);
                network.services.insert(service.spec.name.clone(), info);
            }
        }
    }
    Ok(())
}

/// On a worker: its tasks, as their containers' records have them.
fn add_own_tasks(api: &Api, network: &mut Network) {
    for ContainerView { record, state } in api.engine.iter().flat_map(engine::Engine::list) {
        let NetworkMode::Joined { networks, .. } = &record.config.network else {
            continue;
        };
        let joined = networks.iter().find(|joined| joined.id == network.id);
        if let Some(joined) = joined.filter(|_| state.phase == Phase::Running) {
            // A task's name ends with its id.
            let name = &record.config.name;
            let task = name.rsplit('.').next().unwrap_or_default();
            let member = member(name.clone(), task.to_owned(), &joined.addresses);
            network.containers.insert(record.id.clone(), member);
        }
    }
}

/// Adds the running containers of this host that no manager has put there.
pub(super) fn add_containers(api: &Api, network: &mut Network) {
    let Some(engine) = &api.engine else {
        return;
    };
    for ContainerView { record, state } in engine.list() {
        let name = &record.config.name;
        let member = match (&record.config.network, network.driver.as_str()) {
            (NetworkMode::Host, "host") | (NetworkMode::Loopback, "null") => {
                (state.phase == Phase::Running).then(|| EndpointResource {
                    name: name.clone(),
                    ..Default::default()
                })
            }
            _ => engine
                .networks()
                .place(&record.id)
                .and_then(|place| Some(show_member(name, place.on(&network.id)?))),
        };
        network
            .containers
            .extend(member.map(|member| (record.id.clone(), member)));
    }
}

fn place<'a>(places: &'a [Attachment], network: &Network) -> Option<&'a Attachment> {
    let mut places = places.iter();
    places.find(|place| place.network.as_str() == network.id)
}

/// Without the length of the subnet.
fn first(place: &Attachment) -> String {
    let address = place.addresses.first();
    address.map_or_else(String::new, |address| address.addr().to_string())
}

fn endpoint(task: &Task, place: &Attachment) -> EndpointResource {
    let addresses = place.addresses.iter().map(|a| (a.addr(), a.prefix_len()));
    member(
        task.name(),
        task.id.to_string(),
        &addresses.collect::<Vec<_>>(),
    )
}

/// `addresses` come with the lengths of their subnets.
fn member(name: String, endpoint_id: String, addresses: &[(IpAddr, u8)]) -> EndpointResource {
    let of_family = |v4: bool| {
        let address = addresses
            .iter()
            .find(|(address, _)| address.is_ipv4() == v4);
        address.map_or_else(String::new, |(address, length)| {
            format!("{address}/{length}")
        })
    };
    let plain: Vec<IpAddr> = addresses.iter().map(|(address, _)| *address).collect();
    EndpointResource {
        name,
        endpoint_id,
        mac_address: endpoint_mac_text(&plain),
        ipv4_address: of_family(true),
        ipv6_address: of_family(false),
    }
}

fn info(service: &Service, network: &Network, tasks: Vec<ServiceTask>) -> ServiceInfo {
    let published = service.endpoint.ports.iter().filter(|_| network.ingress);
    let published = published.map(|p| format!("Target: {}, Publish: {}", p.target, p.published));
    ServiceInfo {
        vip: place(&service.endpoint.addresses, network).map_or_else(String::new, first),
        ports: Some(published.collect()),
        tasks: Some(tasks),
        ..ServiceInfo::default()
    }
}
