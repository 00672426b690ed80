//! Cold files: those that have not changed for a while, and whose change time is reliable. A backup reads them from the live
//! volume, and its snapshot leaves out each that is still the same. So only the other files need time and room for a copy.

use super::in_flight::InFlight;
use super::metadata::Metadata;
use super::send::{Found, is_settled, occupied, stamp, walk};
use super::{BYTES_PER_FILE, Hash, can_clone, stack};
use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, SystemTime};

/// A file must be unchanged for a second for each of these bytes. One that changes after it was read is stored twice, and may
/// have to be copied while the writers are paused.
const BYTES_PER_SECOND: u64 = 1 << 20;
/// A file of any size is cold after this time.
const MAX_AGE: Duration = Duration::from_secs(3600);
/// Fewer bytes are copied in less time than it takes to open a repository once more.
const FEW_BYTES: u64 = 32 << 20;

/// A cold file as it is now. Any change to it makes another version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    inode: u64,
    stamp: u64,
}

/// A file that a copy lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeftOut {
    /// Its name in its directory.
    pub name: Vec<u8>,
    /// What stands for it.
    pub version: Version,
}

/// The files that a copy lacks, by the inodes of their directories in the copy.
pub type LeftOutFiles = BTreeMap<u64, Vec<LeftOut>>;

/// A step of [`visit`].
pub enum Visit<'a, 'b> {
    /// A directory with this name begins. The first is the root, whose name is empty.
    Enter(&'a [u8]),
    /// The current directory ends.
    Leave,
    /// A file of the current directory.
    Cold(ColdFile<'a, 'b>),
    /// Any other entry.
    Other,
}

/// A regular file with one name and no extended attributes.
pub struct ColdFile<'a, 'b> {
    /// Its name in its directory.
    pub name: &'a [u8],
    /// Its metadata, which its version has too.
    pub stat: &'a fs::Metadata,
    file: &'a File,
    in_flight: &'a mut InFlight<'b>,
}

/// What a sender leaves out.
#[derive(Default)]
pub struct Omission {
    stored: BTreeSet<Version>,
    /// What the latest pass has left out, by the hash of the directory's path.
    left_out: BTreeMap<Hash, Vec<LeftOut>>,
}

impl Version {
    fn of(stat: &fs::Metadata) -> Version {
        Version {
            inode: stat.ino(),
            stamp: stamp(stat),
        }
    }
}

impl ColdFile<'_, '_> {
    /// The version that the file had when it was found.
    pub fn version(&self) -> Version {
        Version::of(self.stat)
    }

    /// Opens the file. What is read from it is the content of its version, if the file has that version afterwards.
    pub fn open(self) -> io::Result<File> {
        let file = stack::reopen(self.file, OFlags::RDONLY)?;
        self.in_flight.wait(&file, self.stat).map(|()| file)
    }
}

fn is_cold(found: &Found<'_>, settled: Option<SystemTime>) -> io::Result<bool> {
    let stat = found.stat;
    let age = Duration::from_secs(stat.len() / BYTES_PER_SECOND).min(MAX_AGE);
    Ok(stat.is_file()
        && stat.nlink() == 1
        && is_settled(stat, settled.and_then(|it| it.checked_sub(age)))
        && Metadata::of(found.file, stat)?.attributes.is_empty())
}

/// Whether a snapshot of the tree would copy so much of cold files that reading them beforehand saves time.
pub fn is_worthwhile(root: &File) -> bool {
    if rooted::has_reliable_times(root) != Ok(true) || can_clone(root, root) {
        return false;
    }
    let (now, mut bytes) = (Some(SystemTime::now()), 0);
    // An error ends the walk. If it is a real one, the snapshot reports it.
    let _ = walk(root, &|| false, |found| {
        if let Some(found) = found
            && is_cold(&found, now)?
        {
            bytes += occupied(found.stat) + BYTES_PER_FILE;
        }
        (bytes < FEW_BYTES)
            .then_some(())
            .ok_or(io::ErrorKind::Interrupted.into())
    });
    bytes >= FEW_BYTES
}

/// Walks a tree that programs may write to. `settled` is the result of [`settle`](super::settle).
pub fn visit(
    root: &File,
    settled: Option<SystemTime>,
    mut visit: impl FnMut(Visit<'_, '_>),
) -> io::Result<()> {
    let mut in_flight = InFlight::new(root);
    walk(root, &|| false, |found| {
        visit(match found {
            None => Visit::Leave,
            Some(found) if found.stat.is_dir() => Visit::Enter(found.name),
            Some(found) if is_cold(&found, settled)? => Visit::Cold(ColdFile {
                name: found.name,
                stat: found.stat,
                file: found.file,
                in_flight: &mut in_flight,
            }),
            Some(_) => Visit::Other,
        });
        Ok(())
    })
}

impl Omission {
    /// Leaves out each file that has one of these versions.
    pub fn of(stored: BTreeSet<Version>) -> Omission {
        Omission {
            stored,
            left_out: BTreeMap::new(),
        }
    }

    /// Whether it leaves out nothing.
    pub fn is_empty(&self) -> bool {
        self.stored.is_empty()
    }

    /// The number of files that the latest pass has left out.
    pub fn count(&self) -> usize {
        self.left_out.values().map(Vec::len).sum()
    }

    pub(super) fn covers(&self, stat: &fs::Metadata) -> bool {
        !self.is_empty() && self.stored.contains(&Version::of(stat))
    }

    pub(super) fn begin_pass(&mut self) {
        self.left_out.clear();
    }

    /// Notes a file that it [covers](Omission::covers). `directory` is the hash of its directory's path.
    pub(super) fn note(&mut self, directory: Hash, found: &Found<'_>) {
        self.left_out.entry(directory).or_default().push(LeftOut {
            name: found.name.to_vec(),
            version: Version::of(found.stat),
        });
    }

    /// What the last pass into `copy` has left out.
    pub fn finish(mut self, copy: &File) -> io::Result<LeftOutFiles> {
        let mut all = LeftOutFiles::new();
        walk(copy, &|| false, |found| {
            if let Some(Found { path, stat, .. }) = found.filter(|it| it.stat.is_dir()) {
                all.extend(self.left_out.remove(&path).map(|it| (stat.ino(), it)));
            }
            Ok(())
        })?;
        match self.left_out.is_empty() {
            true => Ok(all),
            false => Err(super::receive::disturbed()),
        }
    }
}
