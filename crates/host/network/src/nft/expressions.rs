//! The expressions that rules consist of. An expression loads registers, compares them, or acts.
//!
//! Registers are identified by their index among 16 words of 4 bytes. A longer value continues in the following words.
//! The constants come from the kernel's `linux/netfilter/nf_tables.h`.

use super::{TCP, family_of, octets};
use crate::netlink::Attributes;
use ipnet::IpNet;

/// The attribute type of one expression in a rule's list.
const ELEMENT: u16 = 1;
/// The register number of the first word.
const FIRST_WORD: u32 = 8;
/// The register of the verdict.
const VERDICT: u32 = 0;

/// IPv4 or IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    V4,
    V6,
}

impl Family {
    pub(super) const BOTH: [Family; 2] = [Family::V4, Family::V6];

    /// The family's number in netfilter.
    fn number(self) -> u8 {
        match self {
            Family::V4 => 2,
            Family::V6 => 10,
        }
    }

    /// The length of an address in words.
    pub(super) fn words(self) -> u32 {
        match self {
            Family::V4 => 1,
            Family::V6 => 4,
        }
    }
}

/// What a rule decides for a packet.
pub(super) enum Verdict<'a> {
    Drop,
    Accept,
    /// Returns to the calling chain if the target chain has no verdict.
    Jump(&'a str),
}

impl Verdict<'_> {
    pub(super) fn attributes(&self) -> Attributes {
        let (code, chain) = match self {
            Verdict::Drop => (0, None),
            Verdict::Accept => (1, None),
            Verdict::Jump(chain) => (-3_i32, Some(chain)),
        };
        let verdict = Attributes::new().number(1, code as u32);
        let verdict = match chain {
            Some(chain) => verdict.text(2, chain),
            None => verdict,
        };
        Attributes::new().nested(2, verdict)
    }
}

fn expression(name: &str, data: Attributes) -> Attributes {
    Attributes::new().nested(ELEMENT, Attributes::new().text(1, name).nested(2, data))
}

fn word(word: u32) -> u32 {
    FIRST_WORD + word
}

/// Encodes a value for comparisons and maps.
pub(super) fn value(bytes: &[u8]) -> Attributes {
    Attributes::new().bytes(1, bytes)
}

fn load_meta(key: u32, to: u32) -> Attributes {
    expression("meta", Attributes::new().number(1, word(to)).number(2, key))
}

fn load_conntrack(key: u32, to: u32) -> Attributes {
    expression("ct", Attributes::new().number(1, word(to)).number(2, key))
}

fn load_payload(base: u32, offset: u32, length: u32, to: u32) -> Attributes {
    let data = Attributes::new().number(1, word(to)).number(2, base);
    expression("payload", data.number(3, offset).number(4, length))
}

fn compare(operator: u32, register: u32, with: &[u8]) -> Attributes {
    let data = Attributes::new().number(1, word(register));
    expression("cmp", data.number(2, operator).nested(3, value(with)))
}

fn equal(register: u32, with: &[u8]) -> Attributes {
    compare(0, register, with)
}

fn differs(register: u32, from: &[u8]) -> Attributes {
    compare(1, register, from)
}

fn mask(register: u32, mask: &[u8]) -> Attributes {
    let data = Attributes::new()
        .number(1, word(register))
        .number(2, word(register))
        .number(3, mask.len() as u32);
    let data = data.nested(4, value(mask));
    expression("bitwise", data.nested(5, value(&vec![0; mask.len()])))
}

/// Loads the transport protocol.
pub(super) fn load_protocol(to: u32) -> Attributes {
    load_meta(16, to)
}

/// Loads the destination port. Must follow a condition on the protocol.
pub(super) fn load_port(to: u32) -> Attributes {
    load_payload(2, 2, 2, to)
}

/// Loads the connection's original destination port, before NAT.
pub(super) fn load_original_port(to: u32) -> Attributes {
    const DESTINATION_PORT: u32 = 12;
    const ORIGINAL: u8 = 0;
    let data = Attributes::new().number(1, word(to));
    expression("ct", data.number(2, DESTINATION_PORT).bytes(3, &[ORIGINAL]))
}

/// Loads the source port. Must follow a condition on the protocol.
pub(super) fn load_source_port(to: u32) -> Attributes {
    load_payload(2, 0, 2, to)
}

/// Loads the 3 bytes of a VXLAN packet's VNI. Must follow a condition on its UDP port.
pub(super) fn load_vni(to: u32) -> Attributes {
    load_payload(2, 12, 3, to)
}

/// Loads the destination address. Must follow [`is_family`].
pub(super) fn load_destination(family: Family, to: u32) -> Attributes {
    let offset = match family {
        Family::V4 => 16,
        Family::V6 => 24,
    };
    load_payload(1, offset, 4 * family.words(), to)
}

