//! The HTTP router: TLS, HTTP/1.1 and HTTP/2 in front of tasks.
//!
//! Each core has a thread with its own copy of the routes (`worker`), which gets connections in turn (`accept`,
//! `connection`). A request is checked and routed (`decide`), rewritten (`outbound`) and sent to a task (`upstream`).
//! The decisions that need no socket are in the crate `routes`.

#![forbid(unsafe_code)]

mod accept;
mod access_log;
mod apr1;
mod auth;
mod balancer;
mod batch;
mod body;
mod catalog;
mod client;
mod connection;
mod decide;
mod exchange;
mod forward_auth;
mod guesses;
mod gzip;
mod input;
mod limits;
mod outbound;
mod page;
mod queue;
mod reach;
mod server;
mod service;
mod stall;
#[cfg(test)]
mod tests;
mod tls;
mod upstream;
mod worker;

pub use limits::Limits;
pub use reach::{answers, reach};
pub use server::Server;
