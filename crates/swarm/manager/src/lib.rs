//! A manager node: it runs the leader on Raft, and serves the control interface, the dispatcher and the CA.
#![forbid(unsafe_code)]

mod auth;
mod ca_service;
mod clock;
mod connector;
mod consensus_runtime;
mod control;
mod dispatcher;
mod docker_node;
mod doctor;
mod driver;
mod image_directory;
mod logs;
mod machine;
mod mailboxes;
mod manager;
mod membership;
mod roles;
mod server;
mod standalone_containers;
pub mod tunnel;
mod volume_moves;

pub use connector::{Connector, connect_with, is_local};
pub use control::forward::{control as control_client, membership as membership_client};
pub use logs::LogStream;
pub use machine::{EVENT_RING, EventBatch, EventReader, EventsGone};
pub use manager::{End, Manager, ManagerConfig};
pub use membership::change_address_at;
pub use server::{ListenError, listen};
pub use standalone_containers::StandaloneContainerClient;
pub use volume_moves::MoveOrders;
