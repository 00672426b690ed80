//! Disposable stacks, such as previews. They get no backups or standbys, refuse no reboot, and lose their volumes at
//! `stack rm`.
//!
//! 1. An admin marks a deployer (`Grant::disposable`). A stack becomes disposable when that user gives it its first
//!    service, or when an admin confirms it by name. A name alone never does that, nor does any label.
//! 2. The stack then gets a *stamp*, which no other stack has ever had, nor this one before (`Users::disposable`).
//! 3. A node stamps a volume only as it creates it, empty, for a task of the stack that declares it as its own. Any other
//!    use, an import, a restore or a move takes the stamp away for good (`engine::volumes::store::stamp`).
//! 4. `stack rm` moves the stamp to `Users::disposed`. The leader gives up the claims of the volumes that nodes report
//!    with it, and then orders their deletion (`leader::volumes::disposable`). The node checks the stamp again.
//!
//! The store forgets a stamp when no marked user covers its stack any more, when a service leaves the stack, and when
//! someone else creates the stack again. No volume with a forgotten stamp is ever deleted.

use crate::container::{Mount, MountKind};

/// An order about a volume with the stamp of a removed stack. It has no effect on a volume without that stamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disposal {
    /// The volume's name.
    pub volume: String,
    /// The stamp.
    pub stamp: String,
    /// Otherwise the volume only loses its stamp, because someone else needs it.
    pub deletes: bool,
}

impl Mount {
    /// Whether it is a named, plain and unshared volume that `stack` declares. Clients give an external volume no labels.
    pub fn is_declared_by(&self, stack: &str) -> bool {
        let MountKind::Volume(Some(options)) = &self.kind else {
            return false;
        };
        !self.source.is_empty()
            && super::of(&options.labels) == Some(stack)
            && !options.labels.contains_key(super::SHARED_LABEL)
            && options.driver.iter().all(|it| it.options.is_empty())
    }
}
