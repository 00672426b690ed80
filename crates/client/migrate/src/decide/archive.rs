//! Compares the content of two archives of a volume, although their formats and orders differ.

use ring::digest::{Context, SHA256};
use std::collections::BTreeMap;
use std::io::{self, Read};
use tar::{Archive, EntryType};

/// The bytes of a file that are hashed at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// The permission bits of a mode.
const PERMISSIONS: u32 = 0o7777;

/// A hash of each member's kind, owner, mode and content, by its path. The root has the empty path.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents(BTreeMap<Vec<u8>, Vec<u8>>);

impl Contents {
    pub(crate) fn of(tar: impl Read) -> io::Result<Contents> {
        let (mut archive, mut members) = (Archive::new(tar), BTreeMap::new());
        let mut chunk = vec![0; CHUNK_BYTES];
        for entry in archive.entries()? {
            let mut entry = entry?;
            let (path, header) = (relative(&entry.path_bytes()), entry.header());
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

    pub(crate) fn has_files(&self) -> bool {
        self.0.keys().any(|path| !path.is_empty())
    }
}

fn relative(path: &[u8]) -> Vec<u8> {
    let parts = path.split(|byte| *byte == b'/');
    Vec::from_iter(parts.filter(|part| !matches!(part, [] | [b'.']))).join(&b'/')
}
