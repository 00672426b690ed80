//! Moves the data of the standard streams of one main or exec process.
//!
//! All descriptors are edge-triggered in the poller, and [`Streams::pump`] moves whatever data it can. Nothing blocks
//! or accumulates: output is not read until the clients have read the previous output, and a client is not read until
//! the process has read its input. The kernel's buffers thus apply backpressure to the faster side.

mod client;
mod gated;
mod sink;

use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::time::Instant;

use rustix::event::PollFlags;
use rustix::io::Errno;

pub(super) use client::Client;
pub(super) use sink::Sink;

use super::container::ReadAgain;
use super::launch::StreamEnds;
use super::poller::{self, Poller, Token};
use crate::container::console;
use crate::gate::Marks;
use crate::streams::{StreamName, TerminalSize};
use client::Input;
use gated::Gated;

/// The number of terminal reads, each of at most 4 KiB, before other streams get a turn.
const TERMINAL_READS_PER_TURN: u32 = 16;
/// The maximum number of reads after a process has exited. It exceeds the capacity of a pipe (at most 1 MiB) and a
/// terminal (640 KiB in 4 KiB reads), but stops if another process has inherited the output and keeps writing.
const READS_AT_END: u32 = 256;
const OUTPUTS: [StreamName; 2] = [StreamName::Stdout, StreamName::Stderr];

/// What all streams share.
pub(super) struct Shared<'a> {
    pub(super) poller: &'a Poller,
    /// The read buffer.
    pub(super) scratch: &'a mut [u8],
    /// The buffer for log entries.
    pub(super) entries: &'a mut Vec<u8>,
}

pub(super) struct Streams {
    /// The process's number.
    number: u64,
    /// The readable pipes, in the order in which they became readable. Nothing else is known about their order.
    ready: Vec<StreamName>,
    /// With a terminal, its master replaces standard output and is also the input.
    ends: StreamEnds,
    terminal: bool,
    /// The size to apply when the terminal arrives.
    size: Option<TerminalSize>,
    sink: Sink,
    clients: Vec<Client>,
    /// Whether the process has exited.
    ended: bool,
    /// Present for a member of a gate.
    gated: Option<Gated>,
    /// Whether the clients are dismissed as soon as no output waits at the gate.
    dismisses: bool,
}

impl Streams {
    pub(super) fn new(
        number: u64,
        ends: StreamEnds,
        sink: Sink,
        marks: Option<Rc<Marks>>,
        poller: &Poller,
    ) -> Streams {
        for (fd, token) in [
            (&ends.stdin, Token::Streams(number)),
            (&ends.console, Token::Streams(number)),
            (&ends.stdout, Token::Output(number, StreamName::Stdout)),
            (&ends.stderr, Token::Output(number, StreamName::Stderr)),
        ] {
            if let Some(fd) = fd {
                watch(poller, fd, token);
            }
        }
        Streams {
            number,
            ready: Vec::new(),
            terminal: ends.console.is_some(),
            ends,
            size: None,
            sink,
            clients: Vec::new(),
            ended: false,
            gated: marks.map(Gated::new),
            dismisses: false,
        }
    }

    pub(super) fn attach(&mut self, mut client: Client, poller: &Poller) {
        // A client that cannot be polled is disconnected immediately.
        if poller
            .add_both_ways(&client, Token::Streams(self.number))
            .is_ok()
        {
            self.sink.replay(|name, bytes| client.queue(name, bytes));
            self.clients.push(client);
        }
    }

    /// Resizes the terminal, if there is one.
    pub(super) fn resize(&mut self, size: TerminalSize) -> rustix::io::Result<()> {
        self.size = Some(size);
        match &self.ends.stdout {
            Some(master) if self.terminal => console::resize(master, size),
            _ => Ok(()),
        }
    }

    pub(super) fn has_output(&mut self, name: StreamName) {
        if !self.ready.contains(&name) {
            self.ready.push(name);
        }
    }

