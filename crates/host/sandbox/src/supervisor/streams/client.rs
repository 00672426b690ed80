//! A client attached to a process. It exchanges chunks without blocking.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::event::PollFlags;
use rustix::io::Errno;

use crate::streams::{CHUNK_HEADER, StreamName, Wanted, parse_chunk_header, put_chunk};
use crate::supervisor::poller;

pub(in crate::supervisor) struct Client {
    socket: OwnedFd,
    wanted: Wanted,
    /// The chunks that the client has not read yet.
    output: Vec<u8>,
    /// The client's input that the process has not read yet.
    input: Vec<u8>,
    /// Bytes until the next header of input.
    rest_of_chunk: usize,
    /// Whether the client has stopped sending.
    input_closed: bool,
    /// Whether the client has stopped receiving. Its earlier input is still delivered.
    output_closed: bool,
    /// Whether the client receives only the output that is already queued.
    dismissed: bool,
}

/// A client's pending input for the process.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Input<'a> {
    /// No input until the next poller event.
    Nothing,
    /// Call again for more.
    More,
    /// Data to write. Report the number of bytes written with [`Client::consume`].
    Bytes(&'a [u8]),
    /// The end of standard input.
    Close,
}

impl AsFd for Client {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Client {
    pub(in crate::supervisor) fn new(socket: OwnedFd, wanted: Wanted) -> std::io::Result<Client> {
        rustix::io::ioctl_fionbio(&socket, true)?;
        Ok(Client {
            socket,
            wanted,
            output: Vec::new(),
            input: Vec::new(),
            rest_of_chunk: 0,
            input_closed: false,
            output_closed: false,
            dismissed: false,
        })
    }

    pub(super) fn listens(&self) -> bool {
        !self.output_closed && !self.dismissed
    }

    pub(super) fn is_behind(&self) -> bool {
        self.listens() && !self.output.is_empty()
    }

    pub(super) fn dismiss(&mut self) {
        self.dismissed = true;
    }

    pub(super) fn is_done(&self) -> bool {
        (self.output_closed && self.input_closed) || (self.dismissed && self.output.is_empty())
    }

    pub(super) fn queue(&mut self, name: StreamName, bytes: &[u8]) {
        let wanted = match name {
            StreamName::Stdout => self.wanted.stdout,
            StreamName::Stderr => self.wanted.stderr,
        };
        if wanted && self.listens() {
            put_chunk(&mut self.output, name as u8, bytes);
        }
    }

    /// Writes as much as the socket accepts.
    pub(super) fn flush(&mut self) {
        while !self.output.is_empty() && !self.output_closed {
            match rustix::io::write(&self.socket, &self.output) {
                Ok(count) => drop(self.output.drain(..count)),
                Err(Errno::AGAIN) => return,
                Err(_) => self.output_closed = true,
            }
        }
        self.output.clear();
    }

    pub(super) fn input(&mut self, scratch: &mut [u8]) -> Input<'_> {
        let needed = match self.rest_of_chunk {
            0 => CHUNK_HEADER,
            _ => 1,
        };
        if self.input.len() < needed && !self.receive(scratch) {
            return Input::Nothing;
        }
        if self.rest_of_chunk == 0
            && let Some(header) = self.input.first_chunk()
        {
            (_, self.rest_of_chunk) = parse_chunk_header(*header);
            self.input.drain(..CHUNK_HEADER);
            if self.rest_of_chunk == 0 {
                return Input::Close;
            }
        }
        match self.rest_of_chunk.min(self.input.len()) {
            0 => Input::More,
            count => Input::Bytes(&self.input[..count]),
        }
    }

    pub(super) fn consume(&mut self, count: usize) {
        self.input.drain(..count);
        self.rest_of_chunk -= count;
    }

    /// Reads from the socket and returns whether any data arrived.
    fn receive(&mut self, scratch: &mut [u8]) -> bool {
        match rustix::io::read(&self.socket, &mut *scratch) {
            Ok(count @ 1..) => {
                if self.wanted.stdin {
                    self.input.extend_from_slice(&scratch[..count]);
                }
                return true;
            }
            Err(Errno::AGAIN) => {}
            _ => {
                self.input_closed = true;
                self.output_closed |= poller::is(&self.socket, PollFlags::HUP);
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::streams::STDIN;

    /// The process's input when the chunks are read `step` bytes at a time. `$` marks the end of the input.
    fn delivered(chunks: &[&str], step: usize) -> String {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let wanted = Wanted {
            stdin: true,
            ..Wanted::default()
        };
        let mut client = Client::new(ours.into(), wanted).unwrap();
        let mut sent = Vec::new();
        for chunk in chunks {
            put_chunk(&mut sent, STDIN, chunk.as_bytes());
        }
        theirs.write_all(&sent).unwrap();
        drop(theirs);
        let mut got = String::new();
        loop {
            match client.input(&mut vec![0; step]) {
                Input::Nothing => return got,
                Input::More => {}
                Input::Close => got.push('$'),
                Input::Bytes(bytes) => {
                    got.push(bytes[0].into());
                    client.consume(1);
                }
            }
        }
    }

    #[test]
    fn input_survives_any_split_and_only_an_empty_chunk_closes_it() {
        for step in 1..30 {
            assert_eq!(delivered(&["ab", "cdefghi", ""], step), "abcdefghi$");
            assert_eq!(delivered(&["ab", "c"], step), "abc");
        }
    }
}
