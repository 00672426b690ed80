//! Queries and aborts the TCP sockets of a network namespace through `sock_diag`.

use super::{KernelContext, KernelError, Namespace};
use crate::netlink::{ACKNOWLEDGE, ALL, Attributes, Reply, Socket, find, message, u32_at};
use nix::sys::socket::SockProtocol;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The request for the sockets of one family.
const SOCKETS_BY_FAMILY: u16 = 20;
/// The request that aborts one socket.
const DESTROY: u16 = 21;

/// Connection states, as bits in the request.
const ESTABLISHED: u32 = 1 << 1;
const SYN_RECEIVED: u32 = 1 << 3;
const TIME_WAIT: u32 = 1 << 6;
const CLOSE_WAIT: u32 = 1 << 8;
const LISTEN: u32 = 1 << 10;
/// The process has closed the socket, but the peer has not yet acknowledged everything.
const CLOSING: u32 = 1 << 4 | 1 << 9 | 1 << 11;

/// The attribute with `tcp_info`, and the bit that requests it.
const INFO: u16 = 2;
const WANT_INFO: u8 = 1 << (INFO - 1);
/// The attribute with the socket's mark.
const MARK: u16 = 15;
/// Offsets in `tcp_info`: milliseconds since data was last sent and received. Both start at 0 for a new connection.
const SINCE_SENT: usize = 44;
const SINCE_RECEIVED: usize = 52;
/// Offsets in `tcp_info`: bytes acknowledged by the peer, and bytes received.
const SENT: usize = 120;
const RECEIVED: usize = 128;
/// Offsets in `tcp_info`: bytes that wait until the peer has room, and segments with data in each direction.
const UNSENT: usize = 144;
const SEGMENTS_IN: usize = 152;
const SEGMENTS_OUT: usize = 156;

/// The size of a request, and of a socket record before its attributes.
const QUESTION: usize = 56;
const SOCKET: usize = 72;
/// Offsets in a socket record: the local port, the unread bytes, and the unacknowledged bytes.
const PORT: usize = 4;
const UNREAD: usize = 56;
const UNCONFIRMED: usize = 60;
/// The part of a socket record that identifies it, and its offset in a request. It ends with a number that is never reused.
const IDENTITY: std::ops::Range<usize> = 4..52;
const ASKED_IDENTITY: usize = 8;
/// The offsets of its port and its address, for the local end and the peer.
const ENDS: [(usize, usize); 2] = [(PORT, 8), (6, 24)];
/// A connection without traffic for this many milliseconds is idle, unless a request on it is unanswered. A client
/// sends its request immediately after connecting.
const RESTS_AFTER: u32 = 50;
/// The milliseconds that a client on the Internet may take for its next step, such as that of a TLS handshake.
const FAR_PAUSE: u32 = 300;

/// A TCP connection, as one of its ends sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Connection {
    pub(crate) local: SocketAddr,
    pub(crate) peer: SocketAddr,
}

/// What has passed over a connection. The counters wrap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Transfer {
    pub(crate) bytes_in: u32,
    pub(crate) segments_in: u32,
    pub(crate) segments_out: u32,
    /// The time since the last data in each direction, in ticks of a few milliseconds.
    pub(crate) since_in: Duration,
    pub(crate) since_out: Duration,
    /// Whether data waits until the peer has room for it.
    pub(crate) has_backlog: bool,
}

/// The sockets of one namespace.
#[derive(Debug)]
pub(crate) struct Tcp(Socket);

impl Tcp {
    /// Opens a `sock_diag` socket, which stays bound to the namespace.
    pub(crate) async fn of(namespace: &Namespace) -> Result<Tcp, KernelError> {
        let open = || Socket::open(SockProtocol::NetlinkSockDiag);
        let socket = namespace.run(open).await?;
        socket.map(Tcp).tried(tried)
    }

    /// As [`Tcp::of`], for the calling thread's namespace.
    pub(crate) fn here() -> io::Result<Tcp> {
        Socket::open(SockProtocol::NetlinkSockDiag).map(Tcp)
    }

