//! Builds images: executes a Dockerfile's plan and maintains the build cache.
//!
//! [`Builder::solve`] creates the layers, and [`Builder::export`] writes them to the outputs. The client is a
//! [`Session`] and listens to [`Progress`]; this crate does not know the transport. `docs/reference/builds.md` is the user's manual.
//!
//! # Invariants
//!
//! A build's layers are drafts in `images/tmp` until one sync, shared by many steps, admits them to the store. The
//! index lists only synced layers, so a crash loses the most recent steps but corrupts none. The contents of cache
//! mounts are not synced.
//!
//! A step's container has no record, so the next daemon removes it.
//!
//! The builder opens and holds its layers before the first image collection.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod attributes;
mod builder;
mod cache;
mod cancel;
mod context;
mod deployers;
mod error;
mod export;
mod files;
mod progress;
mod request;
mod run;
mod session;
mod slots;
mod snapshot;
mod solve;
mod usage;

pub use builder::{Builder, Checked};
pub use cache::{Amount, Budget};
pub use context::{ClientDirectory, Offered, Selection, Transfer};
pub use deployers::{
    DeployerLimits, NETWORK as DEPLOYERS_NETWORK, SHARED as SHARED_WITH_DEPLOYERS,
};
pub use error::{Error, ErrorKind, Location, Result, Source};
pub use progress::{Event, Progress, VertexId, Warning};
pub use request::{
    CacheDestination, CacheSource, CacheTarget, ContextSource, Export, Exported, NamedContext,
    NoCache, Output, Request, RunOptions,
};
pub use session::{Reader, Session, Writer};
pub use solve::Solved;
pub use usage::{Prune, Record, RecordKind, Space};
