//! A netfilter queue, in which the kernel keeps packets until this process lets them continue.

use super::changes::register;
use super::{KernelContext, KernelError, Namespace};
use crate::netlink::{ACKNOWLEDGE, Attributes, Socket, find, message};
use nix::sys::socket::{SockProtocol, setsockopt, sockopt};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use tokio::io::unix::AsyncFd;

/// The constants come from the kernel's `linux/netfilter/nfnetlink_queue.h`.
pub(super) const SUBSYSTEM: u16 = 3;
pub(super) const PACKET: u16 = SUBSYSTEM << 8;
pub(super) const VERDICT: u16 = SUBSYSTEM << 8 | 1;
const CONFIGURE: u16 = SUBSYSTEM << 8 | 2;
/// The attributes of a packet: its header, which begins with its ID, and its bytes.
pub(super) const PACKET_HEADER: u16 = 1;
pub(super) const PAYLOAD: u16 = 10;
const VERDICT_HEADER: u16 = 2;
/// The attributes of the configuration.
const COMMAND: u16 = 1;
const PARAMETERS: u16 = 2;
const MAX_LENGTH: u16 = 3;
const MASK: u16 = 4;
const FLAGS: u16 = 5;
const BIND: u8 = 1;
const COPY_PACKET: u8 = 2;
/// The flag with which a packet continues if the queue or the socket is full.
const FAIL_OPEN: u32 = 1;
/// The size of the header before a message's attributes.
pub(super) const HEADER: usize = 4;

/// The bytes that are read of a packet: the longest IPv4 header and the ports.
const COPIED_BYTES: u32 = 64;
/// The socket's buffer for each packet that is not read yet.
const BUFFER_PER_PACKET: usize = 1024;

/// The first packet of a TCP connection, which waits in the kernel.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Syn {
    id: u32,
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
}

/// One queue of a namespace. When it is dropped, the kernel drops its packets, and their clients send them again.
#[derive(Debug)]
pub(crate) struct PacketQueue {
    /// A copy of the descriptor. It is closed first, so that the slow, last close is that of `socket`.
    readable: AsyncFd<OwnedFd>,
    socket: Socket,
    number: u16,
}

impl PacketQueue {
    /// Fails if another program has the queue with this number.
    pub(crate) async fn open(
        namespace: &Namespace,
        number: u16,
        length: usize,
    ) -> Result<PacketQueue, KernelError> {
        let open = || Socket::open(SockProtocol::NetlinkNetFilter);
        let socket = namespace.run(open).await?;
        let queue = socket.and_then(|socket| PacketQueue::bind(socket, number, length));
        queue.tried(|| format!("open the netfilter queue {number}"))
    }

    fn bind(socket: Socket, number: u16, length: usize) -> io::Result<PacketQueue> {
        bind(&socket, number, length, COPIED_BYTES, FAIL_OPEN)?;
        Ok(PacketQueue {
            readable: register(socket.descriptor()?.try_clone_to_owned()?)?,
            socket,
            number,
        })
    }

    /// Waits for packets. One that cannot be read continues at once. This is cancel safe.
    pub(crate) async fn next(&self) -> io::Result<Vec<Syn>> {
        self.readable.readable().await?.clear_ready();
        let mut all = Vec::new();
        self.socket.receive(|reply| {
            let packet = reply.data.get(HEADER..).filter(|_| reply.kind == PACKET);
            let id = packet.and_then(|it| find(it, PACKET_HEADER)?.first_chunk().copied());
            let Some(id) = id.map(u32::from_be_bytes) else {
                return;
            };
            match packet.and_then(|it| ends(find(it, PAYLOAD)?)) {
                Some([from, to]) => all.push(Syn { id, from, to }),
                None => self.decide(id, libc::NF_ACCEPT),
            }
        })?;
        Ok(all)
    }

    /// Lets the packet continue with the next hook.
    pub(crate) fn release(&self, syn: Syn) {
        self.decide(syn.id, libc::NF_ACCEPT);
    }

    pub(crate) fn discard(&self, syn: Syn) {
        self.decide(syn.id, libc::NF_DROP);
    }

    fn decide(&self, id: u32, verdict: i32) {
        let sent = (self.socket).send(&verdict_message(VERDICT, self.number, id, verdict));
        if let Err(error) = sent {
            tracing::debug!(%error, "a connection waits until its client tries again");
        }
    }
}

/// Makes the socket the reader of a queue with room for `length` packets, of which it gets the first `copied` bytes.
pub(super) fn bind(
    socket: &Socket,
    number: u16,
    length: usize,
    copied: u32,
    flags: u32,
) -> io::Result<()> {
    let buffer = length * BUFFER_PER_PACKET;
    setsockopt(&socket.descriptor()?, sockopt::RcvBufForce, &buffer)?;
    let copied = [&copied.to_be_bytes()[..], &[COPY_PACKET]].concat();
    let settings = Attributes::new()
        .bytes(COMMAND, &[BIND, 0, 0, 0])
        .bytes(PARAMETERS, &copied)
        .number(MAX_LENGTH, length as u32)
        .number(MASK, flags)
        .number(FLAGS, flags);
    socket.send(&message(CONFIGURE, ACKNOWLEDGE, &header(number), &settings))?;
    let mut error = None;
    socket.receive(|reply| error = error.or(reply.error()))?;
    match error {
        Some(0) => Ok(()),
        error => Err(io::Error::from_raw_os_error(error.unwrap_or(libc::EPROTO))),
    }
}

pub(super) fn verdict_message(kind: u16, number: u16, id: u32, verdict: i32) -> Vec<u8> {
    let verdict = [verdict.to_be_bytes(), id.to_be_bytes()].concat();
    let verdict = Attributes::new().bytes(VERDICT_HEADER, &verdict);
    message(kind, 0, &header(number), &verdict)
}

fn header(number: u16) -> [u8; HEADER] {
    let [high, low] = number.to_be_bytes();
    [0, 0, high, low]
}

/// The source and the destination of a TCP packet without IPv6 extension headers.
pub(super) fn ends(packet: &[u8]) -> Option<[SocketAddr; 2]> {
    let v4 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<4>()?));
    let v6 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<16>()?));
    let port = |at: usize| Some(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?));
    let first = *packet.first()?;
    let (from, to, tcp) = match first >> 4 {
        4 => (v4(12)?, v4(16)?, 4 * usize::from(first & 0xf)),
        6 if i32::from(*packet.get(6)?) == libc::IPPROTO_TCP => (v6(8)?, v6(24)?, 40),
        _ => return None,
    };
    Some([(from, port(tcp)?).into(), (to, port(tcp + 2)?).into()])
}
