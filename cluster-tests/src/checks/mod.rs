//! The verdicts of `scripts/slow cluster`. They need no hosts, so the gate tests them.

pub mod growth;
pub mod history;
