//! The sending side of a transfer.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::sync::mpsc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use rustix::fs::OFlags;
use tonic::Status;

use super::walk::walk;
use super::{Kind, Selection, expect, packet, unreadable};
use crate::grpc::{Batch, Input, Output};
use crate::proto::{Packet, PacketKind, Stat};

/// The number of file bytes in one packet.
const PIECE: usize = 128 << 10;

/// The files to send.
pub enum Source {
    /// A directory. Symlinks that lead out of it are not followed.
    Directory(OwnedFd),
    /// A flat set of in-memory files, which are selected by exact name.
    Files(BTreeMap<String, Bytes>),
}

impl From<OwnedFd> for Source {
    fn from(root: OwnedFd) -> Source {
        Source::Directory(root)
    }
}

/// Sends the file list and then the requested files, until the receiver finishes.
pub async fn send(
    source: impl Into<Source>,
    selection: Selection,
    output: &Output,
    input: &mut Input,
) -> Result<(), Status> {
    // Unbounded, because Go's receiver sends requests while it reads the list, and stops reading if they block.
    let (ask, asked) = mpsc::channel();
    let source = source.into();
    let sender = Sender {
        output: output.clone(),
        batch: Batch::default(),
        files: Vec::new(),
    };
    let sending = isolation::plain::spawn_blocking(move || sender.run(&source, &selection, &asked));
    let listening = async move {
        loop {
            let packet = expect(input).await?;
            match packet.kind() {
                PacketKind::Req if ask.send(packet.id).is_ok() => {}
                _ => return Ok::<(), Status>(()),
            }
        }
    };
    tokio::try_join!(listening, async { sending.await.map_err(io::Error::from)? })?;
    output.send(&packet(PacketKind::Fin, 0, Bytes::new())).await
}

struct Sender {
    output: Output,
    batch: Batch,
    /// For each list entry, its path as long as it may still be requested.
    files: Vec<Option<Bytes>>,
}

impl Sender {
    fn run(
        mut self,
        source: &Source,
        selection: &Selection,
        asked: &mpsc::Receiver<u32>,
    ) -> Result<(), Status> {
        self.list(source, selection)?;
        let mut buffer = Vec::new();
        loop {
            self.output.blocking_flush(&mut self.batch)?;
            let Ok(first) = asked.recv() else {
                return Ok(());
            };
            buffer.resize(PIECE, 0);
            for id in std::iter::once(first).chain(asked.try_iter()) {
                self.file(source, id, &mut buffer)?;
            }
        }
    }

    fn list(&mut self, source: &Source, selection: &Selection) -> Result<(), Status> {
        let mut emit = |stat: Stat| {
            let has_data = matches!(stat.kind(), Kind::File | Kind::HardLink);
            self.files.push(has_data.then(|| stat.path.clone()));
            self.push(&Packet {
                stat: Some(stat),
                ..Packet::default()
            })
        };
        match source {
            Source::Directory(root) => walk(root, selection, &mut emit)?,
            Source::Files(files) => {
                // Always the current time, so that no receiver mistakes the files for its cached copies.
                let mod_time = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as i64;
                let named = [&selection.follow[..], &selection.include[..]].concat();
                for (name, data) in files {
                    if named.is_empty()
                        || named
                            .iter()
                            .any(|one| one == name || one.replace('\\', "") == *name)
                    {
                        emit(Stat {
                            path: name.clone().into(),
                            mode: 0o644,
                            size: data.len() as i64,
                            mod_time,
                            ..Stat::default()
                        })?;
                    }
                }
            }
        }
        self.push(&Packet::default())
    }

    fn file(&mut self, source: &Source, id: u32, buffer: &mut [u8]) -> Result<(), Status> {
        let path = self.files.get_mut(id as usize).and_then(Option::take);
        let path = path.ok_or_else(|| Status::invalid_argument(format!("invalid file id {id}")))?;
        let mut reader: Box<dyn Read> = match source {
            Source::Directory(root) => {
                // The file may have been replaced by a named pipe.
                let file = rooted::open_real(root, &path, OFlags::NONBLOCK | OFlags::NOCTTY);
                Box::new(File::from(file.map_err(|error| unreadable(&path, error))?))
            }
            Source::Files(files) => {
                let data = files.get(&*String::from_utf8_lossy(&path));
                Box::new(io::Cursor::new(data.cloned().unwrap_or_default()))
            }
        };
        loop {
            let length = reader
                .read(buffer)
                .map_err(|error| unreadable(&path, error))?;
            self.push(&packet(
                PacketKind::Data,
                id,
                Bytes::copy_from_slice(&buffer[..length]),
            ))?;
            if length == 0 {
                return Ok(());
            }
        }
    }

    fn push(&mut self, packet: &Packet) -> Result<(), Status> {
        self.batch.push(packet);
        match self.batch.is_full() {
            true => self.output.blocking_flush(&mut self.batch),
            false => Ok(()),
        }
    }
}
