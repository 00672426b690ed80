//! Runs service tasks as containers.
//!
//! The agent manages tasks, while the engine knows only containers. This crate turns an assignment into a container
//! ([`Tasks`]), and the container's state into the status that the agent reports ([`outcome`]).
#![forbid(unsafe_code)]

mod archives;
mod can_start;
mod claims;
mod convert;
mod devices;
mod image;
mod kept_logs;
mod mounts;
mod one_off;
mod oom;
pub mod outcome;
mod protected;
mod secrets_and_configs;
mod stack_volumes;
mod stamps;
mod stopping;
mod tasks;
mod template;

pub use agent::worker::SecretsAndConfigs;
pub use can_start::StartChecks;
pub use claims::{check_claim, check_no_global_task};
pub use convert::{NodeContext, container_config};
pub use image::{NotSent, OtherNodes};
pub use kept_logs::{KeptLogLimits, KeptLogs};
pub use tasks::{TaskContainer, Tasks};

/// The label that every task container has, with an empty value.
pub const TASK_LABEL: &str = "com.docker.swarm.task";
/// The label with the task's ID.
pub const TASK_ID_LABEL: &str = "com.docker.swarm.task.id";
/// The label with the task's name, `service.slot.id`.
pub const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";
/// The label with the node's ID.
pub const NODE_ID_LABEL: &str = "com.docker.swarm.node.id";
/// The label with the service's ID.
pub const SERVICE_ID_LABEL: &str = model::service::SERVICE_ID_LABEL;
/// The label with the service's name.
pub const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";
