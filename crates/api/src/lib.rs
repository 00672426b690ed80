//! The Docker Engine HTTP API: conversion between JSON and the model, and streams.
//!
//! This crate knows nothing of the kernel, Raft or scheduling; it reaches the host and the cluster through the traits
//! in [`backend`]. Unimplemented features respond with 501 and a message that names them.
//!
//! # Invariants
//!
//! Every request is identified and admitted in one place, by the route table. The router finds the request's route in
//! `ROUTES` and calls `peer::admit` before the request is handled, forwarded or upgraded. A client of the host's
//! sockets may use every route. A manager's tunnel may use only routes marked `Tunnel`: those of volume archives and of
//! the removal of a copy, those of the router's counters and log, and those of tasks and their containers. A
//! forwarded request is admitted again on the node that receives it. The routes marked `Manager` take the key of a
//! repository. They are open to a tunnel and closed to all clients, and a manager does not forward them.
//!
//! Every list, map and string of a JSON body has a limit (`api::limits`), which is checked before the body is decoded,
//! so a new field has one too. `model::validate::size` limits a service's totals. Work on a request is at most n log n
//! in its size.
//!
//! Limits apply only to new or changed values. An update is compared with the stored specs (`body::Update`).
//!
//! Handlers write the newest fields and those of 1.50. The router derives other versions from one table
//! (`version::history`). A handler tests the version only for values, and for what is costly to compute.
//!
//! The router records requests in the host's audit log (`router::audit`), by their route, so a handler need not.
//!
//! A user's role is read from the leader for each request, and `router::roles` lists what it opens; every other route
//! is for admins. A forwarded request is judged by the route that it has on the node. Losing rights closes the user's
//! connections (`login`), so no handler has to end its own stream.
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
mod restores;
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
pub use restores::restore_stacks;
pub use router::once::WriteIds;
pub use server::{Api, serve, serve_connections, serve_users};
