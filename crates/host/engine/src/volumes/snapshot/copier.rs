//! The passes of a snapshot over its volumes. Everything here blocks.

use super::Stored;
use super::area::{Area, size};
use crate::contents::FilesError;
use rustix::mount::OpenTreeFlags;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use volume_copy::mirror::cold::{LeftOutFiles, Omission};
use volume_copy::mirror::{
    self, BUFFER, Cloner, INODES, Partial, Receiver, Sender, Transfer, Written,
};
use volume_fs::changes::PartialCopy;

/// The name of a volume's content, and of its copy.
pub(super) const CONTENT: &str = "_data";
/// The most incremental passes just before a pause. Each has only what was written during the previous one.
const MAX_CATCH_UPS: usize = 8;
/// After a pass that is this short, another one would not noticeably shorten the pause.
const SHORT_PASS: Duration = Duration::from_millis(30);

/// A stage of a snapshot.
pub(super) type Work = fn(&mut [Copier], &Area) -> Result<(), FilesError>;

/// Copies one volume.
pub(super) struct Copier {
    pub(super) name: String,
    live: PathBuf,
    /// Keeps the detached mount alive through which `live` leads, if there is one; see [`below_cover`].
    _mount: Option<OwnedFd>,
    method: Method,
    /// The directory that the last pass has read.
    pub(super) copied: Option<File>,
    /// Why the last pass has failed, if the failure leaves the copy usable for another attempt.
    pub(super) disturbance: Option<io::Error>,
}

enum Method {
    Reflinks(Cloner),
    Blocks(Box<Sender>, Receiver),
}

/// Calls [`Area::step`] before each read, so that a copy cannot outrun the measurements of the disk.
struct Watched<'a> {
    stream: UnixStream,
    area: &'a Area,
}

impl Read for Watched<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.area.step()?;
        self.stream.read(buffer)
    }
}

/// Finds paths to a served volume and to its copy that bypass the volume's read-only mount. That is needed because the test for
/// reflinks writes, and because before Linux 5.18 reflinks work only within one mount. The new paths lead through a detached
/// mount of the data root, which is returned too. The given paths are returned if the volume has no server, or the new ones
/// lead to other directories.
fn below_cover(area: &Area, name: &str, paths: [PathBuf; 2]) -> (Option<OwnedFd>, [PathBuf; 2]) {
    let find = || {
        area.engine.0.volumes.server_of(name)?;
        let volumes = area.engine.0.paths.volumes();
        let root = volumes.parent()?;
        let clone = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let mount = rustix::mount::open_tree(rustix::fs::CWD, root, clone).ok()?;
        let identity = |path: &Path| Some(mirror::identity(&path.metadata().ok()?));
        let through = |path: &Path| {
            let below = path.strip_prefix(root).ok()?.as_os_str().as_bytes();
            let other = rooted::proc_path(&mount, below);
            (identity(&other)? == identity(path)?).then_some(other)
        };
        let others = [through(&paths[0])?, through(&paths[1])?];
        Some((Some(mount), others))
    };
    find().unwrap_or((None, paths))
}

impl Copier {
    /// Prepares an empty copy. Unless it is made by reflinks, it leaves out what is stored.
    pub(super) fn new(area: &Area, name: &str, stored: Stored) -> Result<Copier, FilesError> {
        let live = area.engine.volume(name)?.volume.mountpoint;
        let (mount, [live, directory]) = below_cover(area, name, [live, area.directory.clone()]);
        let make = |part| {
            let path = directory.join(name).join(part);
            disk::create_private_dir(&path).and_then(|()| File::open(path))
        };
        let (root, inodes) = (make(CONTENT)?, make(INODES)?);
        let source = File::open(&live).map_err(|error| explain(name, error))?;
        let (baseline, omission) = match stored {
            Stored::Nothing => (None, Omission::default()),
            Stored::Blocks(baseline) => (Some(baseline), Omission::default()),
            Stored::Files(versions) => (None, Omission::of(versions)),
        };
        let partial = baseline.map(|baseline| {
            let server = area.engine.tracking_server(name);
            let ended = || explain(name, io::Error::other("its server has ended: try again"));
            io::Result::Ok(Partial::new(server.ok_or_else(ended)?, baseline))
        });
        let partial = partial.transpose()?;
        let method = match partial.is_none() && mirror::can_clone(&source, &root) {
            true => Method::Reflinks(Cloner::new(root, inodes)),
            false => {
                let (mut sender, receiver) = (Sender::default(), Receiver::new(root, inodes));
                (sender.partial, sender.omission) = (partial, omission);
                Method::Blocks(Box::new(sender), receiver)
            }
        };
        let name = name.to_owned();
        Ok(Copier {
            name,
            live,
            _mount: mount,
            method,
            copied: None,
            disturbance: None,
        })
    }

    pub(super) fn has_reflinks(&self) -> bool {
        matches!(self.method, Method::Reflinks(_))
    }