    /// Moves all data that can be moved. After [`ReadAgain::Ended`], all descriptors are closed.
    pub(super) fn pump(&mut self, shared: &mut Shared<'_>) -> ReadAgain {
        self.take_terminal(shared.poller);
        let mut again = self.feed(shared);
        self.clients.iter_mut().for_each(Client::flush);
        while let Some(piece) = self.gated.as_mut().and_then(Gated::release) {
            self.deliver(piece.name, &piece.bytes, shared.entries);
        }
        if self.terminal {
            again |= (0..TERMINAL_READS_PER_TURN)
                .all(|_| self.has_room() && self.read(StreamName::Stdout, shared));
        } else if self.has_room() {
            self.read_ready(shared);
        }
        let is_passed = self.gated_since().is_none();
        let over =
            self.ended && self.ends.stdout.is_none() && self.ends.stderr.is_none() && is_passed;
        if over || (is_passed && std::mem::take(&mut self.dismisses)) {
            self.clients.iter_mut().for_each(Client::dismiss);
        }
        for client in self.clients.extract_if(.., |client| client.is_done()) {
            shared.poller.remove(&client);
        }
        match (over && self.clients.is_empty(), again) {
            (true, _) => ReadAgain::Ended,
            (false, true) => ReadAgain::Now,
            (false, false) => ReadAgain::Later,
        }
    }

    /// Handles the process's exit. Its children may keep writing to its pipes, but a terminal hangs up.
    pub(super) fn end(&mut self, shared: &mut Shared<'_>) {
        if self.terminal {
            self.finish(shared);
        }
        self.ended = true;
        close(&mut self.ends.stdin, shared.poller);
    }

    /// Sends clients the output written so far, and then disconnects them.
    pub(super) fn dismiss_clients(&mut self, shared: &mut Shared<'_>) {
        self.read_ready(shared);
        for name in OUTPUTS {
            for _ in 0..READS_AT_END {
                if !self.read(name, shared) {
                    break;
                }
            }
        }
        self.dismisses = self.gated_since().is_some();
        if !self.dismisses {
            self.clients.iter_mut().for_each(Client::dismiss);
        }
    }

    /// Since when output waits at the gate.
    pub(super) fn gated_since(&self) -> Option<Instant> {
        self.gated.as_ref()?.since()
    }

    /// Closes the streams of an exited process, so that nothing else can write. Returns the sink with all the output,
    /// unless some still waits at the gate. Clients receive the rest at their own pace.
    pub(super) fn finish(&mut self, shared: &mut Shared<'_>) -> Sink {
        self.ended = true;
        self.take_terminal(shared.poller);
        self.dismiss_clients(shared);
        for name in OUTPUTS {
            self.close_output(name, shared);
        }
        close(&mut self.ends.stdin, shared.poller);
        close(&mut self.ends.console, shared.poller);
        match self.gated_since() {
            Some(_) => Sink::Nothing,
            None => std::mem::take(&mut self.sink),
        }
    }

    fn take_terminal(&mut self, poller: &Poller) {
        let Some(socket) = &self.ends.console else {
            return;
        };
        match console::receive(socket.as_fd()) {
            Ok(master) => self.ends.stdout = master,
            Err(Errno::AGAIN) => return,
            Err(error) => eprintln!("cannot receive a container's terminal: {error}"),
        }
        close(&mut self.ends.console, poller);
        if let Some(master) = &self.ends.stdout {
            watch(poller, master, Token::Streams(self.number));
        }
        if let Some(Err(error)) = self.size.map(|size| self.resize(size)) {
            eprintln!("cannot resize a container's terminal: {error}");
        }
    }

    fn output(&mut self, name: StreamName) -> &mut Option<OwnedFd> {
        match name {
            StreamName::Stdout => &mut self.ends.stdout,
            StreamName::Stderr => &mut self.ends.stderr,
        }
    }

