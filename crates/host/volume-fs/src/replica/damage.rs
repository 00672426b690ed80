//! Finds changes to a complete copy that did not come from the stream.
//!
//! A write by another program changes the file's *stamp*, a hash of its metadata, which can be checked without the primary.
//! Bytes that the disk has changed show in a comparison with the primary, or in [`super::sums`].

use super::CopyPaths;
use crate::tree::{Handle, Metadata, Tree};
use crate::wire::{self, CHUNK, Fact, Hash, Id};
use rustix::fs::{self, Advice, AtFlags};
use rustix::io::{Errno, Result};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::num::NonZeroU64;
use std::time::Instant;

/// While a file of this name is beside a copy's content, the copy is damaged. The file's text says where.
pub const DAMAGED: &str = "damaged";

/// The error for a file that differs, with its path.
#[derive(Debug)]
struct Damage(String);

impl std::fmt::Display for Damage {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "the file /{} is missing or has changed", self.0)
    }
}

impl std::error::Error for Damage {}

/// Fails unless a file is as expected. An error that says nothing about the file does not count as damage.
pub(super) fn expect(is_equal: Result<bool>, path: impl FnOnce() -> Vec<u8>) -> io::Result<()> {
    match is_equal {
        Ok(true) => Ok(()),
        Ok(false)
        | Err(Errno::NOENT | Errno::NOTDIR | Errno::STALE | Errno::LOOP)
        | Err(Errno::IO | Errno::UCLEAN | Errno::BADMSG) => Err(io::Error::other(Damage(
            String::from_utf8_lossy(&path()).into(),
        ))),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn is_damage(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|it| it.is::<Damage>())
}

impl CopyPaths {
    pub(super) fn note_damage(&self, error: &io::Error) -> io::Result<()> {
        let marker = self.content.with_file_name(DAMAGED);
        // On a full disk, the marker stays empty.
        let _ = std::fs::File::create(&marker)?.write_all(error.to_string().as_bytes());
        disk::sync_parent(&marker)
    }
}

/// Hashes a file's mode, owner, size and modification time. The change time is left out, because a backup program or a new link
/// changes it too.
pub(super) fn stamp(handle: &Handle) -> Result<Hash> {
    let stat = fs::fstat(&handle.file)?;
    let size = handle.kind.is_file().then_some(stat.st_size);
    let access = (stat.st_mode, stat.st_uid, stat.st_gid);
    let all = (access, size, stat.st_mtime, stat.st_mtime_nsec);
    Ok(wire::hash(&wire::frame(&all)))
}

/// The stamp of each file, as the stream has left it.
#[derive(Default)]
pub(super) struct Stamps(pub(super) BTreeMap<Id, Hash>);

impl Stamps {
    pub(super) fn renew(&mut self, tree: &mut Tree, id: Id) -> Result<()> {
        match tree.is_deleted(id) {
            true => self.0.remove(&id),
            false => self.0.insert(id, stamp(&*tree.open(id)?)?),
        };
        Ok(())
    }

    pub(super) fn check(&self, tree: &mut Tree, id: Id) -> io::Result<()> {
        let Some(known) = self.0.get(&id) else {
            return Ok(());
        };
        let is_equal = tree.open(id).and_then(|it| Ok(stamp(&it)? == *known));
        expect(is_equal, || tree.path(id).unwrap_or_default())
    }

    /// Checks the stamps of the files from `first` on, and always at least one. If the time runs out, returns the file to check
    /// next.
    pub(super) fn check_from(
        &self,
        tree: &mut Tree,
        first: Id,
        until: Instant,
    ) -> io::Result<Option<Id>> {
        let mut ids = self.0.range(first..).map(|it| *it.0);
        while let Some(id) = ids.next() {
            self.check(tree, id)?;
            if Instant::now() >= until {
                return Ok(ids.next());
            }
        }
        Ok(None)
    }
}

/// Reads from the disk instead of the page cache, except for pages that are not synced yet. It leaves nothing in the cache.
pub(super) fn read_from_disk(file: &Handle, offset: u64, length: u64) -> Result<Vec<u8>> {
    // Advice may fail without harm. Reading ahead is turned off, because the next call would drop those pages unused.
    let advise = |advice| fs::fadvise(&file.file, offset, NonZeroU64::new(length), advice);
    let _ = advise(Advice::Random).and(advise(Advice::DontNeed));
    let data = file.read(offset, length as usize);
    let _ = advise(Advice::DontNeed);
    data
}

/// Fails unless the copy agrees with the primary.
pub(super) fn check_fact(tree: &mut Tree, id: Id, fact: Fact<'_>) -> io::Result<()> {
    let is_true = holds(tree, id, fact);
    expect(is_true, || match fact {
        Fact::Name(at) => {
            let parent = tree.path(at.0).filter(|it| !it.is_empty());
            Vec::from_iter(parent.into_iter().chain([at.1.to_vec()])).join(&b'/')
        }
        _ => tree.path(id).unwrap_or_default(),
    })
}

fn holds(tree: &mut Tree, id: Id, fact: Fact<'_>) -> Result<bool> {
    let file = tree.open(id)?;
    match fact {
        Fact::Name(at) if tree.names(id).any(|it| (it.0, it.1) == (at.0, at.1)) => {
            let found = fs::statat(&tree.open(at.0)?.file, &**at.1, AtFlags::SYMLINK_NOFOLLOW)?;
            Ok(found.st_ino == fs::fstat(&file.file)?.st_ino)
        }
        Fact::Metadata(digest) => Ok(Metadata::of(&file)?.digest() == digest),
        Fact::Content(offset, hash) if file.kind.is_file() => {
            Ok(wire::hash(&read_from_disk(&file, offset, CHUNK)?) == hash)
        }
        Fact::Zeros(mut offset, end) if file.kind.is_file() => loop {
            // Data is read too, because this file system may store zeros where the primary's has a hole.
            let (start, stop) = file.next_data(offset, end)?;
            if start >= stop {
                return Ok(true);
            }
            offset = stop.min(start + CHUNK);
            let data = read_from_disk(&file, start, offset - start)?;
            if data.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
        },
        _ => Ok(false),
    }
}
