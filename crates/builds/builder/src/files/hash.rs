//! Hashes selected files for a cache key. The hash covers everything that a layer stores except timestamps.

use std::collections::HashMap;
use std::io;

use images::tarball::EntryKind;
use registry::digest::Hasher;

use super::archive::attributes;
use super::select::SourceMatch;
use super::spool::{SumWriter, pass};
use super::tree::Node;
use crate::cancel::Cancel;

/// The maximum number of scripts named in a warning. A checkout on Windows may have hundreds.
const NAMED_SCRIPTS: usize = 5;

/// The result of hashing a step's files.
#[derive(Clone)]
pub(super) struct Hashed {
    pub(super) hash: String,
    pub(super) warning: Option<String>,
}

/// Hashes files one after the other.
#[derive(Default)]
pub(super) struct FileHasher {
    hasher: Hasher,
    /// The sequence number of each inode's first name.
    inodes: HashMap<(u64, u64), u64>,
    count: u64,
    scripts: Vec<String>,
}

impl FileHasher {
    /// Adds the files that one source selects.
    pub(super) fn add(&mut self, all: &[SourceMatch], cancel: &Cancel) -> io::Result<()> {
        self.number(all.len() as u64);
        for chosen in all {
            // Only the contents of a directory are copied.
            self.number(chosen.top.is_directory().into());
            if !chosen.top.is_directory() {
                self.node(&chosen.name, &chosen.top, cancel)?;
            }
            self.number(chosen.below.len() as u64);
            for member in &chosen.below {
                self.node(&member.path, &member.node, cancel)?;
            }
        }
        Ok(())
    }

    pub(super) fn node(&mut self, path: &[u8], node: &Node, cancel: &Cancel) -> io::Result<()> {
        let entry = &node.entry;
        self.count += 1;
        let first = node.inode.map_or(self.count, |inode| {
            *self.inodes.entry(inode).or_insert(self.count)
        });
        self.bytes(path);
        let attributes = attributes(entry);
        for number in [
            entry.kind as u64,
            entry.mode.into(),
            entry.uid,
            entry.gid,
            first,
            attributes.len() as u64,
        ] {
            self.number(number);
        }
        for (name, value) in attributes {
            self.bytes(name);
            self.bytes(value);
        }
        match entry.kind {
            EntryKind::File if first == self.count => self.content(node, cancel)?,
            EntryKind::Symlink => self.bytes(&entry.link),
            EntryKind::CharDevice | EntryKind::BlockDevice => {
                self.number(rustix::fs::makedev(entry.device.0, entry.device.1))
            }
            _ => {}
        }
        Ok(())
    }

    fn content(&mut self, node: &Node, cancel: &Cancel) -> io::Result<()> {
        let sum = match node.stored() {
            Some(stored) => stored.sum,
            None => {
                let mut summing = SumWriter::default();
                pass(node.open()?, node.entry.size, cancel, |bytes| {
                    summing.update(bytes);
                    Ok(())
                })?;
                summing.finish()
            }
        };
        self.hasher.update(&sum.sha256);
        if sum.crlf {
            self.scripts.push(node.entry.display_name());
        }
        Ok(())
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.hasher.update(bytes);
    }

    fn number(&mut self, number: u64) {
        self.hasher.update(&number.to_le_bytes());
    }

    pub(super) fn finish(mut self) -> Hashed {
        // An entrypoint is seldom deep in a tree.
        self.scripts.sort_by_key(|path| path.matches('/').count());
        let quoted = self.scripts.iter().map(|name| format!("{name:?}"));
        let names = notation::text::listed(quoted, NAMED_SCRIPTS);
        let warning = (!names.is_empty()).then(|| format!(
            "the #! line of {names} has a Windows line ending (CRLF): starting such a script fails with \
             \"no such file or directory\"; save it with LF line endings"
        ));
        Hashed {
            hash: self.hasher.finish().hex().to_owned(),
            warning,
        }
    }
}
