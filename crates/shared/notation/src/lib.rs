//! Parses and formats Docker's and Go's notations in one crate, so that the CLI, managers and nodes agree on them.
#![forbid(unsafe_code)]

pub mod address;
pub mod cdi;
pub mod conditions;
pub mod error;
pub mod exits;
pub mod keys;
pub mod mounts;
pub mod path;
pub mod pem;
pub mod reason;
pub mod reference;
pub mod release;
pub mod runs;
pub mod stack_options;
pub mod stack_volumes;
pub mod stores;
pub mod template;
pub mod text;
pub mod time;
pub mod ulimit;
pub mod units;
pub mod url;
pub mod words;
pub mod writers;