/// Loads the source address. Must follow [`is_family`].
pub(super) fn load_source(family: Family, to: u32) -> Attributes {
    let offset = match family {
        Family::V4 => 12,
        Family::V6 => 8,
    };
    load_payload(1, offset, 4 * family.words(), to)
}

/// Loads the last 4 bytes of the source MAC address. For an endpoint, these are its IPv4 address.
pub(super) fn load_neighbour(to: u32) -> Attributes {
    load_payload(LINK_LAYER, 8, 4, to)
}

/// Loads the last 2 bytes of the source MAC address: the address within its subnet.
pub(super) fn load_short_neighbour(to: u32) -> Attributes {
    load_payload(LINK_LAYER, 10, 2, to)
}

const LINK_LAYER: u32 = 0;

/// Loads a random number below `modulus`, in the host's byte order.
pub(super) fn load_random(modulus: u32, to: u32) -> Attributes {
    let data = Attributes::new().number(1, word(to)).number(2, modulus);
    expression("numgen", data.number(3, 1).number(4, 0))
}

/// Loads the map's value for the key in `from`. The rule does not match if the key is missing.
pub(super) fn load_from(map: &str, from: u32, to: u32) -> Attributes {
    let data = Attributes::new().text(1, map).number(2, word(from));
    expression("lookup", data.number(3, word(to)))
}

/// Applies the map's verdict for the key in `from`.
pub(super) fn dispatch(map: &str, from: u32) -> Attributes {
    let data = Attributes::new().text(1, map).number(2, word(from));
    expression("lookup", data.number(3, VERDICT))
}

/// Matches if the set contains the value in `register`.
pub(super) fn is_in(set: &str, register: u32) -> Attributes {
    let data = Attributes::new().text(1, set).number(2, word(register));
    expression("lookup", data)
}

/// Matches if the set does not contain the value in `register`.
pub(super) fn is_not_in(set: &str, register: u32) -> Attributes {
    const INVERTED: u32 = 1;
    let data = Attributes::new().text(1, set).number(2, word(register));
    expression("lookup", data.number(5, INVERTED))
}

/// Matches IPv6 neighbour solicitations and advertisements, which belong to no connection.
pub(super) fn is_neighbour_discovery() -> Attributes {
    const ICMPV6: u8 = 58;
    const AT_MOST: u32 = 3;
    const AT_LEAST: u32 = 5;
    is_protocol(ICMPV6)
        .and(load_payload(2, 0, 1, 0))
        .and(compare(AT_LEAST, 0, &[135]))
        .and(compare(AT_MOST, 0, &[136]))
}

pub(super) fn has_packet_mark(mark: u32) -> Attributes {
    load_meta(PACKET_MARK, 0).and(equal(0, &mark.to_ne_bytes()))
}

pub(super) fn is_in_by_group(group: u32) -> Attributes {
    load_meta(21, 0).and(equal(0, &group.to_ne_bytes()))
}

pub(super) fn is_not_out_by_group(group: u32) -> Attributes {
    load_meta(22, 0).and(differs(0, &group.to_ne_bytes()))
}

pub(super) fn is_out_by_group(group: u32) -> Attributes {
    load_meta(22, 0).and(equal(0, &group.to_ne_bytes()))
}

/// The packet comes from a socket that this user opened in this network namespace.
pub(super) fn is_by_user(uid: u32) -> Attributes {
    load_meta(10, 0).and(equal(0, &uid.to_ne_bytes()))
}

/// Matches the first packet of a TCP connection.
pub(super) fn is_opening() -> Attributes {
    const FLAGS: u32 = 13;
    const SYN: u8 = 0x02;
    const ACK: u8 = 0x10;
    is_protocol(TCP)
        .and(load_payload(2, FLAGS, 1, 0))
        .and(mask(0, &[SYN | ACK]))
        .and(equal(0, &[SYN]))
}

pub(super) fn is_not_protocol(number: u8) -> Attributes {
    load_protocol(0).and(differs(0, &[number]))
}

pub(super) fn is_from_port(port: u16) -> Attributes {
    load_source_port(0).and(equal(0, &port.to_be_bytes()))
}

pub(super) fn is_family(family: Family) -> Attributes {
    load_meta(15, 0).and(equal(0, &[family.number()]))
}

pub(super) fn is_protocol(number: u8) -> Attributes {
    load_protocol(0).and(equal(0, &[number]))
}

pub(super) fn is_port(port: u16) -> Attributes {
    load_port(0).and(equal(0, &port.to_be_bytes()))
}

