//! What all commands share: the session with the daemon, the output, tables, formats, prompts and registry credentials.
#![forbid(unsafe_code)]

pub mod confirm;
pub mod content_warnings;
pub mod inspect;
pub mod listing;
pub mod machines;
mod output;
pub mod past;
pub mod pretty;
pub mod program;
pub mod progress_lines;
pub mod prompt;
pub mod reference;
pub mod registry;
pub mod session;
pub mod table;
pub mod template;
pub mod times;
pub mod wait;

pub use output::{Console, while_read};

/// The exit code of a failed command, as in Docker.
pub const FAILURE: i32 = 1;
