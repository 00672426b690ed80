//! Handles FUSE's requests. The kernel does without the requests that are left out here: it opens, closes and locks files by
//! itself, creates them with `mknod`, and copies them by reading and writing. It also reports no holes. That is correct,
//! because a hole on disk may have a mapped page that the server has not got yet.

use super::{FileSystem, LARGE, Reply, attributes, drop_set_ids, entry, keeps_set_ids, write};
use crate::wire::{CHUNK, Change, Name, NewFile, ROOT, Time};
use fuser::{
    BsdFileFlags, FileAttr, FileHandle, INodeNo, InitFlags, KernelConfig, LockOwner, OpenFlags,
    Owner, RenameFlags, ReplyAttr, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen,
    ReplyStatfs, ReplyWrite, ReplyXattr, Request, TimeOrNow, WriteFlags,
};
use nix::libc;
use rustix::fs::FileType;
use rustix::io::Errno;
use serde_bytes::Bytes;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{SystemTime, UNIX_EPOCH};

fn bytes(text: &OsStr) -> &Bytes {
    Bytes::new(text.as_bytes())
}

fn new_file(parent: INodeNo, name: &OsStr, mode: u32, owner: Owner) -> NewFile<'_> {
    NewFile {
        at: Name(parent.0, bytes(name)),
        mode,
        owner: (owner.uid, owner.gid),
        device: 0,
        target: Bytes::new(b""),
    }
}

fn time(given: TimeOrNow) -> Time {
    const SECOND: i128 = 1_000_000_000;
    let given = match given {
        TimeOrNow::SpecificTime(given) => given,
        TimeOrNow::Now => SystemTime::now(),
    };
    let nanos = match given.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_nanos() as i128,
        Err(before) => -(before.duration().as_nanos() as i128),
    };
    (
        nanos.div_euclid(SECOND) as i64,
        nanos.rem_euclid(SECOND) as u32,
    )
}

fn kind(of: FileType) -> fuser::FileType {
    match of {
        FileType::Directory => fuser::FileType::Directory,
        FileType::Symlink => fuser::FileType::Symlink,
        FileType::Fifo => fuser::FileType::NamedPipe,
        FileType::Socket => fuser::FileType::Socket,
        FileType::CharacterDevice => fuser::FileType::CharDevice,
        FileType::BlockDevice => fuser::FileType::BlockDevice,
        // `Unknown` does not occur: overlayfs needs the data root's file system to report the types of entries.
        FileType::RegularFile | FileType::Unknown => fuser::FileType::RegularFile,
    }
}

