//! The two swarms as values, and the decisions that follow from them. Nothing here does I/O.

pub(crate) mod archive;
pub(crate) mod images;
pub(crate) mod networks;
pub(crate) mod nodes;
pub(crate) mod runtimes;
pub(crate) mod services;
#[cfg(test)]
mod tests;
pub(crate) mod trials;
pub(crate) mod volumes;

use api_types::container::{Container, Summary};
use api_types::network::Network;
use api_types::secret_or_config::{Config, Secret};
use api_types::service::Service;
use api_types::starling::VolumeClaim;
use api_types::swarm::{ClusterInfo, Node};
use api_types::system::Info;
use api_types::task::{FileTarget, Task};
use api_types::volume::Volume;

/// The task states in which a container runs or is about to.
const ACTIVE_STATES: [&str; 6] = [
    "assigned",
    "accepted",
    "preparing",
    "ready",
    "starting",
    "running",
];

/// Docker's swarm.
#[derive(Default)]
pub(crate) struct Source {
    pub(crate) cluster: ClusterInfo,
    pub(crate) nodes: Vec<Node>,
    pub(crate) services: Vec<Service>,
    /// The newest first.
    pub(crate) tasks: Vec<Task>,
    pub(crate) networks: Vec<Network>,
    pub(crate) secrets: Vec<Secret>,
    pub(crate) configs: Vec<Config>,
    /// One for each `--from`.
    pub(crate) hosts: Vec<DockerHost>,
}

/// What only a host's own daemon knows.
#[derive(Default)]
pub(crate) struct DockerHost {
    pub(crate) info: Info,
    pub(crate) volumes: Vec<Volume>,
    pub(crate) containers: Vec<Summary>,
    /// The details of the containers that mount a volume.
    pub(crate) with_volumes: Vec<Container>,
}

/// Starling's swarm before the run.
#[derive(Default)]
pub(crate) struct Target {
    pub(crate) cluster: ClusterInfo,
    pub(crate) info: Info,
    pub(crate) nodes: Vec<Node>,
    pub(crate) services: Vec<Service>,
    pub(crate) networks: Vec<Network>,
    pub(crate) secrets: Vec<Secret>,
    pub(crate) configs: Vec<Config>,
    pub(crate) claims: Vec<VolumeClaim>,
}

/// Both swarms.
#[derive(Default)]
pub(crate) struct Swarms {
    pub(crate) source: Source,
    pub(crate) target: Target,
    /// The hostnames of `--node`: Docker's, then Starling's.
    pub(crate) renames: Vec<(String, String)>,
}

impl Source {
    pub(crate) fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    pub(crate) fn hostname<'a>(&'a self, id: &'a str) -> &'a str {
        self.node(id).map_or(id, |node| &node.description.hostname)
    }

    /// The index of a node's host, if a `--from` names it.
    pub(crate) fn host_of(&self, node: &str) -> Option<usize> {
        let mut hosts = self.hosts.iter();
        hosts.position(|host| host.info.swarm.node_id == node)
    }

    /// The tasks of a service that got as far as a container, the newest first.
    pub(crate) fn tasks_that_ran(&self, service: &Service) -> Vec<&Task> {
        let tasks = self.tasks.iter().filter(|it| it.service_id == service.id);
        tasks.filter(|task| container_of(task).is_some()).collect()
    }

    /// Whether a task of the service runs or is about to. A node that is down never reports the end of its tasks.
    pub(crate) fn runs(&self, service: &Service) -> bool {
        let mut tasks = self.tasks.iter().filter(|it| it.service_id == service.id);
        tasks.any(|task| {
            let is_up = self.node(&task.node_id).is_some_and(is_ready);
            ACTIVE_STATES.contains(&task.status.state.as_str())
                && (is_up || task.desired_state == "running")
        })
    }

    /// Where a secret can be read: the index of a host, a running container, and the path in it.
    pub(crate) fn mounts_of_secret(&self, id: &str) -> Vec<(usize, &str, String)> {
        let running = self.tasks.iter().filter(|it| it.status.state == "running");
        let mounts = running.filter_map(|task| {
            let secrets = &task.spec.container_spec.as_ref()?.secrets;
            let file = secrets
                .iter()
                .find(|it| it.secret_id == id)?
                .file
                .as_ref()?;
            let host = self.host_of(&task.node_id)?;
            Some((host, container_of(task)?, path_of(file, "/run/secrets")))
        });
        mounts.collect()
    }
}

impl Target {
    pub(crate) fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|it| it.spec.name == name)
    }
}

fn container_of(task: &Task) -> Option<&str> {
    let id = &task.status.container_status.as_ref()?.container_id;
    Some(id.as_str()).filter(|id| !id.is_empty())
}

/// The path of a secret or config in its container.
fn path_of(file: &FileTarget, default_directory: &str) -> String {
    match file.name.starts_with('/') {
        true => file.name.clone(),
        false => format!("{default_directory}/{}", file.name),
    }
}

fn is_ready(node: &Node) -> bool {
    node.status.state == "ready"
}
