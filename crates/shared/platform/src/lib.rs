//! What the client needs from the kernel beyond POSIX. `linux` and `portable` have the same items, and the build
//! selects one of them. On Linux, both pass the same tests.
#![forbid(unsafe_code)]

mod attributes;
#[cfg(target_os = "linux")]
pub mod linux;
pub mod portable;
#[cfg(test)]
mod tests;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
use linux as selected;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
use portable as selected;

pub use attributes::Attributes;
pub use selected::{
    DIRECTORY, IS_PORTABLE, Watcher, attributes, make_fifo, open_on_same_mount, open_real,
    remove_file,
};

use std::path::PathBuf;

/// What a [`Watcher`] reports.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// An entry other than a directory was created, changed or removed.
    File(PathBuf),
    /// A directory was removed, or its attributes changed.
    Directory(PathBuf),
    /// A directory was created or moved here. It is not watched yet.
    NewDirectory(PathBuf),
    /// Events were lost.
    Overflow,
}
