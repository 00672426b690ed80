//! Handlers, one file per area of the API.

pub(crate) mod attach;
pub(crate) mod container_files;
pub(crate) mod container_logs;
pub(crate) mod container_usage;
pub(crate) mod containers;
pub(crate) mod doctor;
pub(crate) mod events;
pub(crate) mod exec;
pub(crate) mod images;
pub(crate) mod life;
pub(crate) mod login;
pub(crate) mod logs;
pub(crate) mod missing;
pub(crate) mod network_endpoints;
mod network_members;
pub(crate) mod networks;
pub(crate) mod node_engine;
pub(crate) mod nodes;
pub(crate) mod payloads;
pub(crate) mod service_actions;
pub(crate) mod service_update;
pub(crate) mod services;
pub(crate) mod swarm;
pub(crate) mod system;
pub(crate) mod tasks;
pub(crate) mod volumes;
