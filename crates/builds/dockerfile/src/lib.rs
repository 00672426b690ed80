//! Dockerfiles and .dockerignore: parsed, checked, and planned as a graph of steps.
//!
//! [`Dockerfile::parse`] parses a file. [`plan()`] turns it into a [`BuildPlan`], or returns the images whose
//! configuration it needs first. [`Step::key`] determines when a step's result may be reused.
#![forbid(unsafe_code)]

mod budget;
mod checks;
mod chmod;
mod expand;
mod graph;
mod key;
mod options;
mod pattern;
mod plan;
mod redact;
mod report;
mod step;
mod substitute;
mod syntax;
mod text;
mod values;

use notation::path;

pub use chmod::Chmod;
pub use graph::*;
pub use oci::ImageConfig;
pub use options::*;
pub use pattern::{Patterns, Wildcard};
pub use plan::plan;
pub use redact::{quotable, without_credentials};
pub use report::{Error, Lines, Warning};
pub use step::*;
pub use syntax::{Dockerfile, INSTRUCTIONS, apply_changes};
