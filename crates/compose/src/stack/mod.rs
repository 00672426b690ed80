//! A project as services of a cluster: [`convert`] says what is wanted, [`plan`] what has to be written for it.
//!
//! Specs have the very shape that Docker's client gives them, so that a change of tool restarts nothing.

mod compare;
mod container;
mod deploy;
mod mounts;
mod networks;
mod plan;
mod secrets_and_configs;
mod service;

pub use networks::{WantedNetwork, is_predefined};
pub use plan::{Action, Found, Image, Plan, Step, plan};
pub use secrets_and_configs::{Kind, WantedSecretOrConfig};
pub use service::host_wait;

use api_types::service::ServiceSpec;

use crate::{Error, Files, Project, Texts, Warning};

/// The label by which all of a stack is found.
pub const NAMESPACE: &str = "com.docker.stack.namespace";
/// The label of a service with its image as the file has it.
pub const IMAGE: &str = "com.docker.stack.image";
/// The label of a service whose platform is the file's choice, not the image's.
const PLATFORM: &str = "starling.stack.platform";

/// What a project asks of a cluster.
pub struct Stack {
    /// Its name.
    pub name: String,
    /// Those that services use.
    pub networks: Vec<WantedNetwork>,
    /// Secrets and configs.
    pub secrets_and_configs: Vec<WantedSecretOrConfig>,
    /// Each after those that it depends on. They know networks, secrets and configs only by name.
    pub services: Vec<ServiceSpec>,
    /// The services that profiles leave out; they are not pruned.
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
    let services = project
        .in_order()
        .into_iter()
        .map(|name| service::convert(project, name, files, warnings));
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

fn full_name(project: &Project, service: &str) -> String {
    format!("{}_{service}", project.name)
}

fn labelled(project: &Project, mut labels: Texts) -> Texts {
    labels.insert(NAMESPACE.to_owned(), project.name.clone());
    labels
}

/// None for what says nothing.
fn given<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

fn or(text: &str, default: &str) -> String {
    if text.is_empty() { default } else { text }.to_owned()
}
