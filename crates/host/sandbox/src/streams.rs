//! The protocol types for the standard streams of processes.
//!
//! Each attached client has its own socket for the data, which is sent in chunks: the stream number, a little-endian
//! `u32` length, and that many bytes. An empty input chunk closes the process's standard input. Closing the socket
//! does not, so a daemon that dies does not affect the process.

use serde::{Deserialize, Serialize};

/// The size of each chunk's header.
pub(crate) const CHUNK_HEADER: usize = 5;
/// The maximum size of a chunk: the capacity of a pipe.
pub const MAX_CHUNK: usize = 64 << 10;
/// The stream number of standard input. The output numbers are in [`StreamName`].
pub(crate) const STDIN: u8 = 0;

pub use crate::logfile::StreamName;

/// Appends a chunk of at most [`MAX_CHUNK`] bytes.
pub(crate) fn put_chunk(into: &mut Vec<u8>, stream: u8, bytes: &[u8]) {
    into.push(stream);
    into.extend((bytes.len() as u32).to_le_bytes());
    into.extend_from_slice(bytes);
}

/// Decodes a chunk header into the stream number and length.
pub(crate) fn parse_chunk_header(header: [u8; CHUNK_HEADER]) -> (u8, usize) {
    let [stream, length @ ..] = header;
    (stream, u32::from_le_bytes(length) as usize)
}

/// A process of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Process {
    /// The main process of this run.
    Run(u64),
    /// The process of the [`Session`] with this ID.
    Session(String),
}

/// The streams that a client attaches to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// Standard input.
    pub stdin: bool,
    /// Standard output, or the terminal's.
    pub stdout: bool,
    /// Standard error.
    pub stderr: bool,
}

/// Size of a terminal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalSize {
    /// Rows.
    pub height: u16,
    /// Columns.
    pub width: u16,
}

/// Makes an exec process independent of the daemon that requested it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The session's ID on this host.
    pub id: String,
    /// Data for the next daemon. Keep it short, because all sessions are listed in one reply.
    pub note: String,
}

/// A session as the supervisor knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionState {
    /// The session as requested.
    pub session: Session,
    /// The ID of its container.
    pub container: String,
    /// The process ID in the supervisor's PID namespace, or 0 until the process exists.
    pub pid: i32,
    /// Set once the process has exited or failed to execute.
    pub exit_code: Option<i32>,
}
