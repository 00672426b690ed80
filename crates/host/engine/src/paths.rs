//! The locations of containers' files, and their removal.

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
    /// Syncs the containers directory.
    group: Arc<GroupSync>,
    rootfs: PathBuf,
    trash: PathBuf,
    volumes: PathBuf,
    incoming: PathBuf,
    mounts: PathBuf,
    empty: PathBuf,
    mount_points: PathBuf,
}

/// The engine's mount points in every container. Those in a directory are files, the others are directories.
pub(crate) const MOUNT_POINTS: [&str; 6] = [
    "dev",
    "proc",
    "sys",
    "etc/hostname",
    "etc/hosts",
    "etc/resolv.conf",
];
/// A link that images leave out, because Docker adds it to every container.
const MOUNT_TABLE: &str = "etc/mtab";
static TRASH_NUMBER: AtomicU64 = AtomicU64::new(0);
/// The suffix of a removed container's directory until all of its resources are removed.
const REMOVED: &str = ".removed";
/// The same suffix for a container whose anonymous volumes are kept.
const REMOVED_ALONE: &str = ".removed-alone";
/// Marks the directory of a container that is being created: the sticky bit, which is otherwise unused there. A marker
/// file would be deleted immediately, and ext4 scans recently deleted inodes whenever it creates a file.
const UNFINISHED: u32 = 0o1000;