    /// The bytes that were written to a connection, but not sent yet. `None` unless its socket is found, and has this mark.
    pub(crate) fn unsent(&self, asked: Connection, mark: u32) -> Option<u32> {
        let mut question = [0; QUESTION];
        let family = if asked.local.is_ipv4() {
            libc::AF_INET
        } else {
            libc::AF_INET6
        };
        question[..3].copy_from_slice(&[family as u8, libc::IPPROTO_TCP as u8, WANT_INFO]);
        let identity = &mut question[ASKED_IDENTITY - IDENTITY.start..];
        for (end, (port, address)) in [asked.local, asked.peer].into_iter().zip(ENDS) {
            let octets = crate::nft::octets(&end.ip());
            identity[port..][..2].copy_from_slice(&end.port().to_be_bytes());
            identity[address..][..octets.len()].copy_from_slice(&octets);
        }
        // Any socket with these ends.
        question[QUESTION - 8..].fill(0xff);
        let question = message(SOCKETS_BY_FAMILY, 0, &question, &Attributes::new());
        self.0.send(&question).ok()?;
        let mut unsent = None;
        let note = |reply: Reply<'_>| {
            let is_it = reply.kind == SOCKETS_BY_FAMILY && connection(reply.data) == Some(asked);
            let attribute = |kind| find(reply.data.get(SOCKET..).filter(|_| is_it)?, kind);
            if attribute(MARK).and_then(|it| u32_at(it, 0)) == Some(mark) {
                unsent = attribute(INFO).and_then(|it| u32_at(it, UNSENT));
            }
        };
        self.0.receive(note).ok()?;
        unsent
    }

    /// The ports with a listening socket.
    pub(crate) fn listening(&self) -> Result<BTreeSet<u16>, KernelError> {
        let mut ports = BTreeSet::new();
        let note = |socket: &[u8]| ports.extend(port(socket));
        self.ask(LISTEN, 0, note).tried(tried)?;
        Ok(ports)
    }

    /// The ports with a listening socket that is not bound to a loopback address.
    pub(crate) fn listening_for_others(&self) -> Result<BTreeSet<u16>, KernelError> {
        let mut ports = BTreeSet::new();
        let note = |socket: &[u8]| {
            let local = connection(socket).map(|it| it.local);
            ports.extend(
                local
                    .filter(|it| !it.ip().is_loopback())
                    .map(|it| it.port()),
            );
        };
        self.ask(LISTEN, 0, note).tried(tried)?;
        Ok(ports)
    }

    /// For each of these ports, the number of connections from other addresses that are open or have just ended.
    pub(crate) fn clients(&self, ports: &BTreeSet<u16>) -> Result<BTreeMap<u16, u64>, KernelError> {
        let mut counts = BTreeMap::new();
        let note = |socket: &[u8]| {
            if let Some(Connection { local, peer }) = connection(socket)
                && ports.contains(&local.port())
                && peer.ip() != local.ip()
                && !peer.ip().is_loopback()
            {
                *counts.entry(local.port()).or_default() += 1;
            }
        };
        let states = ESTABLISHED | CLOSE_WAIT | CLOSING | TIME_WAIT;
        self.ask(states, 0, note).tried(tried)?;
        Ok(counts)
    }

    /// Whether a client of one of these ports is waiting for a response, is receiving one, or has just connected.
    pub(crate) fn is_busy(&self, ports: &BTreeSet<u16>) -> Result<bool, KernelError> {
        let mut busy = false;
        let note = |socket: &[u8]| {
            let incoming = port(socket).is_some_and(|port| ports.contains(&port));
            busy |= incoming && is_busy_socket(socket);
        };
        let open = ESTABLISHED | SYN_RECEIVED | CLOSE_WAIT;
        self.ask(open, WANT_INFO, note).tried(tried)?;
        Ok(busy)
    }

    /// The open connections of clients to these ports.
    pub(crate) fn transfers(
        &self,
        ports: &BTreeSet<u16>,
    ) -> Result<BTreeMap<Connection, Transfer>, KernelError> {
        let mut all = BTreeMap::new();
        let note = |socket: &[u8]| {
            let incoming = connection(socket).filter(|it| ports.contains(&it.local.port()));
            all.extend(incoming.zip(transfer(socket)));
        };
        self.ask(ESTABLISHED | CLOSE_WAIT, WANT_INFO, note)
            .tried(tried)?;
        Ok(all)
    }

    /// The connections with one of these local ends, each with whether data is under way on it or has just been.
    pub(crate) fn connections_at(
        &self,
        ends: &BTreeSet<SocketAddr>,
    ) -> Result<BTreeMap<Connection, bool>, KernelError> {
        let mut all = BTreeMap::new();
        let note = |socket: &[u8]| {
            let connection = connection(socket).filter(|it| ends.contains(&it.local));
            all.extend(connection.map(|it| (it, carries_data(socket))));
        };
        let open = ESTABLISHED | SYN_RECEIVED | CLOSE_WAIT | CLOSING;
        let asked = self.ask(open, WANT_INFO, note);
        asked.tried(|| "list the connections of this host".to_owned())?;
        Ok(all)
    }

    /// Whether data from processes that have exited is still in flight.
    pub(crate) fn is_closing(&self) -> Result<bool, KernelError> {
        let mut closing = false;
        self.ask(CLOSING, 0, |_| closing = true).tried(tried)?;
        Ok(closing)
    }

    /// Aborts the established sockets of these connections, so that their calls fail, and returns which it has aborted.
    /// That is none on a kernel without `CONFIG_INET_DIAG_DESTROY`.
    pub(crate) fn abort(&self, all: &BTreeSet<Connection>) -> Result<Vec<Connection>, KernelError> {
        let (mut found, mut aborted) = (Vec::new(), Vec::new());
        let note = |socket: &[u8]| {
            let connection = connection(socket).filter(|it| all.contains(it));
            found.extend(connection.zip(destruction(socket)));
        };
        self.ask(ESTABLISHED, 0, note).tried(tried)?;
        for (connection, request) in found {
            let note = |reply: crate::netlink::Reply<'_>| {
                aborted.extend((reply.error() == Some(0)).then_some(connection));
            };
            let answered = self.0.send(&request).and_then(|()| self.0.receive(note));
            answered.tried(|| "abort a connection".to_owned())?;
        }
        Ok(aborted)
    }

    /// Calls `each` for the sockets of both families in these states.
    fn ask(&self, states: u32, want: u8, mut each: impl FnMut(&[u8])) -> io::Result<()> {
        for family in [libc::AF_INET, libc::AF_INET6] {
            let mut question = [0; QUESTION];
            question[0] = family as u8;
            question[1] = libc::IPPROTO_TCP as u8;
            question[2] = want;
            question[4..8].copy_from_slice(&states.to_ne_bytes());
            let question = message(SOCKETS_BY_FAMILY, ALL, &question, &Attributes::new());
            self.0.send(&question)?;
            let mut error = None;
            self.0.receive(|reply| match reply.kind {
                SOCKETS_BY_FAMILY => each(reply.data),
                _ => error = error.or(reply.error()),
            })?;
            if let Some(error) = error {
                return Err(io::Error::from_raw_os_error(error));
            }
        }
        Ok(())
    }
}

