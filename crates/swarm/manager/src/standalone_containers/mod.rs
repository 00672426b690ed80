//! Standalone containers on attachable networks. Their nodes lease addresses from the leader and release them.

mod client;
mod service;

pub use client::StandaloneContainerClient;
pub(crate) use service::StandaloneContainerService;
