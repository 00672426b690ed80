//! The volumes of this host that are copies of claimed ones; see [`model::volume::copies`].
//!
//! `<data root>/volumes/<name>/chain` has one mark on each line: first the copy's own, and then the marks of the copies that it
//! succeeds. The chain is valid only if its first line is the mark in the file `claim`, because 0.3.0 changes `claim` without
//! updating the chain. A retired copy has no `claim`.

use super::mark::{MARK, WRITING};
use super::{ANONYMOUS_LABEL, Volume};
use crate::engine::Engine;
use model::volume::copies::{Usage, VolumeCopy};
use model::volume::named::NamedVolume;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use tokio::sync::watch;

pub(super) use model::volume::copies::{DAMAGED_LABEL, RETIRED_LABEL};

const CHAIN: &str = "chain";
/// The bytes that are read of a file with marks, which is more than the longest chain.
const MAX_BYTES: u64 = 4096;

/// Describes a copy as retired, with a name that ends in `id`.
pub(super) fn as_retired(mut volume: Volume, id: &str, damage: Option<&str>) -> Volume {
    let retired = model::volume::moves::retired_name(&volume.name, id);
    let (name, labels) = (
        std::mem::replace(&mut volume.name, retired),
        &mut volume.labels,
    );
    labels.remove(ANONYMOUS_LABEL);
    labels.insert(RETIRED_LABEL.into(), name);
    labels.extend(damage.map(|it| (DAMAGED_LABEL.into(), it.into())));
    volume
}

/// The marks in a file; none if it is absent.
fn read_marks(path: &Path) -> io::Result<Vec<String>> {
    let mut bytes = Vec::new();
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        file => drop(file?.take(MAX_BYTES).read_to_end(&mut bytes)?),
    }
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.split_whitespace().map(str::to_owned).collect())
}

/// Records the chain of the copy with this mark, unless the recorded chain is at least as long. A failure is only logged,
/// because a full disk must stop neither a task nor a move. Without a chain, an operator has to decide about the copy after a
/// restore.
pub(super) fn write_chain(directory: &Path, mark: &str, follows: &[String]) {
    write_chain_if(directory, mark, follows, true);
}

/// As [`write_chain`], for a standby's copy that is about to be retired, and never had a mark.
pub(super) fn write_unmarked_chain(directory: &Path, mark: &str, follows: &[String]) {
    write_chain_if(directory, mark, follows, false);
}

fn write_chain_if(directory: &Path, mark: &str, follows: &[String], needs_mark: bool) {
    let path = directory.join(CHAIN);
    let write = || -> io::Result<()> {
        // After a move, a task and the leader's order write the chain at the same time, and would share the temporary file.
        let _turn = isolation::lock(&WRITING);
        // An import may have replaced the mark and the chain since the caller looked.
        if needs_mark && read_marks(&directory.join(MARK))? != [mark] {
            return Ok(());
        }
        let known = read_marks(&path)?;
        if known.first().is_some_and(|it| it == mark) && known.len() > follows.len() {
            return Ok(());
        }
        let marks = std::iter::once(mark).chain(follows.iter().map(String::as_str));
        disk::replace(&path, disk::PUBLIC).write(Vec::from_iter(marks).join("\n") + "\n")
    };
    if let Err(error) = write() {
        tracing::warn!(path = %path.display(), %error, "cannot record which copies a volume succeeds");
    }
}

/// All of these block.
impl Engine {
    /// Records which copies a volume succeeds, if it has this mark.
    ///
    /// # Errors
    /// When its mark cannot be read.
    pub fn record_chain(&self, name: &str, mark: &str, follows: &[String]) -> io::Result<()> {
        let directory = self.0.volumes.directory(name)?;
        if read_marks(&directory.join(MARK))? == [mark] {
            write_chain(&directory, mark, follows);
            self.0.volumes.note_change();
        }
        Ok(())
    }

    /// The volume as a copy, if it has a mark or was retired.
    ///
    /// # Errors
    /// When its directory cannot be read.
    pub fn as_copy(&self, volume: &Volume) -> io::Result<Option<VolumeCopy>> {
        let former = volume.labels.get(RETIRED_LABEL).map(String::as_str);
        self.read_copy(&volume.name, former)
    }

