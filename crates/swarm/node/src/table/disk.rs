//! The rows of a table in a sled database of their own.
//!
//! The defects of sled 0.34, and the workarounds used here:
//! - A full disk may leave a `snap.*.generating` file that prevents opening. It is removed before each open.
//! - Pages above 128 KiB go into files that are never synced. Opening without them panics, which stops the daemon. Rows
//!   are split into parts small enough that no page reaches that size.
//! - If opening crashes the daemon for another reason, a marker file remains, and the next start recreates the
//!   database.
//! - Its flush does not reach the disk, so the file is synced afterwards.
//! - It may open with rows missing, so a count and a digest of all rows are written with each change.
//! - It may open with the latest changes missing, so the number of the last change is recorded in a separate file. That
//!   file is not synced: after a power loss it may be behind, but never ahead.
//! - After a failed write it refuses all others until it is reopened. The caller then rewrites everything.

use super::{Rows, Sum};
use anyhow::{Context, bail, ensure};
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Tree of the rows; the digit is the version of their format. A later version takes another name.
const TREE: &str = "rows-1";
/// The key of the checksum record: count, digest and number of the last change, each 8 bytes, big endian. Row keys
/// start with their length, so they are never empty.
const SUM: &[u8] = b"";
/// sled's data file in its directory, which it locks.
const FILE: &str = "db";
/// The size of a part in bytes. A page has up to 17 rows, and goes into a separate file above 128 KiB.
const PART: usize = 2 << 10;
/// sled's page cache: the rows are in memory anyway.
const CACHE_BYTES: u64 = 1 << 20;
/// How long to wait for a killed daemon, which the kernel is still tearing down, to release the database.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to try the lock meanwhile.
const LOCK_POLL: Duration = Duration::from_millis(5);

/// An open database.
pub(super) struct Disk {
    db: sled::Db,
    tree: sled::Tree,
    /// sled's data file, for our own syncs.
    file: File,
    note: File,
    /// Number of the last change.
    number: u64,
}

/// A key and its new value, or `None` to delete the row.
pub(super) type Change = (Vec<u8>, Option<Vec<u8>>);

impl Disk {
    /// Opens the database and reads all rows. Returns `None` if it does not exist, and fails on any inconsistency.
    pub(super) fn open(directory: &Path) -> anyhow::Result<Option<(Disk, Rows, Sum)>> {
        if !disk::exists(directory)? {
            return Ok(None);
        }
        ensure!(
            !disk::exists(&mark(directory))?,
            "the previous daemon exited while opening it"
        );
        let mut disk = Disk::open_marked(directory)?;
        let (rows, sum) = disk.rows()?;
        Ok(Some((disk, rows, sum)))
    }

