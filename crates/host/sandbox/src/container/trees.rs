//! The files of a project that are in the request. Like secrets, they are in a tmpfs of the container's mount namespace.

use std::io::Write;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rooted::Links;
use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Uid};
use rustix::io::Errno;

use super::chownable::{self, Overlay};
use super::error::{Context, SetupError};
use super::files::{memory_for, staged};
use super::mounts::check_target;
use super::root::{Kind, Root, attach, clone_mount, stat};
use super::userns::Users;
use crate::spec::{ContainerSpec, EntryKind, InjectedTree};
use crate::sys;

/// The inodes that are left for mount points inside of the trees, and for their parents.
const MOUNT_POINTS: usize = 4096;

/// The magic numbers of proc, sysfs, and both versions of cgroups.
const KERNEL_FILE_SYSTEMS: [u32; 4] = [0x9fa0, 0x6265_6572, 0x0027_e0eb, 0x6367_7270];

/// The mounted trees. They stay writable until all mount points in them exist.
#[must_use]
#[derive(Default)]
pub(super) struct Unsealed {
    /// Those that become read-only.
    mounts: Vec<OwnedFd>,
    /// Their tmpfs, if a directory of it stays on a writable mount.
    memory: Option<OwnedFd>,
}

impl Unsealed {
    pub(super) fn seal(self) -> Result<(), SetupError> {
        let full = self.memory.iter().try_for_each(chownable::forbid_new_files);
        full.context(|| "cannot close the project's directories to new files")?;
        let mut mounts = self.mounts.iter();
        let sealed = mounts.try_for_each(|mount| sys::make_read_only(mount.as_fd()));
        sealed.context(|| "cannot make the project's files read-only")
    }
}

/// Creates the user's directories, and mounts the trees. `dev` is the container's own `/dev`.
pub(super) fn mount(
    root: &Root,
    dev: &OwnedFd,
    spec: &ContainerSpec,
    users: &Users<'_>,
) -> Result<Unsealed, SetupError> {
    let mut unsealed = Unsealed::default();
    if spec.trees.is_empty() && spec.user_directories.is_empty() {
        return Ok(unsealed);
    }
    // The name may be in an `/etc/passwd` that is yet to be mounted. If it is not, the start fails later.
    let user = super::user::resolve_in(root, &spec.user);
    let (uid, gid) = user.map_or((0, 0), |user| (user.uid, user.gid));
    let ids = |(uid, gid)| (Uid::from_raw(users.uid(uid)), Gid::from_raw(users.gid(gid)));
    let owner = ids((uid, gid));
    for path in &spec.user_directories {
        let directory = root.target(path, Kind::Directory)?;
        if uid != 0 {
            take_from_root(&directory, users.uid(0), owner)
                .context(|| format!("cannot give {} to the user", path.display()))?;
        }
    }
    let entries = spec.trees.iter().flat_map(|tree| &tree.entries);
    let lengths = entries
        .map(|entry| entry.data.len())
        .chain([0; MOUNT_POINTS]);
    let store = || -> rustix::io::Result<_> {
        let memory = memory_for(lengths.clone())?;
        let lower = chownable::lower(&memory)?;
        Ok((memory, lower))
    };
    let (memory, lower) = store().context(|| "cannot store the project's files in memory")?;
    let mut trees = Vec::from_iter(
        spec.trees
            .iter()
            .enumerate()
            .map(|it| (it.0.to_string(), it.1)),
    );
    for (_, tree) in trees.extract_if(.., |it| it.1.writable_file().is_some()) {
        create_if_missing(root, tree, owner)?;
    }
    trees.sort_by_key(|(_, tree)| tree.target.components().count());
    for (name, tree) in &trees {
        let is_public = tree.entries.iter().all(|it| it.mode & 0o004 != 0);
        let own = tree.owner.filter(|it| uid == 0 || it.0 == uid || is_public);
        let owner = own.map_or(owner, ids);
        write(&lower, Path::new(name), tree, owner)
            .context(|| format!("cannot store {} in memory", tree.target.display()))?;
    }
    let mut has_open_directory = false;
    staged(dev, &memory, || {
        // Where the kernel cannot do that, a tree is read-only.
        let is_needed = spec.trees.iter().any(|it| it.accepts_chown);
        let overlay = is_needed
            .then(|| Overlay::mount(&memory, lengths).ok())
            .flatten();
        for (name, tree) in &trees {
            let overlay = overlay.as_ref().filter(|_| tree.accepts_chown);
            let parts = overlay.and_then(|it| it.mounts(&lower, name, tree).ok());
            let is_read_only = parts.is_none();
            let mount = cover(root, spec, &lower, name, tree, parts.unwrap_or_default())?;
            let is_directory = tree
                .entries
                .first()
                .is_some_and(|it| it.kind == EntryKind::Directory);
            has_open_directory |= is_directory && !is_read_only;
            unsealed.mounts.extend(is_read_only.then_some(mount));
        }
        Ok(())
    })?;
    unsealed.memory = has_open_directory.then_some(memory);
    Ok(unsealed)
}