    /// Reads the marks of the volume `name`. `former` is the name that the volume had, if it was retired.
    fn read_copy(&self, name: &str, former: Option<&str>) -> io::Result<Option<VolumeCopy>> {
        let directory = self.0.paths.volumes().join(name);
        let claimed = read_marks(&directory.join(MARK))?.into_iter().next();
        let of = match (&claimed, former) {
            (Some(_), _) => name,
            (None, Some(former)) if former != name => former,
            (None, _) => return Ok(None),
        };
        let mut chain = read_marks(&directory.join(CHAIN))?;
        if claimed.is_some() && claimed.as_ref() != chain.first() {
            chain.clear();
        }
        let is_settled = chain.is_empty();
        let mut marks = chain.into_iter();
        Ok(Some(VolumeCopy {
            name: name.to_owned(),
            volume: of.to_owned(),
            mark: marks.next().or(claimed).unwrap_or_default(),
            follows: marks.collect(),
            usage: None,
            is_settled,
        }))
    }

    /// All copies on this host, including the volumes within standby copies, without their usage. A volume whose record is
    /// damaged is listed too, because it still has its data.
    ///
    /// # Errors
    /// When a volume's directory cannot be read. A list without that volume would wrongly say that it is gone.
    pub fn volume_copies(&self) -> io::Result<Vec<VolumeCopy>> {
        // Standby copies are read first, so that one that becomes a volume meanwhile is not missed.
        let mut standbys = self.0.volumes.standbys.volume_copies()?;
        let volumes = self.volumes().into_iter().map(|view| view.volume);
        let mut copies = Vec::new();
        for volume in volumes {
            standbys.retain(|it| it.name != volume.name);
            copies.extend(self.as_copy(&volume)?);
        }
        copies.append(&mut standbys);
        for name in self.0.volumes.unreadable() {
            // The label of a retired copy is in the unreadable record, so only the volume's name shows that it is retired.
            let former = name.rsplit_once(".retired-").map(|(former, _)| former);
            copies.extend(self.read_copy(&name, former)?);
        }
        Ok(copies)
    }

    /// All volumes but the anonymous ones. A volume is not reported as empty if it cannot be read, or its files are on a
    /// device.
    pub fn named_volumes(&self) -> Vec<NamedVolume> {
        let containers = self.0.all();
        let written = BTreeSet::from_iter(containers.iter().flat_map(|it| self.written_by(it)));
        let volumes = self.volumes().into_iter().map(|view| view.volume);
        let named = volumes.filter(|volume| !volume.labels.contains_key(ANONYMOUS_LABEL));
        let describe = |volume: Volume| NamedVolume {
            is_empty: volume.options.is_empty()
                && !written.contains(&volume.name)
                && std::fs::read_dir(&volume.mountpoint).is_ok_and(|mut it| it.next().is_none()),
            stack: model::stack::of(&volume.labels).unwrap_or_default().into(),
            stamp: self.0.volumes.stamp(&volume.name).unwrap_or_default(),
            name: volume.name,
        };
        named.map(describe).collect()
    }

    /// Measures a volume by visiting all its files. Returns `None` if it is missing, or its files are on a device or a share.
    pub fn volume_usage(&self, name: &str) -> Option<Usage> {
        let volume = self.volume(name).ok()?.volume;
        let is_local = volume.options.is_empty();
        is_local.then(|| crate::contents::usage_below(&volume.mountpoint))
    }

    /// Signals that the copies may have changed, or that a container has begun or ceased to use a volume.
    pub fn volume_changes(&self) -> watch::Receiver<()> {
        self.0.volumes.changes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_is_whole_after_simultaneous_writers_and_safe_from_a_late_one() {
        let scratch = tempfile::tempdir().unwrap();
        let (directory, follows) = (scratch.path(), ["old".to_owned()]);
        let chain = || read_marks(&directory.join(CHAIN)).unwrap();
        for mark in (0..100).map(|it| it.to_string()) {
            std::fs::write(directory.join(MARK), &mark).unwrap();
            let start = std::sync::Barrier::new(4);
            let write = || {
                start.wait();
                write_chain(directory, &mark, &follows);
                assert_eq!(chain(), [&mark, "old"]);
            };
            std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(write))));
        }
        write_chain(directory, "98", &follows);
        assert_eq!(chain(), ["99", "old"]);
    }
}
