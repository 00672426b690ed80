//! A project as [`load`](crate::load) gives it: long forms only, paths absolute, names resolved.
//!
//! A field has the name of its key. An empty text, list or map, `0` and `false` mean that the key is absent; where zero says
//! something, the field is an `Option`. `Time` is in nanoseconds, `Size` in bytes, `Cpus` in billionths.
//!
//! Whoever converts a record takes it apart without `..`, so that a new key does not compile until it is honoured or named
//! in a [`Warning`](crate::Warning).

mod deploy;
mod parts;
mod project;
mod service;

pub use deploy::*;
pub use parts::*;
pub use project::*;
pub use service::*;

use std::collections::BTreeMap;

/// Labels, options and the like.
pub type Texts = BTreeMap<String, String>;
/// Variables. One without a value was named alone, and the client has none of that name.
pub type Variables = BTreeMap<String, Option<String>>;
/// The keys that begin with `x-`. They are printed again; only a service's `x-host-wait` means something, to stacks.
pub type Extensions = BTreeMap<String, serde_json::Value>;
