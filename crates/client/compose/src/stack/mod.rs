//! A project as cluster services: [`convert`] computes the desired state, and [`plan`] the writes that reach it.
//!
//! Specs have exactly the shape that Docker's client gives them, so that switching tools restarts nothing.

mod compare;
mod container;
mod deploy;
mod document;
mod mounts;
mod names;
mod networks;
mod plan;
pub mod protect;
mod schedule;
mod secrets_and_configs;
mod service;
mod stops;
mod trial;
mod writers;

pub use mounts::{unmounted_volumes, unprotected};
pub use networks::{WantedNetwork, is_predefined};
pub use plan::{Action, DeployPlan, Found, Image, Step, plan};
pub use secrets_and_configs::{Kind, WantedSecretOrConfig};
pub use service::host_wait;
pub use writers::{ensure_no_orphan_is_joined, ensure_restored_are_used, newly_named};

use api_types::service::ServiceSpec;

use crate::{Error, Files, Project, Texts, Warning};

/// The label that identifies all objects of a stack.
pub const NAMESPACE: &str = "com.docker.stack.namespace";
/// The service label that records the image as written in the file.
pub const IMAGE: &str = "com.docker.stack.image";
/// The label of a service whose platform comes from the file rather than the image.
const PLATFORM: &str = "starling.stack.platform";
/// The label of a job that runs a step of `pre_start`, with the key of its service.
pub(crate) const PRE_START_OF: &str = "starling.stack.pre-start";

/// The desired state of a project in a cluster.
#[derive(Clone)]
pub struct Stack {
    /// Its name.
    pub name: String,
    /// The networks that services use.
    pub networks: Vec<WantedNetwork>,
    /// Secrets and configs.
    pub secrets_and_configs: Vec<WantedSecretOrConfig>,
    /// The services in dependency order. They reference networks, secrets and configs only by name.
    pub services: Vec<ServiceSpec>,
    /// The services that profiles disable. They are not pruned.
    pub disabled: Vec<String>,
}

/// Converts a project. Each key is honoured, or named in a warning or the error.
pub fn convert(
    project: &Project,
    files: &dyn Files,
    warnings: &mut Vec<Warning>,
) -> Result<Stack, Error> {
    if project.services.is_empty() {
        return Err(Error::new(
            "there is no service to deploy: the files have none, or profiles disable all",
        ));
    }
    let relations = service::Relations::of(project);
    let services = project
        .in_order()
        .into_iter()
        .map(|name| service::convert(project, &relations, name, files, warnings));
    Ok(Stack {
        name: project.name.clone(),
        services: services.collect::<Result<_, _>>()?,
        networks: networks::convert(project, warnings)?,
        secrets_and_configs: secrets_and_configs::convert(project, files, warnings)?,
        disabled: project
            .disabled
            .keys()
            .map(|name| full_name(project, name))
            .collect(),
    })
}

/// A service's name in the swarm, which cannot have dots. Its key still resolves, as an alias.
pub fn full_name(project: &Project, service: &str) -> String {
    service_name(&project.name, service)
}

/// The same, from the name of the stack.
pub fn service_name(stack: &str, service: &str) -> String {
    format!("{stack}_{}", service.replace('.', "-"))
}

fn labelled(project: &Project, mut labels: Texts) -> Texts {
    labels.insert(NAMESPACE.to_owned(), project.name.clone());
    labels
}

/// Returns `None` for the default value.
fn given<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

fn or(text: &str, default: &str) -> String {
    if text.is_empty() { default } else { text }.to_owned()
}
