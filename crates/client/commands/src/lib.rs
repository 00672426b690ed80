//! The commands for containers, images, builds and services, which Compose and stacks are built on, and what every
//! command needs: the session, the console, flag parsers, tables, templates and progress lines.
#![forbid(unsafe_code)]

pub mod build;
pub mod confirm;
pub mod console;
pub mod container;
pub mod image;
pub mod inspect;
pub mod listing;
pub mod parse;
pub mod plan;
pub mod pretty;
pub mod program;
pub mod progress_lines;
pub mod prune;
pub mod reference;
pub mod registry;
pub mod resolver;
pub mod secret_or_config;
pub mod service;
pub mod session;
pub mod table;
pub mod tasks;
pub mod template;
pub mod times;
pub mod wait;

/// The exit code of a failed command, as in Docker.
pub const FAILURE: i32 = 1;
