//! Somebody who is attached to a process: pieces in and out, never blocking.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::event::PollFlags;
use rustix::io::Errno;

use crate::streams::{PIECE_HEADER, StreamName, Wanted, piece_of, put_piece};
use crate::supervisor::poller;

pub(in crate::supervisor) struct Client {
    socket: OwnedFd,
    wanted: Wanted,
    /// Pieces that it has not taken yet.
    output: Vec<u8>,
    /// What it sent and the process has not taken yet.
    input: Vec<u8>,
    /// Bytes until the next header of input.
    rest_of_piece: usize,
    /// It sends no more.
    silent: bool,
    /// It takes no more. What it sent before still counts.
    deaf: bool,
    /// It gets what is queued, and no more.
    dismissed: bool,
}

/// What a client has for the process.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Input<'a> {
    /// Until the poller says otherwise.
    Nothing,
    /// Ask again.
    More,
    /// Say with [`Client::consume`] how many were taken.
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
            rest_of_piece: 0,
            silent: false,
            deaf: false,
            dismissed: false,
        })
    }

    pub(super) fn listens(&self) -> bool {
        !self.deaf && !self.dismissed
    }

    pub(super) fn is_behind(&self) -> bool {
        self.listens() && !self.output.is_empty()
    }

    pub(super) fn dismiss(&mut self) {
        self.dismissed = true;
    }

    pub(super) fn is_done(&self) -> bool {
        (self.deaf && self.silent) || (self.dismissed && self.output.is_empty())
    }

    pub(super) fn queue(&mut self, name: StreamName, bytes: &[u8]) {
        let wanted = match name {
            StreamName::Stdout => self.wanted.stdout,
            StreamName::Stderr => self.wanted.stderr,
        };
        if wanted && self.listens() {
            put_piece(&mut self.output, name as u8, bytes);
        }
    }

    /// Writes as much as it takes.
    pub(super) fn flush(&mut self) {
        while !self.output.is_empty() && !self.deaf {
            match rustix::io::write(&self.socket, &self.output) {
                Ok(count) => drop(self.output.drain(..count)),
                Err(Errno::AGAIN) => return,
                Err(_) => self.deaf = true,
            }
        }
        self.output.clear();
    }

    pub(super) fn input(&mut self, scratch: &mut [u8]) -> Input<'_> {
        let needed = match self.rest_of_piece {
            0 => PIECE_HEADER,
            _ => 1,
        };
        if self.input.len() < needed && !self.receive(scratch) {
            return Input::Nothing;
        }
        if self.rest_of_piece == 0
            && let Some(header) = self.input.first_chunk()
        {
            (_, self.rest_of_piece) = piece_of(*header);
            self.input.drain(..PIECE_HEADER);
            if self.rest_of_piece == 0 {
                return Input::Close;
            }
        }
        match self.rest_of_piece.min(self.input.len()) {
            0 => Input::More,
            count => Input::Bytes(&self.input[..count]),
        }
    }

    pub(super) fn consume(&mut self, count: usize) {
        self.input.drain(..count);
        self.rest_of_piece -= count;
    }

    /// Says whether something came.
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
                self.silent = true;
                self.deaf |= poller::is(&self.socket, PollFlags::HUP);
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

    /// What the process gets when the pieces are read in steps of so many bytes; `$` is the end of its input.
    fn delivered(pieces: &[&str], step: usize) -> String {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let wanted = Wanted {
            stdin: true,
            ..Wanted::default()
        };
        let mut client = Client::new(ours.into(), wanted).unwrap();
        let mut sent = Vec::new();
        for piece in pieces {
            put_piece(&mut sent, STDIN, piece.as_bytes());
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
    fn input_is_whole_wherever_it_is_cut_and_only_an_empty_piece_ends_it() {
        for step in 1..30 {
            assert_eq!(delivered(&["ab", "cdefghi", ""], step), "abcdefghi$");
            assert_eq!(delivered(&["ab", "c"], step), "abc");
        }
    }
}
