//! The commands for Docker's objects, one module for each: containers, images, builds, networks, volumes, the swarm, its
//! nodes and services, and the rest. Compose and stacks are built on them.
#![forbid(unsafe_code)]

pub mod address;
pub mod backup;
pub mod build;
pub mod container;
pub mod context;
pub mod going_back;
pub mod image;
mod key_files;
pub mod layer;
pub mod login;
pub mod network;
pub mod node;
pub mod notify;
pub mod parse;
pub mod plan;
pub mod provider;
mod provider_records;
pub mod prune;
pub mod resolver;
pub mod route;
pub mod secret_or_config;
pub mod service;
pub mod swarm;
pub mod system;
pub mod tasks;
pub mod user;
pub mod volume;

/// Explains the answer of a daemon that lacks a route of 0.6.0.
fn unless_0_5(error: client::Error) -> client::Error {
    match &error {
        client::Error::Api {
            code: Some(notation::reason::Code::NoSuchRoute),
            ..
        } => client::Error::Failed(
            "this command needs a daemon with starling 0.6.0 or later: upgrade it".into(),
        ),
        _ => error,
    }
}

/// Reads a route that daemons up to 0.6.0 lack. `what` names the command in their refusal.
async fn get_since_0_7<T: serde::de::DeserializeOwned>(
    session: &console::session::Session,
    path: &str,
    query: &[(&str, &str)],
    what: &str,
) -> client::Result<T> {
    match session.client.get(path, query).await {
        Err(client::Error::Api {
            code: Some(notation::reason::Code::NoSuchRoute),
            ..
        }) => Err(client::Error::Failed(format!(
            "{what} needs a daemon with starling 0.7.0 or later: upgrade it"
        ))),
        answer => answer,
    }
}
