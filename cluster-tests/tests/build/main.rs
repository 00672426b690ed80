//! Builds and Compose, on real processes. Needs root.

mod cache;
mod cli;
mod clients;
mod compose;
mod compose_clients;
mod files;
mod run;
