//! The verdicts of `scripts/soak cluster`. They need no hosts, so the gate tests them.

pub mod growth;
pub mod history;
