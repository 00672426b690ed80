//! What daemon and supervisor say about the standard streams of processes.
//!
//! The bytes themselves go over a socket of their own for each attached client, in pieces: the number of the stream, a
//! little-endian `u32` length, and so many bytes. An empty piece of input closes the process's standard input. The end of the
//! socket does not: a daemon that dies leaves the process as it is.

use serde::{Deserialize, Serialize};

/// Bytes in front of each piece.
pub(crate) const PIECE_HEADER: usize = 5;
/// Most bytes in a piece: what a pipe holds.
pub const MAX_PIECE: usize = 64 << 10;
/// The number of standard input; those of the outputs are in [`StreamName`].
pub(crate) const STDIN: u8 = 0;

pub use crate::logfile::StreamName;

/// Adds a piece of at most [`MAX_PIECE`] bytes.
pub(crate) fn put_piece(into: &mut Vec<u8>, stream: u8, bytes: &[u8]) {
    into.push(stream);
    into.extend((bytes.len() as u32).to_le_bytes());
    into.extend_from_slice(bytes);
}

/// Stream and length.
pub(crate) fn piece_of(header: [u8; PIECE_HEADER]) -> (u8, usize) {
    let [stream, length @ ..] = header;
    (stream, u32::from_le_bytes(length) as usize)
}

/// A process of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Process {
    /// Its own, in this run.
    Run(u64),
    /// That of the [`Session`] with this id.
    Session(String),
}

/// Which streams a client wants.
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

/// Makes a program that joins a container independent of the daemon that asked for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// Its name on this host.
    pub id: String,
    /// What the next daemon shall know of it. Short: all of them are listed in one answer.
    pub note: String,
}

/// A session as the supervisor knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionState {
    /// As it was asked for.
    pub session: Session,
    /// Id of its container.
    pub container: String,
    /// Process id, in the supervisor's PID namespace; 0 until there is one.
    pub pid: i32,
    /// Once it has ended, or could not be executed.
    pub exit_code: Option<i32>,
}
