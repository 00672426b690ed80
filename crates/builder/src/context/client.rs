//! A directory on a client's machine, as the builder reads it.

use std::io;

use async_trait::async_trait;
use bytes::Bytes;
use images::tarball::Entry;

/// Which part of a directory a client is to list. All empty: the whole.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// Only these paths, which may have wildcards, with all below them and what links among them lead to.
    pub follow: Vec<String>,
    /// Patterns of an ignore file.
    pub exclude: Vec<String>,
}

/// A line of a client's list.
#[derive(Debug)]
pub struct Offered {
    /// What it is.
    pub entry: Entry,
    /// Another whenever the file was written or replaced. Docker's clients have none, and say 0.
    pub stamp: u64,
}

/// A directory that a client offers.
#[async_trait]
pub trait ClientDirectory: Send + Sync {
    /// The same in each build of this directory: what was fetched under it is kept for the next. Empty: nothing is kept.
    fn key(&self) -> String;

    /// Begins a transfer. A directory that the client does not offer is [`io::ErrorKind::NotFound`], here or in the list.
    async fn open(&self, selection: &Selection) -> io::Result<Box<dyn Transfer>>;
}

/// One reading of a directory: `list`, `request` once, `next` until all have ended, `finish`. Dropping it cancels it.
#[async_trait]
pub trait Transfer: Send {
    /// All that is selected, in the client's order. A hard link names an earlier entry. The builder checks the names.
    async fn list(&mut self) -> io::Result<Vec<Offered>>;

    /// Asks for the regular files at these places of the list. It does not wait: the client may read requests only while its
    /// data is read.
    fn request(&mut self, files: Vec<usize>);

    /// A piece of one of the files, with its place in the list. An empty piece ends the file. Files may be interleaved.
    async fn next(&mut self) -> io::Result<(usize, Bytes)>;

    /// Tells the client that nothing more is needed.
    async fn finish(&mut self) -> io::Result<()>;
}
