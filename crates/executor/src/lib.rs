//! The tasks of services as containers.
//!
//! The agent decides what becomes of a task, the engine knows containers only. Here an assignment becomes a container
//! ([`Tasks`]), and what the engine says of that becomes what the agent reports ([`outcome`]).
#![forbid(unsafe_code)]

mod claims;
mod convert;
mod image;
mod mounts;
pub mod outcome;
mod secrets_and_configs;
mod tasks;
mod template;

pub use agent::worker::SecretsAndConfigs;
pub use convert::{NodeContext, container_config};
pub use tasks::{TaskContainer, Tasks};

/// Label that every container of a task has, with an empty value.
pub const TASK_LABEL: &str = "com.docker.swarm.task";
/// Label with the task's id.
pub const TASK_ID_LABEL: &str = "com.docker.swarm.task.id";
/// Label with the task's name, `service.slot.id`.
pub const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";
/// Label with the node's id.
pub const NODE_ID_LABEL: &str = "com.docker.swarm.node.id";
/// Label with the service's id.
pub const SERVICE_ID_LABEL: &str = "com.docker.swarm.service.id";
/// Label with the service's name.
pub const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";
