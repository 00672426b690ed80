//! Populates an empty volume with the image's files at the mount target.

use rustix::fs::{
    AtFlags, Dir, FileType, Gid, Mode, OFlags, Stat, Timespec, Timestamps, Uid, XattrFlags,
};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, OpenTreeFlags, UnmountFlags,
};
use std::collections::hash_map::{Entry, HashMap};
use std::ffi::{CStr, CString};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use volume_copy::KEPT_ATTRIBUTES;

/// Maximum directory depth, far above that of real images.
const MAX_DEPTH: usize = 256;
/// The flags that open a directory to copy from or to.
pub(super) const LIST: OFlags = OFlags::RDONLY
    .union(OFlags::DIRECTORY)
    .union(OFlags::CLOEXEC);

/// Copies the image's directory at `target` into the volume if the volume is empty, with owners, modes, times and
/// attributes. The volume itself gets the directory's owner and mode. Does nothing if the image has no such directory.
/// `empty` is an empty directory; `begin` is called if there is something to copy.
pub(super) fn fill(
    lower: &[PathBuf],
    target: &Path,
    volume: &Path,
    empty: &Path,
    begin: &dyn Fn() -> io::Result<()>,
) -> io::Result<()> {
    if lower.is_empty() || std::fs::read_dir(volume)?.next().is_some() {
        return Ok(());
    }
    copy_from(merged(lower, volume, empty)?, target, volume, begin)
}

/// Runs a `fill` of a volume that is in use. If it stays empty, it keeps the user to which a container has given it: that
/// one may yet save its data there, as while its successor is prepared.
pub(super) fn keeping_owner(
    volume: &Path,
    fill: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let before = std::fs::metadata(volume)?;
    fill()?;
    if before.uid() != 0 && std::fs::read_dir(volume)?.next().is_none() {
        std::os::unix::fs::chown(volume, Some(before.uid()), Some(before.gid()))?;
        std::fs::set_permissions(volume, before.permissions())?;
    }
    Ok(())
}

fn copy_from(
    root: OwnedFd,
    target: &Path,
    volume: &Path,
    begin: &dyn Fn() -> io::Result<()>,
) -> io::Result<()> {
    let Some(source) = source(&root, target)? else {
        return Ok(());
    };
    begin()?;
    let volume = rustix::fs::open(volume, LIST | OFlags::NOFOLLOW, Mode::empty())?;
    directory(source.as_fd(), volume.as_fd())
}

/// Opens the directory at `target` in an image's tree, if there is one.
pub(super) fn source(root: &OwnedFd, target: &Path) -> io::Result<Option<OwnedFd>> {
    match rooted::open(root, target, LIST, rooted::Links::InRoot) {
        Err(Errno::NOENT | Errno::NOTDIR) => Ok(None),
        opened => Ok(Some(opened?)),
    }
}

/// The image's layers as one read-only, detached tree that disappears when the descriptor is closed.
pub(super) fn merged(lower: &[PathBuf], mount_point: &Path, empty: &Path) -> io::Result<OwnedFd> {
    if let [only] = lower {
        return Ok(open(only)?);
    }
    overlay(lower, mount_point, empty)
}

/// Like [`merged`], but always an overlay mount, even for one layer.
pub(crate) fn overlay(lower: &[PathBuf], mount_point: &Path, empty: &Path) -> io::Result<OwnedFd> {
    match sandbox::takes_single_layers() {
        true => Ok(by_context(lower, empty)?),
        false => by_mount(lower, mount_point, empty),
    }
}

fn open(path: &Path) -> rustix::io::Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::empty())
}

/// Opens all layers and returns paths to them that are short enough for the kernel's interfaces. The kernel rejects a
/// single layer, so an empty one is added at the bottom.
fn layers(lower: &[PathBuf], empty: &Path) -> rustix::io::Result<(Vec<OwnedFd>, Vec<String>)> {
    let layers = lower.iter().map(PathBuf::as_path).chain([empty]);
    let layers: Vec<OwnedFd> = layers.map(open).collect::<Result<_, _>>()?;
    let name = |fd: &OwnedFd| format!("/proc/self/fd/{}", fd.as_raw_fd());
    let names = layers.iter().map(name).collect();
    Ok((layers, names))
}

