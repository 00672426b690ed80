//! The images of services: pins, and the nodes that hold copies.

use crate::task::Platform;

/// The exact image that a name meant on the manager where it was built or loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImagePin {
    /// `sha256:` and 64 digits.
    pub id: String,
    /// Tasks run only on nodes of this platform.
    pub platform: Platform,
}
