//! Dockerfiles and .dockerignore: parsed, checked, and planned as a graph of steps.
//!
//! [`Dockerfile::parse`] reads a file. [`plan`] makes a [`Plan`] of it, or names the images whose configuration it must know
//! first. [`Step::key`] says when a step's result may be used again.
#![forbid(unsafe_code)]

mod chmod;
mod config;
mod graph;
mod key;
mod options;
pub mod path;
mod pattern;
mod report;
mod step;
mod text;

pub use chmod::Chmod;
pub use config::{ImageConfig, StringSet};
pub use graph::*;
pub use options::*;
pub use pattern::{Patterns, Wildcard};
pub use report::{Error, Lines, Warning};
pub use step::*;

/// A parsed Dockerfile.
#[derive(Debug, Clone)]
pub struct Dockerfile;

impl Dockerfile {
    /// Reads a file as it was saved.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        text::decode(bytes).map(|_| Self).map_err(Error::new)
    }
}

/// Plans a build. Called again with more `bases` until it needs none.
pub fn plan(_: &Dockerfile, _: &Options, _: &Bases) -> Result<Planned, Error> {
    Err(Error::new("Dockerfiles cannot be planned yet"))
}