    /// Whether the copy takes space only for what has changed.
    fn is_small(&self) -> bool {
        match &self.method {
            Method::Reflinks(_) => true,
            Method::Blocks(sender, _) => sender.partial.is_some(),
        }
    }

    /// Whether the volume's server says what a pass must read.
    fn is_tracked(&self) -> bool {
        matches!(&self.method, Method::Blocks(it, _) if it.partial.is_some() || it.writes.is_tracked())
    }

    /// Whether a pass reads only what has changed.
    pub(super) fn is_incremental(&self) -> bool {
        self.has_reflinks() || self.is_tracked()
    }

    fn partial(&self) -> Option<(&Partial, &Sender, &Receiver)> {
        match &self.method {
            Method::Blocks(sender, receiver) => Some((sender.partial.as_ref()?, sender, receiver)),
            Method::Reflinks(_) => None,
        }
    }

    /// What the copy has after its last pass, if that is not everything.
    pub(super) fn partial_copy(&self, area: &Area) -> io::Result<Option<PartialCopy>> {
        let Some((partial, sender, receiver)) = self.partial() else {
            return Ok(None);
        };
        let copy = File::open(area.directory.join(&self.name).join(CONTENT))?;
        let file = |(key, inode)| Some((receiver.inode_of(key)?, (inode, partial.copied(inode))));
        Ok(Some(PartialCopy {
            mark: partial.baseline.mark,
            files: sender.inodes().filter_map(file).collect(),
            directories: sender.directories_in(&copy)?,
            touched: partial.touched_since_baseline.clone(),
        }))
    }

    pub(super) fn cold_files(&self) -> usize {
        match &self.method {
            Method::Reflinks(_) => 0,
            Method::Blocks(sender, _) => sender.omission.count(),
        }
    }

    /// The cold files that the copy lacks after its last pass.
    pub(super) fn left_out(&mut self, area: &Area) -> io::Result<LeftOutFiles> {
        match &mut self.method {
            Method::Blocks(sender, _) if !sender.omission.is_empty() => {
                let copy = File::open(area.directory.join(&self.name).join(CONTENT))?;
                std::mem::take(&mut sender.omission).finish(&copy)
            }
            _ => Ok(LeftOutFiles::new()),
        }
    }

    /// The bytes that a copy has, or shares with the volume.
    fn measure(&self) -> io::Result<u64> {
        let root = File::open(&self.live)?;
        match &self.method {
            Method::Reflinks(_) => mirror::measure(&root),
            Method::Blocks(sender, _) => match &sender.partial {
                Some(partial) => Ok(partial.baseline.bytes),
                None => sender.measure(&root),
            },
        }
    }

    pub(super) fn written(&mut self) -> &mut Written {
        match &mut self.method {
            Method::Reflinks(cloner) => &mut cloner.written,
            Method::Blocks(_, receiver) => &mut receiver.written,
        }
    }

    /// Sets when the writers resume. From then on a last pass does not notice changes, so the caller must not use its result as
    /// a snapshot.
    pub(super) fn set_resume(&mut self, at: Option<Instant>) {
        match &mut self.method {
            Method::Reflinks(cloner) => cloner.resumes_at = at,
            Method::Blocks(sender, _) => sender.resumes_at = at,
        }
    }

    /// Sets whether passes may skip unchanged directories, and returns the previous setting.
    fn allow_skipping(&mut self, is_allowed: bool) -> bool {
        let is_allowed = is_allowed && self.is_tracked();
        match &mut self.method {
            Method::Reflinks(_) => false,
            Method::Blocks(sender, _) => std::mem::replace(&mut sender.may_skip, is_allowed),
        }
    }

    /// Makes one pass, and returns the bytes that were copied.
    fn pass(&mut self, area: &Area, is_last: bool) -> io::Result<u64> {
        // An import may have replaced the directory since the previous pass.
        let root = &File::open(&self.live)?;
        if let Method::Blocks(sender, _) = &mut self.method
            && sender.partial.is_none()
        {
            if sender.writes.has_untracked {
                area.engine.note_untracked_write(&self.name);
                area.engine.discard_catalog(&self.name);
            }
            let server = area.engine.lasting_tracking_server(&self.name);
            sender.writes.begin_pass(server, is_last || sender.may_skip);
        }
        let needs_times = !is_last && !self.is_tracked();
        let settled = if needs_times {
            mirror::settle(root)?
        } else {
            None
        };
        let transfer = Transfer::default();
        match &mut self.method {
            Method::Reflinks(cloner) => cloner.pass(root, settled, is_last, &|| area.step())?,
            Method::Blocks(sender, receiver) => std::thread::scope(|scope| {
                let (ours, theirs) = UnixStream::pair()?;
                let send = isolation::inherit(move || {
                    let mut out = BufWriter::with_capacity(BUFFER, theirs);
                    sender.pass(root, settled, is_last, &mut out)
                });
                let sending = std::thread::Builder::new().spawn_scoped(scope, send)?;
                let mut stream = BufReader::with_capacity(BUFFER, Watched { stream: ours, area });
                let received = receiver.receive(&mut stream, is_last, &transfer);
                drop(stream);
                let sent = sending
                    .join()
                    .map_err(|_| io::Error::other("internal error"))?;
                // The side that fails first closes the socket. So an unexpected end of the stream means that the sender has the
                // real error.
                match received {
                    Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
                    received => sent.and(received),
                }
            })?,
        }
        if let Method::Blocks(sender, receiver) = &mut self.method {
            receiver.forget_unlisted(|key| sender.has(key))?;
        }
        if is_last {
            area.engine.0.volumes.check_filled(&self.name)?;
            // The pass may have read a volume that was being deleted, which just looks like a smaller volume.
            if mirror::identity(&self.live.metadata()?) != mirror::identity(&root.metadata()?) {
                return Err(io::Error::other("it was removed or replaced meanwhile"));
            }
            self.copied = Some(root.try_clone()?);
            if let Method::Blocks(sender, _) = &self.method {
                let checked = sender.writes.check_still();
                self.disturbance = checked.err().map(|error| explain(&self.name, error));
            }
        }
        Ok(transfer.bytes.load(Relaxed))
    }
}

