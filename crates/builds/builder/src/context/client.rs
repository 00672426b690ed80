//! The builder's view of a directory on the client's machine.

use std::io;

use async_trait::async_trait;
use bytes::Bytes;
use images::tarball::Entry;

/// The part of a directory that the client should list. If all fields are empty, the whole directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// Only these paths, which may have wildcards, with everything below them and the targets of symlinks among them.
    pub follow: Vec<String>,
    /// Patterns of an ignore file.
    pub exclude: Vec<String>,
}

/// An entry in a client's listing.
#[derive(Debug)]
pub struct Offered {
    /// The file's name and metadata.
    pub entry: Entry,
    /// Changes whenever the file is written or replaced. Docker's clients have no stamps and send 0.
    pub stamp: u64,
}

/// A directory that a client offers.
#[async_trait]
pub trait ClientDirectory: Send + Sync {
    /// A key that is the same in each build of this directory. Files fetched under it are kept for the next build;
    /// if it is empty, nothing is kept.
    fn key(&self) -> String;

    /// Starts a transfer. If the client does not offer the directory, this or the listing fails with
    /// [`io::ErrorKind::NotFound`].
    async fn open(&self, selection: &Selection) -> io::Result<Box<dyn Transfer>>;
}

/// One transfer of a directory: `list`, `request` once, `next` until all files are complete, then `finish`.
/// Dropping the transfer cancels it.
#[async_trait]
pub trait Transfer: Send {
    /// Lists the selected entries in the client's order. A hard link names an earlier entry. The builder checks names.
    async fn list(&mut self) -> io::Result<Vec<Offered>>;

    /// Requests the regular files at these indexes of the listing. Does not wait, because the client may read requests
    /// only while its data is being read.
    fn request(&mut self, files: Vec<usize>);

    /// Returns a chunk of a file with its index in the listing. An empty chunk ends the file. Files may be interleaved.
    async fn next(&mut self) -> io::Result<(usize, Bytes)>;

    /// Notifies the client that the transfer is complete.
    async fn finish(&mut self) -> io::Result<()>;
}
