//! Mounts whose files accept `chown` and `chmod`, but no write. Entrypoints change the owner of all in a directory of data,
//! and stop at the error of a read-only mount. A writable one would accept changes that end with the container.
//!
//! No flag of a mount or a file means that. An overlay with `metacopy` does: it copies only the attributes of a file to its
//! upper layer, and marks that copy. Opening the file for writing copies the content, and then removes the mark. Here the mark
//! is removed beforehand, so each such attempt fails, with ENODATA, and reads stay with the lower layer. The overlay remembers
//! the mark while the file is in use, which its mount ensures. Since the kernel promises none of this, each file is tested.

use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use rooted::Links;
use rustix::fs::{AtFlags, Gid, Mode, OFlags, Uid};
use rustix::mount::{FsPickFlags, MountAttrFlags};

use super::files::memory_for;
use super::root::{attach, clone_mount, new_mount, stat};
use crate::spec::{EntryKind, InjectedTree};

/// The directory of the tmpfs that has the trees.
const LOWER: &str = "lower";
/// The extended attribute of a copy without content.
const MARK: &str = "trusted.overlay.metacopy";

/// An overlay over the trees.
pub(super) struct Overlay {
    merged: OwnedFd,
    upper: OwnedFd,
}

fn directory(parent: &OwnedFd, name: &str) -> rustix::io::Result<OwnedFd> {
    rustix::fs::mkdirat(parent, name, Mode::from_raw_mode(0o700))?;
    rooted::open(parent, name, OFlags::PATH, Links::Refused)
}

/// Creates the directory for the trees in their tmpfs.
pub(super) fn lower(memory: &OwnedFd) -> rustix::io::Result<OwnedFd> {
    directory(memory, LOWER)
}

impl Overlay {
    /// `memory` is attached, and its [`lower`] has files of these `lengths`.
    pub(super) fn mount(
        memory: &OwnedFd,
        lengths: impl Iterator<Item = usize>,
    ) -> io::Result<Overlay> {
        let changes = memory_for(lengths)?;
        attach(changes.as_fd(), directory(memory, "changes")?.as_fd())?;
        let lower = rooted::open(memory, LOWER, OFlags::PATH, Links::Refused)?;
        let (upper, work) = (directory(&changes, "upper")?, directory(&changes, "work")?);
        let path = |it: &OwnedFd| rooted::proc_path(it, b"").display().to_string();
        let paths = [&lower, &upper, &work].map(path);
        let options = [
            ("lowerdir", paths[0].as_str()),
            ("upperdir", paths[1].as_str()),
            ("workdir", paths[2].as_str()),
            ("index", "off"),
            ("metacopy", "on"),
        ];
        let attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
        let merged = new_mount("overlay", &options, attributes)?;
        attach(merged.as_fd(), directory(memory, "merged")?.as_fd())?;
        Ok(Overlay { merged, upper })
    }

    /// A detached mount for each entry of the tree that is `name` in `lower`. A mount point cannot be removed or renamed.
    pub(super) fn mounts(
        &self,
        lower: &OwnedFd,
        name: &str,
        tree: &InjectedTree,
    ) -> io::Result<Vec<OwnedFd>> {
        let mut all = Vec::new();
        for entry in &tree.entries {
            let path = PathBuf::from_iter(Path::new(name).iter().chain(&entry.path));
            let source = match entry.kind {
                EntryKind::File => self.file(&path, &entry.data)?,
                _ => rooted::open(
                    lower,
                    &path,
                    OFlags::PATH | OFlags::NOFOLLOW,
                    Links::Refused,
                )?,
            };
            all.push(clone_mount(source.as_fd(), false)?);
        }
        Ok(all)
    }

    fn file(&self, path: &Path, content: &[u8]) -> io::Result<OwnedFd> {
        let open = |root: &OwnedFd, flags| rooted::open(root, path, flags, Links::Refused);
        let file = open(&self.merged, OFlags::PATH)?;
        let status = stat(file.as_fd())?;
        let (uid, gid) = (Uid::from_raw(status.st_uid), Gid::from_raw(status.st_gid));
        rustix::fs::chownat(&file, "", Some(uid), Some(gid), AtFlags::EMPTY_PATH)?;
        rustix::fs::fremovexattr(open(&self.upper, OFlags::RDONLY)?, MARK)?;
        let is_writable = open(&self.merged, OFlags::WRONLY | OFlags::TRUNC).is_ok();
        let mut read = Vec::new();
        std::fs::File::from(open(&self.merged, OFlags::RDONLY)?).read_to_end(&mut read)?;
        match is_writable || read != content {
            true => Err(io::ErrorKind::Unsupported.into()),
            false => Ok(file),
        }
    }
}

/// Leaves the tmpfs no free inode, so that nothing can be created in its directories.
pub(super) fn forbid_new_files(memory: &OwnedFd) -> rustix::io::Result<()> {
    let status = rustix::fs::fstatfs(memory)?;
    let used = (status.f_files - status.f_ffree).to_string();
    let flags = FsPickFlags::FSPICK_EMPTY_PATH | FsPickFlags::FSPICK_CLOEXEC;
    let context = rustix::mount::fspick(memory.as_fd(), "", flags)?;
    rustix::mount::fsconfig_set_string(context.as_fd(), "nr_inodes", used.as_str())?;
    rustix::mount::fsconfig_reconfigure(context.as_fd())
}