fn create_if_missing(
    root: &Root,
    tree: &InjectedTree,
    (uid, gid): (Uid, Gid),
) -> Result<(), SetupError> {
    let (path, mode) = (&tree.target, tree.writable_file().unwrap_or_default());
    let failed = || format!("cannot create {} in the container", path.display());
    let (parent, name) = (path.parent().zip(path.file_name()))
        .ok_or(Errno::INVAL)
        .context(failed)?;
    let parent = root.target(parent, Kind::Directory)?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let file = match rustix::fs::openat(&parent, name, flags, Mode::from_raw_mode(mode)) {
        Err(Errno::EXIST) => return Ok(()),
        file => file.context(failed)?,
    };
    rustix::fs::fchown(&file, Some(uid), Some(gid)).context(failed)?;
    rustix::fs::fchmod(&file, Mode::from_raw_mode(mode)).context(failed)
}

fn take_from_root(
    directory: &OwnedFd,
    root_uid: u32,
    (uid, gid): (Uid, Gid),
) -> rustix::io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let directory = rustix::fs::openat(directory, ".", flags, Mode::empty())?;
    // A link in a volume may lead there, and the kernel's directories are the host's too.
    if KERNEL_FILE_SYSTEMS.contains(&(rustix::fs::fstatfs(&directory)?.f_type as u32)) {
        return Err(Errno::PERM);
    }
    match rustix::fs::fstat(&directory)?.st_uid == root_uid {
        true => rustix::fs::fchown(&directory, Some(uid), Some(gid)),
        false => Ok(()),
    }
}

/// Creates the tree as `name` in `memory`. No path is resolved through a link.
fn write(
    memory: &OwnedFd,
    name: &Path,
    tree: &InjectedTree,
    (uid, gid): (Uid, Gid),
) -> std::io::Result<()> {
    for entry in &tree.entries {
        let path = Path::new(".").join(name).join(&entry.path);
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::INVAL)?;
        let parent = rooted::open(memory, parent, rooted::DIRECTORY, Links::Refused)?;
        let mode = Mode::from_raw_mode(entry.mode & 0o777);
        match entry.kind {
            EntryKind::Link => rustix::fs::symlinkat(entry.data.as_slice(), &parent, name)?,
            EntryKind::Directory => rustix::fs::mkdirat(&parent, name, mode)?,
            EntryKind::File => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let file = rustix::fs::openat(&parent, name, flags, mode)?;
                std::fs::File::from(file).write_all(&entry.data)?;
            }
        }
        let unfollowed = AtFlags::SYMLINK_NOFOLLOW;
        rustix::fs::chownat(&parent, name, Some(uid), Some(gid), unfollowed)?;
        if entry.kind != EntryKind::Link {
            // The umask has applied.
            rustix::fs::chmodat(&parent, name, mode, AtFlags::empty())?;
        }
    }
    Ok(())
}

fn kind_of(file: &OwnedFd) -> rustix::io::Result<Kind> {
    Ok(match FileType::from_raw_mode(stat(file.as_fd())?.st_mode) {
        FileType::Directory => Kind::Directory,
        _ => Kind::File,
    })
}

/// Mounts the tree, from `parts` if there is one for each entry. The container's mounts below its target are mounted again, on top of it.
fn cover(
    root: &Root,
    spec: &ContainerSpec,
    memory: &OwnedFd,
    name: &str,
    tree: &InjectedTree,
    parts: Vec<OwnedFd>,
) -> Result<OwnedFd, SetupError> {
    let failed = || {
        format!(
            "cannot mount the project's files on {}",
            tree.target.display()
        )
    };
    let source = rooted::open(memory, name, OFlags::PATH, Links::Refused).context(failed)?;
    let kind = kind_of(&source).context(failed)?;
    let target = root.target(&tree.target, kind)?;
    check_target(root, target.as_fd())
        .map_err(|error| SetupError::new(format!("{}: {}", failed(), error.message)))?;
    if kind_of(&target).context(failed)? != kind {
        let why = "one is a directory, and the other is not";
        return Err(SetupError::new(format!("{}: {why}", failed())));
    }
    let own = ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"].map(Path::new);
    let mut inner = Vec::from_iter(spec.mounts.iter().map(|it| it.target()).chain(own));
    inner.retain(|path| path.starts_with(&tree.target) && *path != tree.target);
    inner.sort();
    // A clone has the mounts below it.
    inner.dedup_by(|path, outer| path.starts_with(outer));
    let keep = |path| {
        let mount_point = root.open(path, OFlags::PATH)?;
        let mount = clone_mount(mount_point.as_fd(), true)?;
        Ok((path, kind_of(&mount_point)?, mount))
    };
    let kept: rustix::io::Result<Vec<_>> = inner.into_iter().map(keep).collect();
    let kept = kept.context(failed)?;
    let mut parts = tree.entries.iter().zip(parts);
    let mount = match parts.next() {
        Some((_, mount)) => mount,
        None => clone_mount(source.as_fd(), false).context(failed)?,
    };
    attach(mount.as_fd(), target.as_fd()).context(failed)?;
    for (entry, part) in parts {
        let at = rooted::open(
            &mount,
            &entry.path,
            OFlags::PATH | OFlags::NOFOLLOW,
            Links::Refused,
        );
        attach(part.as_fd(), at.context(failed)?.as_fd()).context(failed)?;
    }
    for (path, kind, inner) in kept {
        let mount_point = root.target(path, kind)?;
        check_target(root, mount_point.as_fd())?;
        attach(inner.as_fd(), mount_point.as_fd()).context(failed)?;
    }
    Ok(mount)
}
