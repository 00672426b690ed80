//! The Ethernet frames that announce an address: gratuitous ARP (RFC 5227) and unsolicited neighbour advertisements
//! (RFC 4861, 7.2.6). Each ends with a marker and the generation, in a place that other receivers ignore.

use crate::kernel::checksum;
use crate::kernel::{FrameFilter, Mac};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Precedes the generation.
const MARKER: [u8; 4] = *b"Strl";

const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;
const ICMPV6: u8 = 58;
/// The operations of ARP.
const REQUEST: u8 = 1;
const REPLY: u8 = 2;
/// The types of ICMPv6 messages.
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// The offset of a frame's sender.
const SENDER: usize = 6;
/// The shortest Ethernet frame, without its checksum.
const SHORTEST: usize = 60;

/// The offsets in a frame of the announced address and of the marker.
fn offsets(address: IpAddr) -> (usize, usize) {
    match address {
        IpAddr::V4(_) => (28, 42),
        IpAddr::V6(_) => (62, 90),
    }
}

/// The frames by which the device with `mac` announces an address.
pub(super) fn announcements(mac: Mac, address: IpAddr, generation: u64) -> Vec<Vec<u8>> {
    let tail = [&MARKER[..], &generation.to_be_bytes()].concat();
    match address {
        // Some devices learn only from requests, others only from replies.
        IpAddr::V4(address) => vec![
            arp(mac, address, (REQUEST, [0; 6]), &tail),
            arp(mac, address, (REPLY, mac.0), &tail),
        ],
        IpAddr::V6(address) => vec![advertisement(mac, address, &tail)],
    }
}

fn arp(mac: Mac, address: Ipv4Addr, (operation, target): (u8, [u8; 6]), tail: &[u8]) -> Vec<u8> {
    let ethernet = [&[0xff; 6][..], &mac.0, &ARP.to_be_bytes()].concat();
    // For Ethernet and IPv4, with the lengths of their addresses.
    let header = [0, 1, 8, 0, 6, 4, 0, operation];
    let own = address.octets();
    let mut frame = [&ethernet[..], &header, &mac.0, &own, &target, &own, tail].concat();
    frame.resize(SHORTEST, 0);
    frame
}

fn advertisement(mac: Mac, address: Ipv6Addr, tail: &[u8]) -> Vec<u8> {
    const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    /// The type, the code, room for the checksum, and the flag "override".
    const HEADER: [u8; 8] = [ADVERTISEMENT, 0, 0, 0, 0x20, 0, 0, 0];
    /// The starts of two options: the type, and the length in units of 8 bytes. The second is for experiments (RFC 4727).
    const TARGET_MAC: [u8; 2] = [2, 1];
    const EXPERIMENT: [u8; 4] = [253, 2, 0, 0];
    let own = address.octets();
    let message = [&HEADER[..], &own, &TARGET_MAC, &mac.0, &EXPERIMENT, tail].concat();
    multicast(mac, address, ALL_NODES, message)
}

/// The frame for an ICMPv6 message to a group.
fn multicast(mac: Mac, from: Ipv6Addr, group: Ipv6Addr, mut message: Vec<u8>) -> Vec<u8> {
    /// Receivers accept only this hop limit, which shows that no router forwarded the packet.
    const HOPS: u8 = 255;
    let [.., a, b, c, d] = group.octets();
    let (length, ends) = (
        message.len() as u8,
        [from.octets(), group.octets()].concat(),
    );
    let sum = checksum(&[&ends[..], &[0, length, 0, ICMPV6], &message].concat());
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    let ethernet = [&[0x33, 0x33, a, b, c, d][..], &mac.0, &IPV6.to_be_bytes()].concat();
    let header = [0x60, 0, 0, 0, 0, length, ICMPV6, HOPS];
    [&ethernet[..], &header, &ends, &message].concat()
}

