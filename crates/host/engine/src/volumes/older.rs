//! Moves to and from hosts of 0.3.0 and 0.4.0, which know no [live rounds](super::standby). Such a move cannot resume.
//! Everything here blocks.
//!
//! The sender describes the volume. The receiver then asks for each pass of the [`mirror`] with one byte. After the last
//! pass, one more `Leave` confirms that the tree was the volume from start to end.

use super::mirror::seal::Outline;
use super::mirror::{
    self, BUFFER, Frame, INODES, Receiver, SHORT_READING, Sender, Transfer, explain,
};
use super::store::Leaving;
use super::{Volume, VolumeView};
use crate::engine::Engine;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Instant;

/// The requests for a pass while the volume is in use, and for the last one.
const PASS: u8 = 1;
const LAST_PASS: u8 = 2;

#[derive(Serialize, Deserialize)]
struct Header {
    labels: BTreeMap<String, String>,
    created_at: u64,
    bytes: u64,
}

/// A partial copy of an older host's volume. It is deleted when dropped.
pub struct IncomingVolume {
    engine: Engine,
    id: String,
    volume: Volume,
    directory: PathBuf,
    /// A descriptor for `syncfs`. It is opened before the writes, since `syncfs` reports only errors from after the opening.
    disk: File,
    stream: BufReader<UnixStream>,
    receiver: Receiver,
    transfer: Arc<Transfer>,
}

impl Engine {
    /// As [`Engine::serve_move`], for a receiver of 0.3.0 or 0.4.0.
    ///
    /// # Errors
    /// When the volume cannot be read, which the receiver is told too, or when the socket fails.
    pub fn send_volume(
        &self,
        name: &str,
        socket: &UnixStream,
        await_last: impl Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut requests, mut out) = (socket, BufWriter::with_capacity(BUFFER, socket));
        let mut serve = || -> io::Result<()> {
            let VolumeView { volume, .. } = self.volume(name).map_err(io::Error::other)?;
            let header = Header {
                labels: volume.labels,
                created_at: volume.created_at,
                bytes: mirror::measure(&File::open(&volume.mountpoint)?)?,
            };
            Frame::Header(serde_json::to_vec(&header)?).write(&mut out)?;
            out.flush()?;
            let (mut sender, mut request) = (Sender::default(), [0]);
            while requests.read(&mut request)? > 0 {
                let is_last = match request {
                    [PASS] => false,
                    [LAST_PASS] => await_last().map(|()| true)?,
                    _ => return Err(io::Error::other("the request is unknown")),
                };
                // An import may have replaced the directory since the previous pass.
                let root = File::open(&volume.mountpoint)?;
                let settled = if is_last {
                    None
                } else {
                    mirror::settle(&root)?
                };
                sender.pass(&root, settled, is_last, &mut out)?;
                if is_last {
                    Leaving::watch(self, name)?.check(&root)?;
                    Frame::Leave.write(&mut out)?;
                    out.flush()?;
                }
            }
            Ok(())
        };
        serve().inspect_err(|error| {
            // Telling the receiver fails if the socket caused the error.
            let told = Frame::Failed(error.to_string()).write(&mut out);
            let _ = told.and_then(|()| out.flush());
        })
    }

    /// Begins to receive the volume `name` for the move `id`, from a source of 0.3.0 or 0.4.0.
    ///
    /// # Errors
    /// When this host has such a volume or too little space, or when the sender fails.
    pub fn receive_volume(
        &self,
        id: &str,
        name: &str,
        socket: UnixStream,
        transfer: Arc<Transfer>,
    ) -> io::Result<IncomingVolume> {
        self.0.volumes.check_vacant(name)?;
        let mut stream = BufReader::with_capacity(BUFFER, socket);
        let Frame::Header(header) = Frame::read(&mut stream).map_err(explain)? else {
            return Err(io::Error::other("the source host sent invalid data"));
        };
        let header: Header = serde_json::from_slice(&header)?;
        let disk = rustix::fs::statvfs(self.0.paths.volumes())?;
        mirror::check_fits(header.bytes, disk.f_bavail.saturating_mul(disk.f_frsize))?;
        transfer.total.store(header.bytes, Relaxed);
        let directory = self.0.volumes.partial_copy()?;
        let make = |name| {
            disk::create_private_dir(&directory.join(name))?;
            File::open(directory.join(name))
        };
        let opened = make("_data").and_then(|root| {
            self.0.paths.check_beside_volumes(&directory)?;
            Ok((File::open(&directory)?, Receiver::new(root, make(INODES)?)))
        });
        let opened = opened.inspect_err(|_| drop(rooted::remove_tree(&directory)));
        let (disk, receiver) = opened.map_err(explain)?;
        Ok(IncomingVolume {
            receiver,
            disk,
            engine: self.clone(),
            id: id.into(),
            // The sender's options are not copied, because they would let it mount any path of this host.
            volume: Volume {
                name: name.into(),
                labels: header.labels,
                options: BTreeMap::new(),
                created_at: header.created_at,
                owner: None,
                mountpoint: directory.join("_data"),
            },
            directory,
            stream,
            transfer,
        })
    }
}

