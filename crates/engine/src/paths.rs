//! Where a container's files are, and getting rid of them.

use crate::group_sync::GroupSync;
use crate::{clock, files};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The directories of the data root.
#[derive(Clone, Debug)]
pub(crate) struct Paths {
    containers: PathBuf,
    /// Of the directory of containers.
    group: Arc<GroupSync>,
    rootfs: PathBuf,
    trash: PathBuf,
    volumes: PathBuf,
    mounts: PathBuf,
    empty: PathBuf,
}

static TRASH_NUMBER: AtomicU64 = AtomicU64::new(0);
/// What the name of a removed container's directory ends with, until all that was the container's has gone.
const REMOVED: &str = ".removed";
/// The same for a container whose anonymous volumes stay.
const REMOVED_ALONE: &str = ".removed-alone";
/// Mark of the directory of a container that is being made: its sticky bit, which means nothing else there. A file would
/// be deleted at once, and ext4 looks at each file that was deleted lately before it makes a new one.
const UNFINISHED: u32 = 0o1000;

/// Names of what is in a directory.
fn names(directory: &Path) -> io::Result<Vec<String>> {
    let name = |entry: io::Result<std::fs::DirEntry>| {
        Ok(entry?.file_name().to_string_lossy().into_owned())
    };
    std::fs::read_dir(directory)?.map(name).collect()
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

impl Paths {
    pub(crate) fn new(data_root: &Path) -> Paths {
        let containers = data_root.join("containers");
        Paths {
            group: Arc::new(GroupSync::new(containers.clone())),
            containers,
            rootfs: data_root.join("rootfs"),
            trash: data_root.join("trash"),
            volumes: data_root.join("volumes"),
            mounts: data_root.join("mounts"),
            empty: data_root.join("empty"),
        }
    }

    pub(crate) fn all(&self) -> [&Path; 6] {
        [
            &self.containers,
            &self.rootfs,
            &self.trash,
            &self.volumes,
            &self.mounts,
            &self.empty,
        ]
    }

    /// Tells ext4 that containers are unrelated, so that it spreads them over its groups of inodes. Within one group it may look
    /// at each file that was deleted lately before it makes a new one.
    pub(crate) fn spread(&self) {
        use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
        for directory in [&self.containers, &self.rootfs]
            .map(std::fs::File::open)
            .into_iter()
            .flatten()
        {
            // Other file systems neither know the hint nor need it.
            let _ = ioctl_getflags(&directory)
                .and_then(|flags| ioctl_setflags(&directory, flags | IFlags::TOPDIR));
        }
    }

    /// Of the volumes.
    pub(crate) fn volumes(&self) -> PathBuf {
        self.volumes.clone()
    }

    /// Where parts of volumes are mounted for a moment. Nothing below it may be deleted but empty mount points.
    pub(crate) fn mounts(&self) -> PathBuf {
        self.mounts.clone()
    }

    /// A directory in which nothing ever is.
    pub(crate) fn empty(&self) -> PathBuf {
        self.empty.clone()
    }

    /// Moves a volume out of the way. What is mounted in it moves along, and keeps it in the trash.
    pub(crate) fn discard_volume(&self, name: &str) -> io::Result<()> {
        std::fs::rename(self.volumes.join(name), self.trash_name("volume"))
    }

    /// A name that no earlier daemon has used either.
    fn trash_name(&self, what: &str) -> PathBuf {
        let number = TRASH_NUMBER.fetch_add(1, Ordering::Relaxed);
        self.trash.join(format!("{what}.{}.{number}", clock::now()))
    }

    /// Names of the directories of all containers, [removed](Paths::removed_id) ones included.
    pub(crate) fn containers(&self) -> io::Result<Vec<String>> {
        names(&self.containers)
    }

    /// Ids of the containers that have a root.
    pub(crate) fn roots(&self) -> io::Result<Vec<String>> {
        names(&self.rootfs)
    }

    /// record, hostname, hosts, resolv.conf and the log.
    pub(crate) fn container(&self, id: &str) -> PathBuf {
        self.containers.join(id)
    }

    pub(crate) fn log(&self, id: &str) -> PathBuf {
        self.container(id).join(format!("{id}-json.log"))
    }

    /// upper, work and merged of the overlay.
    pub(crate) fn rootfs(&self, id: &str) -> PathBuf {
        self.rootfs.join(id)
    }

    /// The id in the name of a removed container's directory, and whether its anonymous volumes go, too.
    pub(crate) fn removed_id(name: &str) -> Option<(&str, bool)> {
        let alone = name.strip_suffix(REMOVED_ALONE).map(|id| (id, false));
        alone.or_else(|| Some((name.strip_suffix(REMOVED)?, true)))
    }

    fn removed(&self, id: &str, volumes: bool) -> PathBuf {
        let mark = if volumes { REMOVED } else { REMOVED_ALONE };
        self.containers.join(format!("{id}{mark}"))
    }

    /// Makes the directory of a container. From here on a crash means that it was never there, until [`Paths::finished`].
    pub(crate) fn begin(&self, id: &str) -> io::Result<()> {
        files::make_directory(&self.container(id), files::PRIVATE | UNFINISHED)
    }

    pub(crate) fn is_unfinished(&self, id: &str) -> bool {
        let directory = std::fs::metadata(self.container(id));
        directory.is_ok_and(|directory| directory.mode() & UNFINISHED != 0)
    }

    /// The container's record is on disk. Need not be: the mark counts only where there is no record.
    pub(crate) fn finished(&self, id: &str) -> io::Result<()> {
        unless_missing(files::set_mode(&self.container(id), files::PRIVATE))
    }

    /// Whether its program was ever about to run: the kernel makes this directory when it mounts the root.
    pub(crate) fn was_mounted(&self, id: &str) -> bool {
        self.rootfs(id).join("work/work").exists()
    }

    /// Returns when all containers that are there now are on disk, as far as their own directories are.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.group.sync()
    }

    /// Removes a container: after a crash, too, the rest of it goes. [`Paths::sync`] and [`Paths::discard`] come next.
    pub(crate) fn remove(&self, id: &str, volumes: bool) -> io::Result<()> {
        // A directory that somebody has deleted is not in the way of the removal.
        unless_missing(std::fs::rename(
            self.container(id),
            self.removed(id, volumes),
        ))
    }

    /// Moves a container's directories out of the way; [`Paths::empty_trash`] deletes them. The one that says that it
    /// was removed, or never finished, comes last.
    pub(crate) fn discard(&self, id: &str) -> io::Result<()> {
        let (removed, alone) = (self.removed(id, true), self.removed(id, false));
        for directory in [self.rootfs(id), self.container(id), removed, alone] {
            unless_missing(std::fs::rename(&directory, self.trash_name(id)))?;
        }
        Ok(())
    }

    /// Deletes what was discarded. What cannot be deleted stays for the next time.
    pub(crate) fn empty_trash(&self) {
        let Ok(entries) = std::fs::read_dir(&self.trash) else {
            return;
        };
        for entry in entries.flatten() {
            let path = entry.path();
            match rooted::remove_tree(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::warn!(path = %path.display(), %error, "cannot delete");
                }
                _ => {}
            }
        }
    }
}