/// The new mount API: one parameter for each layer.
fn by_context(lower: &[PathBuf], empty: &Path) -> rustix::io::Result<OwnedFd> {
    let (_layers, names) = layers(lower, empty)?;
    let context = rustix::mount::fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    for name in names {
        rustix::mount::fsconfig_set_string(context.as_fd(), "lowerdir+", name)?;
    }
    rustix::mount::fsconfig_create(context.as_fd())?;
    let attributes = MountAttrFlags::MOUNT_ATTR_RDONLY
        | MountAttrFlags::MOUNT_ATTR_NOSUID
        | MountAttrFlags::MOUNT_ATTR_NODEV;
    let flags = FsMountFlags::FSMOUNT_CLOEXEC;
    rustix::mount::fsmount(context.as_fd(), flags, attributes)
}

/// Uses mount(2), which takes all layers in one page of options. It briefly needs a mount point: the volume, which is
/// empty and not being populated by anything else.
fn by_mount(lower: &[PathBuf], mount_point: &Path, empty: &Path) -> io::Result<OwnedFd> {
    let (_layers, names) = layers(lower, empty)?;
    let options = CString::new(format!("lowerdir={}", names.join(":")))?;
    let flags = MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV;
    rustix::mount::mount("overlay", mount_point, "overlay", flags, options.as_c_str())?;
    let clone = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    let tree = rustix::mount::open_tree(rustix::fs::CWD, mount_point, clone);
    rustix::mount::unmount(mount_point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)?;
    Ok(tree?)
}

/// Copies a directory's content and metadata into the empty directory `to`.
pub(crate) fn directory(from: BorrowedFd<'_>, to: BorrowedFd<'_>) -> io::Result<()> {
    TreeCopy::into(to).directory(from, to)
}

/// Copies one entry of `from` into the directory `to`.
pub(crate) fn copy(from: BorrowedFd<'_>, to: BorrowedFd<'_>, name: &CStr) -> io::Result<()> {
    TreeCopy::into(to).entry(from, to, name)
}

/// A copy in progress.
struct TreeCopy<'a> {
    root: BorrowedFd<'a>,
    /// The directories from `root` to the one that is being filled.
    path: Vec<CString>,
    /// The path of the first copy of each file that has several names, by its device and inode.
    linked: HashMap<(u64, u64), Vec<CString>>,
}

