//! The files that describe a standby copy. Each has a checksum.

use crate::mirror::listing::{self, Listed};
use crate::mirror::{Fields, Hash, hash, put};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// The format version of a copy's directory. A copy with another version is left untouched.
const FORMAT: u32 = 1;
/// The format version of a synchronous copy's directory.
const STREAMED_FORMAT: u32 = 2;
/// The name of the [`Record`].
pub const RECORD: &str = "standby.json";
/// The directory with the contents of the regular files.
pub const FILES: &str = "files";
/// The directory with a tree for each volume.
pub const TREES: &str = "trees";
/// The extension of the file with the hashes of another file's pages.
pub(crate) const SUMS: &str = "sums";

#[derive(Serialize, Deserialize)]
struct Row {
    format: u32,
    /// CRC-32C of the record's text.
    sum: u32,
    standby: Box<RawValue>,
}

/// The state of a copy.
#[derive(Default, Serialize, Deserialize)]
pub struct Record {
    /// Its volumes by name.
    pub volumes: BTreeMap<String, Description>,
    /// The number of committed rounds.
    pub round: u64,
    /// The snapshot that the copy holds. It is absent after a live round, whose files are not from one point in time.
    pub snapshot: Option<Committed>,
    /// The mark for which the copy is reserved. While this is set, each volume is either complete in [`TREES`] or installed.
    pub reserved_for: Option<String>,
    /// Whether the copy is synchronous. Such a copy always has its [`TREES`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_streamed: bool,
}

/// What is copied of a volume's record. Options are left out, because they would let the sender mount any path of this host.
#[derive(Default, Serialize, Deserialize)]
pub struct Description {
    /// The volume's labels.
    pub labels: BTreeMap<String, String>,
    /// Its creation time, in nanoseconds since 1970.
    pub created_at: u64,
    /// The volume's mark, and the marks of the copies that it succeeds. Empty if it has no mark, or either host ran 0.4.0.
    #[serde(default)]
    pub marks: Vec<String>,
}

/// The snapshot of the last committed round.
#[derive(Serialize, Deserialize)]
pub struct Committed {
    /// The term that the source has sent with it.
    pub term: String,
    /// The size of its files without their holes.
    pub bytes: u64,
    /// When the source took it, or slightly earlier.
    pub taken_at: Moment,
}

/// A time by both clocks of this host, in nanoseconds.
#[derive(Clone, Serialize, Deserialize)]
pub struct Moment {
    pub(crate) boot_id: String,
    pub(crate) since_boot: i64,
    pub(crate) since_1970: i64,
}

/// The trees of one round.
#[derive(Default)]
pub struct Contents {
    pub(crate) listing: Vec<u8>,
    /// The regular files.
    pub files: Vec<Listed>,
    /// For each of the files, its name in [`FILES`].
    pub(crate) names: Vec<Hash>,
}

/// The name of a stored file, as text.
pub fn file_name(name: &Hash) -> String {
    format!("{:x}", u128::from_be_bytes(*name))
}

/// Reverses [`file_name`]. For a file with the extension [`SUMS`], it returns the name of the file whose hashes that has.
pub(crate) fn parse_name(entry: &str) -> Option<Hash> {
    u128::from_str_radix(entry.split('.').next()?, 16)
        .ok()
        .map(u128::to_be_bytes)
}

pub(crate) fn staged(directory: &Path, round: u64) -> PathBuf {
    directory.join(format!("round.{round}"))
}

pub(crate) fn listing_path(directory: &Path, round: u64) -> PathBuf {
    directory.join(format!("listing.{round}"))
}

/// The round whose listing has this name.
pub(crate) fn listing_round(name: &str) -> Option<u64> {
    name.strip_prefix("listing.")?.parse().ok()
}

fn damaged(path: &Path) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!(
            "{} is damaged or was written by a newer version: delete the directory of this standby copy, and the next round makes a new one",
            path.display()
        ),
    )
}

/// Durably replaces a file with these parts and their hash.
pub fn write_checked(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let written = disk::replace(path, disk::PRIVATE).write_with(|file| {
        parts.iter().try_for_each(|part| file.write_all(part))?;
        file.write_all(&hash(parts))
    });
    written.map(drop)
}

/// Reverses [`write_checked`]. A wrong hash is an error of the kind `InvalidData`.
pub fn read_checked(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = std::fs::read(path)?;
    let sum = bytes.split_off(bytes.len().saturating_sub(size_of::<Hash>()));
    (sum == hash(&[&bytes]))
        .then_some(bytes)
        .ok_or_else(|| damaged(path))
}

/// Whether a record that is not valid names a later format.
fn is_newer(directory: &Path, format: u32) -> io::Result<bool> {
    let row = serde_json::from_slice::<serde_json::Value>(&std::fs::read(directory.join(RECORD))?);
    Ok(row.is_ok_and(|it| it["format"].as_u64() > Some(format.into())))
}

