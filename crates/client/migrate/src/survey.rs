//! Reads both swarms.

use crate::decide::{DockerHost, Source, Target};
use crate::docker::Docker;
use api_types::container::{Container, Summary};
use api_types::events::Event;
use api_types::network::Network;
use api_types::service::Service;
use api_types::swarm::ClusterInfo;
use api_types::system::{Info, VersionInfo};
use api_types::volume::VolumeList;
use api_types::{Filters, Timestamp};
use client::{Client, Error, Lines, Result, escape};
use console::program::OUR_PLATFORM;

pub(crate) async fn target(client: &Client) -> Result<Target> {
    // Other daemons would execute a dry run for real.
    let version: VersionInfo = client.get("/version", &[]).await?;
    if version.platform.name != OUR_PLATFORM {
        return Err(Error::usage(format!(
            "the daemon at {} is not Starling: name a manager of the new swarm with -H, and Docker's daemons with --from",
            client.host()
        )));
    }
    let cluster: ClusterInfo = client.get("/swarm", &[]).await?;
    let ours = cluster.spec.starling.as_ref();
    if ours.and_then(|it| it.volume_claims.value()) != Some(&true) {
        return Err(Error::usage(
            "'migrate' needs volume claims, which keep services with their data: run 'starling swarm update --volume-claims'",
        ));
    }
    let volumes: VolumeList = client.get("/volumes", &[("claims", "1")]).await?;
    Ok(Target {
        cluster,
        info: client.get("/info", &[]).await?,
        nodes: client.get("/nodes", &[]).await?,
        services: client.get("/services", &[]).await?,
        networks: client.get("/networks", &[]).await?,
        secrets: client.get("/secrets", &[]).await?,
        configs: client.get("/configs", &[]).await?,
        claims: volumes.starling.unwrap_or_default().claims,
    })
}

/// The hosts of the result have the order of `dockers`.
pub(crate) async fn source(dockers: &[Docker]) -> Result<Source> {
    let mut hosts: Vec<DockerHost> = Vec::new();
    for docker in dockers {
        let host = host(docker).await?;
        let id = &host.info.swarm.node_id;
        if !id.is_empty() && hosts.iter().any(|it| it.info.swarm.node_id == *id) {
            return Err(Error::usage(format!(
                "--from names the host {} twice",
                host.info.name
            )));
        }
        hosts.push(host);
    }
    let manager = hosts.iter().position(|it| it.info.swarm.control_available);
    let manager = &dockers[manager.ok_or_else(|| {
        Error::usage(
            "no --from names a manager of a Docker swarm: add one, and unlock it if it is locked. For a Compose project, name its one host and the project",
        )
    })?];
    let mut source = Source {
        cluster: manager.get("/swarm", &[]).await?,
        nodes: manager.get("/nodes", &[]).await?,
        services: manager.get("/services", &[]).await?,
        tasks: manager.get("/tasks", &[]).await?,
        networks: Vec::new(),
        secrets: manager.get("/secrets", &[]).await?,
        configs: manager.get("/configs", &[]).await?,
        hosts,
    };
    source.networks = networks(manager, &source.services).await?;
    source.services.sort_by_key(|it| it.spec.name.clone());
    source
        .tasks
        .sort_by_key(|it| std::cmp::Reverse(it.created_at));
    for (docker, host) in dockers.iter().zip(&source.hosts) {
        if source.node(&host.info.swarm.node_id).is_none() {
            return Err(Error::usage(format!(
                "--from {} is not a node of the swarm of {}",
                docker.name, manager.name
            )));
        }
    }
    Ok(source)
}

async fn host(docker: &Docker) -> Result<DockerHost> {
    let version: VersionInfo = docker.get("/version", &[]).await?;
    if version.platform.name == OUR_PLATFORM {
        return Err(Error::usage(format!(
            "--from {} is a daemon of Starling: name one of Docker, or a Compose project to take from it",
            docker.name
        )));
    }
    let info: Info = docker.get("/info", &[]).await?;
    let volumes: VolumeList = docker.get("/volumes", &[]).await?;
    let containers: Vec<Summary> = docker.get("/containers/json", &[("all", "1")]).await?;
    Ok(DockerHost {
        info,
        volumes: volumes.volumes.unwrap_or_default(),
        with_volumes: with_volumes(docker, &containers).await?,
        containers,
    })
}

/// The containers that mount a volume now.
pub(crate) async fn mounting(docker: &Docker, volume: &str) -> Result<Vec<Container>> {
    let mut filters = Filters::new();
    filters.add("volume", volume);
    let filters = filters.to_json();
    let query = [("all", "1"), ("filters", filters.as_str())];
    let containers: Vec<Summary> = docker.get("/containers/json", &query).await?;
    with_volumes(docker, &containers).await
}

/// The time on Docker's host, in the notation of the events route.
pub(crate) async fn time(docker: &Docker) -> Result<String> {
    let info: Info = docker.get("/info", &[]).await?;
    let time = info.system_time.parse::<Timestamp>();
    let time = time.map_err(|error| docker.failed(Error::Failed(error.to_string())))?;
    Ok(format!(
        "{}.{:09}",
        time.unix_seconds(),
        time.subsec_nanos()
    ))
}

/// The events from a [`time`] until now, as far as Docker remembers them.
pub(crate) async fn events(docker: &Docker, since: &str, filters: &str) -> Result<Vec<Event>> {
    let until = time(docker).await?;
    let query = [("since", since), ("until", &until), ("filters", filters)];
    let mut response = docker.download("/events", &query).await?;
    let (mut lines, mut events) = (Lines::default(), Vec::new());
    while let Some(bytes) = response
        .next()
        .await
        .map_err(|error| docker.failed(error))?
    {
        for line in lines.push(&bytes) {
            let event = api_types::from_json(&line);
            events.push(event.map_err(|error| docker.failed(Error::Failed(error.to_string())))?);
        }
    }
    Ok(events)
}

async fn with_volumes(docker: &Docker, containers: &[Summary]) -> Result<Vec<Container>> {
    let mut found = Vec::new();
    for container in containers {
        if container.mounts.iter().any(|it| it.kind == "volume") {
            let path = format!("/containers/{}/json", escape(&container.id));
            found.extend(docker.find::<Container>(&path).await?);
        }
    }
    Ok(found)
}

/// Services name `host` and `bridge` by IDs that the list does not have.
async fn networks(manager: &Docker, services: &[Service]) -> Result<Vec<Network>> {
    let mut networks: Vec<Network> = manager.get("/networks", &[]).await?;
    networks.retain(|it| it.scope == "swarm");
    for spec in services.iter().map(|it| &it.spec) {
        for attachment in spec.networks.iter().chain(&spec.task_template.networks) {
            if !networks.iter().any(|it| it.id == attachment.target) {
                let path = format!("/networks/{}", escape(&attachment.target));
                networks.extend(manager.find::<Network>(&path).await?);
            }
        }
    }
    Ok(networks)
}
