//! The event loop's epoll wrapper.

use std::io;
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::time::Duration;

use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;

use crate::streams::StreamName;
use crate::sys::check;

/// Identifies the owner of a ready descriptor. Numbers are never reused, so a stale event matches nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token {
    Listener,
    Signals,
    LeaseTimer,
    Connection(u64),
    /// A pipe that a process writes to.
    Output(u64, StreamName),
    /// Any other descriptor of its streams.
    Streams(u64),
    /// A client that waits for a process.
    EarlyClient(u64),
    /// A container's setup report.
    Report(u64),
    /// An exec process's setup report.
    ExecReport(u64),
    /// A held socket whose connections the supervisor accepts.
    Caller(u64),
}

/// The kind is in the top byte, which the numbers never reach.
const KIND_SHIFT: u32 = 56;

impl Token {
    fn encode(self) -> u64 {
        let (kind, number) = match self {
            Token::Listener => (0, 0),
            Token::Signals => (1, 0),
            Token::Connection(number) => (2, number),
            Token::Streams(number) => (3, number),
            Token::EarlyClient(number) => (4, number),
            Token::Report(number) => (5, number),
            Token::ExecReport(number) => (6, number),
            Token::Caller(number) => (7, number),
            Token::Output(number, StreamName::Stdout) => (8, number),
            Token::Output(number, StreamName::Stderr) => (9, number),
            Token::LeaseTimer => (10, 0),
        };
        kind << KIND_SHIFT | number
    }

    fn decode(data: u64) -> Token {
        let number = data & ((1 << KIND_SHIFT) - 1);
        match data >> KIND_SHIFT {
            0 => Token::Listener,
            1 => Token::Signals,
            2 => Token::Connection(number),
            3 => Token::Streams(number),
            4 => Token::EarlyClient(number),
            5 => Token::Report(number),
            6 => Token::ExecReport(number),
            7 => Token::Caller(number),
            8 => Token::Output(number, StreamName::Stdout),
            9 => Token::Output(number, StreamName::Stderr),
            _ => Token::LeaseTimer,
        }
    }
}

/// An epoll instance. Registrations are level-triggered unless documented otherwise.
pub(super) struct Poller {
    epoll: OwnedFd,
}

impl Poller {
    pub(super) fn new() -> io::Result<Poller> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        Ok(Poller { epoll })
    }

    /// Waits for input, until `fd` is closed (in all processes) or removed.
    pub(super) fn add(&self, fd: impl AsFd, token: Token) -> io::Result<()> {
        let data = EventData::new_u64(token.encode());
        Ok(epoll::add(&self.epoll, fd, data, EventFlags::IN)?)
    }

    /// Waits for input, edge-triggered. Read until nothing is left, or call [`Poller::again`].
    pub(super) fn add_changes(&self, fd: impl AsFd, token: Token) -> io::Result<()> {
        let data = EventData::new_u64(token.encode());
        Ok(epoll::add(
            &self.epoll,
            fd,
            data,
            EventFlags::IN | EventFlags::ET,
        )?)
    }

    /// Waits for readability and writability, edge-triggered.
    pub(super) fn add_both_ways(&self, fd: impl AsFd, token: Token) -> io::Result<()> {
        let data = EventData::new_u64(token.encode());
        let flags = EventFlags::IN | EventFlags::OUT | EventFlags::ET;
        Ok(epoll::add(&self.epoll, fd, data, flags)?)
    }

    /// Waits only for the peer to shut down its sending side.
    pub(super) fn add_end(&self, fd: impl AsFd, token: Token) -> io::Result<()> {
        let data = EventData::new_u64(token.encode());
        Ok(epoll::add(&self.epoll, fd, data, EventFlags::RDHUP)?)
    }

    /// Re-arms a descriptor added with [`Poller::add_changes`], so that it is reported again if it is still ready.
    pub(super) fn again(&self, fd: impl AsFd, token: Token) -> io::Result<()> {
        let data = EventData::new_u64(token.encode());
        Ok(epoll::modify(
            &self.epoll,
            fd,
            data,
            EventFlags::IN | EventFlags::ET,
        )?)
    }

    /// Sets whether to also wait for writability.
    pub(super) fn wait_for_output(
        &self,
        fd: impl AsFd,
        token: Token,
        output: bool,
    ) -> io::Result<()> {
        let mut flags = EventFlags::IN;
        flags.set(EventFlags::OUT, output);
        let data = EventData::new_u64(token.encode());
        Ok(epoll::modify(&self.epoll, fd, data, flags)?)
    }

    /// Must precede closing: a child that has not closed its copy yet would keep the registration
    /// alive.
    pub(super) fn remove(&self, fd: impl AsFd) {
        // It does not matter if the descriptor was not registered.
        let _ = epoll::delete(&self.epoll, fd);
    }

    /// Blocks indefinitely if there is no timeout.
    pub(super) fn wait(
        &self,
        ready: &mut Vec<(Token, EventFlags)>,
        timeout: Option<Duration>,
    ) -> io::Result<()> {
        /// Events per pass; more wait for the next one.
        const BATCH: usize = 64;
        let none = Event {
            flags: EventFlags::empty(),
            data: EventData::new_u64(0),
        };
        let mut events = [none; BATCH];
        let timeout = timeout.map(|timeout| Timespec {
            tv_sec: timeout.as_secs() as i64,
            tv_nsec: i64::from(timeout.subsec_nanos()),
        });
        ready.clear();
        match epoll::wait(&self.epoll, &mut events[..], timeout.as_ref()) {
            Ok(count) => {
                let events = events[..count].iter();
                ready.extend(events.map(|event| (Token::decode(event.data.u64()), event.flags)));
                Ok(())
            }
            Err(Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Whether a descriptor is in this state now.
pub(super) fn is(fd: impl AsFd, state: PollFlags) -> bool {
    let mut asked = [PollFd::new(&fd, state)];
    let polled = rustix::event::poll(&mut asked, Some(&Timespec::default()));
    polled.is_ok() && asked[0].revents().contains(state)
}

/// Blocks SIGCHLD and SIGTERM, and returns a signalfd for them.
pub(super) fn signals() -> io::Result<OwnedFd> {
    // SAFETY: the set is initialised by sigemptyset, and the pointers are valid for the calls.
    unsafe {
        let mut set = std::mem::zeroed();
        libc::sigemptyset(&raw mut set);
        libc::sigaddset(&raw mut set, libc::SIGCHLD);
        libc::sigaddset(&raw mut set, libc::SIGTERM);
        check(libc::sigprocmask(
            libc::SIG_BLOCK,
            &raw const set,
            std::ptr::null_mut(),
        ))?;
        let fd = check(libc::signalfd(
            -1,
            &raw const set,
            libc::SFD_CLOEXEC | libc::SFD_NONBLOCK,
        ))?;
        Ok(OwnedFd::from_raw_fd(fd as i32))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_round_trip() {
        for token in [
            Token::Listener,
            Token::Signals,
            Token::LeaseTimer,
            Token::Connection(1),
            Token::Streams(u64::from(u32::MAX) + 7),
            Token::EarlyClient(2),
            Token::Report(3),
            Token::ExecReport(6),
            Token::Caller(7),
            Token::Output(8, StreamName::Stdout),
            Token::Output(9, StreamName::Stderr),
        ] {
            assert_eq!(Token::decode(token.encode()), token);
        }
    }
}