/// The destination is in the subnet.
pub(super) fn is_to(subnet: &IpNet) -> Attributes {
    is_in_subnet(subnet, load_destination)
}

/// The destination is of the same family, and not in the subnet.
pub(super) fn is_not_to(subnet: &IpNet) -> Attributes {
    load_subnet(subnet, load_destination).and(differs(0, &octets(&subnet.network())))
}

/// The source is in the subnet.
pub(super) fn is_from(subnet: &IpNet) -> Attributes {
    is_in_subnet(subnet, load_source)
}

/// The source is of the same family, and not in the subnet.
pub(super) fn is_not_from(subnet: &IpNet) -> Attributes {
    load_subnet(subnet, load_source).and(differs(0, &octets(&subnet.network())))
}

fn is_in_subnet(subnet: &IpNet, load: fn(Family, u32) -> Attributes) -> Attributes {
    load_subnet(subnet, load).and(equal(0, &octets(&subnet.network())))
}

fn load_subnet(subnet: &IpNet, load: fn(Family, u32) -> Attributes) -> Attributes {
    let family = family_of(&subnet.addr());
    is_family(family)
        .and(load(family, 0))
        .and(mask(0, &octets(&subnet.netmask())))
}

/// The address type `RTN_LOCAL`: an address of this network namespace.
const LOCAL: [u8; 4] = 2_u32.to_ne_bytes();

fn load_destination_type() -> Attributes {
    const ADDRESS_TYPE: u32 = 3;
    const OF_DESTINATION: u32 = 2;
    let data = Attributes::new().number(1, word(0));
    let data = data.number(2, ADDRESS_TYPE).number(3, OF_DESTINATION);
    expression("fib", data)
}

/// The destination is an address of this network namespace.
pub(super) fn is_to_local() -> Attributes {
    load_destination_type().and(equal(0, &LOCAL))
}

/// The destination is not an address of this network namespace.
pub(super) fn is_to_others() -> Attributes {
    load_destination_type().and(differs(0, &LOCAL))
}

/// The index of the loopback device, which is the same in every namespace.
const LOOPBACK: u32 = 1;

/// The packet is sent to this host itself.
pub(super) fn is_out_by_loopback() -> Attributes {
    load_meta(5, 0).and(equal(0, &LOOPBACK.to_ne_bytes()))
}

/// The packet did not arrive on the loopback device.
pub(super) fn is_not_by_loopback() -> Attributes {
    load_meta(4, 0).and(differs(0, &LOOPBACK.to_ne_bytes()))
}

pub(super) fn is_in_by(device: &DeviceName) -> Attributes {
    load_meta(6, 0).and(equal(0, &device.0))
}

pub(super) fn is_not_in_by(device: &DeviceName) -> Attributes {
    load_meta(6, 0).and(differs(0, &device.0))
}

pub(super) fn is_out_by(device: &DeviceName) -> Attributes {
    load_meta(7, 0).and(equal(0, &device.0))
}

pub(super) fn is_not_out_by(device: &DeviceName) -> Attributes {
    load_meta(7, 0).and(differs(0, &device.0))
}

/// A device's name as the kernel compares it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeviceName([u8; DeviceName::SIZE]);

impl DeviceName {
    /// Includes at least one trailing zero byte.
    const SIZE: usize = 16;

    /// Returns `None` if the name is invalid.
    pub(super) fn new(name: &str) -> Option<DeviceName> {
        let fits = !name.is_empty() && name.len() < DeviceName::SIZE && !name.contains('\0');
        let mut padded = [0; DeviceName::SIZE];
        padded
            .get_mut(..name.len())
            .filter(|_| fits)?
            .copy_from_slice(name.as_bytes());
        Some(DeviceName(padded))
    }
}

/// The connection has one of these states.
pub(super) fn is_in_state(states: ConnectionState) -> Attributes {
    load_conntrack(0, 0)
        .and(mask(0, &(states as u32).to_ne_bytes()))
        .and(differs(0, &[0; 4]))
}

/// Connection states, as bits.
#[derive(Clone, Copy)]
pub(super) enum ConnectionState {
    EstablishedOrRelated = 2 | 4,
    New = 8,
}

/// The keys of the connection mark and the packet mark.
const CONNECTION_MARK: u32 = 3;
const PACKET_MARK: u32 = 3;

pub(super) fn load_connection_mark(to: u32) -> Attributes {
    load_conntrack(CONNECTION_MARK, to)
}

pub(super) fn is_unmarked(register: u32) -> Attributes {
    equal(register, &[0; 4])
}

pub(super) fn is_marked(register: u32) -> Attributes {
    differs(register, &[0; 4])
}