impl IncomingVolume {
    /// Copies the volume while it is in use, and repeats that while it makes the remaining difference smaller. Then
    /// reads all of the copy back from the disk.
    ///
    /// # Errors
    /// When either side fails, or the copy is damaged.
    pub fn copy(mut self) -> io::Result<IncomingVolume> {
        self.converge()?;
        let began = Instant::now();
        self.verify(true)?;
        if began.elapsed() > SHORT_READING {
            self.converge()?;
        }
        Ok(self)
    }

    fn verify(&self, reads: bool) -> io::Result<Outline> {
        let step = || {
            self.transfer.steps.fetch_add(1, Relaxed);
            match self.transfer.is_canceled.load(SeqCst) {
                true => Err(io::Error::other("the move was canceled")),
                false => Ok(()),
            }
        };
        // A cancellation is reported by itself, without the path of the file at which the reading happened to stop.
        let verified = self.receiver.verify(reads, &step);
        step().and(verified)
    }

    fn converge(&mut self) -> io::Result<()> {
        mirror::converge(|| {
            let before = self.transfer.bytes.load(Relaxed);
            self.pass(PASS).map_err(explain)?;
            Ok(self.transfer.bytes.load(Relaxed) - before)
        })
    }

    /// Copies what has changed, verifies the copy and seals it. It then survives a power loss, and stays until
    /// [`Engine::install_copy`] or [`Engine::discard_copy`].
    ///
    /// # Errors
    /// When either side fails, or the copy differs from the source.
    pub fn finish(mut self) -> io::Result<()> {
        self.pass(LAST_PASS).map_err(explain)?;
        let outline = self.verify(false)?;
        outline.write_seal(&self.directory).map_err(explain)?;
        // The copy is compared after the seal is written. In the other order, the seal could vouch for damage that occurred in
        // between.
        if outline.is_small() {
            self.verify(true)?;
        }
        let store = &self.engine.0.volumes;
        let sealed = store.seal(&self.directory, &self.volume, &self.id, &self.transfer);
        sealed.map_err(explain)
    }

    fn pass(&mut self, request: u8) -> io::Result<()> {
        // A failed write is ignored: if the sender has given up, the read below returns its reason.
        let _ = self.stream.get_mut().write_all(&[request]);
        let is_last = request == LAST_PASS;
        self.receiver
            .pass(&mut self.stream, is_last, &self.transfer)?;
        if is_last {
            let Frame::Leave = Frame::read(&mut self.stream)? else {
                return Err(io::Error::other("the source host sent invalid data"));
            };
            rooted::remove_tree(&self.directory.join(INODES))?;
        }
        Ok(rustix::fs::syncfs(&self.disk)?)
    }
}

impl Drop for IncomingVolume {
    fn drop(&mut self) {
        self.engine.0.volumes.discard_partial(&self.directory);
        self.engine.0.trash.notify_one();
    }
}
