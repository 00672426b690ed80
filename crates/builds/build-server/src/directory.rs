//! A client's directory, converted from the protocol's types to the builder's.

use crate::client::failed;
use async_trait::async_trait;
use builder::{ClientDirectory, Offered, Selection, Transfer};
use buildkit::grpc::Channel;
use buildkit::names;
use buildkit::proto::Stat;
use buildkit::transfer::{self, Kind, Receiver};
use bytes::Bytes;
use images::tarball::{Entry, EntryKind};
use std::io;

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// A named directory that a session offers.
pub(crate) struct Directory {
    pub(crate) channel: Channel,
    pub(crate) name: String,
    /// The key that distinguishes it from the directories of other projects; may be empty.
    pub(crate) key: String,
}

#[async_trait]
impl ClientDirectory for Directory {
    fn key(&self) -> String {
        match self.key.as_str() {
            "" => String::new(),
            key => format!("{key}:{}", self.name),
        }
    }

    async fn open(&self, selection: &Selection) -> io::Result<Box<dyn Transfer>> {
        let selection = transfer::Selection {
            withheld: Default::default(),
            name: self.name.clone(),
            include: Vec::new(),
            exclude: selection.exclude.clone(),
            follow: selection.follow.clone(),
        };
        let (output, input) = self.channel.open(names::FILE_SYNC, selection.metadata());
        Ok(Box::new(DirectoryTransfer(Receiver::new(output, input))))
    }
}

struct DirectoryTransfer(Receiver);

#[async_trait]
impl Transfer for DirectoryTransfer {
    async fn list(&mut self) -> io::Result<Vec<Offered>> {
        let list = self.0.list().await.map_err(failed)?;
        let offered = |stat: Stat| Offered {
            stamp: stat.stamp,
            entry: entry(stat),
        };
        Ok(list.into_iter().map(offered).collect())
    }

    fn request(&mut self, files: Vec<usize>) {
        // The receiver rejects lists whose indexes would not fit into a `u32`.
        self.0
            .request(files.into_iter().map(|index| index as u32).collect());
    }

    async fn next(&mut self) -> io::Result<(usize, Bytes)> {
        let (index, piece) = self
            .0
            .next()
            .await
            .map_err(failed)?
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok((index as usize, piece))
    }

    async fn finish(&mut self) -> io::Result<()> {
        self.0.finish().await.map_err(failed)
    }
}

fn entry(stat: Stat) -> Entry {
    let kind = match stat.kind() {
        Kind::File => EntryKind::File,
        Kind::HardLink => EntryKind::HardLink,
        Kind::Directory => EntryKind::Directory,
        Kind::Symlink => EntryKind::Symlink,
        Kind::Fifo => EntryKind::Fifo,
        Kind::CharDevice => EntryKind::CharDevice,
        Kind::BlockDevice => EntryKind::BlockDevice,
    };
    Entry {
        name: stat.path.to_vec(),
        size: if kind == EntryKind::File {
            stat.size.try_into().unwrap_or(0)
        } else {
            0
        },
        kind,
        link: stat.linkname.to_vec(),
        mode: stat.permissions(),
        uid: stat.uid.into(),
        gid: stat.gid.into(),
        mtime: (
            stat.mod_time.div_euclid(NANOS_PER_SECOND),
            stat.mod_time.rem_euclid(NANOS_PER_SECOND) as u32,
        ),
        device: (stat.devmajor as u32, stat.devminor as u32),
        xattrs: stat
            .xattrs
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
        acls: [None, None],
        sparse: None,
    }
}
