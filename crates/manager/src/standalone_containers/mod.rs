//! Containers that are no tasks on attachable networks: their nodes ask the leader for addresses, and give them back.

mod client;
mod service;

pub use client::StandaloneContainerClient;
pub(crate) use service::StandaloneContainerService;
