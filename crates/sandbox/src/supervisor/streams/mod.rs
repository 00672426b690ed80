//! The standard streams of one process, a container's own or one that joined it, and where their bytes go.
//!
//! All its descriptors are in the poller, and tell only changes; [`Streams::pump`] then moves whatever can
//! move. Nothing waits and nothing piles up: output is not read while a client has not taken what was read before, and a
//! client is not read while the process has not taken its input. So the kernel's buffers slow down whoever is faster.

mod client;
mod sink;

use std::os::fd::{AsFd, OwnedFd};

use rustix::event::PollFlags;
use rustix::io::Errno;

pub(super) use client::Client;
pub(super) use sink::Sink;

use super::container::More;
use super::launch::Ends;
use super::poller::{self, Poller, Token};
use crate::container::console;
use crate::streams::{StreamName, TerminalSize};
use client::Input;

/// Reads of a terminal, each of at most 4 KiB, before others have their turn.
const TERMINAL_READS_PER_TURN: u32 = 16;
/// Reads of a stream whose process ended: more than a pipe (1 MiB at most) or a terminal (640 KiB in pieces of 4 KiB)
/// holds, but an end, should another process have got hold of its output and write on.
const READS_AT_END: u32 = 256;
const OUTPUTS: [StreamName; 2] = [StreamName::Stdout, StreamName::Stderr];

/// What all streams share.
pub(super) struct Shared<'a> {
    pub(super) poller: &'a Poller,
    /// For what is read.
    pub(super) scratch: &'a mut [u8],
    /// For entries of logs.
    pub(super) entries: &'a mut Vec<u8>,
}

pub(super) struct Streams {
    /// The process's.
    number: u64,
    /// Pipes that have something, in the order in which they got it: all that is known of the order between the two.
    ready: Vec<StreamName>,
    /// A terminal's master takes the place of standard output, and is the input, too.
    ends: Ends,
    terminal: bool,
    /// For a terminal that has yet to come.
    size: Option<TerminalSize>,
    sink: Sink,
    clients: Vec<Client>,
    /// The process has.
    ended: bool,
}

impl Streams {
    pub(super) fn new(number: u64, ends: Ends, sink: Sink, poller: &Poller) -> Streams {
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
        }
    }

    pub(super) fn attach(&mut self, mut client: Client, poller: &Poller) {
        // One that cannot be watched sees its end at once.
        if poller
            .add_both_ways(&client, Token::Streams(self.number))
            .is_ok()
        {
            self.sink.replay(|name, bytes| client.queue(name, bytes));
            self.clients.push(client);
        }
    }

    /// Without a terminal there is nothing to do.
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

    /// Moves what can move. After [`More::Ended`] nothing of it is open.
    pub(super) fn pump(&mut self, shared: &mut Shared<'_>) -> More {
        self.take_terminal(shared.poller);
        let mut again = self.feed(shared);
        self.clients.iter_mut().for_each(Client::flush);
        if self.terminal {
            again |= (0..TERMINAL_READS_PER_TURN)
                .all(|_| self.has_room() && self.read(StreamName::Stdout, shared));
        } else if self.has_room() {
            self.read_ready(shared);
        }
        let over = self.ended && self.ends.stdout.is_none() && self.ends.stderr.is_none();
        if over {
            self.clients.iter_mut().for_each(Client::dismiss);
        }
        for client in self.clients.extract_if(.., |client| client.is_done()) {
            shared.poller.remove(&client);
        }
        match (over && self.clients.is_empty(), again) {
            (true, _) => More::Ended,
            (false, true) => More::Now,
            (false, false) => More::Later,
        }
    }

    /// The process has ended. What it started may write on into its pipes, but a terminal hangs up.
    pub(super) fn end(&mut self, shared: &mut Shared<'_>) {
        if self.terminal {
            self.finish(shared);
        }
        self.ended = true;
        close(&mut self.ends.stdin, shared.poller);
    }

    /// Clients get what was written until now, and then their end.
    pub(super) fn dismiss_clients(&mut self, shared: &mut Shared<'_>) {
        self.read_ready(shared);
        for name in OUTPUTS {
            for _ in 0..READS_AT_END {
                if !self.read(name, shared) {
                    break;
                }
            }
        }
        self.clients.iter_mut().for_each(Client::dismiss);
    }

    /// The process has ended, and nothing else shall write. Returns the sink, with all the output; clients get the rest at
    /// their own pace.
    pub(super) fn finish(&mut self, shared: &mut Shared<'_>) -> Sink {
        self.ended = true;
        self.take_terminal(shared.poller);
        self.dismiss_clients(shared);
        for name in OUTPUTS {
            self.close_output(name, shared);
        }
        close(&mut self.ends.stdin, shared.poller);
        close(&mut self.ends.console, shared.poller);
        std::mem::take(&mut self.sink)
    }

    fn take_terminal(&mut self, poller: &Poller) {
        let Some(socket) = &self.ends.console else {
            return;
        };
        match console::receive(socket.as_fd()) {
            Ok(master) => self.ends.stdout = master,
            Err(Errno::AGAIN) => return,
            Err(error) => eprintln!("a container's terminal does not come: {error}"),
        }
        close(&mut self.ends.console, poller);
        if let Some(master) = &self.ends.stdout {
            watch(poller, master, Token::Streams(self.number));
        }
        if let Some(Err(error)) = self.size.map(|size| self.resize(size)) {
            eprintln!("a container's terminal keeps its size: {error}");
        }
    }

    fn output(&mut self, name: StreamName) -> &mut Option<OwnedFd> {
        match name {
            StreamName::Stdout => &mut self.ends.stdout,
            StreamName::Stderr => &mut self.ends.stderr,
        }
    }

    fn has_room(&self) -> bool {
        !self.clients.iter().any(Client::is_behind)
    }

    /// Each once; the poller tells again of those that have more.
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

    /// Reads once; says whether there was something.
    fn read(&mut self, name: StreamName, shared: &mut Shared<'_>) -> bool {
        let Some(fd) = self.output(name) else {
            return false;
        };
        match rustix::io::read(fd, &mut *shared.scratch) {
            Ok(count @ 1..) => {
                let bytes = &shared.scratch[..count];
                for client in &mut self.clients {
                    client.queue(name, bytes);
                    client.flush();
                }
                let heard = self.clients.iter().any(Client::listens);
                self.sink.write(name, bytes, heard, shared.entries);
                return true;
            }
            Err(Errno::AGAIN) => {}
            // The program may open its terminal again, and closing ours would hang up.
            _ if self.terminal => {}
            _ => self.close_output(name, shared),
        }
        false
    }

    fn close_output(&mut self, name: StreamName, shared: &mut Shared<'_>) {
        close(self.output(name), shared.poller);
        self.sink.end(name, shared.entries);
    }

    /// Gives the process some of each client's input; says whether there may be more at once.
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

/// How many bytes are done with. Those that nobody will ever read are.
fn write_input(ends: &Ends, terminal: bool, bytes: &[u8]) -> usize {
    let fd = if terminal { &ends.stdout } else { &ends.stdin };
    match fd {
        None if ends.console.is_some() => 0,
        None => bytes.len(),
        // Even a write that a terminal refuses wakes the poller, which would try again without end.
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
        // Out of memory for watches: output is still read when the process ends.
        eprintln!("cannot watch a stream of a container: {error}");
    }
}

fn close(fd: &mut Option<OwnedFd>, poller: &Poller) {
    if let Some(fd) = fd.take() {
        poller.remove(fd);
    }
}
