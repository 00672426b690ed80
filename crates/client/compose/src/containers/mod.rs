//! A project on one host: its services as container requests, and the steps that `up` takes to apply them.

mod files;
mod fingerprint;
mod instance;
pub mod labels;
mod limits;
mod mounts;
mod networks;
mod plan;
mod shared;
mod show;
mod slots;
mod template;

pub use files::File;
pub use fingerprint::hash;
pub use instance::{Peer, Peers, container_name, inherit_volumes, namespaces, needs_peers};
pub use mounts::source as mount_source;
pub use plan::{Action, Existing, Found, Step, UpOptions, UpPlan, is_one_shot, plan};
pub use shared::NetworkStep;
pub use template::{Template, Templates, templates, variables};

const NOT_BUILT: &str = "the engine does not support this; remove it";
const ONLY_STACKS: &str = "it applies only to stacks";

/// Go's nil for an empty list.
fn list<T>(items: impl IntoIterator<Item = T>) -> Option<Vec<T>> {
    Some(Vec::from_iter(items)).filter(|items| !items.is_empty())
}

fn given<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
