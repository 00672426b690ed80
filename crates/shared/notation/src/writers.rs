//! What clients and managers must agree on about services that write to the same protected volume.

use crate::reference::Parts;
use std::collections::BTreeSet;

/// A service's label that lists the services, and the other stacks, with which it shares such volumes on purpose. It
/// names them, so that a second stack from the same file does not inherit the consent.
pub const WRITES_WITH_LABEL: &str = "starling.writes-with";

/// Whether a value of [`WRITES_WITH_LABEL`] has the name of this service or stack.
pub fn lists(value: Option<&String>, name: &str) -> bool {
    value.is_some_and(|list| list.split(',').any(|it| it.trim() == name))
}

/// What a service runs. Older clients and Docker's do not tell the managers which services a file has, so only this shows
/// that a new service is an old one under another name.
pub struct Program<'a> {
    /// With any tag or digest.
    pub image: &'a str,
    /// The entrypoint and its arguments.
    pub command: [&'a [String]; 2],
    /// `NAME=VALUE`, in any order.
    pub env: &'a [String],
    /// Its names on all networks. They include a file's `container_name`.
    pub aliases: BTreeSet<&'a String>,
}

impl Program<'_> {
    /// Whether both have a name in common, or differ at most in the version of their image.
    pub fn is_like(&self, other: &Program<'_>) -> bool {
        let repository = |image: &str| Parts::parse(image).ok().map(|it| (it.domain, it.path));
        !self.aliases.is_disjoint(&other.aliases)
            || (self.command == other.command
                && BTreeSet::from_iter(self.env) == BTreeSet::from_iter(other.env)
                && repository(self.image) == repository(other.image))
    }
}
