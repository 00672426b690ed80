//! The receiving side of a transfer.

use std::collections::HashSet;

use bytes::Bytes;
use prost::Message;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::{Kind, expect, packet};
use crate::grpc::{Batch, Input, Output};
use crate::proto::{PacketKind, Stat};

/// The memory limit of a file list in bytes: about two million files.
const MAX_LIST: usize = 512 << 20;

/// The caller's side of one transfer. Call `list`, `request`, `next` until all files have arrived, then `finish`.
pub struct Receiver {
    output: Output,
    input: Input,
    awaited: HashSet<u32>,
    asking: Vec<AbortOnDropHandle<Result<(), Status>>>,
}

impl Receiver {
    /// Creates a receiver on the two halves of a call.
    pub fn new(output: Output, input: Input) -> Receiver {
        Receiver {
            output,
            input,
            awaited: HashSet::new(),
            asking: Vec::new(),
        }
    }

    /// Receives the list of selected entries. Each path is clean and unique, and its directory precedes it.
    pub async fn list(&mut self) -> Result<Vec<Stat>, Status> {
        let (mut list, mut size) = (Vec::new(), 0);
        while let Some(stat) = expect(&mut self.input).await?.stat {
            size += stat.encoded_len() + size_of::<Stat>();
            if size > MAX_LIST {
                return Err(Status::resource_exhausted(
                    "the context has too many files: leave some out with .dockerignore",
                ));
            }
            if !may_follow(list.last(), &stat.path) {
                let path = String::from_utf8_lossy(&stat.path);
                return Err(Status::invalid_argument(format!(
                    "{path:?} is invalid or out of order in the file list"
                )));
            }
            list.push(stat);
        }
        Ok(list)
    }

    /// Requests the files at these list indexes. Does not wait, because Go's sender reads only while its output is
    /// read.
    pub fn request(&mut self, files: Vec<u32>) {
        let mut batch = Batch::default();
        for id in files.into_iter().filter(|id| self.awaited.insert(*id)) {
            batch.push(&packet(PacketKind::Req, id, Bytes::new()));
        }
        let output = self.output.clone();
        let task = isolation::plain::spawn(async move { output.flush(&mut batch).await });
        self.asking.push(AbortOnDropHandle::new(task));
    }

    /// The next chunk of any requested file. An empty chunk ends its file. Returns `None` when all files have ended.
    pub async fn next(&mut self) -> Result<Option<(u32, Bytes)>, Status> {
        if self.awaited.is_empty() {
            return Ok(None);
        }
        let packet = expect(&mut self.input).await?;
        if packet.kind() != PacketKind::Data || !self.awaited.contains(&packet.id) {
            return Err(Status::invalid_argument(
                "received a file that was not requested",
            ));
        }
        if packet.data.is_empty() {
            self.awaited.remove(&packet.id);
        }
        Ok(Some((packet.id, packet.data)))
    }

    /// Signals that no more files are needed.
    pub async fn finish(&mut self) -> Result<(), Status> {
        self.output
            .send(&packet(PacketKind::Fin, 0, Bytes::new()))
            .await?;
        self.output.finish().await;
        self.input.end().await
    }
}

pub(super) fn may_follow(last: Option<&Stat>, path: &[u8]) -> bool {
    let Some((parent, name)) = rooted::split(path) else {
        return false;
    };
    if matches!(name, b"" | b"." | b"..") || name.contains(&0) || path.starts_with(b"/") {
        return false;
    }
    match last {
        None => parent.is_empty(),
        Some(last) if last.path == parent => last.kind() == Kind::Directory,
        Some(last) => {
            let beside = last.path.strip_prefix(&path[..path.len() - name.len()]);
            beside
                .and_then(|rest| rest.split(|byte| *byte == b'/').next())
                .is_some_and(|before| before < name)
        }
    }
}
