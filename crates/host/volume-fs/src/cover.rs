//! A read-only bind mount of a served directory on itself, the *cover*. A direct write to that directory would reach neither
//! the kernel's caches of the FUSE mount nor a standby, so it must fail. Readers see the same files and inodes as before, also
//! if the server has ended.
//!
//! The server's directory records the cover's mount ID, so that an administrator's mount is never mistaken for a cover.

use crate::Server;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use rustix::io::Errno;
use rustix::mount::{self, MountPropagationFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags};
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

const RECORD: &str = "cover";

fn mount_id(directory: impl AsFd, path: &Path) -> io::Result<String> {
    let found = statx(directory, path, AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?;
    Ok(found.stx_mnt_id.to_string())
}

impl Server {
    /// Whether `content` has this server's cover.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn covers(&self, content: &Path) -> io::Result<bool> {
        match disk::read_if_exists(&self.0.join(RECORD))? {
            Some(id) => Ok(id == mount_id(CWD, content)?),
            None => Ok(false),
        }
    }

    /// Makes `content` read-only. The server must be running already: only processes that have opened the directory before can
    /// still write to it.
    ///
    /// # Errors
    /// When it cannot be mounted.
    pub fn cover(&self, content: &Path) -> io::Result<()> {
        if self.covers(content)? {
            return Ok(());
        }
        let clone = OpenTreeFlags::OPEN_TREE_CLONE
            | OpenTreeFlags::OPEN_TREE_CLOEXEC
            | OpenTreeFlags::AT_RECURSIVE;
        let cover = mount::open_tree(CWD, content, clone)?;
        // The mount is made read-only before it is attached, because a later remount would not reach the copies that propagate
        // to containers.
        sandbox::make_read_only(cover.as_fd())?;
        std::fs::write(self.0.join(RECORD), mount_id(&cover, Path::new(""))?)?;
        let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_SYMLINKS;
        Ok(mount::move_mount(&cover, "", CWD, content, flags)?)
    }

    /// Removes the cover, if there is one. Call it before the server is stopped, and before `content` is renamed.
    ///
    /// # Errors
    /// When it cannot be unmounted.
    pub fn uncover(&self, content: &Path) -> io::Result<()> {
        if !self.covers(content)? {
            return Ok(());
        }
        match mount::unmount(content, UnmountFlags::empty()) {
            Err(Errno::BUSY) => {
                // The cover is made private first. Otherwise, unmounting the mounts below it would also unmount their
                // originals.
                let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
                mount::mount_change(content, private)?;
                mount::unmount(content, UnmountFlags::DETACH)?;
            }
            unmounted => unmounted?,
        }
        std::fs::remove_file(self.0.join(RECORD))
    }
}
