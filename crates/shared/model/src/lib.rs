//! The data model: IDs, specs, objects, task states, validation and defaults. Pure.
//!
//! This crate has no serialization, clocks or I/O: time and randomness are arguments. Each field of an object has one
//! writer, which its comment names; all other components only read it.
#![forbid(unsafe_code)]

pub mod actor;
pub mod address;
pub mod assignment;
pub mod audit;
pub mod backup;
pub mod canary;
pub mod change;
pub mod closed;
pub mod cluster;
pub mod constraint;
pub mod container;
pub mod control;
pub mod cron;
pub mod dependency;
pub mod describe;
pub mod device;
pub mod doctor;
pub mod encryption;
pub mod feature;
pub mod handover;
pub mod held_back;
pub mod id;
pub mod image;
pub mod listening;
pub mod logs;
pub mod network;
pub mod node;
pub mod notify;
pub mod one_off;
pub mod plan;
pub mod problem;
pub mod provider;
pub mod reboot;
pub mod replicas;
pub mod route;
pub mod routing;
pub mod schedule;
pub mod secret_or_config;
pub mod service;
pub mod site_certificate;
pub mod snapshot;
pub mod stack;
pub mod start;
pub mod task;
pub mod time;
pub mod trust;
pub mod usage;
pub mod user;
pub mod validate;
pub mod volume;
pub mod what_if;

pub use actor::Actor;
pub use change::{Change, NewTask, Proposal, Refusal};
pub use cluster::{Cluster, ClusterSpec};
pub use container::ContainerSpec;
pub use feature::{Feature, Features};
pub use id::{
    BackupRunId, ClusterId, IdSource, Mark, MoveId, NetworkId, NodeId, SecretOrConfigId, ServiceId,
    StandbyId, TaskId,
};
pub use network::{Network, NetworkSpec};
pub use node::{Availability, Node, NodeDescription, NodeSpec, NodeState, NodeStatus, Role};
pub use notation::reason;
pub use secret_or_config::{SecretOrConfig, SecretOrConfigKind, SecretOrConfigSpec};
pub use service::{Mode, Service, ServiceSpec, UpdateStatus};
pub use task::{DesiredState, SlotKey, Task, TaskSpec, TaskState, TaskStatus};
pub use time::Timestamp;
pub use volume::claim::{Claim, ClaimState};
pub use volume::labels::{ServiceLabels, VolumeLabels};
pub use volume::operation::{Intent, Operation};

use std::collections::BTreeMap;

/// Labels of any object, in a stable order.
pub type Labels = BTreeMap<String, String>;

/// A log, volume, secret or template driver, with its options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Driver {
    /// Its name.
    pub name: String,
    /// Its options.
    pub options: Labels,
}

/// The metadata of every replicated object. Only `store` writes it, when it applies a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// Log index of the last change of the *specification*: the `Version.Index` of the HTTP API, and
    /// what a client's update is checked against. Status changes do not touch it.
    pub version: u64,
    /// Log index of the last change of any kind, except to a claim's backups.
    pub changed: u64,
    /// When the object was created (leader's clock).
    pub created_at: Timestamp,
    /// When the specification was last written (leader's clock).
    pub updated_at: Timestamp,
}
