//! The crate as its callers see it.

mod fuzz;
mod keys;
mod patterns;
mod reading;
mod scenarios;
mod transcript;
mod variables;
