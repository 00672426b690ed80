//! The image store as a whole, on real directories, tars, tools and registries.
//!
//! Needs root: layers have owners, devices, whiteouts and `trusted.` attributes. Needs Debian's GNU tar, gzip, skopeo,
//! umoci and docker-registry. Registries listen on loopback only.

mod archives;
mod compression;
mod importing;
mod metadata;
#[allow(dead_code, reason = "it is shared with the registry's own tests")]
#[path = "../../../registry/tests/client/mock.rs"]
mod mock;
mod names;
mod pruning;
mod pulling;
mod pushing;
mod registries;
mod registry;
mod support;
mod unpacking;
