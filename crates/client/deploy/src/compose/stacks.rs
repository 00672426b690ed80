//! Keeps a project's containers away from a stack.
//!
//! One file serves both, and gives their volumes the same names. So `up` or `run` on a node would start a second database
//! on the stack's files, or an empty one beside it.

use super::context::ProjectContext;
use api_types::container::Summary;
use api_types::service::Service;
use api_types::system::Info;
use client::{Error, Result};
use compose::containers::{Existing, labels, mount_source};
use compose::stack::NAMESPACE;
use std::collections::{BTreeMap, BTreeSet};

/// The label of a task's container that names its service.
const SERVICE_NAME: &str = "com.docker.swarm.service.name";

/// A service of the swarm.
struct Deployed {
    name: String,
    /// Empty if it is in none.
    stack: String,
    /// The volumes that it may write to, each with whether it is the stack's own.
    written: BTreeMap<String, bool>,
}

fn written_by(container: &Summary) -> impl Iterator<Item = &String> {
    let written = container
        .mounts
        .iter()
        .filter(|it| it.kind == "volume" && it.rw);
    written.map(|it| &it.name)
}

impl Deployed {
    fn of_service(Service { spec, .. }: Service) -> Deployed {
        let mounts = spec
            .task_template
            .container_spec
            .into_iter()
            .flat_map(|it| it.mounts);
        let written = mounts
            .filter(|it| it.kind == "volume" && !it.read_only)
            .map(|it| {
                let is_own = it
                    .volume_options
                    .is_some_and(|it| it.labels.contains_key(NAMESPACE));
                (it.source, is_own)
            });
        Deployed {
            stack: labels::get(&spec.labels, NAMESPACE).into(),
            name: spec.name,
            written: written.collect(),
        }
    }

    fn of_task(container: &Summary) -> Option<Deployed> {
        let stack = labels::get(&container.labels, NAMESPACE);
        let is_own = |name: &str| name.starts_with(&format!("{stack}_"));
        Some(Deployed {
            name: container.labels.get(SERVICE_NAME)?.clone(),
            stack: stack.into(),
            written: written_by(container)
                .map(|it| (it.clone(), is_own(it)))
                .collect(),
        })
    }

    /// Whether a stack has deployed it from a service with this name.
    fn is(&self, service: &str) -> bool {
        self.name == format!("{}_{service}", self.stack)
    }

    fn refusal(&self, why: &str, otherwise: &str) -> Error {
        let Deployed { name, stack, .. } = self;
        Error::Failed(format!(
            "{why}: run a command with 'starling service run {name} COMMAND' or, in its task, 'starling service exec {name} COMMAND', or change it with 'starling stack deploy {stack}'. For separate containers and data, {otherwise}"
        ))
    }
}

impl ProjectContext {
    /// Fails if starting the enabled services would duplicate those of a stack, or write to its volumes. `containers` are
    /// those that would start as they are.
    pub(super) async fn check_stacks(&self, containers: &[Existing]) -> Result<()> {
        let (project, deployed) = (&self.project, self.deployed().await?);
        for name in project.services.keys() {
            if let Some(twin) = deployed
                .iter()
                .find(|it| it.stack == project.name && it.is(name))
            {
                let why = format!("service {name} is deployed in the stack {}", twin.stack);
                return Err(twin.refusal(&why, "choose another project name with -p"));
            }
        }
        let mut written = BTreeSet::new();
        for (name, service) in &project.services {
            let mounts = service
                .volumes
                .iter()
                .filter(|it| it.r#type == "volume" && !it.read_only);
            written.extend(mounts.map(|it| (name.as_str(), mount_source(project, it))));
        }
        for container in containers.iter().filter(|it| self.has(it)) {
            written
                .extend(written_by(&container.summary).map(|it| (container.service(), it.clone())));
        }
        for (service, volume) in written.iter().filter(|(_, volume)| !volume.is_empty()) {
            let is_external = match project.volumes.values().find(|it| it.name == *volume) {
                Some(declared) => declared.external,
                None => !volume.starts_with(&format!("{}_", project.name)),
            };
            let writers = || deployed.iter().filter(|it| it.written.contains_key(volume));
            let is_owner = |it: &&Deployed| it.is(service) || (it.written[volume] && !is_external);
            let Some(writer) = writers().find(is_owner).or(writers().next()) else {
                continue;
            };
            let why = format!(
                "service {service} would write to volume {volume}, which the swarm's service {} uses",
                writer.name
            );
            match is_owner(&writer) {
                true => return Err(writer.refusal(&why, "give the volume another name")),
                false => self
                    .progress
                    .warn(format!("{why}: mount it read-only, unless both may write")),
            }
        }
        Ok(())
    }

    /// The services of the swarm, as far as this node knows them.
    async fn deployed(&self) -> Result<Vec<Deployed>> {
        let swarm = self.client.get::<Info>("/info", &[]).await?.swarm;
        if matches!(swarm.local_node_state.as_str(), "" | "inactive") {
            return Ok(Vec::new());
        }
        // Compose must keep working on a manager without a leader.
        let knows_all = swarm.control_available && swarm.error.is_empty();
        let mut all = Vec::new();
        if knows_all {
            let services: Vec<Service> = self.client.get("/services", &[]).await?;
            all.extend(services.into_iter().map(Deployed::of_service));
        }
        // Without the specs, an ended task is the only sign of a service that may start here again.
        let query = [("all", if knows_all { "0" } else { "1" })];
        let containers: Vec<Summary> = self.client.get("/containers/json", &query).await?;
        all.extend(containers.iter().filter_map(Deployed::of_task));
        Ok(all)
    }
}