    /// Replaces any existing database with an empty one.
    pub(super) fn recreate(directory: &Path) -> anyhow::Result<Disk> {
        ensure!(
            !disk::is_file(directory)?,
            "{} is not a directory",
            directory.display()
        );
        match rooted::remove_tree(directory) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(error)
                    .with_context(|| format!("cannot remove {}", directory.display()));
            }
            _ => {}
        }
        let disk = Disk::open_marked(directory)?;
        disk.note.set_len(0)?;
        Ok(disk)
    }

    fn open_marked(directory: &Path) -> anyhow::Result<Disk> {
        wait_until_free(directory)?;
        remove_left_overs(directory)?;
        let mark = mark(directory);
        File::create(&mark).with_context(|| format!("cannot create {}", mark.display()))?;
        let config = sled::Config::new()
            .path(directory)
            .cache_capacity(CACHE_BYTES)
            .mode(sled::Mode::LowSpace)
            .flush_every_ms(None);
        let opened = config
            .open()
            .and_then(|db| db.open_tree(TREE).map(|tree| (db, tree)));
        std::fs::remove_file(&mark)?;
        let (db, tree) = opened?;
        // The database contains the environment variables of containers.
        std::fs::set_permissions(directory, std::fs::Permissions::from_mode(0o700))?;
        let file = File::open(directory.join(FILE))?;
        let mut note = File::options();
        note.read(true).write(true).create(true).mode(0o600);
        let note = note.open(directory.with_extension("last"))?;
        let number = 0;
        Ok(Disk {
            db,
            tree,
            file,
            note,
            number,
        })
    }

    fn rows(&mut self) -> anyhow::Result<(Rows, Sum)> {
        let mut rows = Rows::new();
        let mut written = None;
        for part in &self.tree {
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
        let mut sum = Sum::default();
        for (key, value) in &rows {
            sum.add(key, value);
        }
        let written = written.context("it was not written completely")?;
        let (written, number) = written.split_last_chunk().context("its sum is damaged")?;
        ensure!(*written == encode(sum), "rows are missing or damaged");
        self.number = u64::from_be_bytes(*number);
        let mut noted = [0; 8];
        match self.note.read_exact_at(&mut noted, 0) {
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error.into()),
            _ => {}
        }
        let noted = u64::from_be_bytes(noted);
        ensure!(noted <= self.number, "the last changes are missing");
        Ok((rows, sum))
    }

    /// Durably writes changes and the resulting checksum. Returns the database if it is still usable.
    pub(super) fn write(mut self, changes: &[Change], sum: Sum) -> anyhow::Result<Disk> {
        let mut batch = sled::Batch::default();
        for (key, value) in changes {
            let parts = value.as_deref().map(|value| value.chunks(PART));
            // An empty row also has one part.
            let none = value.as_ref().is_some_and(Vec::is_empty).then_some(&[][..]);
            let mut count = 0;
            for part in parts.into_iter().flatten().chain(none) {
                batch.insert(part_key(key, count), part);
                count += 1;
            }
            let old = part_key(key, count)..=part_key(key, usize::from(u16::MAX));
            for old in self.tree.range(old).keys() {
                batch.remove(old?);
            }
        }
        self.number += 1;
        let number = self.number.to_be_bytes();
        batch.insert(SUM, [&encode(sum)[..], &number].concat());
        self.tree.apply_batch(batch)?;
        self.db.flush()?;
        self.file.sync_data()?;
        self.note.write_all_at(&number, 0)?;
        Ok(self)
    }
}

fn encode(sum: Sum) -> [u8; 16] {
    (u128::from(sum.count) << 64 | u128::from(sum.digest)).to_be_bytes()
}

/// Length of the key, the key, and the number of the part: 16 bits each, so that parts are in order.
fn part_key(key: &[u8], number: usize) -> Vec<u8> {
    let short =
        |number: usize| u16::try_from(number).expect("keys are short, and rows below 128 MiB");
    let (length, number) = (short(key.len()), short(number));
    [&length.to_be_bytes(), key, &number.to_be_bytes()].concat()
}

fn split(part_key: &[u8]) -> Option<(&[u8], usize)> {
    let (length, rest) = part_key.split_first_chunk()?;
    let (key, number) = rest.split_last_chunk()?;
    let whole = key.len() == usize::from(u16::from_be_bytes(*length));
    whole.then_some((key, usize::from(u16::from_be_bytes(*number))))
}

/// The marker file that exists while the database is being opened.
fn mark(directory: &Path) -> PathBuf {
    directory.with_extension("opening")
}

fn remove_left_overs(directory: &Path) -> io::Result<()> {
    if !disk::exists(directory)? {
        return Ok(());
    }
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == "generating")
        {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Waits until no process holds sled's file lock.
fn wait_until_free(directory: &Path) -> anyhow::Result<()> {
    // Leave any other failure for sled to report.
    let Ok(file) = File::open(directory.join(FILE)) else {
        return Ok(());
    };
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match file.try_lock() {
            // Closing the file unlocks it for sled.
            Ok(()) | Err(TryLockError::Error(_)) => return Ok(()),
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                std::thread::sleep(LOCK_POLL);
            }
            Err(TryLockError::WouldBlock) => {
                bail!("another process uses the database {}", directory.display())
            }
        }
    }
}
