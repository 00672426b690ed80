//! Crate-level tests: the store against openraft's suite, members over loopback, and faults.

mod at_rest;
mod cluster;
mod disasters;
mod faults;
mod full_disk;
mod group;
mod idle;
mod links;
mod rekey;
mod released;
mod store;
mod toy;