#[rustfmt::skip]
impl fuser::Filesystem for FileSystem {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let needed = InitFlags::FUSE_POSIX_ACL | InitFlags::FUSE_DONT_MASK | InitFlags::FUSE_HANDLE_KILLPRIV_V2
            | InitFlags::FUSE_NO_OPEN_SUPPORT | InitFlags::FUSE_NO_OPENDIR_SUPPORT
            | InitFlags::FUSE_PARALLEL_DIROPS | InitFlags::FUSE_CACHE_SYMLINKS;
        config.add_capabilities(needed).map_err(|lacks| io::Error::other(format!("the kernel lacks {lacks:?}")))?;
        config.set_max_write(CHUNK as u32).map(drop).map_err(|_| Errno::INVAL.into())
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.error(fuser::Errno::ENOSYS);
    }

    fn opendir(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.error(fuser::Errno::ENOSYS);
    }

    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.edit(request, reply, |editor| {
            let tree = &mut editor.files.tree;
            match tree.find(Name(parent.0, bytes(name))) {
                // The inode number 0 makes the kernel cache that the name does not exist.
                Err(Errno::NOENT) => Ok(FileAttr { ino: INodeNo(0), ..attributes(tree, ROOT)? }),
                id => entry(tree, id?),
            }
        });
    }

    fn forget(&self, _: &Request, file: INodeNo, lookups: u64) {
        let deleted = self.volume.edit().files.tree.forget(file.0, lookups);
        if let Some(large) = deleted.filter(|it| it.size().is_ok_and(|size| size >= LARGE)) {
            self.reads.run(move || drop(large));
        }
    }

    fn getattr(&self, request: &Request, file: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        self.edit(request, reply, |editor| attributes(&mut editor.files.tree, file.0));
    }

    fn setattr(
        &self, request: &Request, file: INodeNo, mode: Option<u32>, user: Option<u32>, group: Option<u32>, size: Option<u64>,
        accessed: Option<TimeOrNow>, modified: Option<TimeOrNow>, _: Option<SystemTime>, _: Option<FileHandle>, _: Option<SystemTime>,
        _: Option<SystemTime>, _: Option<SystemTime>, _: Option<BsdFileFlags>, drops_set_ids: bool, reply: ReplyAttr,
    ) {
        let (accessed, modified) = (accessed.map(time), modified.map(time));
        let changes = [
            user.or(group).map(|_| Change::Owner(user, group)),
            mode.map(Change::Mode),
            size.map(Change::Resize),
            accessed.or(modified).map(|_| Change::Times { accessed, modified }),
        ];
        // The kernel sends a request without changes before a write that must drop the set IDs, and for `chown(-1, -1)`. It
        // also does so when a write has only removed the file's capabilities.
        let follows_removal = self.capability_remover.compare_exchange(request.pid(), 0, Relaxed, Relaxed).is_ok();
        let implies_drop = changes.iter().all(Option::is_none) && !(follows_removal && keeps_set_ids(request));
        self.edit(request, reply, |editor| {
            if drops_set_ids || (implies_drop && editor.files.tree.open(file.0)?.kind.is_file()) {
                drop_set_ids(editor, file.0)?;
            }
            changes.into_iter().flatten().try_for_each(|change| editor.change(file.0, change))?;
            attributes(&mut editor.files.tree, file.0)
        });
    }

    fn readlink(&self, _: &Request, file: INodeNo, reply: ReplyData) {
        reply.send(self.volume.open(file.0).and_then(|it| it.target()));
    }

    fn mknod(&self, request: &Request, parent: INodeNo, name: &OsStr, mode: u32, umask: u32, device: u32, owner: Owner, reply: ReplyEntry) {
        self.make(request, reply, NewFile { device: device.into(), ..new_file(parent, name, mode, owner) }, umask);
    }

    fn mkdir(&self, request: &Request, parent: INodeNo, name: &OsStr, mode: u32, umask: u32, owner: Owner, reply: ReplyEntry) {
        self.make(request, reply, new_file(parent, name, mode | libc::S_IFDIR, owner), umask);
    }

    fn symlink(&self, request: &Request, parent: INodeNo, name: &OsStr, target: &Path, owner: Owner, reply: ReplyEntry) {
        self.make(request, reply, NewFile { target: bytes(target.as_ref()), ..new_file(parent, name, libc::S_IFLNK, owner) }, 0);
    }

    fn link(&self, request: &Request, file: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.edit(request, reply, |editor| {
            editor.change(file.0, Change::Link(Name(parent.0, bytes(name))))?;
            entry(&mut editor.files.tree, file.0)
        });
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.edit(request, reply, |editor| {
            let at = Name(parent.0, bytes(name));
            let id = editor.files.tree.find(at)?;
            editor.change(id, Change::Remove(at))
        });
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.unlink(request, parent, name, reply);
    }

    fn rename(
        &self, request: &Request, parent: INodeNo, name: &OsStr, new_parent: INodeNo, new_name: &OsStr,
        flags: RenameFlags, _: Option<Owner>, reply: ReplyEmpty,
    ) {
        self.edit(request, reply, |editor| {
            let (from, to) = (Name(parent.0, bytes(name)), Name(new_parent.0, bytes(new_name)));
            let id = editor.files.tree.find(from)?;
            let other = match editor.files.tree.find(to) {
                _ if flags.contains(RenameFlags::RENAME_WHITEOUT) => return Err(Errno::INVAL),
                Ok(_) if flags.contains(RenameFlags::RENAME_NOREPLACE) => return Err(Errno::EXIST),
                Err(Errno::NOENT) => None,
                found => Some(found?),
            };
            editor.change(id, Change::Rename { from, to, other, exchanges: flags.contains(RenameFlags::RENAME_EXCHANGE) })
        });
    }

    fn read(&self, _: &Request, file: INodeNo, _: FileHandle, offset: u64, size: u32, _: OpenFlags, _: Option<LockOwner>, reply: ReplyData) {
        self.read_file(reply, file.0, offset, size as usize);
    }

    fn write(
        &self, request: &Request, file: INodeNo, _: FileHandle, offset: u64, data: &[u8],
        flags: WriteFlags, _: OpenFlags, _: Option<LockOwner>, reply: ReplyWrite,
    ) {
        let (who, at) = ((request.into(), flags), (file.0, offset));
        if !self.volume.is_congested() {
            return write(&self.volume, who, reply, at, data);
        }
        let (volume, data) = (Arc::clone(&self.volume), data.to_vec());
        self.throttled.run(move || {
            volume.throttle();
            write(&volume, who, reply, at, &data);
        });
    }

    fn fallocate(&self, request: &Request, file: INodeNo, _: FileHandle, offset: u64, length: u64, mode: i32, reply: ReplyEmpty) {
        self.edit(request, reply, |editor| {
            let size = attributes(&mut editor.files.tree, file.0)?.size;
            // Zeroing is refused, because a failure could leave a part of the range zeroed, which no standby would learn.
            // Programs then punch a hole instead.
            if mode & libc::FALLOC_FL_ZERO_RANGE != 0 {
                return Err(Errno::OPNOTSUPP);
            }
            // A failed allocation on a full disk may have grown the file, so its size is restored.
            editor.change(file.0, Change::Allocate { offset, length, mode: mode.cast_unsigned() })
                .or_else(|error| editor.change(file.0, Change::Resize(size)).and(Err(error)))
        });
    }

    fn fsync(&self, request: &Request, file: INodeNo, _: FileHandle, only_data: bool, reply: ReplyEmpty) {
        self.sync(request, reply, file.0, only_data);
    }

    fn fsyncdir(&self, request: &Request, file: INodeNo, _: FileHandle, only_data: bool, reply: ReplyEmpty) {
        self.sync(request, reply, file.0, only_data);
    }

    fn readdir(&self, _: &Request, file: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let volume = Arc::clone(&self.volume);
        self.reads.run(move || {
            let listed = volume.open(file.0).and_then(|directory| directory.list(offset, |entry| {
                let id = INodeNo(volume.edit().files.tree.id_of_inode(entry.ino()));
                Ok(!reply.add(id, entry.next_entry_cookie(), kind(entry.file_type()), OsStr::from_bytes(entry.file_name().to_bytes())))
            }));
            reply.send(listed);
        });
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        // The watchdog probes the server with `statfs`. Both locks are taken, so that the watchdog notices if either is stuck.
        drop(isolation::lock(&self.volume.streams));
        reply.send(self.volume.open(ROOT).and_then(|it| rustix::fs::fstatvfs(&it.file)));
    }

    fn getxattr(&self, _: &Request, file: INodeNo, name: &OsStr, room: u32, reply: ReplyXattr) {
        reply.send(self.volume.open(file.0).and_then(|it| Ok((it.attribute(name.as_bytes())?, room))));
    }

    fn listxattr(&self, _: &Request, file: INodeNo, room: u32, reply: ReplyXattr) {
        let names = self.volume.open(file.0).and_then(|it| it.attribute_names());
        reply.send(names.map(|all| (all.into_iter().flat_map(|name| name.into_iter().chain([0])).collect(), room)));
    }

    fn setxattr(&self, request: &Request, file: INodeNo, name: &OsStr, value: &[u8], flags: i32, _: u32, reply: ReplyEmpty) {
        self.edit(request, reply, |editor| match editor.files.tree.open(file.0)?.attribute(name.as_bytes()) {
            Ok(_) if flags & libc::XATTR_CREATE != 0 => Err(Errno::EXIST),
            Err(error) if flags & libc::XATTR_REPLACE != 0 => Err(error),
            _ => editor.change(file.0, Change::Attribute { name: bytes(name), value: Some(Bytes::new(value)) }),
        });
    }

    fn removexattr(&self, request: &Request, file: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        if name == "security.capability" {
            self.capability_remover.store(request.pid(), Relaxed);
        }
        self.edit(request, reply, |editor| editor.change(file.0, Change::Attribute { name: bytes(name), value: None }));
    }
}
