//! Changes a copy between the format of rounds and that of streams. The copy stays complete throughout: replacing its record
//! commits the new format, and what is left of the old one is removed afterwards. All of this needs the copy's lock.

use super::Standbys;
use super::compare::COMPARED;
use super::streamed::{NEXT, new_record};
use std::path::{Path, PathBuf};
use std::{fs, io};
use volume_copy::standby::record::{RECORD, Record, TREES};
use volume_copy::standby::trees::{self, tree};
use volume_copy::standby::{check, remove, retain};

/// A subdirectory of a synchronous copy that is changing to rounds. It holds the new copy until its first round is committed.
const ROUNDS: &str = "rounds";

pub(super) fn is_streamed(directory: &Path) -> bool {
    matches!(Record::read(directory), Ok(Some(record)) if record.is_streamed)
}

fn remove_rounds(directory: &Path) -> io::Result<()> {
    retain(directory, |name| {
        // Temporary files of `COMPARED` stay too, because another thread may be replacing that file.
        [RECORD, TREES, NEXT].contains(&name) || name.contains(COMPARED)
    })
}

/// Converts a copy to a synchronous one or creates it, unless it is reserved. The trees are made of hard links to its files, so
/// the conversion needs no room.
pub(super) fn prepare_for_streams(directory: &Path, volumes: &[String]) -> io::Result<()> {
    adopt_rounds(directory)?;
    let mut record = Record::read(directory)?.unwrap_or_default();
    if record.reserved_for.is_some() {
        return Ok(());
    }
    if !record.is_streamed {
        let has_files =
            record.snapshot.is_some() && check::read_listing(directory, record.round)?.is_some();
        match has_files {
            true => drop(trees::build(directory, &record, true)?),
            false => record = new_record(volumes),
        }
        let damage = check::damage(directory).filter(|_| has_files);
        for tree in record.volumes.keys().map(|it| tree(directory, it)) {
            disk::create_private_dir(&tree)?;
            damage
                .iter()
                .try_for_each(|it| check::note_damage(&tree, it))?;
        }
        (record.is_streamed, record.round) = (true, 0);
        record.write(directory)?;
    }
    remove_rounds(directory)
}

impl Standbys {
    /// The directory for a copy's next round. A synchronous copy keeps its trees until [`adopt_rounds`].
    pub(super) fn place_of_rounds(&self, directory: &Path) -> io::Result<PathBuf> {
        adopt_rounds(directory)?;
        // If the record is reserved or cannot be read, the round itself reports that.
        if !matches!(Record::read(directory), Ok(Some(it)) if it.is_streamed && it.reserved_for.is_none())
        {
            return Ok(directory.into());
        }
        self.end_streams(directory)?;
        if !directory.join(ROUNDS).try_exists()? {
            remove_rounds(directory)?;
        }
        Ok(directory.join(ROUNDS))
    }
}

/// Replaces a synchronous copy by its first round, if that is committed. This can be repeated.
pub(super) fn adopt_rounds(directory: &Path) -> io::Result<()> {
    let inner = directory.join(ROUNDS);
    if Record::is_damaged(&inner)?
        || Record::read(&inner)?.is_none_or(|it| it.snapshot.is_none())
        || check::damage(&inner).is_some()
    {
        return Ok(());
    }
    for entry in fs::read_dir(&inner)? {
        let name = entry?.file_name();
        if name != RECORD {
            fs::rename(inner.join(&name), directory.join(&name))?;
        }
    }
    Record::sync(directory)?;
    fs::rename(inner.join(RECORD), directory.join(RECORD))?;
    Record::sync(directory)?;
    [ROUNDS, TREES, COMPARED]
        .iter()
        .try_for_each(|it| remove(&directory.join(it)))
}
