//! Turns the kernel's requests into changes, and sends each answer when the outbox allows it.
//!
//! One thread reads the requests. Several would take turns, each with cold caches. So work that may wait without the lock on
//! the files goes to a pool, where it keeps no other request waiting.

mod requests;

use crate::outbox::Kind;
use crate::pool::Pool;
use crate::tree::Tree;
use crate::volume::{Editor, Volume, has_bit};
use crate::wire::{Change, Id, NewFile};
use fuser::{
    FileAttr, Generation, INodeNo, ReplyAttr, ReplyEmpty, ReplyEntry, ReplyWrite, Request, Session,
    SessionACL, WriteFlags,
};
use nix::unistd::setfsuid;
use rustix::fs::Mode;
use rustix::io::{Errno, Result};
use rustix::thread::CapabilitySet;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::{Duration, Instant};

/// How long the kernel caches names and attributes. The cache cannot become stale, because every change passes the kernel.
const CACHED: Duration = Duration::from_secs(24 * 3600);
/// The size from which closing a deleted file takes long.
const LARGE: u64 = 1 << 20;

pub(crate) struct FileSystem {
    volume: Arc<Volume>,
    syncs: Pool,
    reads: Pool,
    /// The writes that wait for a standby which is far behind.
    throttled: Pool,
    /// The thread that has last removed a file's capabilities. That thread's next `setattr` request clears this.
    capability_remover: AtomicU32,
}

fn code(error: Errno) -> fuser::Errno {
    fuser::Errno::from_i32(error.raw_os_error())
}

/// An answer to the kernel.
trait Reply<T>: Send + 'static {
    fn send(self, result: Result<T>);
}

macro_rules! replies {
    ($($kind:ty, $result:ty: |$reply:ident, $value:pat_param| $send:expr;)+) => {$(
        impl Reply<$result> for $kind {
            fn send(self, result: Result<$result>) {
                match (self, result) {
                    ($reply, Ok($value)) => $send,
                    (reply, Err(error)) => reply.error(code(error)),
                }
            }
        }
    )+};
}

replies! {
    ReplyEmpty, (): |reply, ()| reply.ok();
    ReplyEntry, FileAttr: |reply, attributes| reply.entry(&CACHED, &attributes, Generation(0));
    ReplyAttr, FileAttr: |reply, attributes| reply.attr(&CACHED, &attributes);
    ReplyWrite, usize: |reply, bytes| reply.written(bytes as u32);
    fuser::ReplyData, Vec<u8>: |reply, data| reply.data(&data);
    fuser::ReplyDirectory, (): |reply, ()| reply.ok();
    fuser::ReplyXattr, (Vec<u8>, u32): |reply, (value, room)| match room as usize {
        0 => reply.size(value.len() as u32),
        room if room < value.len() => reply.error(code(Errno::RANGE)),
        _ => reply.data(&value),
    };
    fuser::ReplyStatfs, rustix::fs::StatVfs: |reply, disk| reply.statfs(
        disk.f_blocks, disk.f_bfree, disk.f_bavail, disk.f_files, disk.f_ffree, disk.f_bsize as u32, disk.f_namemax as u32, disk.f_frsize as u32,
    );
}

fn attributes(tree: &mut Tree, id: Id) -> Result<FileAttr> {
    let found = tree
        .open(id)?
        .file
        .metadata()
        .and_then(|it| FileAttr::try_from(&it));
    Ok(FileAttr {
        ino: INodeNo(id),
        ..found.map_err(|it| Errno::from_io_error(&it).unwrap_or(Errno::IO))?
    })
}

/// Returns a file's attributes, and counts the reference that the kernel gets with this answer.
fn entry(tree: &mut Tree, id: Id) -> Result<FileAttr> {
    attributes(tree, id).inspect(|_| tree.refer(id))
}

/// Clears a file's setuid and setgid bits, as the kernel does for a writer without privileges. The server has privileges, so
/// its own writes would leave the bits.
fn drop_set_ids(editor: &mut Editor<'_>, id: Id) -> Result<()> {
    let old = Mode::from_raw_mode(rustix::fs::fstat(&editor.files.tree.open(id)?.file)?.st_mode);
    let new = old
        - Mode::SUID
        - if old.contains(Mode::XGRP) {
            Mode::SGID
        } else {
            Mode::empty()
        };
    match new == old {
        true => Ok(()),
        false => editor.change(id, Change::Mode(new.bits())),
    }
}

/// Whether the process that sent a request may write to a file without clearing its setuid and setgid bits.
fn keeps_set_ids(request: &Request) -> bool {
    request.uid() == Some(0) && has_bit(request.pid(), &["CapEff:"], CapabilitySet::FSETID.bits())
}

