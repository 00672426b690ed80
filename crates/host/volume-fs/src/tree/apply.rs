//! Applies changes, on the primary and on its standbys. The primary's kernel has checked the permissions.

use super::{Handle, Tree, is_kept};
use crate::wire::{Change, Id, NewFile, Time};
use nix::unistd::{setfsgid, setfsuid};
use rustix::fs::{
    self, AtFlags, CWD, FallocateFlags, FileType, Gid, Mode, OFlags, RenameFlags, Timespec,
    Timestamps, Uid, XattrFlags,
};
use rustix::io::{Errno, Result};
use rustix::thread::{CapabilitiesSecureBits, CapabilitySet, CapabilitySets};
use std::sync::Arc;

/// Lets this thread, and those that it starts, create files with any owner and mode. It gives up all other capabilities.
pub(crate) fn prepare_thread() -> std::io::Result<()> {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_FS)?;
    rustix::process::umask(Mode::empty());
    rustix::thread::set_capabilities_secure_bits(CapabilitiesSecureBits::NO_SETUID_FIXUP)?;
    rustix::thread::set_no_new_privs(true)?;
    let kept = CapabilitySet::CHOWN
        | CapabilitySet::DAC_OVERRIDE
        | CapabilitySet::FOWNER
        | CapabilitySet::FSETID
        | CapabilitySet::SETUID
        | CapabilitySet::SETGID
        | CapabilitySet::MKNOD
        | CapabilitySet::SETFCAP;
    let sets = CapabilitySets {
        effective: kept,
        permitted: kept,
        inheritable: CapabilitySet::empty(),
    };
    Ok(rustix::thread::set_capabilities(None, sets)?)
}

fn timespec(time: Option<Time>) -> Timespec {
    let (tv_sec, tv_nsec) = time.map_or((0, fs::UTIME_OMIT), |it| (it.0, it.1.into()));
    Timespec { tv_sec, tv_nsec }
}

impl Tree {
    /// Creates a file, and returns its ID. On a standby, the ID is `given` by the primary.
    pub(crate) fn create(&mut self, new: NewFile<'_>, given: Option<Id>) -> Result<Id> {
        let (parent, name) = (self.parent(new.at)?, &**new.at.1);
        let (kind, mode) = (
            FileType::from_raw_mode(new.mode),
            Mode::from_raw_mode(new.mode),
        );
        // The file is created with its final owner. With a later `chown`, a crash could leave a file that its application
        // cannot open.
        let before = (setfsuid(new.owner.0.into()), setfsgid(new.owner.1.into()));
        let flags =
            OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::NOATIME | OFlags::CLOEXEC;
        let made = match kind {
            FileType::RegularFile => fs::openat(&parent.file, name, flags, mode).map(Some),
            FileType::Directory => fs::mkdirat(&parent.file, name, mode).map(|()| None),
            FileType::Symlink => fs::symlinkat(&**new.target, &parent.file, name).map(|()| None),
            _ => fs::mknodat(&parent.file, name, kind, mode, new.device).map(|()| None),
        };
        setfsuid(before.0);
        setfsgid(before.1);
        let opened = made?;
        let id = given.map_or_else(|| self.find(new.at), Ok)?;
        // A deleted file may have had this ID.
        self.nodes.remove(&id);
        self.close(id);
        self.add_name(id, new.at);
        if let Some(file) = opened {
            self.keep_open(
                id,
                Arc::new(Handle {
                    file: file.into(),
                    kind,
                }),
            );
        }
        Ok(id)
    }

    /// Applies one change. If it fails, nothing has changed, except that a write or an allocation may be partly done.
    pub(crate) fn apply(&mut self, id: Id, change: Change<'_>) -> Result<()> {
        match change {
            Change::Create(new) => drop(self.create(new, Some(id))?),
            Change::Link(at) => {
                let file = self.open(id)?;
                fs::linkat(
                    CWD,
                    file.path(),
                    &self.parent(at)?.file,
                    &**at.1,
                    AtFlags::SYMLINK_FOLLOW,
                )?;
                self.add_name(id, at);
            }
            Change::Remove(at) => {
                let file = self.open(id)?;
                let flags = if file.kind.is_dir() {
                    AtFlags::REMOVEDIR
                } else {
                    AtFlags::empty()
                };
                fs::unlinkat(&self.parent(at)?.file, &**at.1, flags)?;
                self.remove_name(id, at, file);
            }
            Change::Rename { other, .. } if other == Some(id) => {}
            Change::Rename {
                from,
                to,
                other,
                exchanges,
            } => {
                let (file, other_file) =
                    (self.open(id)?, other.map(|it| self.open(it)).transpose()?);
                let flags = if exchanges {
                    RenameFlags::EXCHANGE
                } else {
                    RenameFlags::empty()
                };
                fs::renameat_with(
                    &self.parent(from)?.file,
                    &**from.1,
                    &self.parent(to)?.file,
                    &**to.1,
                    flags,
                )?;
                self.add_name(id, to);
                self.remove_name(id, from, file);
                if let Some((other, file)) = other.zip(other_file) {
                    if exchanges {
                        self.add_name(other, from);
                    }
                    self.remove_name(other, to, file);
                }
            }
            Change::Write { offset, data } => {
                let (handle, mut done) = (self.open(id)?, 0);
                while done < data.len() {
                    done += rustix::io::pwrite(
                        &handle.file,
                        &data[done..],
                        offset.saturating_add(done as u64),
                    )?;
                }
            }
            Change::Resize(size) => fs::ftruncate(&self.open(id)?.file, size)?,
            Change::Allocate {
                offset,
                length,
                mode,
            } => {
                fs::fallocate(
                    &self.open(id)?.file,
                    FallocateFlags::from_bits_retain(mode),
                    offset,
                    length,
                )?;
            }
            Change::Owner(user, group) => {
                let (user, group) = (
                    user.map(Uid::from_raw_unchecked),
                    group.map(Gid::from_raw_unchecked),
                );
                fs::chownat(&self.open(id)?.file, "", user, group, AtFlags::EMPTY_PATH)?;
            }
            Change::Mode(mode) => match (self.open(id)?, Mode::from_raw_mode(mode)) {
                (handle, mode) if handle.is_open() => fs::fchmod(&handle.file, mode)?,
                (handle, mode) => fs::chmod(handle.path(), mode)?,
            },
            Change::Times { accessed, modified } => {
                let times = Timestamps {
                    last_access: timespec(accessed),
                    last_modification: timespec(modified),
                };
                fs::utimensat(&self.open(id)?.file, "", &times, AtFlags::EMPTY_PATH)?;
            }
            Change::Attribute { name, .. } if !is_kept(name) => return Err(Errno::OPNOTSUPP),
            Change::Attribute { name, value } => match (self.open(id)?, value) {
                (handle, Some(value)) => {
                    fs::setxattr(handle.path(), &**name, value, XattrFlags::empty())?
                }
                (handle, None) => fs::removexattr(handle.path(), &**name)?,
            },
        }
        Ok(())
    }
}
