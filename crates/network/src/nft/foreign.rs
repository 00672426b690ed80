//! Other tables of the packet filter that may drop what ours lets pass: a verdict to drop is final, wherever it falls.
//!
//! Firewalls keep their last word, a drop policy or a final reject rule, also when they were opened for our bridges. So a
//! packet is traced through their rules on paper; nothing is sent.

mod rule;

use super::batch::INET;
use super::exchange::open;
use super::{LOCAL_TABLE, NftError, TABLE};
use crate::netlink::{ALL, Attributes, Socket, find, message};
pub(crate) use rule::Flow;
use rule::Step;
use std::ffi::CStr;
use std::io;

/// Questions to nftables. Each is answered with messages of the number before it.
const GET_CHAIN: u16 = 0xa << 8 | 4;
const GET_RULE: u16 = 0xa << 8 | 7;
const GET_SET: u16 = 0xa << 8 | 10;
const GET_ELEMENT: u16 = 0xa << 8 | 13;

/// Families of tables beside [`INET`].
const IP: u8 = 2;
const IP6: u8 = 10;

/// Bytes before a reply's attributes; the first one is the family.
const HEADER: usize = 4;
/// The kernel's own limit for chains that lead to one another.
const DEEPEST: usize = 16;

/// A chain of somebody else that all forwarded packets meet.
pub(crate) struct ForeignChain {
    family: u8,
    table: String,
    name: String,
    /// It drops what no rule has accepted.
    drops: bool,
}

/// Those in the network namespace of the calling thread.
pub(crate) fn forward_chains() -> Result<Vec<ForeignChain>, NftError> {
    let chains = ask(&open()?, GET_CHAIN, ALL, 0, &Attributes::new())?;
    Ok(chains
        .iter()
        .filter_map(|chain| ForeignChain::read(chain))
        .collect())
}

/// The expressions of each rule of a chain; none when there is no such chain.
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

/// The answers to a question. One about something that does not exist has none.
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

    /// As `nft list chain` wants it: `ip filter FORWARD`.
    pub(crate) fn name(&self) -> String {
        let family = match self.family {
            IP => "ip",
            IP6 => "ip6",
            _ => "inet",
        };
        format!("{family} {} {}", self.table, self.name)
    }

    /// Whether it drops a flow for want of a rule about it. A rule that picks the flow out is the operator's will. To be called
    /// in the chain's network namespace.
    pub(crate) fn blocks(&self, flow: &Flow) -> Result<bool, NftError> {
        if ![INET, flow.family()].contains(&self.family) {
            return Ok(false);
        }
        let blocked = self.trace(&open()?, &self.name, flow, DEEPEST)?;
        Ok(blocked.unwrap_or(self.drops))
    }

    /// None when the chain decides nothing.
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

    /// The attributes of a set's element whose key `registers` begin with.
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
