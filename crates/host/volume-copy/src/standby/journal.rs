//! Moves a committed round into the copy's files. It can be interrupted anywhere, and is then repeated from its start.
//!
//! A file keeps a [stamp](super::check) only if it had one, and each new page matches its listed hash. So if any staged data is
//! damaged, the file loses its stamp, and the next check reads it.

use super::check::{has_stamp, is_wrong, set_stamp, stamp_of};
use super::record::{self, Contents, FILES, Record, SUMS, TREES, file_name, parse_name};
use super::{remove, retain};
use crate::mirror::chunk::{self, CHUNK, HOLE, Hashes, PAGE, PAGES};
use crate::mirror::listing::Listed;
use crate::mirror::{Hash, Step, fast_hash};
use rustix::fs::{Advice, FallocateFlags};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

const JOURNAL: &str = "journal";
/// The pages after which their writeback is started: 8 MiB. Gigabytes of dirty pages would delay every other sync on the
/// disk, such as those of Raft.
const PAGES_PER_WRITEBACK: u64 = 512;

/// The changes of one file.
#[derive(Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) name: Hash,
    pub(crate) size: u64,
    /// The patch of each changed chunk. `None` if the staged file is complete: it is then renamed, so that its data is written
    /// only once.
    pub(crate) patches: Option<Vec<(u64, Patch)>>,
    /// The stamp of the content to which the patches apply.
    #[serde(default)]
    pub(crate) old_stamp: Option<u32>,
}

/// The changed pages of one chunk, as sets of bits.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Patch {
    /// The pages that are copied from the staged file, unless they are in `holes` too.
    pub(crate) data: u64,
    pub(crate) holes: u64,
}

/// Writes pages, and starts their writeback now and then.
#[derive(Default)]
pub(crate) struct Writeback {
    pages: u64,
    start: u64,
}

impl Writeback {
    pub(crate) fn write(&mut self, file: &File, data: &[u8], offset: u64) -> io::Result<()> {
        (self.pages, self.start) = (self.pages + 1, self.start.min(offset));
        if self.pages.is_multiple_of(PAGES_PER_WRITEBACK) {
            // This advice starts the writeback. The final sync reports its errors.
            let _ = rustix::fs::fadvise(
                file,
                self.start,
                NonZeroU64::new(offset - self.start),
                Advice::DontNeed,
            );
            self.start = offset;
        }
        file.write_all_at(data, offset)
    }
}

/// Opens a file for writing, and creates it if it is missing.
pub(crate) fn create(path: &Path) -> io::Result<File> {
    File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(disk::PRIVATE)
        .open(path)
}

/// Makes a hole in a file of `size` bytes.
pub(crate) fn punch(file: &File, range: Range<u64>, size: u64) -> io::Result<()> {
    let (flags, end) = (
        FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
        range.end.min(size),
    );
    if range.start < end {
        rustix::fs::fallocate(file, flags, range.start, end - range.start)?;
    }
    Ok(())
}

/// Whether a file of this size gets a file with the hashes of its pages. Hashing a smaller file again costs less than a second
/// inode.
pub(crate) fn has_sums(size: u64) -> bool {
    size > CHUNK
}

pub(crate) fn read_sums(file: &File, chunk: u64) -> io::Result<Hashes> {
    let mut hashes = [HOLE; PAGES];
    file.read_exact_at(
        hashes.as_flattened_mut(),
        chunk * size_of::<Hashes>() as u64,
    )?;
    Ok(hashes)
}

pub(crate) fn write_sums(file: &File, chunk: u64, hashes: &Hashes) -> io::Result<()> {
    file.write_all_at(hashes.as_flattened(), chunk * size_of::<Hashes>() as u64)
}

pub(crate) fn write(staged: &Path, entries: &[Entry]) -> io::Result<()> {
    record::write_checked(&staged.join(JOURNAL), &[&serde_json::to_vec(entries)?])
}

