//! The members of a network, for `GET /networks/{id}`: hosts, this host's containers and, on request, services.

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

/// Docker's key for the address at which overlay traffic reaches a task's host.
const HOST_ADDRESS: &str = "Host IP";

/// Fills in the current members of an overlay network.
pub(super) async fn fill(api: &Api, network: &mut Network, verbose: bool) -> Result<(), ApiError> {
    let members = TaskSelector::OnNetwork(network.id.as_str().into());
    let found = match api.swarm.query(Query::Tasks(members)).await {
        Err(ControlError::NotManager(_)) => {
            add_own_tasks(api, network);
            return Ok(());
        }
        found => found?,
    };
    let tasks = found.tasks.into_iter().map(|found| found.task);
    let tasks: Vec<Arc<Task>> = tasks
        .filter(|task| task.status.state == TaskState::Running)
        .filter(|task| attachment_on(&task.attachments, network).is_some())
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
        let attachment = attachment_on(&task.attachments, network)?;
        Some((container.id.clone(), endpoint(task, attachment)))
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
                    endpoint_ip: first(attachment_on(&task.attachments, network)?),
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

/// On a worker, adds the local tasks from their containers' records.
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

/// Adds this host's running standalone containers.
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
                .and_then(|sandbox| Some(show_member(name, sandbox.on(&network.id)?))),
        };
        network
            .containers
            .extend(member.map(|member| (record.id.clone(), member)));
    }
}

fn attachment_on<'a>(attachments: &'a [Attachment], network: &Network) -> Option<&'a Attachment> {
    let mut attachments = attachments.iter();
    attachments.find(|attachment| attachment.network.as_str() == network.id)
}

/// The first address, without its prefix length.
fn first(attachment: &Attachment) -> String {
    let address = attachment.addresses.first();
    address.map_or_else(String::new, |address| address.addr().to_string())
}

fn endpoint(task: &Task, attachment: &Attachment) -> EndpointResource {
    let addresses = attachment
        .addresses
        .iter()
        .map(|a| (a.addr(), a.prefix_len()));
    member(
        task.name(),
        task.id.to_string(),
        &addresses.collect::<Vec<_>>(),
    )
}

/// `addresses` include their prefix lengths.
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
        vip: attachment_on(&service.endpoint.addresses, network).map_or_else(String::new, first),
        ports: Some(published.collect()),
        tasks: Some(tasks),
        ..ServiceInfo::default()
    }
}
