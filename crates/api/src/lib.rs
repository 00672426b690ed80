//! The Docker Engine HTTP API: conversion between JSON and the model, and streams.
//!
//! This crate knows nothing of the kernel, Raft or scheduling; it reaches the host and the cluster through the traits
//! in [`backend`]. Unimplemented features respond with 501 and a message that names them.
#![forbid(unsafe_code)]

mod address;
mod auth;
mod body;
mod build;
mod container;
mod convert;
mod error;
mod filter;
mod frame;
mod hijack;
mod host_audit;
pub mod limits;
mod login;
mod monitor;
mod names;
mod origin;
mod pattern;
mod peer;
mod pins;
mod query;
mod quota;
mod refusal;
mod router;
mod routes;
mod scope;
mod server;
mod version;

pub use backend::{self, ENGINE_VERSION, events};
pub use build::Builds;
pub use error::ApiError;
pub use host_audit::HostAudit;
pub use peer::Peer;
pub use pins::Lookups;
pub use quota::{Quota, Share};
pub use server::{Api, serve, serve_connections, serve_users};