fn tried() -> String {
    "list the connections of a container".to_owned()
}

fn port(socket: &[u8]) -> Option<u16> {
    let port = socket.get(PORT..PORT + 2)?;
    port.try_into().ok().map(u16::from_be_bytes)
}

fn connection(socket: &[u8]) -> Option<Connection> {
    let [local, peer] = ENDS.map(|(port, address)| {
        let address = match i32::from(*socket.first()?) {
            libc::AF_INET => IpAddr::from(*socket.get(address..)?.first_chunk::<4>()?),
            _ => IpAddr::from(*socket.get(address..)?.first_chunk::<16>()?),
        };
        let port = u16::from_be_bytes(*socket.get(port..)?.first_chunk()?);
        Some(SocketAddr::new(address.to_canonical(), port))
    });
    Some(Connection {
        local: local?,
        peer: peer?,
    })
}

fn destruction(socket: &[u8]) -> Option<Vec<u8>> {
    let mut request = [0; QUESTION];
    (request[0], request[1]) = (*socket.first()?, libc::IPPROTO_TCP as u8);
    request[ASKED_IDENTITY..].copy_from_slice(socket.get(IDENTITY)?);
    Some(message(DESTROY, ACKNOWLEDGE, &request, &Attributes::new()))
}

fn transfer(socket: &[u8]) -> Option<Transfer> {
    let info = find(socket.get(SOCKET..)?, INFO)?;
    let since = |at| u32_at(info, at).map(|millis| Duration::from_millis(millis.into()));
    Some(Transfer {
        bytes_in: u32_at(info, RECEIVED)?,
        segments_in: u32_at(info, SEGMENTS_IN)?,
        segments_out: u32_at(info, SEGMENTS_OUT)?,
        since_in: since(SINCE_RECEIVED)?,
        since_out: since(SINCE_SENT)?,
        has_backlog: u32_at(info, UNSENT)? > 0,
    })
}

fn carries_data(socket: &[u8]) -> bool {
    let waits = |at| u32_at(socket, at).is_some_and(|bytes| bytes > 0);
    let info = socket.get(SOCKET..).and_then(|rest| find(rest, INFO));
    // It has no times before its handshake is complete.
    let is_recent = |at| (info.and_then(|it| u32_at(it, at))).is_none_or(|ms| ms < FAR_PAUSE);
    waits(UNREAD) || waits(UNCONFIRMED) || is_recent(SINCE_SENT) || is_recent(SINCE_RECEIVED)
}

fn is_busy_socket(socket: &[u8]) -> bool {
    let waits = |at| u32_at(socket, at).is_some_and(|bytes| bytes > 0);
    if waits(UNREAD) || waits(UNCONFIRMED) {
        return true;
    }
    let info = socket.get(SOCKET..).and_then(|rest| find(rest, INFO));
    let since = |at| info.and_then(|info| u32_at(info, at));
    // The kernel's clock ticks every few milliseconds, and the first request often arrives in the same tick as the SYN.
    let has = |at| since(at).is_some_and(|bytes| bytes > 0);
    if has(RECEIVED) && !has(SENT) {
        return true;
    }
    match (since(SINCE_SENT), since(SINCE_RECEIVED)) {
        (Some(sent), Some(received)) => received < sent || sent.min(received) < RESTS_AFTER,
        // The handshake is not complete yet.
        _ => true,
    }
}
