//! Compose files: loaded, merged, checked, and planned as containers or services.
//!
//! [`load`] turns a project's files into one [`Project`], for both `starling compose` and `starling stack`.
#![forbid(unsafe_code)]

pub mod containers;
pub mod devices;
mod document;
mod dotenv;
mod interpolate;
mod load;
mod model;
mod options;
mod paths;
mod problem;
mod query;
pub mod routes;
mod schema;
pub mod stack;
mod yaml;

pub use document::Document;
pub use dotenv::variables_of;
pub use interpolate::Variable;
pub use load::{FILE_NAMES, Loaded, load, merged};
pub use model::*;
pub use options::{Fallback, Files, Options};
pub use problem::{Error, Remarks, Warning};
