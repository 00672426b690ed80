//! Compares the content of two archives of a volume, although their formats and orders differ.

use ring::digest::{Context, SHA256};
use std::collections::BTreeMap;
use std::io::{self, Read};
use tar::{Archive, EntryType};

/// The bytes of a file that are hashed at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// The permission bits of a mode.
const PERMISSIONS: u32 = 0o7777;
/// The record with the path of a file that has holes. Its header has a name that differs between hosts.
const SPARSE_NAME: &[u8] = b"GNU.sparse.name";

/// A hash of each member's kind, owner, mode and content, by its path. The root has the empty path.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents(BTreeMap<Vec<u8>, Vec<u8>>);

impl Contents {
    pub(crate) fn of(tar: impl Read) -> io::Result<Contents> {
        let (mut archive, mut members) = (Archive::new(tar), BTreeMap::new());
        let mut chunk = vec![0; CHUNK_BYTES];
        for entry in archive.entries()? {
            let mut entry = entry?;
            let mut records = entry.pax_extensions()?.into_iter().flatten().flatten();
            let sparse = records.find(|it| it.key_bytes() == SPARSE_NAME);
            let sparse = sparse.map(|it| relative(it.value_bytes()));
            let path = sparse.unwrap_or_else(|| relative(&entry.path_bytes()));
            let header = entry.header();
            let link = entry.link_name_bytes().unwrap_or_default().into_owned();
            // Which of a file's names carries the content depends on the order.
            if header.entry_type() == EntryType::Link {
                let hash = members.get(&relative(&link)).cloned().unwrap_or(link);
                members.insert(path, hash);
                continue;
            }
            let mut hash = Context::new(&SHA256);
            let mode = header.mode()? & PERMISSIONS;
            let facts = (
                header.entry_type(),
                header.uid()?,
                header.gid()?,
                mode,
                link,
            );
            hash.update(format!("{facts:?}").as_bytes());
            while let length @ 1.. = entry.read(&mut chunk)? {
                hash.update(&chunk[..length]);
            }
            members.insert(path, hash.finish().as_ref().to_vec());
        }
        io::copy(&mut archive.into_inner(), &mut io::sink())?;
        Ok(Contents(members))
    }

    /// One hash of all members.
    pub(crate) fn checksum(&self) -> String {
        let mut all = Context::new(&SHA256);
        for (path, hash) in &self.0 {
            all.update(&[path, &b"\0"[..], hash].concat());
        }
        notation::text::hex(all.finish().as_ref())
    }

    /// A path that only one of the two has, or that differs.
    pub(crate) fn first_difference(&self, other: &Contents) -> Option<String> {
        let mut paths = self.0.keys().chain(other.0.keys());
        let path = paths.find(|it| self.0.get(*it) != other.0.get(*it))?;
        Some(String::from_utf8_lossy(path).into_owned())
    }

    pub(crate) fn has_files(&self) -> bool {
        self.0.keys().any(|path| !path.is_empty())
    }
}

fn relative(path: &[u8]) -> Vec<u8> {
    let parts = path.split(|byte| *byte == b'/');
    Vec::from_iter(parts.filter(|part| !matches!(part, [] | [b'.']))).join(&b'/')
}
