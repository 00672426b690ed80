//! Turns a standby copy into volumes. Reserving the copy builds a tree for each volume, and one rename installs each tree.

use super::Standbys;
use crate::engine::Engine;
use crate::volumes::Volume;
use crate::volumes::copies::{as_retired, write_unmarked_chain};
use model::volume::copies::VolumeCopy;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use volume_copy::mirror::seal;
use volume_copy::mirror::{Step, Transfer};
use volume_copy::standby::check;
use volume_copy::standby::record::{FILES, Record, TREES};
use volume_copy::standby::remove;
use volume_copy::standby::trees::{build, build_in_steps, has_trees, incomplete, read_for, tree};

/// The mark for which a copy is reserved while it is being retired. It cannot be a real mark, because those have no spaces.
const RETIRING: &str = "its retirement";

/// A standby copy that is reserved for a takeover.
pub(crate) struct Reservation {
    /// The copy's ID.
    pub(crate) id: String,
    /// The mark that its volumes will get.
    pub(crate) mark: String,
}

/// The volumes of a reserved copy that are not installed.
fn remaining<'a>(directory: &Path, record: &'a Record) -> io::Result<Vec<&'a String>> {
    // A missing `TREES` is an error. It means that the copy is damaged, not that all volumes are installed.
    directory.join(TREES).metadata()?;
    let mut names = Vec::new();
    for name in record.volumes.keys() {
        names.extend(tree(directory, name).try_exists()?.then_some(name));
    }
    Ok(names)
}

fn check_whole(directory: &Path, record: &Record) -> io::Result<()> {
    match remaining(directory, record)?.len() == record.volumes.len() {
        true => Ok(()),
        false => Err(io::Error::other(
            "a part of the standby copy has become a volume, so its takeover must be completed",
        )),
    }
}

fn as_copy(id: &str, record: &Record, name: &str) -> Option<VolumeCopy> {
    VolumeCopy::of_standby(name, id, &record.volumes.get(name)?.marks)
}

/// The volumes of a standby copy, with their chains of marks. A copy whose record cannot be read has none, because nobody can
/// use it.
pub(super) fn as_copies(id: &str, directory: &Path) -> Vec<VolumeCopy> {
    let record = Record::read(directory).ok().flatten().unwrap_or_default();
    let names = record.volumes.keys();
    Vec::from_iter(names.filter_map(|name| as_copy(id, &record, name)))
}

impl Standbys {
    /// The volumes of all standby copies. This takes no lock of a copy.
    pub(crate) fn volume_copies(&self) -> io::Result<Vec<VolumeCopy>> {
        let all = self.all()?;
        Ok(all.iter().flat_map(|(id, it)| as_copies(id, it)).collect())
    }

    /// The reservations of the copies that have this volume. This takes no lock of a copy.
    pub(crate) fn reservations(&self, name: &str) -> io::Result<Vec<Reservation>> {
        let mut found = Vec::new();
        for (id, directory) in self.all()? {
            if tree(&directory, name).try_exists()? {
                let mark = Record::read(&directory)?.and_then(|it| it.reserved_for);
                found.extend(mark.map(|mark| Reservation { id, mark }));
            }
        }
        Ok(found)
    }

    /// Removes the additional hard links to installed files. Once all volumes are installed, it removes the copy.
    pub(super) fn tidy_installed(&self, directory: &Path) -> io::Result<()> {
        let Some(record) = Record::read(directory)?.filter(|it| it.reserved_for.is_some()) else {
            return Ok(());
        };
        let left = remaining(directory, &record)?.len();
        if left < record.volumes.len() {
            remove(&directory.join(FILES))?;
        }
        if left == 0 {
            self.discard(directory)
        } else {
            Ok(())
        }
    }
}

/// The record of a volume that is still in the copy.
pub(super) fn volume(directory: &Path, record: &Record, name: &str) -> Option<Volume> {
    record.volumes.get(name).map(|description| Volume {
        name: name.into(),
        labels: description.labels.clone(),
        options: BTreeMap::new(),
        created_at: description.created_at,
        owner: None,
        mountpoint: tree(directory, name).join("_data"),
    })
}

/// All of these block, and wait for a round of the copy.
impl Engine {
    /// The root of a volume in the synchronous copy `id`.
    pub(crate) fn open_streamed_tree(&self, id: &str, name: &str) -> io::Result<File> {
        if !super::is_id(id) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        File::open(tree(&self.0.paths.standbys().join(id), name).join("_data"))
    }

    /// Durably reserves a standby copy for the takeover with this `mark`, in place of any earlier reservation. The copy then
    /// takes no rounds. It is sealed unless it is synchronous: a move has just compared such a copy with its volumes, and a
    /// seal would add two visits of every file to the pause.
    ///
    /// # Errors
    /// When it has no complete snapshot, is damaged, is partly installed with another mark, or [`Engine::make_vacant`] fails.
    pub fn reserve_standby(&self, id: &str, mark: &str, transfer: &Transfer) -> io::Result<()> {
        // The steps are counted, because the leader ends a move that shows no progress. They never fail, because a reservation
        // cannot be canceled.
        let step = || {
            transfer.steps.fetch_add(1, Relaxed);
            Ok(())
        };
        self.reserve(id, mark, None, &step)
    }

