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
