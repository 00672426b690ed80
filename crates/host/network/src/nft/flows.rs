//! Deletes stale conntrack entries.

use super::exchange::open;
use super::{NftError, TCP, UDP};
use crate::kernel::Connection;
use crate::netlink::{ALL, Attributes, Reply, find, message};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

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
/// The address attributes of IPv4 and IPv6, and the port attribute.
const SOURCE: [u16; 3] = [1, 3, 2];
const DESTINATION: [u16; 3] = [2, 4, 3];
const PROTOCOL_NUMBER: u16 = 1;
/// The attributes that lead to the state of a TCP flow, and that state when it is established.
const TCP_STATE: [u16; 3] = [4, 1, 1];
const ESTABLISHED: u8 = 3;

/// The size of the header before a reply's attributes.
const HEADER: usize = 4;

/// The established connections with members that are gone.
#[derive(Debug, Default)]
pub struct Severed {
    /// All of them, each from the side that remains.
    pub(crate) all: BTreeSet<Connection>,
    /// Those whose client has connected to a virtual IP or a published port. Their next packet is balanced again.
    pub(crate) balanced: BTreeSet<Connection>,
}

/// Deletes the flows to members that do not end on their own.
pub(super) fn forget(members: &[IpAddr]) -> Result<Severed, NftError> {
    let (members, mut severed) = (BTreeSet::from_iter(members), Severed::default());
    delete(|flow| {
        let (original, answer) = (tuple(flow, ORIGINAL)?, tuple(flow, ANSWER)?);
        let protocol = find(find(find(flow, ANSWER)?, PROTOCOL)?, PROTOCOL_NUMBER)?;
        let is_to_member = members.contains(&answer.local.ip());
        let state = TCP_STATE.iter().try_fold(flow, |it, kind| find(it, *kind));
        if protocol != [TCP] || state != Some(&[ESTABLISHED]) {
            let is_unanswered = protocol == [TCP] && status(flow)? & ANSWERED == 0;
            return Some(is_to_member && (protocol == [UDP] || is_unanswered));
        }
        if members.contains(&original.local.ip()) {
            severed.all.insert(answer);
        } else if is_to_member {
            severed.all.insert(original);
            if status(flow)? & DESTINATION_CHANGED != 0 {
                severed.balanced.insert(original);
                return Some(true);
            }
        }
        Some(false)
    })?;
    Ok(severed)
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
        let is_meant = is_meant(status(flow)? & (SOURCE_CHANGED | DESTINATION_CHANGED));
        Some(find(protocol, PROTOCOL_NUMBER)? == [UDP] && ports.contains(&port) && is_meant)
    })
}

fn delete(mut is_meant: impl FnMut(&[u8]) -> Option<bool>) -> Result<(), NftError> {
    if is_quiet() {
        return Ok(());
    }
    let socket = open()?;
    socket.send(&message(GET, ALL, ANY, &Attributes::new()))?;
    let mut deletions = Vec::new();
    let mut errors = Vec::new();
    socket.receive(|reply| {
        errors.extend(reply.error());
        deletions.extend(deletion(&reply, &mut is_meant));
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

fn status(flow: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(find(flow, STATUS)?.try_into().ok()?))
}

/// One direction of a flow, as its sender sees it.
fn tuple(flow: &[u8], direction: u16) -> Option<Connection> {
    let tuple = find(flow, direction)?;
    let (addresses, protocol) = (find(tuple, ADDRESSES)?, find(tuple, PROTOCOL)?);
    let end = |[v4, v6, port]: [u16; 3]| {
        let address = match find(addresses, v4) {
            Some(octets) => IpAddr::from(<[u8; 4]>::try_from(octets).ok()?),
            None => IpAddr::from(<[u8; 16]>::try_from(find(addresses, v6)?).ok()?),
        };
        let port = u16::from_be_bytes(find(protocol, port)?.try_into().ok()?);
        Some(SocketAddr::new(address, port))
    };
    Some(Connection {
        local: end(SOURCE)?,
        peer: end(DESTINATION)?,
    })
}

/// The message that deletes the flow, if it matches.
fn deletion(reply: &Reply<'_>, is_meant: impl FnOnce(&[u8]) -> Option<bool>) -> Option<Vec<u8>> {
    let flow = reply.data.get(HEADER..)?;
    if !is_meant(flow)? {
        return None;
    }
    let family = *reply.data.first()?;
    let original = Attributes::new().bytes(ORIGINAL, find(flow, ORIGINAL)?);
    let flow = original.bytes(ID, find(flow, ID)?);
    Some(message(DELETE, 0, &[family, 0, 0, 0], &flow))
}
