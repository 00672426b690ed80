//! A manager node: it runs the leader on Raft, and serves the control interface, the dispatcher and the CA.
//!
//! # Invariants
//!
//! After a loss of leadership, the result of a proposal is unknown. It is retried only with the same request ID.
//!
//! A refusal is returned after the read barrier, like a query's result, because a partitioned leader may have stale
//! state.
//!
//! No certificate is issued before all nodes have its root on disk, except for skipped nodes, which follow signed
//! endorsements.
//!
//! A removed node stays locked out by replicated state until none of its certificates can be valid.
//!
//! Raft's tasks and connections have their own runtime, where nothing else may run or block; a large entry is applied
//! while another thread takes over. The handshakes of Raft and of forwarded requests do not wait behind those of
//! agents.
//!
//! Writes that arrive together share a call from the follower to the leader, and a log entry with its sync. No write
//! waits for a timer.
#![forbid(unsafe_code)]

mod auth;
mod ca_service;
mod certificates;
mod clock;
mod connector;
mod consensus_runtime;
mod control;
mod dispatcher;
mod docker_node;
mod doctor;
mod driver;
mod floor;
mod image_directory;
mod logs;
mod machine;
mod mailboxes;
mod manager;
mod membership;
mod name_servers;
mod notify;
mod providers;
mod reboot_requests;
mod reboots;
mod roles;
mod router_check;
mod server;
mod standalone_containers;
mod starts;
pub mod tunnel;
mod usage;
mod volume_orders;

pub use connector::{Connector, connect_to_join, connect_with, is_local};
pub use control::forward::{control as control_client, membership as membership_client};
pub use floor::is_below_floor;
pub use logs::LogStream;
pub use machine::{EVENT_RING, EventBatch, EventReader, EventsGone};
pub use manager::{End, Manager, ManagerConfig};
pub use membership::change_address_at;
pub use router_check::{CHECK_TIMEOUT, check_other_router, check_router};
pub use server::{ListenError, listen};
pub use standalone_containers::StandaloneContainerClient;
pub use volume_orders::LeaderMessages;
