//! The rows of a table in a sled database of their own.
//!
//! What sled 0.34 does wrong, and what keeps it from doing harm here:
//! - After a full disk a file `snap.*.generating` may stay, with which it cannot be opened: removed before each opening.
//! - Pages above 128 KiB go into files that are never synced, and without them opening panics, which ends the daemon: rows
//!   are cut into parts so small that no page gets there.
//! - An opening that ends the daemon for another reason leaves a mark, and the next start begins anew.
//! - Its flush does not reach the disk: the file is synced after it.
//! - It may open with rows missing: a count and a digest of all rows are written together with each change.
//! - It may open as it was some changes ago: the number of the last one is noted in a file of its own. The note is not
//!   synced, so after a power loss it may be behind, never ahead.
//! - After a failed write it refuses all others until it is opened again: whoever uses this writes everything anew then.

use super::{Rows, Sum};
use anyhow::{Context, bail, ensure};
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Tree of the rows; the digit is the version of their format. A later version takes another name.
const TREE: &str = "rows-1";
/// Key of the sum and the number of the last change, 8 bytes each for count, digest and number, big endian. Keys of rows begin with their length, and are never empty.
const SUM: &[u8] = b"";
/// sled's data file in its directory, which it locks.
const FILE: &str = "db";
/// Bytes of a part. A page has up to 17 rows, and goes elsewhere above 128 KiB.
const PART: usize = 2 << 10;
/// sled's page cache: the rows are in memory anyway.
const CACHE_BYTES: u64 = 1 << 20;
/// How long a database may still be held by a daemon that was killed and that the kernel is taking down.
const LOCK_PATIENCE: Duration = Duration::from_secs(10);
/// How often it is tried meanwhile.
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

/// A row that was changed; none for one that goes.
pub(super) type Change = (Vec<u8>, Option<Vec<u8>>);

impl Disk {
    /// Opens what is there and reads all rows; none when there is nothing. An error when anything is doubtful.
    pub(super) fn open(directory: &Path) -> anyhow::Result<Option<(Disk, Rows, Sum)>> {
        if !directory.exists() {
            return Ok(None);
        }
        ensure!(
            !mark(directory).exists(),
            "the last start ended while it was being opened"
        );
        let mut disk = Disk::open_marked(directory)?;
        let (rows, sum) = disk.rows()?;
        Ok(Some((disk, rows, sum)))
    }

    /// An empty one in the place of whatever is there.
    pub(super) fn anew(directory: &Path) -> anyhow::Result<Disk> {
        ensure!(
            !directory.is_file(),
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
        File::create(&mark).with_context(|| format!("cannot make {}", mark.display()))?;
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
        // Variables of containers are in it.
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
        let written = written.context("it was not written to its end")?;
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

    /// Writes changes, durably, and the sum of all rows after them. Gives the database back if it can be used further.
    pub(super) fn write(mut self, changes: &[Change], sum: Sum) -> anyhow::Result<Disk> {
        let mut batch = sled::Batch::default();
        for (key, value) in changes {
            let parts = value.as_deref().map(|value| value.chunks(PART));
            // A row without bytes has one part, too.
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

/// There while the database is being opened.
fn mark(directory: &Path) -> PathBuf {
    directory.with_extension("opening")
}

fn remove_left_overs(directory: &Path) -> io::Result<()> {
    if !directory.exists() {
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

/// Returns when nobody holds sled's lock on its file.
fn wait_until_free(directory: &Path) -> anyhow::Result<()> {
    // Whatever else keeps it from being opened is for sled to find.
    let Ok(file) = File::open(directory.join(FILE)) else {
        return Ok(());
    };
    let deadline = Instant::now() + LOCK_PATIENCE;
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