/// The frame that asks who has an address, without claiming it (RFC 5227, 2.1.1 and RFC 4862, 5.4.2).
pub(crate) fn probe(mac: Mac, address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(own) => {
            let mut frame = arp(mac, own, (REQUEST, [0; 6]), &[]);
            frame[offsets(address).0..][..4].fill(0);
            frame
        }
        IpAddr::V6(own) => {
            const SOLICITED_NODES: u128 = 0xff02 << 112 | 0x1_ff00_0000;
            let group = Ipv6Addr::from(SOLICITED_NODES | (u128::from(own) & 0xff_ffff));
            let message = [&[SOLICITATION, 0, 0, 0, 0, 0, 0, 0][..], &own.octets()].concat();
            multicast(mac, Ipv6Addr::UNSPECIFIED, group, message)
        }
    }
}

/// Selects the frames by which a machine may say that it has this address.
pub(super) fn owner_filter(address: IpAddr) -> FrameFilter {
    let (mut filter, (at, marker_at)) = (filter(address), offsets(address));
    filter
        .words
        .retain(|word| (at..marker_at).contains(&word.0));
    filter
}

/// The sender of a frame that has passed the [`owner_filter`], if it does say so.
pub(super) fn read_owner(frame: &[u8], address: IpAddr) -> Option<Mac> {
    /// The offsets of an IPv6 packet's protocol, and of the type of its message.
    const PROTOCOL: usize = 20;
    const TYPE: usize = 54;
    let kind = (frame.get(PROTOCOL), frame.get(TYPE));
    let sender = frame.get(SENDER..)?.first_chunk()?;
    (address.is_ipv4() || kind == (Some(&ICMPV6), Some(&ADVERTISEMENT))).then_some(Mac(*sender))
}

/// Selects the announcements of this address that carry a generation.
pub(super) fn filter(address: IpAddr) -> FrameFilter {
    /// The offset of an IPv6 packet's length, protocol and hop limit.
    const IPV6_FIELDS: usize = 18;
    let (address_at, marker_at) = offsets(address);
    let mut words = vec![(marker_at, MARKER)];
    let (ether_type, octets) = match address {
        IpAddr::V4(address) => (ARP, address.octets().to_vec()),
        IpAddr::V6(address) => {
            // Otherwise the payload of any packet from the Internet could look like an announcement.
            let own = announcements(Mac([0; 6]), address.into(), 0).concat();
            let fields = own[IPV6_FIELDS..].first_chunk();
            words.extend(fields.map(|fields| (IPV6_FIELDS, *fields)));
            (IPV6, address.octets().to_vec())
        }
    };
    let parts = octets.as_chunks().0.iter().copied();
    words.extend((address_at..).step_by(4).zip(parts));
    FrameFilter { ether_type, words }
}

/// The sender and the generation of a frame that has passed the [`filter`] for this address.
pub(super) fn read(frame: &[u8], address: IpAddr) -> Option<(Mac, u64)> {
    let (_, marker_at) = offsets(address);
    let sender = frame.get(SENDER..)?.first_chunk()?;
    let generation = frame.get(marker_at + MARKER.len()..)?.first_chunk()?;
    Some((Mac(*sender), u64::from_be_bytes(*generation)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: Mac = Mac([2, 0, 0, 0, 0, 7]);

    fn passes(frame: &[u8], address: &str) -> bool {
        let mut words = filter(address.parse().unwrap()).words.into_iter();
        words.all(|(at, word)| frame.get(at..at + 4) == Some(&word))
    }

    #[test]
    fn an_announcement_is_read_only_for_its_address_and_only_whole() {
        for (text, other) in [("192.0.2.10", "192.0.2.11"), ("fd00::a", "fd00::b")] {
            let address = text.parse().unwrap();
            for frame in announcements(MAC, address, 1 << 40) {
                assert!(passes(&frame, text) && !passes(&frame, other));
                assert_eq!(read(&frame, address), Some((MAC, 1 << 40)));
                for length in 0..offsets(address).1 + 12 {
                    assert_eq!(read(&frame[..length], address), None);
                }
            }
        }
    }

    #[test]
    fn a_packet_that_crossed_a_router_is_not_an_announcement() {
        const HOP_LIMIT: usize = 21;
        let mut frame = announcements(MAC, "fd00::a".parse().unwrap(), 9).concat();
        frame[HOP_LIMIT] -= 1;
        assert!(!passes(&frame, "fd00::a"));
    }
}