/// Applies the journal of the committed `round` to the copy's files, and deletes what is left over. The copy must not be
/// reserved.
pub(crate) fn finish(directory: &Path, round: u64, step: Step<'_>) -> io::Result<()> {
    step()?;
    Record::sync(directory)?;
    remove(&directory.join(TREES))?;
    let (staged, files) = (record::staged(directory, round), directory.join(FILES));
    let journal = staged.join(JOURNAL);
    if journal.try_exists()? {
        let disk = File::open(directory)?;
        let applied = Contents::read(directory, round).and_then(|contents| {
            let entries: Vec<Entry> = serde_json::from_slice(&record::read_checked(&journal)?)?;
            let listed = BTreeMap::from_iter(contents.names.iter().zip(&contents.files));
            retain(&files, |name| {
                parse_name(name).is_some_and(|it| listed.contains_key(&it))
            })?;
            retain(directory, |name| {
                record::listing_round(name).is_none_or(|it| it >= round)
            })?;
            for entry in entries {
                step()?;
                let (name, new) = (file_name(&entry.name), listed.get(&entry.name).copied());
                unless_wrong(entry.apply(&staged.join(&name), &files.join(&name), new, step))?;
            }
            Ok(())
        });
        unless_wrong(applied)?;
        step()?;
        rustix::fs::syncfs(disk)?;
        step()?;
        fs::remove_file(&journal)?;
        disk::sync_parent(&journal)?;
        step()?;
    }
    remove(&staged)
}

/// Ignores an error that shows missing or damaged data, since repeating the journal would not help. The next check finds the
/// damage, and a round repairs it.
fn unless_wrong(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if is_wrong(&error) { Ok(()) } else { Err(error) })
}

impl Entry {
    fn apply(
        &self,
        from: &Path,
        to: &Path,
        new: Option<&Listed>,
        step: Step<'_>,
    ) -> io::Result<()> {
        let (sums_from, sums_to) = (from.with_extension(SUMS), to.with_extension(SUMS));
        let has_sums = sums_from.try_exists()?;
        let Some(patches) = &self.patches else {
            if has_sums {
                fs::rename(sums_from, sums_to)?;
            }
            return match fs::rename(from, to) {
                Err(error) if error.kind() == io::ErrorKind::NotFound && to.try_exists()? => Ok(()),
                renamed => renamed,
            };
        };
        let (from, to) = (File::open(from)?, File::options().write(true).open(to)?);
        let sums = match has_sums {
            true => Some((File::open(sums_from)?, create(&sums_to)?)),
            false => None,
        };
        let stat = to.metadata()?;
        let mut is_known = self.old_stamp.is_some_and(|it| has_stamp(&stat, it));
        to.set_len(self.size)?;
        let (mut buffer, mut writeback) = (vec![0; PAGE as usize], Writeback::default());
        for &(number, patch) in patches {
            step()?;
            if patch.holes == u64::MAX {
                punch(&to, number * CHUNK..(number + 1) * CHUNK, self.size)?;
                continue;
            }
            // A chunk has no stored hashes if it arrived while the file was too small for them.
            let hashes = sums
                .as_ref()
                .and_then(|(staged, _)| read_sums(staged, number).ok());
            is_known &= hashes.is_some_and(|hashes| {
                Some(chunk::digest(&hashes)) == new.and_then(|it| it.digest(number))
            });
            for page in 0..PAGES {
                let (offset, length) = chunk::locate(number, page, self.size);
                if patch.holes >> page & 1 == 1 {
                    punch(&to, offset..offset + PAGE, self.size)?;
                } else if patch.data >> page & 1 == 1 {
                    let data = &mut buffer[..length as usize];
                    from.read_exact_at(data, offset)?;
                    is_known &= hashes
                        .as_ref()
                        .is_some_and(|it| it[page] == fast_hash(data));
                    writeback.write(&to, data, offset)?;
                }
            }
            if let Some(((_, to), hashes)) = sums.as_ref().zip(hashes) {
                write_sums(to, number, &hashes)?;
            }
        }
        match new.filter(|_| is_known) {
            Some(new) => set_stamp(&to, stamp_of(new)),
            None => Ok(()),
        }
    }
}
