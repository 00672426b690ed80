//! The DNS messages of a client (RFC 1035). Names are in lower case, without a final dot.

use std::net::IpAddr;

pub(crate) const A: u16 = 1;
pub(super) const NS: u16 = 2;
pub(super) const CNAME: u16 = 5;
pub(super) const SOA: u16 = 6;
pub(super) const TXT: u16 = 16;
pub(crate) const AAAA: u16 = 28;
/// The bytes of a reply that servers may send: the most that is never fragmented.
pub(super) const MAX_REPLY_BYTES: u16 = 1232;
/// The labels and pointers of one name. It ends a loop of pointers.
const MAX_PARTS: usize = 255;
const HEADER_BYTES: usize = 12;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Data {
    Address(IpAddr),
    Server(String),
    Alias(String),
    Text(Vec<u8>),
    /// The owner is the apex of a zone.
    Apex,
    Other,
}

/// A reply that says what a name has, or that it has nothing.
#[derive(Debug, Default)]
pub(super) struct Reply {
    pub(super) is_authoritative: bool,
    /// Each with its owner.
    pub(super) answers: Vec<(String, Data)>,
    pub(super) authorities: Vec<(String, Data)>,
}

pub(super) fn encode(name: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for label in name.split('.') {
        bytes.push(
            u8::try_from(label.len())
                .ok()
                .filter(|it| (1..64).contains(it))?,
        );
        bytes.extend(label.bytes());
    }
    bytes.push(0);
    Some(bytes)
}

/// A query with EDNS, without which a reply has only 512 bytes.
pub(super) fn query(id: [u8; 2], name: &str, kind: u16, recurses: bool) -> Option<Vec<u8>> {
    let [high, low] = MAX_REPLY_BYTES.to_be_bytes();
    let parts: [&[u8]; 6] = [
        &id,
        &[u8::from(recurses), 0, 0, 1, 0, 0, 0, 0, 0, 1],
        &encode(name)?,
        &kind.to_be_bytes(),
        &[0, 1],
        &[0, 0, 41, high, low, 0, 0, 0, 0, 0, 0],
    ];
    Some(parts.concat())
}

struct Reader<'a> {
    message: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let bytes = self.message.get(self.at..self.at + count)?;
        self.at += count;
        Some(bytes)
    }

    fn number(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.take(2)?.try_into().ok()?))
    }

    fn name(&mut self) -> Option<String> {
        let (mut labels, mut end) = (Vec::new(), None);
        for _ in 0..MAX_PARTS {
            match usize::from(self.take(1)?[0]) {
                0 => {
                    self.at = end.unwrap_or(self.at);
                    return Some(labels.join("."));
                }
                length @ ..64 => {
                    labels.push(String::from_utf8_lossy(self.take(length)?).to_ascii_lowercase());
                }
                high @ 0xc0.. => {
                    let target = ((high & 0x3f) << 8) | usize::from(self.take(1)?[0]);
                    end.get_or_insert(self.at);
                    self.at = target;
                }
                _ => return None,
            }
        }
        None
    }

    fn record(&mut self) -> Option<(String, Data)> {
        let (owner, kind, _class_and_ttl) = (self.name()?, self.number()?, self.take(6)?);
        let length = usize::from(self.number()?);
        let mut inner = Reader { ..*self };
        let bytes = self.take(length)?;
        let data = match kind {
            A => Data::Address(<[u8; 4]>::try_from(bytes).ok()?.into()),
            AAAA => Data::Address(<[u8; 16]>::try_from(bytes).ok()?.into()),
            NS => Data::Server(inner.name()?),
            CNAME => Data::Alias(inner.name()?),
            // The answer to a challenge is one string, after its length.
            TXT => Data::Text(bytes.get(1..)?.to_vec()),
            SOA => Data::Apex,
            _ => Data::Other,
        };
        Some((owner, data))
    }
}

/// Returns `None` for an error, and for anything but a whole reply to this query.
pub(super) fn reply(message: &[u8], id: [u8; 2], name: &str, kind: u16) -> Option<Reply> {
    let mut reader = Reader { message, at: 0 };
    let header = reader.take(HEADER_BYTES)?;
    let (is_reply, is_truncated) = (header[2] & 0x80 != 0, header[2] & 0x02 != 0);
    // NOERROR or NXDOMAIN.
    let is_known = matches!(header[3] & 0x0f, 0 | 3);
    if header[..2] != id || !is_reply || is_truncated || !is_known || header[4..6] != [0, 1] {
        return None;
    }
    if (reader.name()?.as_str(), reader.number()?, reader.number()?) != (name, kind, 1) {
        return None;
    }
    let mut section = |at: usize| {
        let count = u16::from_be_bytes([header[at], header[at + 1]]);
        (0..count)
            .map(|_| reader.record())
            .collect::<Option<Vec<_>>>()
    };
    Some(Reply {
        is_authoritative: header[2] & 0x04 != 0,
        answers: section(6)?,
        authorities: section(8)?,
    })
}
