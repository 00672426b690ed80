//! Deletes stale conntrack entries.

use super::exchange::open;
use super::{NftError, TCP, UDP, octets};
use crate::netlink::{ALL, Attributes, Reply, find, message};
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

/// The netfilter subsystem ID of conntrack.
const SUBSYSTEM: u16 = 1;
const GET: u16 = SUBSYSTEM << 8 | 1;
/// Without a flow's addresses, this request would delete all flows.
const DELETE: u16 = SUBSYSTEM << 8 | 2;

/// Both families.
const ANY: &[u8] = &[0; 4];

/// Attributes of a flow: the original tuple, the reply tuple, the status and the ID.
const ORIGINAL: u16 = 1;
const ANSWER: u16 = 2;
const STATUS: u16 = 3;
/// The status bit that is set once a reply was seen.
const ANSWERED: u32 = 2;
/// The status bits for source and destination NAT.
const SOURCE_CHANGED: u32 = 0x10;
const DESTINATION_CHANGED: u32 = 0x20;
const ID: u16 = 12;
/// Attributes of both tuples.
const ADDRESSES: u16 = 1;
const PROTOCOL: u16 = 2;
/// The source address attributes of IPv4 and IPv6.
const SOURCES: [u16; 2] = [1, 3];
const PROTOCOL_NUMBER: u16 = 1;

/// The size of the header before a reply's attributes.
const HEADER: usize = 4;

/// Deletes the flows to members that do not end on their own: UDP flows, and unanswered connections whose clients keep
/// retrying.
pub(super) fn forget(members: &[IpAddr]) -> Result<(), NftError> {
    let members: BTreeSet<Vec<u8>> = members.iter().map(octets).collect();
    delete(|flow| is_to_member(flow, &members))
}

/// Deletes the UDP flows to these ports, except for outbound flows of containers.
pub(super) fn forget_ports(ports: &[u16]) -> Result<(), NftError> {
    delete_datagrams(ports, |changed| changed != SOURCE_CHANGED)
}

/// Deletes the UDP flows to these ports that were not translated.
pub(super) fn forget_untranslated(ports: &[u16]) -> Result<(), NftError> {
    delete_datagrams(ports, |changed| changed == 0)
}

/// `is_meant` receives a flow's NAT status bits.
fn delete_datagrams(ports: &[u16], is_meant: fn(u32) -> bool) -> Result<(), NftError> {
    const DESTINATION_PORT: u16 = 3;
    delete(|flow| {
        let protocol = find(find(flow, ORIGINAL)?, PROTOCOL)?;
        let port = u16::from_be_bytes(find(protocol, DESTINATION_PORT)?.try_into().ok()?);
        let status = u32::from_be_bytes(find(flow, STATUS)?.try_into().ok()?);
        let is_meant = is_meant(status & (SOURCE_CHANGED | DESTINATION_CHANGED));
        Some(find(protocol, PROTOCOL_NUMBER)? == [UDP] && ports.contains(&port) && is_meant)
    })
}

fn delete(is_meant: impl Fn(&[u8]) -> Option<bool>) -> Result<(), NftError> {
    if is_quiet() {
        return Ok(());
    }
    let socket = open()?;
    socket.send(&message(GET, ALL, ANY, &Attributes::new()))?;
    let mut deletions = Vec::new();
    let mut errors = Vec::new();
    socket.receive(|reply| {
        errors.extend(reply.error());
        deletions.extend(deletion(&reply, &is_meant));
    })?;
    for deletion in deletions {
        socket.send(&deletion)?;
    }
    socket.receive(|reply| errors.extend(reply.error()))?;
    // A flow may have expired in the meantime.
    errors.retain(|error| *error != libc::ENOENT);
    match errors.first() {
        None => Ok(()),
        Some(error) => Err(io::Error::from_raw_os_error(*error).into()),
    }
}

/// Whether this network namespace has no flows. To list flows, the kernel scans those of all namespaces, which takes a
/// millisecond or more.
fn is_quiet() -> bool {
    let count = std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count");
    count.is_ok_and(|count| count.trim() == "0")
}

fn is_to_member(flow: &[u8], members: &BTreeSet<Vec<u8>>) -> Option<bool> {
    let answer = find(flow, ANSWER)?;
    let protocol = find(find(answer, PROTOCOL)?, PROTOCOL_NUMBER)?;
    let addresses = find(answer, ADDRESSES)?;
    let source = SOURCES.iter().find_map(|kind| find(addresses, *kind))?;
    let status = find(flow, STATUS).and_then(|status| status.try_into().ok());
    let is_answered = status.is_some_and(|status| u32::from_be_bytes(status) & ANSWERED != 0);
    let goes_on = protocol == [UDP] || protocol == [TCP] && !is_answered;
    Some(goes_on && members.contains(source))
}

/// The message that deletes the flow, if it matches.
fn deletion(reply: &Reply<'_>, is_meant: impl Fn(&[u8]) -> Option<bool>) -> Option<Vec<u8>> {
    let flow = reply.data.get(HEADER..)?;
    if !is_meant(flow)? {
        return None;
    }
    let family = *reply.data.first()?;
    let original = Attributes::new().bytes(ORIGINAL, find(flow, ORIGINAL)?);
    let flow = original.bytes(ID, find(flow, ID)?);
    Some(message(DELETE, 0, &[family, 0, 0, 0], &flow))
}
