//! Sessions of agents with the leader: what comes in goes to the driver, what the leader decides goes out.

mod ask;
mod claims;
mod images;
mod service;
mod sessions;
mod unsent;

pub(crate) use ask::ask_host;
pub(crate) use service::DispatcherService;
pub(crate) use sessions::{Ability, Sessions};
