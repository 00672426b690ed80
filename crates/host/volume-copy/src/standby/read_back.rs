//! Reads each copy back from the disk once a day, in steps, to find what the disk has changed by itself.

use super::check::{self, Stored};
use super::record::{self, Contents, Moment, Record};
use crate::mirror::Hash;
use crate::mirror::chunk::CHUNK;
use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

/// The time from the end of one reading to the next.
pub const INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The most bytes of one step, for which a round or a takeover may have to wait.
const STEP_BYTES: u64 = 16 << 20;
/// The bytes that opening a file counts as against the rate. That limits small files to 256 a second.
const FILE_BYTES: u64 = 64 << 10;
/// The steps between two writes of the position. A restart repeats at most that many.
const STEPS_PER_WRITE: u32 = 64;
const POSITION: &str = "read-back";

/// How far the reading of a copy has come. If the stored position is lost, the reading only starts over.
#[derive(Default, Serialize, Deserialize)]
struct Position {
    /// The name of the file and the chunk that are read next. Files are read in the order of their names.
    next: (Hash, u64),
    /// When the last reading ended, unless another has begun.
    ended_at: Option<Moment>,
}

/// The state of the reading of one copy.
#[derive(Default)]
pub struct ReadBack {
    position: Option<Position>,
    /// The listing that is being read, while a reading is in progress.
    listing: Option<RoundListing>,
    steps: u32,
}

struct RoundListing {
    round: u64,
    contents: Contents,
    /// The positions of the files in `contents`, sorted by their names.
    order: Vec<usize>,
}

/// What one step has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// The bytes that count against the rate.
    pub bytes: u64,
    /// Whether the step has found damage.
    pub is_damaged: bool,
}

/// Reads and checks a file from the chunk `next` on, and adds what it reads to `bytes`. If `bytes` reaches the limit of a step
/// before the file ends, returns the chunk to continue with.
pub fn read_file(stored: &Stored<'_>, mut next: u64, bytes: &mut u64) -> io::Result<Option<u64>> {
    // Reading must not change the access time, because the file may be linked into a tree that becomes the volume.
    let flags = OFlags::RDONLY | OFlags::NOATIME | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(&stored.path, flags, Mode::empty())?);
    let size = stored.listed.size;
    let differs = || Err(io::ErrorKind::InvalidData.into());
    *bytes += FILE_BYTES;
    if file.metadata()?.len() != size {
        return differs();
    }
    while let Some(number) = stored.next_chunk(&file, next)? {
        if *bytes >= STEP_BYTES {
            return Ok(Some(number));
        }
        *bytes += size.saturating_sub(number * CHUNK).min(CHUNK);
        if stored.read_chunk(&file, size, number, true)? != stored.listed.digest(number) {
            return differs();
        }
        next = number + 1;
    }
    Ok(None)
}

impl ReadBack {
    /// Reads the next part of the copy. Returns `None` if no reading is due.
    pub fn step(&mut self, directory: &Path) -> io::Result<Option<Reading>> {
        let path = directory.join(POSITION);
        let position = self.position.get_or_insert_with(|| {
            let stored = record::read_checked(&path).ok();
            stored
                .and_then(|it| serde_json::from_slice(&it).ok())
                .unwrap_or_default()
        });
        let now = Moment::now()?;
        let is_due = position
            .ended_at
            .as_ref()
            .is_none_or(|it| now.since(it) >= INTERVAL);
        let is_readable = |record: &Record| {
            is_due
                && !record.is_streamed
                && record.snapshot.is_some()
                && record.reserved_for.is_none()
        };
        let Some(Record { round, .. }) = Record::read(directory)?.filter(is_readable) else {
            self.listing = None;
            return Ok(None);
        };
        let RoundListing {
            contents, order, ..
        } = match &mut self.listing {
            Some(known) if known.round == round => known,
            other => {
                super::journal::finish(directory, round, &|| Ok(()))?;
                let Some(contents) = check::read_listing(directory, round)? else {
                    return Ok(Some(Reading {
                        bytes: STEP_BYTES,
                        is_damaged: true,
                    }));
                };
                let mut order = Vec::from_iter(0..contents.names.len());
                order.sort_unstable_by_key(|it| contents.names[*it]);
                other.insert(RoundListing {
                    round,
                    contents,
                    order,
                })
            }
        };
        let (start_name, start_chunk) = position.next;
        let (mut bytes, mut is_damaged) = (0, false);
        let (first, mut stopped) = (
            order.partition_point(|it| contents.names[*it] < start_name),
            None,
        );
        for &file in &order[first..] {
            let (name, stored) = (contents.names[file], Stored::new(directory, contents, file));
            let next = if name == start_name { start_chunk } else { 0 };
            let read = match bytes < STEP_BYTES {
                true => read_file(&stored, next, &mut bytes),
                false => Ok(Some(next)),
            };
            stopped = match read {
                Err(error) if check::is_damage(&error) => {
                    if !std::mem::replace(&mut is_damaged, true) {
                        check::note_damage(
                            directory,
                            &check::describe(contents, &stored.listed.key, 1)?,
                        )?;
                    }
                    bytes += FILE_BYTES;
                    stored.remove_stamp().map(|()| None)?
                }
                read => read?.map(|chunk| (name, chunk)),
            };
            if stopped.is_some() {
                break;
            }
        }
        *position = Position {
            next: stopped.unwrap_or_default(),
            ended_at: stopped.is_none().then_some(now),
        };
        self.steps += 1;
        if stopped.is_none() || self.steps.is_multiple_of(STEPS_PER_WRITE) {
            // If this write fails, as on a full disk, more is read again after a restart.
            let _ = record::write_checked(&path, &[&serde_json::to_vec(position)?]);
        }
        self.listing.take_if(|_| stopped.is_none());
        Ok(Some(Reading { bytes, is_damaged }))
    }
}