/// Sets the conntrack zone to the 2 bytes in `from`, to separate otherwise identical connections. Must run before
/// conntrack. The reply direction must still be unique, so the client's port is remapped where necessary.
pub(super) fn set_conntrack_zone(from: u32) -> Attributes {
    const ZONE: u32 = 17;
    const OF_QUESTIONS: u8 = 0;
    let data = Attributes::new().number(2, ZONE).bytes(3, &[OF_QUESTIONS]);
    expression("ct", data.number(4, word(from)))
}

/// Sets the connection mark to the value in `from`.
pub(super) fn mark_connection(from: u32) -> Attributes {
    let data = Attributes::new().number(2, CONNECTION_MARK);
    expression("ct", data.number(4, word(from)))
}

/// Sets the packet mark to the value in `from`.
pub(super) fn mark_packet(from: u32) -> Attributes {
    let data = Attributes::new().number(2, PACKET_MARK);
    expression("meta", data.number(3, word(from)))
}

/// The packet travels in the reply direction of its connection.
pub(super) fn is_answer() -> Attributes {
    const DIRECTION: u32 = 1;
    load_conntrack(DIRECTION, 0).and(equal(0, &[1]))
}

fn load_redirected() -> Attributes {
    const DESTINATION_CHANGED: u32 = 0x20;
    load_conntrack(2, 0).and(mask(0, &DESTINATION_CHANGED.to_ne_bytes()))
}

/// The connection's destination was changed.
pub(super) fn is_redirected() -> Attributes {
    load_redirected().and(differs(0, &[0; 4]))
}

/// The connection's destination was not changed.
pub(super) fn is_not_redirected() -> Attributes {
    load_redirected().and(equal(0, &[0; 4]))
}

pub(super) fn decide(verdict: &Verdict<'_>) -> Attributes {
    let data = Attributes::new().number(1, VERDICT);
    expression("immediate", data.nested(2, verdict.attributes()))
}

/// Puts bytes into registers.
pub(super) fn load_value(bytes: &[u8], to: u32) -> Attributes {
    let data = Attributes::new().number(1, word(to));
    expression("immediate", data.nested(2, value(bytes)))
}

/// Changes the destination to the address in `address`, and to the port in `port` if there is one.
pub(super) fn redirect(family: Family, address: u32, port: Option<u32>) -> Attributes {
    const DESTINATION: u32 = 1;
    let data = Attributes::new().number(1, DESTINATION);
    let data = data
        .number(2, family.number().into())
        .number(3, word(address));
    let data = match port {
        Some(port) => data.number(5, word(port)),
        None => data,
    };
    expression("nat", data)
}

/// Changes the source to the address in `address`.
pub(super) fn change_source(family: Family, address: u32) -> Attributes {
    const SOURCE: u32 = 0;
    let data = Attributes::new().number(1, SOURCE);
    let data = data.number(2, family.number().into());
    expression("nat", data.number(3, word(address)))
}

/// Changes the source to the address of the outgoing device.
pub(super) fn masquerade() -> Attributes {
    expression("masq", Attributes::new())
}

/// Rejects the packet with a TCP reset.
pub(super) fn reset() -> Attributes {
    expression("reject", Attributes::new().number(1, 1).bytes(2, &[0]))
}

/// Rejects the packet with an ICMP or ICMPv6 "port unreachable".
pub(super) fn unreachable() -> Attributes {
    expression("reject", Attributes::new().number(1, 2).bytes(2, &[1]))
}

/// The flag with which a packet continues if no process reads its queue.
const BYPASS: u16 = 1;

/// A netfilter queue, and whether its packets continue while no program reads it. Otherwise they are dropped.
#[derive(Clone, Copy, Default)]
pub(super) struct QueueRule {
    pub(super) number: u16,
    pub(super) bypasses: bool,
}

/// Puts the packet into a netfilter queue.
pub(super) fn enqueue(QueueRule { number, bypasses }: QueueRule) -> Attributes {
    let data = Attributes::new()
        .bytes(1, &number.to_be_bytes())
        .bytes(2, &1_u16.to_be_bytes())
        .bytes(3, &(BYPASS * u16::from(bypasses)).to_be_bytes());
    expression("queue", data)
}

/// As [`enqueue`], with the target of iptables, for a kernel without `nft_queue`.
pub(super) fn enqueue_as_iptables(QueueRule { number, bypasses }: QueueRule) -> Attributes {
    const REVISION: u32 = 3;
    let info = [number, 1, BYPASS * u16::from(bypasses), 0]
        .map(u16::to_ne_bytes)
        .concat();
    let data = Attributes::new().text(1, "NFQUEUE").number(2, REVISION);
    expression("target", data.bytes(3, &info))
}
