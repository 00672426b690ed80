//! Contexts: the files that a build is given, from a client's directory, a tar, a URL or a git repository.
//!
//! # On disk
//! ```text
//! <dir>/tmp/            the bytes of contexts, whose lists are in memory; emptied at open
//! <dir>/fetched/<hex>   the last download of a URL, or checkout of a repository: see `fetched`
//! <dir>/known_hosts     the keys that git servers showed first over SSH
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
use crate::usage::{Keeper, Record};
pub use client::{ClientDirectory, Offered, Selection, Transfer};
use fetched::Shelf;
pub(crate) use git::{Checkout, GitSource};
use mirrors::Mirrors;
pub(crate) use opened::{IgnoreFile, Opened};

/// The usual name.
const DOCKERFILE: &str = "Dockerfile";
/// Bytes of a Dockerfile or an ignore file, which are read into memory; Docker's bound.
const MAX_TEXT: u64 = 16 << 20;

/// What is kept of contexts between builds. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Contexts {
    pub(crate) scratch: Scratch,
    mirrors: Arc<Mirrors>,
    shelf: Shelf,
    known_hosts: PathBuf,
}

impl Contexts {
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let scratch = Scratch::open(&directory.join("tmp"))?;
        Ok(Self {
            shelf: Shelf::open(&directory.join("fetched"), scratch.clone())?,
            scratch,
            mirrors: Arc::default(),
            known_hosts: std::path::absolute(directory.join("known_hosts"))?,
        })
    }
}

impl Keeper for Contexts {
    fn records(&self) -> Vec<Record> {
        [self.mirrors.records(), self.shelf.records()].concat()
    }

    fn remove(&self, id: &str) -> io::Result<bool> {
        Ok(self.mirrors.remove(id)? || self.shelf.remove(id)?)
    }
}

/// The files of one build, all root's. They never change. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Context(pub(crate) Arc<Index>);

impl Context {
    /// Of a tar in any compression.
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

    /// Of a tar, or of a Dockerfile alone.
    fn of_stream(mut stream: impl Read, scratch: &Scratch, cancel: &Cancel) -> Result<Self> {
        let mut text = Vec::new();
        stream.by_ref().take(BLOCK as u64).read_to_end(&mut text)?;
        if !is_text(&text) {
            let context = Self::of_tar(text.chain(&mut stream), scratch, cancel)?;
            // Whoever sends the padding must not find the stream closed.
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

    /// The small file that `path` leads to. Blocks.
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

/// Whether the first bytes are those of a text. Archives have control characters at once; so has UTF-16, behind its mark.
fn is_text(head: &[u8]) -> bool {
    match head {
        [] | [b'B', b'Z', b'h', ..] => false,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => true,
        _ => head.iter().all(|byte| *byte >= b'\t'),
    }
}
