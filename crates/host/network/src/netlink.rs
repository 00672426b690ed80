//! Raw netlink messages for what `rtnetlink` does not cover: nftables, connections and tunnels.

mod attributes;
mod socket;

pub(crate) use attributes::{Attributes, find, read, u16_at, u32_at};
pub(crate) use socket::{Reply, Socket};

pub(crate) const REQUEST: u16 = 1;
pub(crate) const ACKNOWLEDGE: u16 = 4;
/// Requests a dump of all objects.
pub(crate) const ALL: u16 = 0x300;

/// The size of a message header, which starts with the length, the type and the flags.
pub(crate) const HEADER: usize = 16;

/// Builds a message from a type-specific header (`begin`) and attributes. The sequence number and sender are 0.
pub(crate) fn message(kind: u16, flags: u16, begin: &[u8], attributes: &Attributes) -> Vec<u8> {
    let length = HEADER + begin.len() + attributes.as_bytes().len();
    let mut bytes = (length as u32).to_ne_bytes().to_vec();
    bytes.extend(kind.to_ne_bytes());
    bytes.extend((REQUEST | flags).to_ne_bytes());
    bytes.extend([0; 8]);
    bytes.extend(begin);
    bytes.extend(attributes.as_bytes());
    bytes
}
