//! A non-blocking connection to one client.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

use crate::protocol::{self, HEADER, RequestFrame, ServerFrame};

/// The output limit, 16 MiB, after which a client that does not read is disconnected. It loses nothing, because exits
/// are kept until acknowledged. A list of about 20000 containers fits.
const MAX_UNREAD: usize = 16 << 20;

/// A client's connection.
pub(super) struct Connection {
    stream: UnixStream,
    input: Vec<u8>,
    output: Vec<u8>,
    /// Whether the poller is waiting for the socket to become writable.
    pub(super) waits_for_output: bool,
}

impl Connection {
    pub(super) fn new(stream: UnixStream) -> io::Result<Connection> {
        stream.set_nonblocking(true)?;
        Ok(Connection {
            stream,
            input: Vec::new(),
            output: Vec::new(),
            waits_for_output: false,
        })
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }

    pub(super) fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    /// Reads the available bytes and returns the complete requests. Any error, including EOF, closes the connection.
    pub(super) fn read(&mut self, scratch: &mut [u8]) -> io::Result<Vec<RequestFrame>> {
        match self.stream.read(scratch) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => self.input.extend_from_slice(&scratch[..count]),
            Err(error) if would_block(&error) => {}
            Err(error) => return Err(error),
        }
        let mut requests = Vec::new();
        let mut done = 0;
        while let Some(header) = self.input[done..].first_chunk::<HEADER>() {
            let length = protocol::body_length(*header).map_err(io::Error::other)?;
            let Some(body) = self.input[done + HEADER..].get(..length) else {
                break;
            };
            requests.push(serde_json::from_slice(body)?);
            done += HEADER + length;
        }
        self.input.drain(..done);
        if self.input.is_empty() {
            // Free the buffer, so that a large request does not stay in memory.
            self.input = Vec::new();
        }
        Ok(requests)
    }

    /// Queues a message and writes as much as the socket accepts.
    pub(super) fn send(&mut self, message: &ServerFrame) -> io::Result<()> {
        let frame = protocol::encode(message).map_err(io::Error::other)?;
        if self.output.len() + frame.len() > MAX_UNREAD {
            return Err(io::Error::other("the client is not reading"));
        }
        self.output.extend_from_slice(&frame);
        self.flush()
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        let mut written = 0;
        while written < self.output.len() {
            match self.stream.write(&self.output[written..]) {
                Ok(count) => written += count,
                Err(error) if would_block(&error) => break,
                Err(error) => return Err(error),
            }
        }
        self.output.drain(..written);
        if self.output.is_empty() {
            self.output = Vec::new();
        }
        Ok(())
    }
}

fn would_block(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
    )
}
