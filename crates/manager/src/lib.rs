//! A manager node: the leader loops, the control interface, the dispatcher, the CA.
#![forbid(unsafe_code)]

mod auth;
mod ca_service;
mod clock;
mod connector;
mod consensus_runtime;
mod control;
mod dispatcher;
mod doctor;
mod driver;
mod logs;
mod machine;
mod manager;
mod membership;
mod roles;
mod server;
mod standalone_containers;
pub mod swarm;
#[cfg(test)]
mod tests;
mod tunnel;

pub use connector::Connector;
pub use logs::LogStream;
pub use machine::{EVENT_RING, EventBatch, EventReader, EventsGone};
pub use manager::Manager;
pub use standalone_containers::StandaloneContainerClient;
pub use swarm::Swarm;
