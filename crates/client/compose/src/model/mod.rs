//! A project as [`load`](crate::load) returns it: long forms only, absolute paths, resolved names.
//!
//! A field has the name of its key. An empty text, list or map, `0` and `false` mean that the key is absent; where zero
//! is meaningful, the field is an `Option`. `Time` is in nanoseconds, `Size` in bytes, `Cpus` in billionths.
//!
//! Converters destructure a record without `..`, so that a new key does not compile until it is honoured or named in a
//! [`Warning`](crate::Warning).

mod deploy;
mod inputs;
mod parts;
mod project;
mod service;

pub use deploy::*;
pub use inputs::*;
pub use parts::*;
pub use project::*;
pub use service::*;

use std::collections::BTreeMap;

/// Labels, options and the like.
pub type Texts = BTreeMap<String, String>;
/// Variables. One has no value if it was listed by name only and is not set in the client's environment.
pub type Variables = BTreeMap<String, Option<String>>;
/// The keys that start with `x-`. They are preserved in output. Only Starling's own have an effect, in stacks.
pub type Extensions = BTreeMap<String, serde_json::Value>;
/// The service key that makes it a scheduled job.
pub const SCHEDULE: &str = "x-schedule";
/// The service key that corresponds to `service create --host-wait`.
pub(crate) const HOST_WAIT: &str = "x-host-wait";
