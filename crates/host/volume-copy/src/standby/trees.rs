//! Builds the trees of a copy, which a takeover installs as volumes.

use super::check::{self, Depth};
use super::record::{Contents, FILES, Record, TREES};
use super::remove;
use crate::mirror::seal::Outline;
use crate::mirror::{Step, listing};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The directory in [`TREES`] for [`listing::build`]. No volume's name begins like this.
const SCRATCH: &str = ".scratch";

/// The error for a copy that has no snapshot.
pub fn incomplete() -> io::Error {
    io::Error::other(
        "the standby has no complete copy: wait for its first round, or choose another node",
    )
}

fn damaged(damage: &str) -> io::Error {
    io::Error::other(format!(
        "the standby copy is damaged ({damage}): bring its primary back, which repairs it, or use another standby or a backup"
    ))
}

/// The directory that becomes the volume `name`.
pub fn tree(directory: &Path, name: &str) -> PathBuf {
    directory.join(TREES).join(name)
}

/// Checks a copy that is not reserved, and builds its trees durably. With `salvages`, a damaged copy is accepted: the trees get
/// what is left of it, and no seals. Returns the copy's contents, and whether the seals cover the files' bytes.
pub fn build(directory: &Path, record: &Record, salvages: bool) -> io::Result<(Contents, bool)> {
    build_in_steps(directory, record, salvages, &|| Ok(()))
}

/// As [`build`], with a step for each file. The leader ends a move that shows no progress while its tasks are stopped.
pub fn build_in_steps(
    directory: &Path,
    record: &Record,
    salvages: bool,
    step: Step<'_>,
) -> io::Result<(Contents, bool)> {
    if record.snapshot.is_none() {
        return Err(incomplete());
    }
    if record.is_streamed {
        if let Some(damage) = check::damage_of(directory, record).filter(|_| !salvages) {
            return Err(damaged(&damage));
        }
        let is_whole = has_trees(directory, record)?;
        return is_whole.then(Default::default).ok_or_else(incomplete);
    }
    let (contents, damage) = check::copy(directory, record, Depth::Unknown, step)?;
    if let Some(damage) = damage.filter(|_| !salvages || contents.listing.is_empty()) {
        return Err(damaged(&damage));
    }
    disk::create_private_dir(&directory.join(FILES))?;
    let stored = BTreeMap::from_iter(
        contents
            .files
            .iter()
            .map(|it| it.key)
            .zip(contents.names.iter().copied()),
    );
    let make = |path: PathBuf| disk::create_private_dir(&path).and_then(|()| File::open(path));
    let (store, scratch) = (
        File::open(directory.join(FILES))?,
        make(tree(directory, SCRATCH))?,
    );
    let mut rest = &contents.listing[..];
    for name in record.volumes.keys() {
        let root = make(tree(directory, name).join("_data"))?;
        listing::build(&mut rest, root, &store, &stored, &scratch, salvages, step)?;
    }
    remove(&tree(directory, SCRATCH))?;
    rustix::fs::syncfs(store)?;
    let mut is_small = !salvages;
    for name in record.volumes.keys().filter(|_| !salvages) {
        let tree = tree(directory, name);
        let outline = Outline::of(&tree, step)?;
        outline.write_seal(&tree)?;
        is_small &= outline.is_small();
    }
    Ok((contents, is_small))
}

/// Reads as much of a copy that is not reserved as the time allows, and notes any damage.
pub fn read_for(directory: &Path, record: &Record, limit: Duration) -> io::Result<()> {
    let end = Instant::now() + limit;
    let step = || match Instant::now() < end {
        true => Ok(()),
        false => Err(io::ErrorKind::TimedOut.into()),
    };
    match check::copy(directory, record, Depth::All, &step) {
        Err(error) if error.kind() == io::ErrorKind::TimedOut => Ok(()),
        read => read.map(drop),
    }
}

/// Whether each volume of a synchronous copy has caught up at some time.
pub fn has_trees(directory: &Path, record: &Record) -> io::Result<bool> {
    let paths = record.volumes.keys().map(|name| tree(directory, name));
    are_directories(paths.map(|it| it.join("_data")))
}

/// Whether all of these paths are directories.
pub fn are_directories(mut paths: impl Iterator<Item = PathBuf>) -> io::Result<bool> {
    paths.try_fold(true, |all, path| Ok(all && disk::is_dir(&path)?))
}
