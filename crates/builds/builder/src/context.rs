//! Build contexts: the input files of a build, from a client's directory, a tar, a URL or a git repository.
//!
//! # On disk
//! ```text
//! <dir>/tmp/            file contents of contexts, whose listings are in memory; emptied on open
//! <dir>/fetched/<hex>   the last download of a URL, or checkout of a repository: see `fetched`
//! <dir>/known_hosts     the SSH host keys that git servers presented on first use
//! ```

mod client;
mod download;
mod fetched;
mod git;
mod mirrors;
mod opened;
mod receive;
#[cfg(test)]
mod tests;

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dockerfile::Patterns;
use images::tarball::EntryKind;

use crate::cancel::Cancel;
use crate::error::{Error, Result};
use crate::files::archive::{BLOCK, Unpack};
use crate::files::layer::Layer;
use crate::files::spool::{Incoming, Scratch};
use crate::files::tree::{Index, Node, Tree};
use crate::usage::{Record, RecordStore};
pub use client::{ClientDirectory, Offered, Selection, Transfer};
use fetched::FetchCache;
pub(crate) use git::{Checkout, GitSource};
use mirrors::Mirrors;
pub(crate) use opened::{IgnoreFile, OpenContext};

/// The default file name.
const DOCKERFILE: &str = "Dockerfile";
/// The maximum size in bytes of a Dockerfile or an ignore file, which are read into memory. Same as in Docker.
const MAX_TEXT: u64 = 16 << 20;

/// Context data that is kept between builds. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Contexts {
    pub(crate) scratch: Scratch,
    /// Whether clients' files are shared between builds. The client chooses the key, so a deployer's are not.
    pub(crate) reuses_files: bool,
    mirrors: Arc<Mirrors>,
    fetch_cache: FetchCache,
    known_hosts: PathBuf,
}

impl Contexts {
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let scratch = Scratch::open(&directory.join("tmp"))?;
        Ok(Self {
            fetch_cache: FetchCache::open(&directory.join("fetched"), scratch.clone())?,
            scratch,
            mirrors: Arc::default(),
            reuses_files: true,
            known_hosts: std::path::absolute(directory.join("known_hosts"))?,
        })
    }
}

impl RecordStore for Contexts {
    fn records(&self) -> Vec<Record> {
        [self.mirrors.records(), self.fetch_cache.records()].concat()
    }

    fn remove(&self, id: &str) -> io::Result<bool> {
        Ok(self.mirrors.remove(id)? || self.fetch_cache.remove(id)?)
    }
}

/// The files of one build, all owned by root. Immutable and cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Context(pub(crate) Arc<Index>);

impl Context {
    /// Reads a tar with any compression.
    pub(crate) fn of_tar(tar: impl Read, scratch: &Scratch, cancel: &Cancel) -> Result<Self> {
        let nothing = Index::default();
        let mut layer = Layer::above(&nothing);
        let unpack = Unpack {
            into: b"",
            owner: Some((0, 0)),
            exclude: &Patterns::default(),
            scratch,
            cancel,
        };
        unpack.run(tar, &mut layer).map_err(|error| {
            let message = format!("cannot read the build context: {error}");
            if error.raw_os_error().is_some() {
                Error::failed(message)
            } else {
                Error::invalid(message)
            }
        })?;
        Ok(Self(Arc::new(layer.changes)))
    }

    /// Reads a tar or a bare Dockerfile.
    fn of_stream(mut stream: impl Read, scratch: &Scratch, cancel: &Cancel) -> Result<Self> {
        let mut text = Vec::new();
        stream.by_ref().take(BLOCK as u64).read_to_end(&mut text)?;
        if !is_text(&text) {
            let context = Self::of_tar(text.chain(&mut stream), scratch, cancel)?;
            // Drain the padding, so that the sender does not see a closed stream.
            io::copy(&mut stream, &mut io::sink())?;
            return Ok(context);
        }
        stream.take(MAX_TEXT).read_to_end(&mut text)?;
        let mut file = Incoming::new(scratch);
        file.write_all(&text)?;
        let node = Node::new(DOCKERFILE.as_bytes(), EntryKind::File, 0o600);
        let mut index = Index::default();
        index.insert(Arc::new(node.with_content(file.alone()?)))?;
        Ok(Self(Arc::new(index)))
    }

    /// Reads the small file that `path` resolves to. Blocks.
    fn text(&self, path: &str) -> Result<Option<Vec<u8>>> {
        let Some(node) = self.0.follow(path.as_bytes())? else {
            return Ok(None);
        };
        if !node.is_file() {
            return Err(Error::invalid(format!(
                "cannot read {path}: it is not a regular file"
            )));
        }
        if node.entry.size > MAX_TEXT {
            return Err(Error::invalid(format!(
                "cannot read {path}: it is larger than {} MiB",
                MAX_TEXT >> 20
            )));
        }
        let mut text = Vec::new();
        node.open()?.read_to_end(&mut text)?;
        Ok(Some(text))
    }
}

/// Whether the first bytes look like text. Archives have control characters early on; so does UTF-16, after its BOM.
fn is_text(head: &[u8]) -> bool {
    match head {
        [] | [b'B', b'Z', b'h', ..] => false,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => true,
        _ => head.iter().all(|byte| *byte >= b'\t'),
    }
}