impl Record {
    /// Whether the record is invalid, and not because a later version wrote it.
    pub fn is_damaged(directory: &Path) -> io::Result<bool> {
        match Record::read(directory) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                Ok(!is_newer(directory, STREAMED_FORMAT)?)
            }
            read => read.map(|_| false),
        }
    }

    /// Returns `None` if the copy has no record.
    pub fn read(directory: &Path) -> io::Result<Option<Record>> {
        let path = directory.join(RECORD);
        let parse = |text: String| {
            let row: Row = serde_json::from_str(&text).ok()?;
            let text = row.standby.get();
            let is_valid = matches!(row.format, FORMAT | STREAMED_FORMAT)
                && row.sum == crc32c::crc32c(text.as_bytes());
            serde_json::from_str(text).ok().filter(|_| is_valid)
        };
        let text = disk::read_if_exists(&path)?;
        text.map(|it| parse(it).ok_or_else(|| damaged(&path)))
            .transpose()
    }

    /// As [`Record::read`], but a record that is damaged or lost is replaced in memory by one without a snapshot. A round
    /// then fetches only what differs from the newest listing, and commits a new record.
    pub fn read_or_recover(directory: &Path) -> io::Result<Option<Record>> {
        let error = match Record::read(directory) {
            Ok(None) if directory.join(FILES).try_exists()? => None,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Some(error),
            // A synchronous copy is refused, because a round would delete its trees.
            Ok(Some(record)) if record.is_streamed => {
                return Err(io::Error::other("the standby copy is synchronous"));
            }
            read => return read,
        };
        // A record of a newer version is not replaced. Neither is that of a copy with trees, which is reserved and may have
        // become a volume already.
        if let Some(error) = error
            && (is_newer(directory, FORMAT)? || directory.join(TREES).try_exists()?)
        {
            return Err(error);
        }
        let mut round = 0;
        for entry in std::fs::read_dir(directory)? {
            round = round.max(listing_round(&entry?.file_name().to_string_lossy()).unwrap_or(0));
        }
        Ok((round > 0).then(|| Record {
            round,
            ..Record::default()
        }))
    }

    /// Durably replaces the record.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        let standby = serde_json::value::to_raw_value(self)?;
        let sum = crc32c::crc32c(standby.get().as_bytes());
        let row = serde_json::to_vec(&Row {
            format: if self.is_streamed {
                STREAMED_FORMAT
            } else {
                FORMAT
            },
            sum,
            standby,
        })?;
        disk::replace(&directory.join(RECORD), disk::PRIVATE).write(row)
    }

    /// Makes the record durable, in case its writer failed or was killed after the rename.
    pub fn sync(directory: &Path) -> io::Result<()> {
        disk::sync_parent(&directory.join(RECORD))
    }

    /// Durably removes the record.
    pub fn remove(directory: &Path) -> io::Result<()> {
        super::remove(&directory.join(RECORD))?;
        Record::sync(directory)
    }
}

impl Moment {
    /// Reads both clocks.
    pub fn now() -> io::Result<Moment> {
        Ok(Moment {
            boot_id: std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?
                .trim()
                .into(),
            since_boot: sandbox::boot_time().as_nanos() as i64,
            since_1970: UNIX_EPOCH.elapsed().map_or(0, |it| it.as_nanos() as i64),
        })
    }

    pub(crate) fn minus(mut self, nanoseconds: i64) -> Moment {
        self.since_boot = self.since_boot.saturating_sub(nanoseconds);
        self.since_1970 = self.since_1970.saturating_sub(nanoseconds);
        self
    }

    /// The time since an earlier moment, which may be of another boot.
    pub fn since(&self, earlier: &Moment) -> Duration {
        let nanoseconds = match self.boot_id == earlier.boot_id {
            true => self.since_boot.saturating_sub(earlier.since_boot),
            // After a reboot, the wall clock is used. It may have been set back, so the result is at least the time since the
            // boot.
            false => self
                .since_1970
                .saturating_sub(earlier.since_1970)
                .max(self.since_boot),
        };
        Duration::from_nanos(nanoseconds.max(0).cast_unsigned())
    }
}

impl Contents {
    pub(crate) fn read(directory: &Path, round: u64) -> io::Result<Contents> {
        if round == 0 {
            return Ok(Contents::default());
        }
        let mut listing = read_checked(&listing_path(directory, round))?;
        let mut rest = &listing[..];
        let names = Fields(&mut rest)
            .bytes(listing.len() as u64)?
            .as_chunks()
            .0
            .to_vec();
        listing.drain(..listing.len() - rest.len());
        Ok(Contents {
            files: listing::files(&listing)?,
            listing,
            names,
        })
    }

    pub(crate) fn write(&self, directory: &Path, round: u64) -> io::Result<()> {
        let mut names = Vec::new();
        put(&mut names, &[], &[self.names.as_flattened()])?;
        write_checked(&listing_path(directory, round), &[&names, &self.listing])
    }
}
