//! The objects to and from the model. `macros.rs` explains the lists of fields.

#[macro_use]
mod macros;

mod backup;
mod claim;
mod cluster;
mod container;
mod enums;
mod features;
pub(crate) mod network;
mod node;
mod notify;
mod order;
mod provider;
mod reboot;
pub(crate) mod route;
pub(crate) mod rules;
mod schedule;
mod secret_or_config;
mod service;
mod stack;
mod start;
mod task;
mod trust;
mod usage;
mod user;
mod values;
mod what_if;

use crate::DecodeError;
use crate::pb::objects as pb;
use model::{Driver, Meta};

/// A value of the model that a message holds as a `W`.
pub(crate) trait Wire<W>: Sized {
    /// Encodes the value.
    fn to_wire(&self) -> W;
    /// Decodes a value. Fails if this version does not understand it.
    fn from_wire(wire: W) -> Result<Self, DecodeError>;
}

messages! {
    Meta = pb::Meta { version, changed, created_at, updated_at }
    Driver = pb::Driver { name, options }
}