impl TreeCopy<'_> {
    fn into(root: BorrowedFd<'_>) -> TreeCopy<'_> {
        TreeCopy {
            root,
            path: Vec::new(),
            linked: HashMap::new(),
        }
    }

    fn directory(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>) -> io::Result<()> {
        if self.path.len() > MAX_DEPTH {
            return Err(Errno::LOOP.into());
        }
        for entry in Dir::read_from(from)? {
            let entry = entry?;
            let name = entry.file_name();
            if name != c"." && name != c".." {
                self.entry(from, to, name)?;
            }
        }
        finish(from, to, &rustix::fs::fstat(from)?)
    }

    /// Links `name` to an earlier copy of the same file, and returns whether there is one.
    fn link(&mut self, stat: &Stat, to: BorrowedFd<'_>, name: &CStr) -> io::Result<bool> {
        let first = match self.linked.entry((stat.st_dev, stat.st_ino)) {
            Entry::Occupied(first) => first.into_mut(),
            Entry::Vacant(free) => {
                free.insert([&self.path[..], &[name.to_owned()]].concat());
                return Ok(false);
            }
        };
        let Some((first, directories)) = first.split_last() else {
            return Ok(false);
        };
        // A running container may be changing the volume, so no symlink is followed.
        let mut parent = self.root.try_clone_to_owned()?;
        for directory in directories {
            let flags = LIST | OFlags::NOFOLLOW;
            parent = rustix::fs::openat(&parent, directory, flags, Mode::empty())?;
        }
        match rustix::fs::linkat(parent, first, to, name, AtFlags::empty()) {
            // The volume's file system supports no hard links, or the file has reached their limit.
            Err(Errno::PERM | Errno::NOTSUP | Errno::MLINK) => Ok(false),
            linked => Ok(linked.map(|()| true)?),
        }
    }

    fn entry(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>, name: &CStr) -> io::Result<()> {
        let stat = rustix::fs::statat(from, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let kind = FileType::from_raw_mode(stat.st_mode);
        if kind == FileType::RegularFile && stat.st_nlink > 1 && self.link(&stat, to, name)? {
            return Ok(());
        }
        let private = Mode::from_raw_mode(0o700);
        let common = OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let read = OFlags::RDONLY | common;
        match kind {
            FileType::Directory => {
                rustix::fs::mkdirat(to, name, private)?;
                let from = rustix::fs::openat(from, name, read, Mode::empty())?;
                let to = rustix::fs::openat(to, name, read, Mode::empty())?;
                self.path.push(name.to_owned());
                self.directory(from.as_fd(), to.as_fd())?;
                self.path.pop();
                Ok(())
            }
            FileType::RegularFile => {
                let from = rustix::fs::openat(from, name, read, Mode::empty())?;
                let write = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | common;
                let to = rustix::fs::openat(to, name, write, private)?;
                let (mut from, mut to) = (std::fs::File::from(from), std::fs::File::from(to));
                io::copy(&mut from, &mut to)?;
                finish(from.as_fd(), to.as_fd(), &stat)
            }
            FileType::Symlink => {
                let link = rustix::fs::readlinkat(from, name, Vec::new())?;
                rustix::fs::symlinkat(link, to, name)?;
                set_owner_and_times(to, name, &stat)
            }
            FileType::Fifo | FileType::CharacterDevice | FileType::BlockDevice => {
                let mode = Mode::from_raw_mode(stat.st_mode);
                rustix::fs::mknodat(to, name, kind, mode, stat.st_rdev)?;
                set_owner_and_times(to, name, &stat)?;
                // The umask has cleared some bits.
                rustix::fs::chmodat(to, name, mode, AtFlags::empty())?;
                Ok(())
            }
            // Skip sockets: nothing listens on a socket in an image.
            _ => Ok(()),
        }
    }
}

fn times(stat: &Stat) -> Timestamps {
    let time = |seconds, nanos| Timespec {
        tv_sec: seconds,
        tv_nsec: nanos,
    };
    Timestamps {
        last_access: time(stat.st_atime, stat.st_atime_nsec as _),
        last_modification: time(stat.st_mtime, stat.st_mtime_nsec as _),
    }
}

fn owner(stat: &Stat) -> (Option<Uid>, Option<Gid>) {
    (
        Some(Uid::from_raw(stat.st_uid)),
        Some(Gid::from_raw(stat.st_gid)),
    )
}

/// Copies the metadata. The owner comes first, because changing it clears set-id bits and capabilities.
fn finish(from: BorrowedFd<'_>, to: BorrowedFd<'_>, stat: &Stat) -> io::Result<()> {
    let (uid, gid) = owner(stat);
    rustix::fs::fchown(to, uid, gid)?;
    attributes(from, to)?;
    rustix::fs::fchmod(to, Mode::from_raw_mode(stat.st_mode))?;
    rustix::fs::futimens(to, &times(stat))?;
    Ok(())
}

fn set_owner_and_times(to: BorrowedFd<'_>, name: &CStr, stat: &Stat) -> io::Result<()> {
    let (uid, gid) = owner(stat);
    let flags = AtFlags::SYMLINK_NOFOLLOW;
    rustix::fs::chownat(to, name, uid, gid, flags)?;
    rustix::fs::utimensat(to, name, &times(stat), flags)?;
    Ok(())
}

/// Copies extended attributes, unless either file system does not support them.
fn attributes(from: BorrowedFd<'_>, to: BorrowedFd<'_>) -> io::Result<()> {
    let mut names = vec![0_u8; 64 << 10];
    let length = match rustix::fs::flistxattr(from, &mut names) {
        Err(Errno::NOTSUP) => return Ok(()),
        other => other?,
    };
    names.truncate(length);
    let kept = |name: &&[u8]| {
        KEPT_ATTRIBUTES
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };
    for name in names.split(|byte| *byte == 0).filter(kept) {
        let name = CString::new(name)?;
        // The kernel's limit of a value.
        let mut value = vec![0_u8; 64 << 10];
        let length = rustix::fs::fgetxattr(from, &name, &mut value)?;
        match rustix::fs::fsetxattr(to, &name, &value[..length], XattrFlags::empty()) {
            Err(Errno::NOTSUP) => {}
            other => other?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    #[test]
    fn an_empty_volume_gets_the_images_directory() {
        let root = rustix::process::geteuid().is_root();
        assert!(root, "this test mounts and changes owners: run it as root");
        let scratch = tempfile::tempdir().unwrap();
        let path = |name: &str| scratch.path().join(name);
        for name in ["top/data/sub", "low/data", "empty", "volume"] {
            std::fs::create_dir_all(path(name)).unwrap();
        }
        std::fs::write(path("low/data/a"), "lower").unwrap();
        std::fs::write(path("low/data/b"), "b").unwrap();
        std::fs::write(path("top/data/a"), "upper").unwrap();
        symlink("/data/a", path("top/data/sub/link")).unwrap();
        std::fs::hard_link(path("top/data/a"), path("top/data/sub/same")).unwrap();
        // `cap_net_raw=ep`
        let capability = [
            1, 0, 0, 2, 0, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
        ];
        let (name, flags) = ("security.capability", XattrFlags::empty());
        rustix::fs::setxattr(path("top/data/a"), name, &capability, flags).unwrap();
        // In the image, /here is a symlink to /data.
        symlink("/data", path("top/here")).unwrap();
        std::os::unix::fs::chown(path("top/data"), Some(7), Some(8)).unwrap();
        let mode = std::fs::Permissions::from_mode(0o750);
        std::fs::set_permissions(path("top/data"), mode).unwrap();
        let lower = [path("top"), path("low")];
        let begin = || std::fs::write(path("begun"), "");
        let run = |target: &str| {
            let (volume, empty) = (path("volume"), path("empty"));
            fill(&lower, Path::new(target), &volume, &empty, &begin)
        };
        run("/nothing/there").unwrap();
        assert_eq!(std::fs::read_dir(path("volume")).unwrap().count(), 0);
        assert!(!path("begun").try_exists().unwrap());
        run("/here").unwrap();
        assert_eq!(std::fs::read(path("volume/a")).unwrap(), b"upper");
        assert_eq!(std::fs::read(path("volume/b")).unwrap(), b"b");
        let inode = |name| std::fs::metadata(path(name)).unwrap().ino();
        assert_eq!(inode("volume/a"), inode("volume/sub/same"));
        let mut copied = [0; 20];
        rustix::fs::getxattr(path("volume/a"), name, &mut copied).unwrap();
        assert_eq!(copied, capability);
        let link = std::fs::read_link(path("volume/sub/link")).unwrap();
        assert_eq!(link, Path::new("/data/a"));
        let stat = std::fs::metadata(path("volume")).unwrap();
        assert_eq!((stat.uid(), stat.gid(), stat.mode() & 0o777), (7, 8, 0o750));
        // The fallback for kernels without the new mount API.
        std::fs::create_dir(path("old")).unwrap();
        let root = by_mount(&lower, &path("old"), &path("empty")).unwrap();
        assert_eq!(std::fs::read_dir(path("old")).unwrap().count(), 0);
        copy_from(root, Path::new("/data"), &path("old"), &|| Ok(())).unwrap();
        assert_eq!(std::fs::read(path("old/a")).unwrap(), b"upper");
        assert_eq!(std::fs::read(path("old/b")).unwrap(), b"b");
        // A volume that is not empty is left unchanged.
        std::fs::remove_file(path("volume/b")).unwrap();
        run("/data").unwrap();
        assert!(!path("volume/b").try_exists().unwrap());
    }
}
