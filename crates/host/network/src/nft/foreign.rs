//! Checks other nftables tables that may drop what ours accepts. A drop verdict in any table is final.
//!
//! Firewalls keep a drop policy or a final reject rule even after they are opened for our bridges. So this module
//! simulates a packet's path through their rules; nothing is sent.

mod rule;

use super::batch::INET;
use super::exchange::open;
use super::{LOCAL_TABLE, NftError, TABLE};
use crate::netlink::{ALL, Attributes, Socket, find, message};
pub(crate) use rule::Flow;
use rule::Step;
use std::ffi::CStr;
use std::io;

/// The nftables request types. Each reply has the preceding type number.
const GET_CHAIN: u16 = 0xa << 8 | 4;
const GET_RULE: u16 = 0xa << 8 | 7;
const GET_SET: u16 = 0xa << 8 | 10;
const GET_ELEMENT: u16 = 0xa << 8 | 13;

/// The table families other than [`INET`].
const IP: u8 = 2;
const IP6: u8 = 10;

/// The size of the header before a reply's attributes. Its first byte is the family.
const HEADER: usize = 4;
/// The kernel's limit on the depth of chain jumps.
const DEEPEST: usize = 16;

/// A third-party base chain on the forward hook.
pub(crate) struct ForeignChain {
    family: u8,
    table: String,
    name: String,
    /// Whether its policy is to drop.
    drops: bool,
}

/// The third-party forward chains in the calling thread's network namespace.
pub(crate) fn forward_chains() -> Result<Vec<ForeignChain>, NftError> {
    let chains = ask(&open()?, GET_CHAIN, ALL, 0, &Attributes::new())?;
    Ok(chains
        .iter()
        .filter_map(|chain| ForeignChain::read(chain))
        .collect())
}

/// The expressions of each rule in a chain. Empty if the chain does not exist.
pub(super) fn rules(
    socket: &Socket,
    family: u8,
    table: &str,
    chain: &str,
) -> io::Result<Vec<Vec<u8>>> {
    const EXPRESSIONS: u16 = 4;
    let of = Attributes::new().text(1, table).text(2, chain);
    let rules = ask(socket, GET_RULE, ALL, family, &of)?;
    let expressions = |rule: &Vec<u8>| Some(find(rule.get(HEADER..)?, EXPRESSIONS)?.to_vec());
    Ok(rules.iter().filter_map(expressions).collect())
}

/// Sends a request and returns the replies. There are none if the object does not exist.
fn ask(
    socket: &Socket,
    kind: u16,
    flags: u16,
    family: u8,
    about: &Attributes,
) -> io::Result<Vec<Vec<u8>>> {
    socket.send(&message(kind, flags, &[family, 0, 0, 0], about))?;
    let mut answers = Vec::new();
    socket
        .receive(|reply| answers.extend((reply.kind == kind - 1).then(|| reply.data.to_vec())))?;
    Ok(answers)
}

fn number(attributes: &[u8], kind: u16) -> Option<u32> {
    Some(u32::from_be_bytes(find(attributes, kind)?.try_into().ok()?))
}

fn text(attributes: &[u8], kind: u16) -> Option<&str> {
    CStr::from_bytes_until_nul(find(attributes, kind)?)
        .ok()?
        .to_str()
        .ok()
}

impl ForeignChain {
    fn read(reply: &[u8]) -> Option<ForeignChain> {
        const OF_TABLE: u16 = 1;
        const NAME: u16 = 3;
        const HOOK: u16 = 4;
        const POLICY: u16 = 5;
        const FORWARD: u32 = 2;
        const DROP: u32 = 0;
        let (family, chain) = (*reply.first()?, reply.get(HEADER..)?);
        let table = text(chain, OF_TABLE)?;
        let is_meant = [INET, IP, IP6].contains(&family)
            && number(find(chain, HOOK)?, 1)? == FORWARD
            && ![TABLE, LOCAL_TABLE].contains(&table);
        is_meant.then_some(ForeignChain {
            family,
            table: table.to_owned(),
            name: text(chain, NAME)?.to_owned(),
            drops: number(chain, POLICY)? == DROP,
        })
    }

    /// The name in the form that `nft list chain` takes: `ip filter FORWARD`.
    pub(crate) fn name(&self) -> String {
        let family = match self.family {
            IP => "ip",
            IP6 => "ip6",
            _ => "inet",
        };
        format!("{family} {} {}", self.table, self.name)
    }

    /// Whether the chain drops a flow by default. A rule that drops the flow explicitly is taken to be intentional.
    /// Call this in the chain's network namespace.
    pub(crate) fn blocks(&self, flow: &Flow) -> Result<bool, NftError> {
        if ![INET, flow.family()].contains(&self.family) {
            return Ok(false);
        }
        let blocked = self.trace(&open()?, &self.name, flow, DEEPEST)?;
        Ok(blocked.unwrap_or(self.drops))
    }

    /// Returns `None` if the chain has no verdict.
    fn trace(
        &self,
        socket: &Socket,
        chain: &str,
        flow: &Flow,
        depth: usize,
    ) -> io::Result<Option<bool>> {
        let Some(depth) = depth.checked_sub(1) else {
            return Ok(None);
        };
        for expressions in rules(socket, self.family, &self.table, chain)? {
            let look_up = |set: &str, key: &[u8]| self.element(socket, set, key);
            match rule::run(&expressions, flow, look_up) {
                None => {}
                Some(Step::Accept | Step::DropChosen) => return Ok(Some(false)),
                Some(Step::DropAll) => return Ok(Some(true)),
                Some(Step::Return) => break,
                Some(Step::Goto(next)) => return self.trace(socket, &next, flow, depth),
                Some(Step::Jump(next)) => {
                    if let Some(blocked) = self.trace(socket, &next, flow, depth)? {
                        return Ok(Some(blocked));
                    }
                }
            }
        }
        Ok(None)
    }

    /// The attributes of the set element whose key is a prefix of `registers`.
    fn element(&self, socket: &Socket, set: &str, registers: &[u8]) -> Option<Vec<u8>> {
        const KEY_LENGTH: u16 = 5;
        const ELEMENTS: u16 = 3;
        let of = Attributes::new().text(1, &self.table).text(2, set);
        let set = ask(socket, GET_SET, 0, self.family, &of).ok()?.pop()?;
        let key = registers.get(..number(set.get(HEADER..)?, KEY_LENGTH)? as usize)?;
        let element = Attributes::new().nested(1, super::expressions::value(key));
        let wanted = of.nested(ELEMENTS, Attributes::new().nested(1, element));
        let found = ask(socket, GET_ELEMENT, 0, self.family, &wanted)
            .ok()?
            .pop()?;
        Some(find(find(found.get(HEADER..)?, ELEMENTS)?, 1)?.to_vec())
    }
}
