//! Sockets held open for the next daemon. The kernel queues what arrives in the meantime.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd, OwnedFd};

use rustix::io::{Errno, ioctl_fionbio};
use rustix::net::sockopt::socket_peercred;
use rustix::net::{SocketFlags, accept_with};
use rustix::process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

use super::poller::Token;
use super::server::{Answer, Server};
use crate::protocol::{Refusal, RefusalKind, Reply};
use crate::{resolver, supervisor_dirs};

/// The number of connections accepted per pass, so that clients cannot starve the containers.
const CALLERS_AT_ONCE: usize = 64;

/// The held sockets by name.
pub(super) type Kept = BTreeMap<String, HeldSocket>;

pub(super) struct HeldSocket {
    socket: OwnedFd,
    /// The socket's number in the poller, or `None` if connections are left for the next daemon.
    answered: Option<u64>,
    answering: AcceptMode,
}

/// When the supervisor accepts and closes connections to a socket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AcceptMode {
    Never,
    Always,
    WithoutDaemon,
}

impl Server {
    pub(super) fn keep(
        &mut self,
        connection: u64,
        name: String,
        descriptor: i32,
        answering: AcceptMode,
    ) -> Answer {
        let client = self.connections.get(&connection);
        let copy = client.map(|client| copy(client.fd(), descriptor));
        let held = copy.map(|copy| self.hold(copy?, answering));
        match held {
            Some(Ok(held)) => {
                self.release(&name);
                self.kept.insert(name, held);
                Ok(Reply::Done)
            }
            Some(Err(error)) => {
                let text = format!("cannot take over a descriptor: {error}");
                Err(Refusal::new(RefusalKind::SetupFailed, text))
            }
            // The client has disconnected, so the reply is discarded.
            None => Ok(Reply::Done),
        }
    }

    fn hold(&mut self, socket: OwnedFd, answering: AcceptMode) -> io::Result<HeldSocket> {
        let answered = (answering != AcceptMode::Never).then(|| self.number());
        if let Some(number) = answered {
            ioctl_fionbio(&socket, true)?;
            self.poller.add_changes(&socket, Token::Caller(number))?;
        }
        Ok(HeldSocket {
            socket,
            answered,
            answering,
        })
    }

    pub(super) fn release(&mut self, name: &str) {
        if let Some(held) = self.kept.remove(name)
            && held.answered.is_some()
        {
            self.poller.remove(&held.socket);
        }
    }

    pub(super) fn list_kept(&self) -> Answer {
        let kept = self.kept.iter();
        let kept = kept.map(|(name, held)| (name.clone(), held.socket.as_raw_fd()));
        Ok(Reply::Kept(kept.collect()))
    }

    /// Starts the process that answers the tasks' DNS queries, once the last daemon has gone.
    pub(super) fn start_resolver(&mut self) {
        let held = self.kept.iter();
        let held = held.filter(|(name, _)| name.starts_with(resolver::SOCKETS));
        let sockets = Vec::from_iter(held.map(|(name, it)| (name.as_str(), it.socket.as_raw_fd())));
        if sockets.is_empty() || !self.connections.is_empty() || self.resolver.is_some() {
            return;
        }
        match resolver::start(supervisor_dirs::exec_root(&self.dir), &sockets) {
            Ok(process) => self.resolver = Some(process),
            Err(error) => eprintln!("names are not resolved until a daemon runs: {error}"),
        }
    }

    /// Closes the pending connections that a disconnected daemon did not accept, which would otherwise hang.
    pub(super) fn answer_waiting_callers(&self) {
        for number in self.kept.values().filter_map(|held| held.answered) {
            self.answer_callers(number);
        }
    }

    /// Accepts and closes connections, which shows that the supervisor is alive or that no daemon is. Unaccepted
    /// connections would fill the kernel's queue, and the socket would then stop responding.
    pub(super) fn answer_callers(&self, number: u64) {
        let mut kept = self.kept.values();
        let Some(held) = kept.find(|held| held.answered == Some(number)) else {
            return;
        };
        if held.answering == AcceptMode::WithoutDaemon && !self.connections.is_empty() {
            return;
        }
        for _ in 0..CALLERS_AT_ONCE {
            // An aborted connection counts as handled. After other errors, the next connection wakes the poller.
            match accept_with(&held.socket, SocketFlags::CLOEXEC) {
                Ok(_) | Err(Errno::CONNABORTED | Errno::INTR) => {}
                Err(_) => return,
            }
        }
        // Fails only if memory is exhausted, and the next connection wakes the poller anyway.
        let _ = self.poller.again(&held.socket, Token::Caller(number));
    }
}

/// Duplicates a descriptor of the peer process.
pub(super) fn copy(client: BorrowedFd<'_>, descriptor: i32) -> io::Result<OwnedFd> {
    let process = pidfd_open(socket_peercred(client)?.pid, PidfdFlags::empty())?;
    Ok(pidfd_getfd(process, descriptor, PidfdGetfdFlags::empty())?)
}
