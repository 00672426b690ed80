//! Evaluates one nftables rule for the first packet of a TCP connection. A rule that tests something not modelled here
//! does not match. The constants come from the kernel's `linux/netfilter/nf_tables.h`.

use super::{IP, IP6, number, text};
use crate::netlink::{find, read, u16_at};
use crate::nft::{TCP, octets};
use std::net::IpAddr;

/// The total size of the registers in bytes.
const REGISTERS: usize = 64;
/// The bit of conntrack's state `new`.
const NEW: u16 = 8;

/// A forwarded connection to the HTTPS port.
pub(crate) struct Flow {
    /// The name and index of the incoming device.
    pub(crate) input: (String, u32),
    /// The name and index of the outgoing device.
    pub(crate) output: (String, u32),
    pub(crate) source: IpAddr,
    pub(crate) destination: IpAddr,
}

/// The verdict of a rule.
pub(super) enum Step {
    Accept,
    /// A drop by a rule without conditions.
    DropAll,
    DropChosen,
    Return,
    Jump(String),
    Goto(String),
}

impl Flow {
    pub(super) fn family(&self) -> u8 {
        if self.source.is_ipv4() { IP } else { IP6 }
    }

    fn meta(&self, key: u32) -> Option<Vec<u8>> {
        let name = |name: &str| name.bytes().chain([0; 16]).take(16).collect();
        Some(match key {
            3 => vec![0; 4],
            4 => self.input.1.to_ne_bytes().into(),
            5 => self.output.1.to_ne_bytes().into(),
            6 => name(&self.input.0),
            7 => name(&self.output.0),
            15 => vec![self.family()],
            16 => vec![TCP],
            _ => return None,
        })
    }

    fn header(&self, base: u32) -> Option<Vec<u8>> {
        const NETWORK: u32 = 1;
        const TRANSPORT: u32 = 2;
        /// From port 49152 to 443, with SYN.
        const SEGMENT: [u8; 14] = [0xc0, 0, 1, 0xbb, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, 2];
        let before_addresses: &[u8] = match (base, self.source) {
            (NETWORK, IpAddr::V4(_)) => &[0x45, 0, 0, 40, 0, 0, 0x40, 0, 63, TCP, 0, 0],
            (NETWORK, IpAddr::V6(_)) => &[0x60, 0, 0, 0, 0, 20, TCP, 63],
            (TRANSPORT, _) => return Some(SEGMENT.into()),
            _ => return None,
        };
        Some(
            [
                before_addresses,
                &octets(&self.source),
                &octets(&self.destination),
            ]
            .concat(),
        )
    }
}

struct Registers([u8; REGISTERS]);

impl Registers {
    /// The bytes from the register that an attribute names. Registers 1 to 4 have 16 bytes; from 8 on they have 4.
    fn at(&mut self, data: &[u8], attribute: u16) -> Option<&mut [u8]> {
        let offset = match number(data, attribute)? as usize {
            register @ 1..=4 => (register - 1) * 16,
            register => register.checked_sub(8)? * 4,
        };
        self.0.get_mut(offset..)
    }

    /// Stores `value` in the register named by the expression's first attribute.
    fn load(&mut self, data: &[u8], value: &[u8]) -> Option<()> {
        let words = self
            .at(data, 1)?
            .get_mut(..value.len().next_multiple_of(4))?;
        words.fill(0);
        words[..value.len()].copy_from_slice(value);
        Some(())
    }
}

/// Returns `None` to continue with the next rule. `look_up` finds the set element whose key is a prefix of the bytes.
pub(super) fn run(
    expressions: &[u8],
    flow: &Flow,
    look_up: impl Fn(&str, &[u8]) -> Option<Vec<u8>>,
) -> Option<Step> {
    let mut registers = Registers([0; REGISTERS]);
    let mut has_conditions = false;
    for (_, expression) in read(expressions) {
        let data = find(expression, 2).unwrap_or_default();
        let value = |attribute| find(find(data, attribute)?, 1);
        let holds = match (text(expression, 1)?, text(data, 1)) {
            ("counter" | "log", _) | ("match", Some("comment")) => continue,
            ("reject", _) | ("target", Some("REJECT")) => return Some(drop(has_conditions)),
            ("immediate", _) => return verdict(find(data, 2)?, has_conditions),
            ("meta", _) => registers
                .load(data, &flow.meta(number(data, 2)?)?)
                .is_some(),
            ("ct", _) => {
                // The state; the direction, the status and the mark are all 0.
                let loaded = *[NEW, 0, 0, 0].get(number(data, 2)? as usize)?;
                registers
                    .load(data, &u32::from(loaded).to_ne_bytes())
                    .is_some()
            }
            ("payload", _) => {
                let (offset, length) = (number(data, 3)? as usize, number(data, 4)? as usize);
                let header = flow.header(number(data, 2)?)?;
                registers
                    .load(data, header.get(offset..offset + length)?)
                    .is_some()
            }
            ("bitwise", _) => {
                let bytes = registers.at(data, 1)?.iter().zip(value(4)?).zip(value(5)?);
                let result: Vec<u8> = bytes.map(|((byte, mask), xor)| byte & mask ^ xor).collect();
                registers
                    .at(data, 2)?
                    .get_mut(..result.len())?
                    .copy_from_slice(&result);
                true
            }
            ("cmp", _) => {
                let with = value(3)?;
                let order = registers.at(data, 1)?.get(..with.len())?.cmp(with);
                let operators = [
                    order.is_eq(),
                    order.is_ne(),
                    order.is_lt(),
                    order.is_le(),
                    order.is_gt(),
                    order.is_ge(),
                ];
                *operators.get(number(data, 2)? as usize)?
            }
            ("lookup", Some(set)) => {
                let element = look_up(set, registers.at(data, 2)?);
                // This is a map. Only verdict maps are followed.
                if find(data, 3).is_some() {
                    return verdict(find(&element?, 2)?, true);
                }
                let is_inverted = number(data, 5) == Some(1);
                element.is_some() != is_inverted
            }
            ("match", Some("conntrack")) => is_state_new(find(data, 3)?)?,
            _ => false,
        };
        if !holds {
            return None;
        }
        has_conditions = true;
    }
    None
}

/// Whether iptables' `-m conntrack --ctstate` matches a new connection. The offsets are from `xt_conntrack_mtinfo3`.
fn is_state_new(info: &[u8]) -> Option<bool> {
    const STATE: u16 = 1;
    let (asked, inverted, states) = (u16_at(info, 146)?, u16_at(info, 148)?, u16_at(info, 150)?);
    (asked == STATE).then_some((states & NEW != 0) != (inverted == STATE))
}

fn drop(has_conditions: bool) -> Step {
    match has_conditions {
        true => Step::DropChosen,
        false => Step::DropAll,
    }
}

fn verdict(data: &[u8], has_conditions: bool) -> Option<Step> {
    let verdict = find(data, 2)?;
    let chain = || text(verdict, 2).map(str::to_owned);
    Some(match number(verdict, 1)? as i32 {
        0 => drop(has_conditions),
        1 => Step::Accept,
        -3 => Step::Jump(chain()?),
        -4 => Step::Goto(chain()?),
        -5 => Step::Return,
        _ => return None,
    })
}
