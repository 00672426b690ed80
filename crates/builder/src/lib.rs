//! Builds images: carries out a Dockerfile's plan, and keeps the cache.
//!
//! [`Builder::solve`] makes the layers, and [`Builder::export`] brings them where they are wanted. The client is a [`Session`] and
//! listens to [`Progress`]; nothing here knows how it is reached. `README.md` is the user's manual.
#![forbid(unsafe_code)]

mod attributes;
mod builder;
mod cache;
mod cancel;
mod context;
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
pub use error::{Error, ErrorKind, Location, Result, Source};
pub use progress::{Event, Progress, VertexId, Warning};
pub use request::{
    CachePlace, CacheSource, CacheTarget, ContextSource, Export, Exported, NamedContext, NoCache,
    Output, Request, RunOptions,
};
pub use session::{Reader, Session, Writer};
pub use solve::Solved;
pub use usage::{Prune, Record, RecordKind, Space};
