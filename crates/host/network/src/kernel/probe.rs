//! Makes the client of a forwarded TCP connection send a segment.
//!
//! A reset needs the connection's sequence number, which a host that only forwards cannot read. But a client answers a
//! SYN-ACK on an established connection with an ACK (RFC 9293, 3.10.7.4), and whoever gets that without knowing the
//! connection answers with a valid reset. Conntrack lets a SYN-ACK pass whatever its numbers are, and makes no flow of it.

use super::Connection;
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The size of a TCP header without options, and the offsets of its length, its flags and its checksum.
const HEADER: usize = 20;
const LENGTH: usize = 12;
const FLAGS: usize = 13;
const CHECKSUM: usize = 16;
const SYN_ACK: u8 = 0x12;

/// Sends the probe to the connection's `local` end, from the calling thread's network namespace.
pub(crate) fn probe(connection: &Connection) -> io::Result<()> {
    let (from, to) = (connection.peer, connection.local);
    let kind = Type::RAW.nonblocking();
    let socket = Socket::new(Domain::for_address(to), kind, Some(Protocol::TCP))?;
    socket.bind(&SocketAddr::new(from.ip(), 0).into())?;
    socket.send_to(&segment(from, to), &SocketAddr::new(to.ip(), 0).into())?;
    Ok(())
}

fn segment(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let mut segment = [from.port(), to.port()].map(u16::to_be_bytes).concat();
    segment.resize(HEADER, 0);
    (segment[LENGTH], segment[FLAGS]) = (((HEADER / 4) << 4) as u8, SYN_ACK);
    let octets = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    // The pseudo-headers of both families have the same sum.
    let protocol_and_length = vec![0, libc::IPPROTO_TCP as u8, 0, HEADER as u8];
    let sum = checksum(
        &[
            octets(from),
            octets(to),
            protocol_and_length,
            segment.clone(),
        ]
        .concat(),
    );
    segment[CHECKSUM..CHECKSUM + 2].copy_from_slice(&sum.to_be_bytes());
    segment
}

/// The Internet checksum of an even number of bytes.
pub(crate) fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks().0.iter();
    let add = |sum: u16, word: &[u8; 2]| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*word));
        sum + u16::from(carry)
    };
    !words.fold(0, add)
}
