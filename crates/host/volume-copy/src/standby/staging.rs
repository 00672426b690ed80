//! Collects a round's new files and changed pages beside the committed snapshot.
//!
//! No file records which pages have arrived. After a restart, the staged pages are hashed and offered to the primary like
//! committed ones. So it does not matter which of them a crash has damaged, or which snapshot they came from.

use super::check::stamp_of;
use super::journal::{self, Entry, Patch, Writeback};
use super::receive::Round;
use super::record::{FILES, SUMS, file_name, parse_name};
use super::wire::{Kind, Request};
use crate::mirror::chunk::{self, CHUNK, HOLE, PAGE, PAGES};
use crate::mirror::listing::Listed;
use crate::mirror::{Frame, Hash, Hashed, check_fits, fast_hash, invalid, measure, set_nocow};
use reserve::Reserve;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

/// What has arrived of a round, so that the next attempt need not read it again.
pub struct Progress {
    /// A descriptor for `syncfs`. It is opened before the writes, since `syncfs` reports only errors from after the opening.
    pub(crate) disk: File,
    /// The chunks that have arrived and are verified, by the file's name and the chunk's number.
    verified: BTreeMap<(Hash, u64), Verified>,
}

#[derive(Clone, Copy)]
struct Verified {
    digest: Hash,
    /// The changes that give the committed chunk this digest.
    patch: Patch,
}

/// What this host has of a chunk.
pub(crate) struct Offer {
    /// Has the hashes of the pages, and so asks the primary for those that differ.
    pub(crate) request: Request,
    /// The pages that are staged already.
    patch: Patch,
}

/// A file whose content is not in the committed snapshot.
pub(crate) struct Changed<'a> {
    pub(crate) name: Hash,
    pub(crate) old: Option<&'a Listed>,
    pub(crate) new: &'a Listed,
}

/// A chunk that has not arrived.
pub(crate) struct Wanted<'a> {
    file: &'a Changed<'a>,
    number: u64,
    digest: Hash,
}

pub(crate) struct Staging<'a> {
    round: &'a Round<'a>,
    directory: &'a Path,
    progress: &'a mut Progress,
    writeback: Writeback,
    /// By key and chunk: the digests that have arrived in place of the listed ones.
    pub(crate) amended: BTreeMap<(Hash, u64), Hash>,
}

impl Progress {
    pub(crate) fn new(disk: File) -> Progress {
        Progress {
            disk,
            verified: BTreeMap::new(),
        }
    }
}

/// The bytes that must be freed before `bytes` can be written. Only a standby must leave the disk's reserve free; a move may
/// use it.
fn shortage(kind: Kind, disk: &File, bytes: u64) -> io::Result<u64> {
    let space = Reserve::Copies.on(disk)?;
    let reserve = match kind {
        Kind::Snapshot if space.lacks_inodes => return Err(ErrorKind::StorageFull.into()),
        Kind::Snapshot => space.reserve,
        Kind::Live | Kind::Last => 0,
    };
    Ok(bytes.saturating_add(reserve).saturating_sub(space.free))
}

pub(crate) fn check_room(kind: Kind, disk: &File, bytes: u64) -> io::Result<()> {
    match shortage(kind, disk, bytes)? {
        0 => Ok(()),
        _ => Err(ErrorKind::StorageFull.into()),
    }
}

/// Refuses a round that cannot fit, before its data travels.
pub fn check_growth(kind: Kind, staged: &File, bytes: u64) -> io::Result<()> {
    let bytes = bytes.saturating_sub(measure(staged)?);
    if kind != Kind::Snapshot {
        return check_fits(bytes, Reserve::Copies.on(staged)?.free);
    }
    check_room(kind, staged, 0)?;
    match shortage(kind, staged, bytes)? {
        0 => Ok(()),
        bytes => Err(io::Error::other(format!(
            "the standby's disk has too little space: free another {} MB there, or choose another node",
            bytes.div_ceil(1_000_000)
        ))),
    }
}

impl<'a> Staging<'a> {
    pub(crate) fn new(
        round: &'a Round<'a>,
        directory: &'a Path,
        progress: &'a mut Progress,
    ) -> Self {
        Staging {
            round,
            directory,
            progress,
            writeback: Writeback::default(),
            amended: BTreeMap::new(),
        }
    }