fn explain(name: &str, error: io::Error) -> io::Error {
    io::Error::other(format!("cannot take a snapshot of volume {name}: {error}"))
}

/// Refuses a snapshot that would not leave the disk's reserve free.
pub(super) fn check_room(copiers: &mut [Copier], area: &Area) -> Result<(), FilesError> {
    let (mut copied, mut shared) = (0, 0);
    for copier in copiers.iter() {
        let bytes = copier.measure();
        let bytes = bytes.map_err(|error| explain(&copier.name, error))?;
        *(if copier.is_small() {
            &mut shared
        } else {
            &mut copied
        }) += bytes;
    }
    let space = reserve::Reserve::Snapshots.on(&area.disk)?;
    // Reflinks and partial copies take space only as the volume is written. They get some room too, or they would soon be
    // aborted.
    let needed = copied + space.reserve.min(shared);
    if needed + space.reserve <= space.free {
        return Ok(());
    }
    let hint = match copied {
        0 => "",
        _ => {
            ", or keep the data root on XFS, where a snapshot needs no full copy (nor does a backup with track=writes)"
        }
    };
    Err(FilesError::Conflict(format!(
        "the disk has too little space for a snapshot, which needs {} and leaves {} free: free another {}{hint}",
        size(needed),
        size(space.reserve),
        size(needed + space.reserve - space.free)
    )))
}

/// Copies what can be copied while the writers run. The first pass visits every file that no baseline covers, so the files' times
/// reveal any write that has bypassed a server. Later passes may skip directories.
pub(super) fn first_passes(copiers: &mut [Copier], area: &Area) -> Result<(), FilesError> {
    for copier in copiers {
        copier.allow_skipping(false);
        let copied = mirror::converge(|| {
            let bytes = copier.pass(area, false)?;
            copier.allow_skipping(true);
            match &copier.method {
                Method::Blocks(sender, _) if !copier.is_tracked() => {
                    let goes_on = sender.has_much_left(&File::open(&copier.live)?, bytes)?;
                    Ok(if goes_on { bytes } else { 0 })
                }
                _ => Ok(bytes),
            }
        });
        copied.map_err(|error| explain(&copier.name, error))?;
    }
    Ok(())
}

/// Checks, after the pause, that no program has changed what the passes have skipped in the copies.
pub(super) fn check_skipped(copiers: &mut [Copier], area: &Area) -> Result<(), FilesError> {
    for copier in copiers {
        if copier.allow_skipping(false)
            && let Method::Blocks(_, receiver) = &copier.method
        {
            let verified = receiver.verify(&|| area.step());
            verified.map_err(|error| explain(&copier.name, error))?;
        }
    }
    Ok(())
}

/// Copies what was written since the previous pass, as long as that leaves less for the pause.
pub(super) fn catch_up(copiers: &mut [Copier], area: &Area) -> Result<(), FilesError> {
    let mut previous = Duration::MAX;
    for _ in 0..MAX_CATCH_UPS {
        let begun = Instant::now();
        for copier in copiers.iter_mut().filter(|it| it.is_incremental()) {
            let copied = copier.pass(area, false);
            copied.map_err(|error| explain(&copier.name, error))?;
        }
        let time = begun.elapsed();
        if time < SHORT_PASS || time > previous / 4 * 3 {
            break;
        }
        previous = time;
    }
    Ok(())
}

/// Completes the copies while the writers are still.
pub(super) fn last_pass(copiers: &mut [Copier], area: &Area) -> Result<(), FilesError> {
    for copier in copiers {
        let copied = copier.pass(area, true);
        copied.map_err(|error| explain(&copier.name, error))?;
    }
    Ok(())
}

/// Removes the additional hard links, which a reader would count.
pub(super) fn finish(copiers: &mut [Copier], area: &Area) -> Result<(), FilesError> {
    for copier in copiers {
        rooted::remove_tree(&area.directory.join(&copier.name).join(INODES))?;
    }
    Ok(())
}