/// Runs `work` with this user as the file system UID, so that only root can use the blocks that the disk reserves for root. The
/// server keeps its capabilities.
fn as_user<T>(user: u32, work: impl FnOnce() -> T) -> T {
    if user == 0 {
        return work();
    }
    let before = setfsuid(user.into());
    let result = work();
    setfsuid(before);
    result
}

/// Who has made a request.
#[derive(Clone, Copy)]
struct Caller {
    user: u32,
    thread: u32,
}

impl From<&Request> for Caller {
    fn from(request: &Request) -> Caller {
        Caller {
            user: request.uid().unwrap_or(0),
            thread: request.pid(),
        }
    }
}

/// Runs `work` under the lock on the files, and answers once the standbys allow it. Even a killed writer gets the true result,
/// because the kernel caches it.
fn edit<T: Send + 'static>(
    volume: &Volume,
    caller: Caller,
    reply: impl Reply<T>,
    work: impl FnOnce(&mut Editor<'_>) -> Result<T>,
) {
    let mut editor = volume.edit();
    let result = as_user(caller.user, || work(&mut editor));
    let awaited = editor.finish();
    volume.after(awaited, Kind::Change, caller.thread, move |_| {
        reply.send(result)
    });
}

fn write(
    volume: &Volume,
    (caller, flags): (Caller, WriteFlags),
    reply: ReplyWrite,
    (id, offset): (Id, u64),
    data: &[u8],
) {
    let write = |editor: &mut Editor<'_>| {
        if flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID) {
            drop_set_ids(editor, id)?;
        }
        editor.write(id, offset, data)
    };
    if !flags.contains(WriteFlags::FUSE_WRITE_CACHE) {
        return edit(volume, caller, reply, write);
    }
    // This write has mapped pages, and does not wait for the standbys: a process could not exit until the write is answered,
    // and `msync` is followed by a sync, which does wait.
    let mut editor = volume.edit();
    // The kernel does not say who has written the pages, so they are written as the file's owner.
    let stat = (editor.files.tree.open(id)).and_then(|it| rustix::fs::fstat(&it.file));
    let written = stat.and_then(|it| as_user(it.st_uid, || write(&mut editor)));
    drop(editor);
    reply.send(written);
}

impl FileSystem {
    pub(crate) fn session(volume: Arc<Volume>, device: File) -> io::Result<Session<FileSystem>> {
        let own = FileSystem {
            volume,
            syncs: Pool::default(),
            reads: Pool::default(),
            throttled: Pool::default(),
            capability_remover: AtomicU32::new(0),
        };
        Session::from_fd(
            own,
            device.into(),
            SessionACL::All,
            fuser::Config::default(),
        )
    }

    fn edit<T: Send + 'static>(
        &self,
        request: &Request,
        reply: impl Reply<T>,
        work: impl FnOnce(&mut Editor<'_>) -> Result<T>,
    ) {
        edit(&self.volume, request.into(), reply, work);
    }

    fn make(&self, request: &Request, reply: ReplyEntry, mut new: NewFile<'_>, umask: u32) {
        self.edit(request, reply, |editor| {
            if new.mode & umask != 0
                && editor
                    .files
                    .tree
                    .open(new.at.0)?
                    .attribute(b"system.posix_acl_default")
                    .is_err()
            {
                new.mode &= !umask;
            }
            let id = editor.create(new)?;
            entry(&mut editor.files.tree, id)
        });
    }

    /// Syncs a file on this disk while the standbys sync it on theirs, and answers when all have finished.
    fn sync(&self, request: &Request, reply: ReplyEmpty, id: Id, only_data: bool) {
        let (handle, number) = match self.volume.edit().sync(id, only_data) {
            Ok(begun) => begun,
            Err(error) => return reply.send(Err(error)),
        };
        let (volume, thread) = (Arc::clone(&self.volume), request.pid());
        let began = Instant::now();
        self.syncs.run(move || match handle.sync(only_data) {
            Ok(()) => {
                volume.note_sync(began.elapsed());
                volume.after(number, Kind::Sync, thread, |is_confirmed| {
                    reply.send(if is_confirmed { Ok(()) } else { Err(Errno::IO) })
                });
            }
            failed => reply.send(failed),
        });
    }

    /// Answers at once from the page cache, or else when the disk has.
    fn read_file(&self, reply: fuser::ReplyData, id: Id, offset: u64, length: usize) {
        let handle = match self.volume.open(id) {
            Ok(handle) => handle,
            Err(error) => return reply.send(Err(error)),
        };
        match handle.read_cached(offset, length) {
            Some(data) => reply.send(Ok(data)),
            None => (self.reads).run(move || reply.send(handle.read(offset, length))),
        }
    }
}