    /// Gives each changed file a staged file of the same size, and drops what earlier attempts have staged in vain. Returns the
    /// chunks that must be fetched.
    pub(crate) fn prepare<'b>(
        &mut self,
        changed: &'b [Changed<'b>],
    ) -> io::Result<Vec<Wanted<'b>>> {
        let earlier = std::mem::take(&mut self.progress.verified);
        let names = BTreeSet::from_iter(changed.iter().map(|it| it.name));
        super::retain(self.directory, |name| {
            parse_name(name).is_some_and(|it| names.contains(&it))
        })?;
        let mut wanted = Vec::new();
        for file in changed {
            (self.round.step)()?;
            check_room(self.round.kind, &self.progress.disk, 0)?;
            let staged = journal::create(&self.directory.join(file_name(&file.name)))?;
            let (is_resumed, size) = (staged.metadata()?.len() > 0, file.new.size);
            if !is_resumed {
                set_nocow(&staged, file.new.is_nocow)?;
            }
            staged.set_len(size)?;
            let clear = |range| {
                if is_resumed {
                    journal::punch(&staged, range, size)
                } else {
                    Ok(())
                }
            };
            let mut reached = 0;
            for &Hashed {
                number,
                hash: digest,
            } in &file.new.chunks
            {
                if file.old.and_then(|old| old.digest(number)) == Some(digest) {
                    continue;
                }
                clear(reached..number * CHUNK)?;
                reached = (number + 1) * CHUNK;
                match earlier.get(&(file.name, number)) {
                    Some(known) if is_resumed && known.digest == digest => {
                        self.progress.verified.insert((file.name, number), *known);
                    }
                    _ => wanted.push(Wanted {
                        file,
                        number,
                        digest,
                    }),
                }
            }
            clear(reached..size)?;
        }
        Ok(wanted)
    }

    /// Hashes what this host has of a chunk, committed or staged.
    pub(crate) fn offer(&self, wanted: &Wanted<'_>) -> io::Result<Offer> {
        (self.round.step)()?;
        let (Changed { name, old, new }, number) = (wanted.file, wanted.number);
        let (mut hashes, mut staged, name) = ([HOLE; PAGES], [HOLE; PAGES], file_name(name));
        if let Some(old) = old
            && let Some(digest) = old.digest(number)
        {
            let path = self.round.directory.join(FILES).join(&name);
            let sums = File::open(path.with_extension(SUMS));
            match sums.and_then(|it| journal::read_sums(&it, number)) {
                Ok(sums) if chunk::digest(&sums) == digest => hashes = sums,
                _ => chunk::rehash(&File::open(path)?, old.size, number, u64::MAX, &mut hashes)?,
            }
        }
        let file = File::open(self.directory.join(name))?;
        chunk::rehash(&file, new.size, number, u64::MAX, &mut staged)?;
        let mut patch = Patch::default();
        for page in (0..PAGES).filter(|page| staged[*page] != HOLE) {
            hashes[page] = staged[page];
            patch.data |= 1 << page;
        }
        Ok(Offer {
            request: Request {
                key: new.key,
                chunk: number,
                hashes,
            },
            patch,
        })
    }

    /// Stages the answer to an offer, and verifies the chunk.
    pub(crate) fn receive(
        &mut self,
        wanted: &Wanted<'_>,
        offer: Offer,
        input: &mut impl Read,
    ) -> io::Result<()> {
        let (mut hashes, mut patch) = (offer.request.hashes, offer.patch);
        let (name, size) = (wanted.file.name, wanted.file.new.size);
        check_room(self.round.kind, &self.progress.disk, size.min(CHUNK))?;
        let path = self.directory.join(file_name(&name));
        let (file, mut lowest) = (File::options().write(true).open(&path)?, 0);
        let digest = loop {
            let (page, data) = match self.round.read(input)? {
                Frame::Block { number, data, .. } => (number, Some(data)),
                Frame::Hole(number) => (number, None),
                Frame::Leave => break wanted.digest,
                Frame::End(digest) if self.round.kind == Kind::Live => break digest,
                _ => return Err(invalid()),
            };
            if !(lowest..PAGES as u64).contains(&page) {
                return Err(invalid());
            }
            lowest = page + 1;
            let (offset, length) = chunk::locate(wanted.number, page as usize, size);
            hashes[page as usize] = match data {
                Some(data) if length == 0 || data.len() as u64 != length => return Err(invalid()),
                Some(data) => {
                    self.writeback.write(&file, &data, offset)?;
                    self.round.transfer.bytes.fetch_add(length, Relaxed);
                    patch.data |= 1 << page;
                    fast_hash(&data)
                }
                None => {
                    journal::punch(&file, offset..offset + PAGE, size)?;
                    patch.holes |= 1 << page;
                    HOLE
                }
            };
        };
        if chunk::digest(&hashes) != digest {
            return Err(io::Error::other("the copy differs from the source"));
        } else if digest != wanted.digest {
            self.amended
                .insert((wanted.file.new.key, wanted.number), digest);
        }
        // The hashes are also stored for a chunk with blank pages, because a check needs them to tell a hole from zeros.
        let is_blank = |page: usize| {
            let (_, length) = chunk::locate(wanted.number, page, size);
            length > 0 && chunk::is_blank(&hashes[page], length)
        };
        if journal::has_sums(size) || (0..PAGES).any(is_blank) {
            journal::write_sums(
                &journal::create(&path.with_extension(SUMS))?,
                wanted.number,
                &hashes,
            )?;
        }
        self.progress
            .verified
            .insert((name, wanted.number), Verified { digest, patch });
        Ok(())
    }

    /// Writes the journal. Fails unless the disk has room to apply it, and for `bytes` more.
    pub(crate) fn write_journal(self, changed: &[Changed<'_>], mut bytes: u64) -> io::Result<()> {
        let mut entries = Vec::new();
        for &Changed { name, old, new } in changed {
            let patches = old.map(|old| {
                let staged = self.progress.verified.range((name, 0)..=(name, u64::MAX));
                let gone = old
                    .chunks
                    .iter()
                    .filter(|it| new.digest(it.number).is_none());
                let gone = gone.map(|chunk| {
                    (
                        chunk.number,
                        Patch {
                            data: 0,
                            holes: u64::MAX,
                        },
                    )
                });
                Vec::from_iter(
                    staged
                        .map(|((_, number), known)| (*number, known.patch))
                        .chain(gone),
                )
            });
            // Each patched page may need new space: it may fill a hole, and Btrfs never writes in place.
            let pages = patches
                .iter()
                .flatten()
                .map(|(_, patch)| u64::from(patch.data.count_ones()));
            bytes += pages.sum::<u64>() * PAGE;
            entries.push(Entry {
                name,
                size: new.size,
                patches,
                old_stamp: old.map(stamp_of),
            });
        }
        check_room(self.round.kind, &self.progress.disk, bytes)?;
        journal::write(self.directory, &entries)
    }
}
