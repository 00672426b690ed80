//! Backups of a volume whose server tracks its writes. They read only what has changed, and need no full copy of the volume.
//!
//! 1. [`refresh`] stores the changed blocks straight from the volume, while its writers run, and notes the blob of each
//!    block in a *catalog*. What it reads has no point in time, but is right for every block that is not written after its mark.
//! 2. The daemon takes a snapshot that has only the blocks that were written after that mark.
//! 3. A [`TreeBuilder`] stores those, and takes all others from the catalog.
//!
//! Only the first backup of each hour needs all of that. If little has changed, the others take a [`shortcut`] past step 1, and
//! their snapshots leave out the directories that the catalog has unchanged.
//!
//! Files are cut at fixed offsets. Otherwise such a backup is like any other, and restic restores it.

mod blocks;
mod catalog;
mod refresh;
mod shortcut;
mod tree;

pub(super) use refresh::refresh;
pub(super) use shortcut::confirm;
pub(super) use tree::TreeBuilder;
