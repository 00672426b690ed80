//! Dockerfiles and .dockerignore: parsed, checked, and planned as a graph of steps.
//!
//! [`Dockerfile::parse`] parses a file. [`plan()`] turns it into a [`BuildPlan`], or returns the images whose
//! configuration it needs first. [`Step::key`] determines when a step's result may be reused.
//!
//! `syntax` splits a file into instructions and prints them, `plan::outline` finds the stages that the target needs,
//! and `plan::stage` follows their instructions, using `expand` for variables.
//!
//! A step comes after everything that it reads. Every step except an image creates one layer and one history entry.
//!
//! A step's cache key is a hash of its serialized form, so a new field changes the key unless it is skipped. Raise
//! `KEY_FORMAT` when a step's meaning changes. Instead of its parent, the key of `COPY --link` has the parent's files
//! that the copy consults.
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
