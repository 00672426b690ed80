//! Reads the sled database in which 0.2.0 kept a table, until the first flush replaces it.
//!
//! The defects of sled 0.34, and the workarounds used here:
//! - A full disk may leave a `snap.*.generating` file that prevents opening. It is removed first.
//! - If opening crashes the daemon, a marker file remains, and the next start does not try again.
//! - It may open with rows missing, so a count and a digest of all rows were written with each change.
//! - It may open with the latest changes missing, so the number of the last change was recorded in a separate file.

use super::{Rows, file};
use anyhow::{Context, ensure};
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// sled's data file in its directory.
const FILE: &str = "db";
const TREE: &str = "rows-1";
/// The key of the checksum record: count, digest and number of the last change, each 8 bytes, big endian.
const SUM: &[u8] = b"";
/// The size of the parts of a row in bytes.
const PART: usize = 2 << 10;
/// The extensions of the files beside the directory: the marker, and the number of the last change.
const MARK: &str = "opening";
const LAST: &str = "last";

/// Whether the database is there. If so, no flush has succeeded since it was written.
pub(super) fn exists(directory: &Path) -> bool {
    directory.join(FILE).exists()
}

/// Reads all rows, and fails on any inconsistency.
pub(super) fn read(directory: &Path) -> anyhow::Result<Rows> {
    let mark = directory.with_extension(MARK);
    ensure!(
        !mark.exists(),
        "the previous daemon exited while opening it"
    );
    remove_entries(directory, |path| {
        path.extension().is_some_and(|it| it == "generating")
    })?;
    File::create(&mark).with_context(|| format!("cannot create {}", mark.display()))?;
    let config = sled::Config::new().path(directory).flush_every_ms(None);
    let opened = config.open();
    let opened = opened.and_then(|db| db.open_tree(TREE).map(|tree| (db, tree)));
    fs::remove_file(&mark)?;
    let (_db, tree) = opened?;
    let (mut rows, mut written) = (Rows::new(), None);
    for part in &tree {
        let (key, value) = part?;
        if key == SUM {
            written = Some(value);
            continue;
        }
        let (key, number) = split(&key).context("a key is damaged")?;
        let row = rows.entry(key.to_vec()).or_default();
        ensure!(row.len() == number * PART, "a part of a row is missing");
        row.extend_from_slice(&value);
    }
    let written = written.context("it was not written completely")?;
    let (written, number) = written.split_last_chunk().context("its sum is damaged")?;
    ensure!(*written == sum(&rows), "rows are missing or damaged");
    let last = match fs::read(directory.with_extension(LAST)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        last => last?,
    };
    let last = last.first_chunk().copied().map_or(0, u64::from_be_bytes);
    ensure!(
        last <= u64::from_be_bytes(*number),
        "the last changes are missing"
    );
    Ok(rows)
}

/// Durably removes the database, and keeps the file that replaces it.
pub(super) fn remove(directory: &Path) -> io::Result<()> {
    // This comes first: as long as it exists, the rest must too.
    fs::remove_file(directory.join(FILE))?;
    remove_entries(directory, |path| !path.ends_with(file::NAME))?;
    for extension in [MARK, LAST] {
        // They may be absent, and mean nothing without the database.
        let _ = fs::remove_file(directory.with_extension(extension));
    }
    disk::sync_parent(&directory.join(FILE))
}

fn remove_entries(directory: &Path, which: impl Fn(&Path) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        match which(&path) {
            true if path.is_dir() => rooted::remove_tree(&path)?,
            true => fs::remove_file(&path)?,
            false => {}
        }
    }
    Ok(())
}

fn sum(rows: &Rows) -> [u8; 16] {
    let digests = rows.iter().map(|(key, value)| {
        let key = crc32c::crc32c(key);
        u64::from(key) << 32 | u64::from(crc32c::crc32c_append(key, value))
    });
    let digest = digests.fold(0, u64::wrapping_add);
    ((rows.len() as u128) << 64 | u128::from(digest)).to_be_bytes()
}

/// Splits the key of a part: the length of the row's key, that key, and the number of the part. Both numbers have 16 bits.
fn split(part_key: &[u8]) -> Option<(&[u8], usize)> {
    let (length, rest) = part_key.split_first_chunk()?;
    let (key, number) = rest.split_last_chunk()?;
    let whole = key.len() == usize::from(u16::from_be_bytes(*length));
    whole.then_some((key, usize::from(u16::from_be_bytes(*number))))
}