    /// As [`Engine::reserve_standby`], but it first reads the copy from the disk for a limited time. A move needs no such
    /// reading, because it has read all of the copy shortly before.
    ///
    /// # Errors
    /// As [`Engine::reserve_standby`].
    pub fn reserve_for_failover(&self, id: &str, mark: &str) -> io::Result<()> {
        let reading = Some(model::volume::standby::FAILOVER_READING);
        self.reserve(id, mark, reading, &|| Ok(()))
    }

    fn reserve(
        &self,
        id: &str,
        mark: &str,
        reading: Option<Duration>,
        step: Step<'_>,
    ) -> io::Result<()> {
        self.0.volumes.standbys.change(id, |directory, _| {
            super::convert::adopt_rounds(directory)?;
            let Some(mut record) = Record::read(directory)?.filter(|it| it.snapshot.is_some())
            else {
                return Err(incomplete());
            };
            let is_repeated = record.reserved_for.as_deref() == Some(mark);
            if !is_repeated {
                // An earlier reservation is ended and the copy is checked again, because its last check may be long ago.
                if record.reserved_for.take().is_some() {
                    check_whole(directory, &record)?;
                    record.write(directory)?;
                }
                let standbys = &self.0.volumes.standbys;
                if let Some(limit) = reading {
                    standbys.end_streams(directory)?;
                    if !record.is_streamed {
                        read_for(directory, &record, limit)?;
                    }
                } else {
                    standbys.end_streams_for_move(directory)?;
                }
                build_in_steps(directory, &record, false, step)?;
            }
            for name in remaining(directory, &record)? {
                self.make_vacant(name)?;
            }
            record.reserved_for = Some(mark.into());
            if is_repeated {
                Record::sync(directory)
            } else {
                record.write(directory)
            }
        })
    }

    /// Lets a copy take rounds again, if it is reserved for this mark.
    ///
    /// # Errors
    /// When it is partly installed, or on an I/O error.
    pub fn release_standby(&self, id: &str, mark: &str) -> io::Result<()> {
        self.0.volumes.standbys.change(id, |directory, _| {
            let record = Record::read(directory)?;
            let Some(mut record) = record.filter(|it| it.reserved_for.as_deref() == Some(mark))
            else {
                return Ok(());
            };
            check_whole(directory, &record)?;
            record.reserved_for = None;
            record.write(directory)?;
            match record.is_streamed {
                true => Ok(()),
                false => remove(&directory.join(TREES)),
            }
        })
    }

    /// Installs a volume of the standby copy that is reserved for `mark`, if there is one.
    pub(crate) fn install_standby(&self, mark: &str, name: &str) -> io::Result<()> {
        let store = &self.0.volumes;
        let reservations = store.standbys.reservations(name)?;
        let Some(Reservation { id, .. }) = reservations.iter().find(|it| it.mark == mark) else {
            return Ok(());
        };
        let mut installed = Ok(());
        store.standbys.change(id, |directory, progress| {
            // The state is checked again under the lock, because another call may have installed the volume meanwhile.
            if let Some(record) = Record::read(directory)?
                && record.reserved_for.as_deref() == Some(mark)
                && tree(directory, name).try_exists()?
                && let Some(volume) = volume(directory, &record, name)
            {
                *progress = None;
                let tree = tree(directory, name);
                if seal::is_broken(&tree)? {
                    let retired = as_retired(volume, id, Some(seal::BROKEN));
                    store.install_tree(&tree, &retired, None)?;
                    installed = Err(seal::refusal(&retired.name));
                } else {
                    // The marker makes every user go through a server, even if the first one is a service without the label for
                    // standbys.
                    if record.is_streamed && self.defaults().remap.is_none() {
                        File::create(tree.join(crate::volumes::store::SERVED))?;
                    }
                    store.install_tree(&tree, &volume, Some(mark))?;
                }
            }
            store.standbys.tidy_installed(directory)
        })?;
        store.note_change();
        self.0.trash.notify_one();
        installed
    }

    /// Turns each volume of a copy, even of a damaged one, into a retired copy. A copy that was never complete is deleted.
    ///
    /// # Errors
    /// When its record or listing is damaged, a name is taken, or on an I/O error. It can be repeated.
    pub fn retire_standby(&self, id: &str) -> io::Result<()> {
        let store = &self.0.volumes;
        store.standbys.change(id, |directory, progress| {
            *progress = None;
            super::convert::adopt_rounds(directory)?;
            store.standbys.end_streams(directory)?;
            let Some(mut record) = Record::read(directory)? else {
                return store.standbys.discard(directory);
            };
            // A synchronous copy whose record was replaced has its data, but no snapshot.
            let has_data = record.snapshot.is_some()
                || record.reserved_for.is_some()
                || (record.is_streamed && has_trees(directory, &record)?);
            if !has_data {
                return store.standbys.discard(directory);
            }
            if record.reserved_for.replace(RETIRING.into()).is_none() && record.snapshot.is_some() {
                build(directory, &record, true)?;
            }
            record.write(directory)?;
            let damage = check::damage_of(directory, &record);
            let names = remaining(directory, &record)?.into_iter();
            for volume in names.filter_map(|name| volume(directory, &record, name)) {
                let tree = tree(directory, &volume.name);
                if let Some(copy) = as_copy(id, &record, &volume.name) {
                    write_unmarked_chain(&tree, &copy.mark, &copy.follows);
                }
                store.install_tree(&tree, &as_retired(volume, id, damage.as_deref()), None)?;
            }
            store.standbys.tidy_installed(directory)
        })?;
        self.0.trash.notify_one();
        Ok(())
    }
}
