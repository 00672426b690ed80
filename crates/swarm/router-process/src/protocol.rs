//! The daemon's requests and the router's answers. Each request has one answer: [`DONE`] or [`FAILED`].
//!
//! A daemon also talks to routers of other versions, so kinds and fields are only added.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The first request: [`Setup`], with the listeners and then the files of the access log.
pub(crate) const SETUP: u8 = 1;
/// This request has the absence limit as a `Duration`, and is answered with [`Hello`].
pub(crate) const HELLO: u8 = 2;
/// This request is answered with the descriptors of the listeners.
pub(crate) const LISTENERS: u8 = 3;
/// This request has a `RouterUpdate`. Once that is in force, the answer has the descriptions of the unusable items.
pub(crate) const UPDATE: u8 = 4;
/// This request is answered with the counters of all routes.
pub(crate) const COUNTERS: u8 = 5;
/// This request has a `Duration`. The router closes its listeners, and exits when it is idle or that time has passed.
pub(crate) const DRAIN: u8 = 6;
/// The router exits now.
pub(crate) const EXIT: u8 = 7;
/// Asks for [`WORKING`] on this connection. Routers of 0.4.0 refuse it, and daemons of 0.4.0 never ask.
pub(crate) const REPORT_PROGRESS: u8 = 8;
/// The answer to a request that has succeeded.
pub(crate) const DONE: u8 = 128;
/// The answer to a request that has failed, with the reason as text.
pub(crate) const FAILED: u8 = 129;
/// This frame may precede an answer. It says that the request has advanced, and that all of the router's threads still serve.
pub(crate) const WORKING: u8 = 130;

/// The largest request in bytes. A complete update has certificates and secrets, and is smaller than a swarm's state.
pub(crate) const MAX_REQUEST_BYTES: usize = 1 << 30;
/// The largest answer in bytes. The counters of a route with the longest host and path need about 1,600.
pub(crate) const MAX_ANSWER_BYTES: usize = crate::MAX_COUNTED_ROUTES * 2048;
/// What a new router prints once it listens on its control socket.
pub(crate) const READY: &str = "ready";
/// How long a router that is no longer wanted runs if it is idle, or if its host is about to stop.
pub(crate) const SHORT_DRAIN: Duration = Duration::from_secs(3);
/// How long a router that is no longer wanted may serve its running requests and streams. Those of a removed service end
/// with its tasks, so this only has to exceed usual grace periods.
/// A router that drains with exactly this limit refuses new requests after [`SHORT_DRAIN`], because its routes are outdated.
pub(crate) const STREAM_DRAIN: Duration = Duration::from_secs(600);

/// The content of [`SETUP`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Setup {
    /// How many of the descriptors are listeners.
    pub(crate) listeners: usize,
    /// How long the router runs without a daemon.
    pub(crate) absence_limit: Duration,
}

/// What a router says about itself.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Hello {
    /// Its executable.
    pub(crate) program: Program,
    /// Whether it has had a complete update.
    pub(crate) has_table: bool,
    /// Whether it has closed its listeners.
    pub(crate) drains: bool,
    /// The number of its requests in progress.
    pub(crate) requests: usize,
    /// The number of its websockets and other upgraded connections.
    pub(crate) tunnels: usize,
    /// Whether a load balancer checks its health.
    pub(crate) is_checked: bool,
}

/// Identifies an executable by its device, inode and modification time. Some file systems reuse inodes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Program(u64, u64, i64, i64);

impl Program {
    pub(crate) fn at(path: &Path) -> io::Result<Program> {
        let file = std::fs::metadata(path)?;
        Ok(Program(
            file.dev(),
            file.ino(),
            file.mtime(),
            file.mtime_nsec(),
        ))
    }

    /// The executable of this process, even if its file was replaced.
    pub(crate) fn own() -> io::Result<Program> {
        Program::at(Path::new("/proc/self/exe"))
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("messages have only plain fields")
}

/// Parses a message. The error does not quote the content, which the daemon does not trust.
pub(crate) fn decode<T: DeserializeOwned>(content: &[u8]) -> io::Result<T> {
    serde_json::from_slice(content).map_err(|_| crate::frame::invalid("a message is malformed"))
}

/// A path to the socket `name` in an open directory that fits the 108 bytes of a socket address.
pub(crate) fn short_path(dir: &std::fs::File, name: &str) -> PathBuf {
    format!("/proc/self/fd/{}/{name}", dir.as_raw_fd()).into()
}