    fn has_room(&self) -> bool {
        let is_full = self.gated.as_ref().is_some_and(Gated::is_full);
        !(self.clients.iter()).any(|it| it.is_behind() || (is_full && it.listens()))
    }

    /// Reads each ready pipe once. The poller reports those with more data again.
    fn read_ready(&mut self, shared: &mut Shared<'_>) {
        for name in std::mem::take(&mut self.ready) {
            let token = Token::Output(self.number, name);
            if self.read(name, shared)
                && let Some(fd) = self.output(name)
                && let Err(error) = shared.poller.again(fd, token)
            {
                eprintln!("cannot watch a stream of a container: {error}");
            }
        }
    }

    /// Reads once and returns whether there was data.
    fn read(&mut self, name: StreamName, shared: &mut Shared<'_>) -> bool {
        let Some(fd) = self.output(name) else {
            return false;
        };
        match rustix::io::read(fd, &mut *shared.scratch) {
            Ok(count @ 1..) => {
                self.pass_on(name, &shared.scratch[..count], shared.entries);
                return true;
            }
            Err(Errno::AGAIN) => {}
            // The process may reopen its terminal, and closing the master would hang it up.
            _ if self.terminal => {}
            _ => self.close_output(name, shared),
        }
        false
    }

    fn close_output(&mut self, name: StreamName, shared: &mut Shared<'_>) {
        close(self.output(name), shared.poller);
        self.pass_on(name, &[], shared.entries);
    }

    /// No bytes mean the end of the stream.
    fn pass_on(&mut self, name: StreamName, bytes: &[u8], entries: &mut Vec<u8>) {
        if !self.gated.as_mut().is_some_and(|it| it.keep(name, bytes)) {
            self.deliver(name, bytes, entries);
        }
    }

    fn deliver(&mut self, name: StreamName, bytes: &[u8], entries: &mut Vec<u8>) {
        if bytes.is_empty() {
            return self.sink.end(name, entries);
        }
        for client in &mut self.clients {
            client.queue(name, bytes);
            client.flush();
        }
        let delivered_to_client = self.clients.iter().any(Client::listens);
        self.sink.write(name, bytes, delivered_to_client, entries);
    }

    /// Writes some of each client's input to the process. Returns whether more may be available immediately.
    fn feed(&mut self, shared: &mut Shared<'_>) -> bool {
        let mut again = false;
        for client in &mut self.clients {
            match client.input(shared.scratch) {
                Input::Nothing => continue,
                Input::More => {}
                Input::Close => close(&mut self.ends.stdin, shared.poller),
                Input::Bytes(bytes) => match write_input(&self.ends, self.terminal, bytes) {
                    0 => continue,
                    count => client.consume(count),
                },
            }
            again = true;
        }
        again
    }
}

/// Returns the number of bytes consumed. Bytes that can never be read count as consumed.
fn write_input(ends: &StreamEnds, terminal: bool, bytes: &[u8]) -> usize {
    let fd = if terminal { &ends.stdout } else { &ends.stdin };
    match fd {
        None if ends.console.is_some() => 0,
        None => bytes.len(),
        // Even a write that a terminal rejects wakes the poller, which would cause a busy loop.
        Some(fd) if terminal && !poller::is(fd, PollFlags::OUT) => 0,
        Some(fd) => match rustix::io::write(fd, bytes) {
            Ok(count) => count,
            Err(Errno::AGAIN) => 0,
            Err(_) => bytes.len(),
        },
    }
}

fn watch(poller: &Poller, fd: &OwnedFd, token: Token) {
    if let Err(error) = poller.add_both_ways(fd, token) {
        // Out of memory for watches. The output is still read when the process exits.
        eprintln!("cannot watch a stream of a container: {error}");
    }
}

fn close(fd: &mut Option<OwnedFd>, poller: &Poller) {
    if let Some(fd) = fd.take() {
        poller.remove(fd);
    }
}
