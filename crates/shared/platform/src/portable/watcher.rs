//! File changes, found by comparing listings.

use crate::Event;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The shortest pause between two scans. A person who saves a file hardly notices it.
const PAUSE: Duration = Duration::from_millis(250);
/// A pause lasts at least this many times as long as the last scan, so that a large tree takes a tenth of a core.
const PAUSE_PER_SCAN: u32 = 9;

/// What is compared. A directory's times are left out, because they change with its entries.
#[derive(PartialEq)]
enum Stamp {
    Directory {
        inode: u64,
        mode: u32,
    },
    File {
        inode: u64,
        size: u64,
        changed: (i64, i64),
    },
}

type Listing = BTreeMap<PathBuf, Stamp>;

/// Reports changes to the entries of some directories.
pub struct Watcher {
    directories: BTreeMap<PathBuf, Listing>,
    next_scan: Instant,
}

impl Watcher {
    /// Creates one without directories.
    pub fn new() -> io::Result<Watcher> {
        Ok(Watcher {
            directories: BTreeMap::new(),
            next_scan: Instant::now(),
        })
    }

    /// Watches a directory, but not its subdirectories. Returns false if it is missing or unreadable.
    pub fn add(&mut self, directory: &Path) -> io::Result<bool> {
        let Ok(listing) = list(directory) else {
            return Ok(false);
        };
        self.directories.entry(directory.into()).or_insert(listing);
        Ok(true)
    }

    /// Waits for events, but may return none. Cancelling it loses nothing.
    pub async fn read(&mut self) -> io::Result<Vec<Event>> {
        tokio::time::sleep_until(self.next_scan.into()).await;
        let (begun, mut events) = (Instant::now(), Vec::new());
        // The directories that are gone, and whether a file has their name now. The scan visits parents first.
        let mut gone = BTreeMap::new();
        self.directories.retain(|directory, listing| {
            let is_replaced = directory.ancestors().find_map(|it| gone.get(it).copied());
            // A symlink in its place must not be followed.
            if is_replaced == Some(true) {
                return false;
            }
            let mut before = std::mem::replace(listing, list(directory).unwrap_or_default());
            for (path, now) in &*listing {
                let old = before.remove(path);
                if let (Some(Stamp::Directory { .. }), Stamp::File { .. }) = (&old, now) {
                    gone.insert(path.clone(), true);
                }
                events.push(match now {
                    _ if old.as_ref() == Some(now) => continue,
                    // A new mode may have made it readable.
                    Stamp::Directory { .. } => Event::NewDirectory(path.clone()),
                    Stamp::File { .. } => Event::File(path.clone()),
                });
            }
            for (path, old) in before {
                events.push(match old {
                    Stamp::Directory { .. } => {
                        gone.insert(path.clone(), false);
                        Event::Directory(path)
                    }
                    Stamp::File { .. } => Event::File(path),
                });
            }
            is_replaced.is_none()
        });
        self.next_scan = Instant::now() + PAUSE.max(begun.elapsed() * PAUSE_PER_SCAN);
        Ok(events)
    }
}

fn list(directory: &Path) -> io::Result<Listing> {
    let entries = std::fs::read_dir(directory)?.flatten().filter_map(|entry| {
        let found = entry.metadata().ok()?;
        let (inode, mode, size) = (found.ino(), found.mode(), found.size());
        let stamp = match found.is_dir() {
            true => Stamp::Directory { inode, mode },
            false => Stamp::File {
                inode,
                size,
                changed: (found.ctime(), found.ctime_nsec()),
            },
        };
        Some((entry.path(), stamp))
    });
    Ok(entries.collect())
}
