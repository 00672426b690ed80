//! Tests of the crate's public API.

mod fuzz;
mod keys;
mod patterns;
mod reading;
mod scenarios;
mod transcript;
mod variables;
