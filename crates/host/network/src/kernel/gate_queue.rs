//! A netfilter queue for all kinds of packets, which drops them when it is full or has no reader. Its calls block.

use super::Connection;
use super::packet_queue::{
    HEADER, PACKET, PACKET_HEADER, PAYLOAD, SUBSYSTEM, VERDICT, bind, ends, verdict_message,
};
use crate::netlink::{self, Socket, find, u16_at};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, SockProtocol, recv, send};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

/// The verdict for all packets up to an ID.
const VERDICT_BATCH: u16 = SUBSYSTEM << 8 | 3;
/// The attribute with a packet's mark.
const MARK: u16 = 3;
/// The flag with which the kernel queues a large TCP packet whole. Splitting it costs twenty times as much.
const GSO: u32 = 4;
/// The packets that may wait: one for each of thousands of connections.
const LENGTH: usize = 8192;
/// The bytes that are read of a packet: the longest IPv4 header, and TCP's up to its flags.
const COPIED_BYTES: u32 = 80;
/// More than the message for one packet has.
const MESSAGE: usize = 512;
/// The packets that are read before any is decided.
const BATCH: usize = 64;

/// A TCP segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) connection: Connection,
    /// The packet's mark, which tells apart two clients with one address and port.
    pub(crate) mark: u32,
    pub(crate) sequence: u32,
    /// The bytes of its data.
    pub(crate) length: u32,
    pub(crate) flags: u8,
}

impl Segment {
    pub(crate) const FIN: u8 = 1;
    pub(crate) const SYN: u8 = 2;
    pub(crate) const RST: u8 = 4;
    pub(crate) const ACK: u8 = 16;

    /// Returns `None` for any other packet, a fragment, or one whose header does not state its length.
    fn of(packet: &[u8], mark: u32) -> Option<Segment> {
        let number = |at: usize| Some(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?));
        let (tcp, total) = match *packet.first()? {
            first if first >> 4 == 4 => {
                let is_whole_tcp =
                    number(6)? & 0x3fff == 0 && i32::from(*packet.get(9)?) == libc::IPPROTO_TCP;
                is_whole_tcp.then_some((4 * usize::from(first & 0xf), usize::from(number(2)?)))?
            }
            _ => (40, 40 + usize::from(number(4)?)),
        };
        let [local, peer] = ends(packet)?;
        let header = tcp + 4 * usize::from(*packet.get(tcp + 12)? >> 4);
        Some(Segment {
            connection: Connection { local, peer },
            mark,
            sequence: u32::from_be_bytes(*packet.get(tcp + 4..)?.first_chunk()?),
            length: total.checked_sub(header)? as u32,
            flags: *packet.get(tcp + 13)?,
        })
    }
}

/// A packet that waits in the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Packet {
    pub(crate) id: u32,
    pub(crate) segment: Option<Segment>,
}

impl Packet {
    fn of(message: &[u8]) -> Option<Packet> {
        let attributes = message.get(netlink::HEADER + HEADER..);
        let attributes = attributes.filter(|_| u16_at(message, 4) == Some(PACKET))?;
        let number = |kind| Some(u32::from_be_bytes(*find(attributes, kind)?.first_chunk()?));
        let mark = number(MARK).unwrap_or_default();
        Some(Packet {
            id: number(PACKET_HEADER)?,
            segment: find(attributes, PAYLOAD).and_then(|it| Segment::of(it, mark)),
        })
    }
}

/// The socket that reads a queue, and the queue's number.
pub(crate) struct GateQueue(pub(crate) OwnedFd, pub(crate) u16);

impl GateQueue {
    /// Binds the queue with this number in the calling thread's namespace.
    pub(crate) fn bind(number: u16) -> io::Result<GateQueue> {
        let socket = Socket::open(SockProtocol::NetlinkNetFilter)?;
        bind(&socket, number, LENGTH, COPIED_BYTES, GSO)?;
        Ok(GateQueue(
            socket.descriptor()?.try_clone_to_owned()?,
            number,
        ))
    }

    /// Waits for packets, and returns them in the order of their IDs.
    pub(crate) fn next(&self) -> io::Result<Vec<Packet>> {
        let (mut packets, mut buffer) = (Vec::new(), [0; MESSAGE]);
        while packets.len() < BATCH {
            let flags = match packets.is_empty() {
                true => MsgFlags::empty(),
                false => MsgFlags::MSG_DONTWAIT,
            };
            match recv(self.0.as_raw_fd(), &mut buffer, flags) {
                Ok(length) => packets.extend(Packet::of(&buffer[..length])),
                Err(Errno::EAGAIN) => break,
                // The kernel has dropped the packets for which the socket had no room.
                Err(Errno::EINTR | Errno::ENOBUFS) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(packets)
    }

    /// Lets the packets `single` continue, and before them all up to `through`.
    pub(crate) fn release(&self, through: Option<u32>, single: &[u32]) -> io::Result<()> {
        let all = (through.map(|id| (VERDICT_BATCH, id)).into_iter())
            .chain(single.iter().map(|id| (VERDICT, *id)));
        let all = Vec::from_iter(
            all.map(|(kind, id)| verdict_message(kind, self.1, id, libc::NF_ACCEPT)),
        );
        for some in all.chunks(BATCH) {
            send(self.0.as_raw_fd(), &some.concat(), MsgFlags::empty())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_tcp_packet_with_a_length_is_a_segment() {
        let mut packet = [0; 40];
        (packet[0], packet[3], packet[9]) = (0x45, 50, 6);
        (packet[27], packet[32], packet[33]) = (7, 5 << 4, Segment::ACK);
        let segment = Segment::of(&packet, 0).unwrap();
        assert_eq!(
            (segment.sequence, segment.length, segment.flags),
            (7, 10, Segment::ACK)
        );
        for (at, value) in [(3, 0), (9, 17), (6, 0x20), (7, 1), (0, 0x60)] {
            let mut other = packet;
            other[at] = value;
            assert_eq!(Segment::of(&other, 0), None, "{at}");
        }
    }
}