/// The names of a directory's entries.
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
            incoming: data_root.join("incoming"),
            mounts: data_root.join("mounts"),
            empty: data_root.join("empty"),
            mount_points: data_root.join("mount-points"),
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

    /// Hints to ext4 that containers are unrelated, so that it spreads them over its inode groups. Within one group it
    /// may scan every recently deleted inode before it creates a file.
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

    /// The volumes directory.
    pub(crate) fn volumes(&self) -> PathBuf {
        self.volumes.clone()
    }

    /// Where volumes of other hosts are received. The first move creates it.
    pub(crate) fn incoming(&self) -> PathBuf {
        self.incoming.clone()
    }

    /// Fails if `staged` could not become a volume by a rename.
    pub(crate) fn check_beside_volumes(&self, staged: &Path) -> io::Result<()> {
        use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
        // A bind mount has the device of its source, and a Btrfs subvolume the mount of its parent.
        let place = |path: &Path| {
            statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID)
                .map(|it| (it.stx_mnt_id, it.stx_dev_major, it.stx_dev_minor))
        };
        if place(staged)? == place(&self.volumes)? {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{} is not on the file system of the data root, so no volume can be put there in one step: keep the whole data root on one file system",
            self.volumes.display()
        )))
    }

    /// Where volume subpaths are temporarily mounted. Only empty mount points may be deleted below it.
    pub(crate) fn mounts(&self) -> PathBuf {
        self.mounts.clone()
    }

    /// A directory that is always empty.
    pub(crate) fn empty(&self) -> PathBuf {
        self.empty.clone()
    }

    /// Creates the layer of [`Paths::mount_points`], or completes it.
    pub(crate) fn make_mount_points(&self) -> io::Result<()> {
        let make = |name: &str| {
            let directory = self.mount_points.join(name);
            files::make_directories(&directory)?;
            files::set_mode(&directory, files::PUBLIC)
        };
        make("")?;
        for name in MOUNT_POINTS {
            match name.split_once('/') {
                Some((directory, _)) => {
                    make(directory)?;
                    files::overwrite(&self.mount_points.join(name), "")?;
                }
                None => make(name)?,
            }
        }
        match std::os::unix::fs::symlink("/proc/mounts", self.mount_points.join(MOUNT_TABLE)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            made => made,
        }
    }

    /// A layer with the mount points that every container needs. Below the image's layers it hides nothing, and saves
    /// each container from copying `/etc` up and creating them. Without it, containers do that.
    pub(crate) fn mount_points(&self) -> Option<PathBuf> {
        matches!(disk::is_dir(&self.mount_points), Ok(true)).then(|| self.mount_points.clone())
    }

    /// Moves a volume to the trash. Any mounts inside it move too, and prevent its deletion.
    pub(crate) fn discard_volume(&self, name: &str) -> io::Result<()> {
        std::fs::rename(self.volumes.join(name), self.trash_name("volume"))
    }

    /// Where imports of volumes are unpacked. It exists only once there has been one.
    fn imports(&self) -> PathBuf {
        self.volumes.with_file_name("imports")
    }

    /// Creates an empty directory for an import, which only root can reach.
    pub(crate) fn begin_import(&self) -> io::Result<PathBuf> {
        match files::make_directory(&self.imports(), files::PRIVATE) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            other => other?,
        }
        let number = TRASH_NUMBER.fetch_add(1, Ordering::Relaxed);
        let directory = self.imports().join(format!("{}.{number}", clock::now()));
        files::make_directory(&directory, files::PRIVATE).map(|()| directory)
    }

    /// Moves what is left of one import, or of all, to the trash. On a full disk, where that can fail, it is deleted.
    pub(crate) fn discard_import(&self, directory: Option<&Path>) {
        let directory = directory.map_or_else(|| self.imports(), Path::to_owned);
        let moved = unless_missing(std::fs::rename(&directory, self.trash_name("import")));
        if let Err(error) = moved.or_else(|_| rooted::remove_tree(&directory)) {
            tracing::warn!(path = %directory.display(), %error, "cannot delete");
        }
    }

    /// Where snapshots of volumes are. The first one creates it.
    pub(crate) fn snapshots(&self) -> PathBuf {
        self.volumes.with_file_name("snapshots")
    }

    /// The standby copies of other hosts' volumes.
    pub(crate) fn standbys(&self) -> PathBuf {
        self.volumes.with_file_name("standbys")
    }

    /// Moves a copy in [`Paths::incoming`] or [`Paths::snapshots`] to the trash.
    pub(crate) fn discard_copy(&self, directory: &Path) -> io::Result<()> {
        std::fs::rename(directory, self.trash_name("copy"))
    }

    /// A unique name in the trash, even across daemon restarts.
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

    /// The directory with the record, hostname, hosts, resolv.conf and the log.
    pub(crate) fn container(&self, id: &str) -> PathBuf {
        self.containers.join(id)
    }

    pub(crate) fn log(&self, id: &str) -> PathBuf {
        self.container(id).join(format!("{id}-json.log"))
    }

    /// The directory with the overlay's upper, work and merged.
    pub(crate) fn rootfs(&self, id: &str) -> PathBuf {
        self.rootfs.join(id)
    }

    /// Parses a removed container's directory name into its ID and whether its anonymous volumes are removed too.
    pub(crate) fn removed_id(name: &str) -> Option<(&str, bool)> {
        let alone = name.strip_suffix(REMOVED_ALONE).map(|id| (id, false));
        alone.or_else(|| Some((name.strip_suffix(REMOVED)?, true)))
    }

    fn removed(&self, id: &str, volumes: bool) -> PathBuf {
        let mark = if volumes { REMOVED } else { REMOVED_ALONE };
        self.containers.join(format!("{id}{mark}"))
    }

    /// Creates a container's directory. Until [`Paths::finished`], a crash discards the container.
    pub(crate) fn begin(&self, id: &str) -> io::Result<()> {
        files::make_directory(&self.container(id), files::PRIVATE | UNFINISHED)
    }

    pub(crate) fn is_unfinished(&self, id: &str) -> bool {
        let directory = std::fs::metadata(self.container(id));
        directory.is_ok_and(|directory| directory.mode() & UNFINISHED != 0)
    }

    /// Clears the unfinished mark once the record is on disk. This needs no sync: the mark only counts without a
    /// record.
    pub(crate) fn finished(&self, id: &str) -> io::Result<()> {
        unless_missing(files::set_mode(&self.container(id), files::PRIVATE))
    }

    /// Whether the container's root may ever have been mounted, which makes the kernel create this directory.
    pub(crate) fn was_mounted(&self, id: &str) -> bool {
        !matches!(disk::exists(&self.rootfs(id).join("work/work")), Ok(false))
    }

    /// Syncs the directory entries of all current containers. Their content must be synced separately.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.group.sync()
    }

    /// Marks a container as removed, so that its removal resumes after a crash. Call [`Paths::sync`] and
    /// [`Paths::discard`] next.
    pub(crate) fn remove(&self, id: &str, volumes: bool) -> io::Result<()> {
        // A directory that is already missing does not prevent the removal.
        unless_missing(std::fs::rename(
            self.container(id),
            self.removed(id, volumes),
        ))
    }

    /// Moves a container's directories to the trash for [`Paths::empty_trash`]. The one that marks it as removed or
    /// unfinished is moved last.
    pub(crate) fn discard(&self, id: &str) -> io::Result<()> {
        let (removed, alone) = (self.removed(id, true), self.removed(id, false));
        for directory in [self.rootfs(id), self.container(id), removed, alone] {
            unless_missing(std::fs::rename(&directory, self.trash_name(id)))?;
        }
        Ok(())
    }

    /// Deletes the trash. Entries that cannot be deleted are retried next time. `needed_until` keeps an entry by its
    /// inode, and the earliest of its times is returned.
    pub(crate) fn empty_trash<T: Ord>(&self, needed_until: impl Fn(u64) -> Option<T>) -> Option<T> {
        let mut kept = Vec::new();
        for entry in std::fs::read_dir(&self.trash).ok()?.flatten() {
            if let Some(until) = entry.metadata().ok().and_then(|it| needed_until(it.ino())) {
                kept.push(until);
                continue;
            }
            let path = entry.path();
            match rooted::remove_tree(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::warn!(path = %path.display(), %error, "cannot delete");
                }
                _ => {}
            }
        }
        kept.into_iter().min()
    }
}
