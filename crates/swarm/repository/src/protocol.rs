//! What the daemon and its child exchange over the socket that is the child's standard input.
//!
//! Both run the same executable, so this needs no versions. A frame is a kind, a length and that many bytes. The daemon
//! sends a request, and for a stream or cold files their data and an empty frame. The child sends progress or data, and one outcome.
//! The backup of a directory also needs an empty frame, which answers [`Message::HasRead`].

use crate::{Description, Inventory, Restore, Result, Shortcut};
use model::Timestamp;
use model::backup::S3Access;
use model::volume::backup::{Access, KeyBytes, Location, Progress, Traffic};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use volume_fs::changes::PartialCopy;

/// The kind of a frame with JSON.
pub(crate) const MESSAGE: u8 = 0;
/// The kind of a frame with a part of a file or an archive.
pub(crate) const DATA: u8 = 1;
/// The bytes before a frame's content.
pub(crate) const HEAD_BYTES: usize = 5;
/// The bytes of the longest frame. A list of 100,000 backups fits.
const MAX_FRAME_BYTES: usize = 64 << 20;
/// The bytes of data in a frame: enough that system calls do not matter.
pub(crate) const DATA_BYTES: usize = 256 << 10;
/// How long a child that has to end may take to finish its writes and to remove its lock.
pub(crate) const GRACE: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    destination: String,
    /// The fields of [`S3Access`], in order.
    s3: Option<[String; 5]>,
    name: String,
    master_key: Vec<u8>,
    key_file: Vec<u8>,
    work: Work,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Work {
    BackUp(Box<Input>, Box<Description>),
    Refresh {
        server: PathBuf,
        live: PathBuf,
    },
    /// Sends data: see [`crate::ColdFiles`].
    StoreColdFiles(PathBuf),
    Confirm {
        live: PathBuf,
        id: String,
    },
    List,
    Examine(#[serde(with = "Nanoseconds")] Timestamp),
    Forget(Vec<String>),
    /// Reads the packs of a [`model::volume::backup::Share`].
    Check {
        first: u32,
        percent: u32,
        limit: Duration,
    },
    Hold {
        ids: Vec<String>,
        is_held: bool,
    },
    PassOver(Vec<String>),
    RecordRestore {
        newest: String,
        restore: Restore,
        resumed: Vec<String>,
    },
    Files {
        id: String,
        path: String,
    },
    /// Finds the first of these backups that has the path.
    Search {
        ids: Vec<String>,
        path: String,
    },
    Repair {
        force: bool,
    },
    ReadEntry {
        id: String,
        path: String,
    },
    /// Sends a file as it is, or a directory as a tar. With `as_tar`, the path must be a directory if true, and a regular
    /// file if false.
    Read {
        id: String,
        path: String,
        as_tar: Option<bool>,
    },
    /// As `List`, without patience for a destination that fails.
    ListPromptly,
    /// Sends a whole backup, unless its files need more bytes than `room`.
    ReadWithin {
        id: String,
        room: u64,
    },
}

/// A [`crate::Source`] without its data.
#[derive(Serialize, Deserialize)]
pub(crate) enum Input {
    Directory {
        snapshot: PathBuf,
        live: Option<PathBuf>,
        partial: Option<PartialCopy>,
        shortcut: Option<Shortcut>,
        /// Whether data about the cold files follows the request.
        has_cold_files: bool,
        max_shrink: u32,
    },
    Stream(String),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    Progress(#[serde(with = "Counters")] Progress),
    /// The directory is stored, and only its snapshot file remains to be written.
    HasRead,
    /// The backups that were made or listed, or the damaged ones that were deleted.
    Outcome(Box<Result<Inventory>>),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Progress")]
struct Counters {
    bytes: u64,
    total: u64,
    steps: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Traffic")]
pub(crate) struct TrafficCounters {
    requests: u64,
    downloaded: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Timestamp")]
pub(crate) struct Nanoseconds(i64);

impl Request {
    pub(crate) fn new(access: Access, work: Work) -> Request {
        let fields = |s3: S3Access| {
            [
                s3.endpoint,
                s3.region,
                s3.ca_pem,
                s3.access_key,
                s3.secret_key,
            ]
        };
        Request {
            destination: access.location.destination,
            s3: access.location.s3.map(fields),
            name: access.name,
            master_key: access.master_key.0,
            key_file: access.key_file,
            work,
        }
    }

    pub(crate) fn into_parts(self) -> (Access, Work) {
        let s3 = |[endpoint, region, ca_pem, access_key, secret_key]: [String; 5]| S3Access {
            endpoint,
            region,
            ca_pem,
            access_key,
            secret_key,
        };
        let access = Access {
            location: Location {
                destination: self.destination,
                s3: self.s3.map(s3),
            },
            name: self.name,
            master_key: KeyBytes(self.master_key),
            key_file: self.key_file,
        };
        (access, self.work)
    }
}

pub(crate) fn frame(kind: u8, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap_or(u32::MAX);
    [&[kind][..], &length.to_le_bytes(), content].concat()
}

/// The kind of a frame, and a buffer for its content.
pub(crate) fn parse_head([kind, length @ ..]: [u8; HEAD_BYTES]) -> io::Result<(u8, Vec<u8>)> {
    match u32::from_le_bytes(length) as usize {
        length @ ..=MAX_FRAME_BYTES => Ok((kind, vec![0; length])),
        _ => Err(io::Error::other(format!(
            "a message has more than {} MiB",
            MAX_FRAME_BYTES >> 20
        ))),
    }
}
