//! Builds images: carries out a Dockerfile's plan, and keeps the cache.
#![forbid(unsafe_code)]

mod attributes;
mod builder;
mod cancel;
mod context;
mod error;
mod files;
mod progress;
mod request;
mod run;
mod session;
mod snapshot;
mod usage;

pub use builder::{Builder, Checked, Solved};
pub use context::{ClientDirectory, Selection, Transfer};
pub use error::{Error, ErrorKind, Location, Result, Source};
pub use progress::{Event, Progress, VertexId, Warning};
pub use request::{
    CachePlace, CacheSource, CacheTarget, ContextSource, Export, Exported, NamedContext, NoCache,
    Output, Request, RunOptions,
};
pub use session::{Reader, Session, Writer};
pub use usage::{Prune, Record, RecordKind, Space};
