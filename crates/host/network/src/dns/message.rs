//! The DNS wire format (RFC 1035 and 6891), limited to what address and name lookups need.

use std::net::IpAddr;

/// Record types.
pub(super) const A: u16 = 1;
pub(super) const PTR: u16 = 12;
pub(super) const AAAA: u16 = 28;
pub(super) const SRV: u16 = 33;
/// The EDNS pseudo-record, which carries a client's capabilities.
const OPT: u16 = 41;
/// Matches all types, or all classes.
pub(super) const ANY: u16 = 255;
/// The class `IN`.
pub(super) const INTERNET: u16 = 1;

/// The header size in bytes.
const HEADER: usize = 12;
/// The maximum size in bytes of a label, and of a name including its length bytes (RFC 1035 2.3.4).
const LONGEST_LABEL: usize = 63;
const LONGEST_NAME: usize = 255;
/// The maximum datagram size for clients that do not advertise one (RFC 1035 2.3.4).
const PLAIN_DATAGRAM: u16 = 512;
/// The maximum size of a UDP payload over IPv4. Some clients advertise more.
const LONGEST_DATAGRAM: u16 = 65_507;
/// The maximum size in bytes of a query. A query needs no more than a name and a few options.
pub(super) const LONGEST_QUESTION: u16 = 4096;
/// The TTL of records, in seconds. With a longer one, clients would keep using the addresses of removed tasks. With 0,
/// some applications send a query before every connection.
const LIFETIME: u32 = 3;
/// The size in bytes of our OPT record.
const OPT_LENGTH: usize = 11;

/// The response code (RCODE) of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    Done = 0,
    Malformed = 1,
    Failed = 2,
    NotImplemented = 4,
    Refused = 5,
}

/// A parsed query.
#[derive(Debug)]
pub(super) struct Question {
    /// The header and the question section as received. A reply repeats them.
    asked: Vec<u8>,
    /// In lower case, without a trailing dot. `None` if it is not valid text, and so cannot match a local name.
    pub(super) name: Option<String>,
    pub(super) kind: u16,
    pub(super) class: u16,
    options: Option<Options>,
}

/// The client's EDNS capabilities.
#[derive(Clone, Copy, Debug)]
struct Options {
    datagram: u16,
    /// The DNSSEC OK bit, which a reply repeats.
    signatures: bool,
}

/// Why a message cannot be answered.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The message is not a query. A reply could be mistaken for one, and two servers would loop forever.
    Noise,
    /// The query is rejected with this code.
    Refused(Code),
}

/// A record in a reply.
pub(super) enum Record {
    Address(IpAddr),
    /// See [`encode`].
    Name(Vec<u8>),
    /// A port, and the name of the host that has it.
    Listener(u16, Vec<u8>),
}

impl Question {
    pub(super) fn read(message: &[u8]) -> Result<Question, Fault> {
        let mut reader = Reader(message);
        let header = reader.take(HEADER).ok_or(Fault::Noise)?;
        if header[2] & 0x80 != 0 {
            return Err(Fault::Noise);
        }
        if header[2] & 0x78 != 0 {
            return Err(Fault::Refused(Code::NotImplemented));
        }
        Self::after_header(message, header, reader).ok_or(Fault::Refused(Code::Malformed))
    }

    fn after_header(message: &[u8], header: &[u8], mut reader: Reader<'_>) -> Option<Question> {
        let count = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
        if count(4) != 1 {
            return None;
        }
        let name = reader.name()?;
        let (kind, class) = (reader.number()?, reader.number()?);
        let asked = message[..message.len() - reader.0.len()].to_vec();
        let mut options = None;
        // Each record consumes bytes, so a wrong count stops at the end of the message.
        for _ in 0..u32::from(count(6)) + u32::from(count(8)) + u32::from(count(10)) {
            options = reader.options()?.or(options);
        }
        Some(Question {
            asked,
            name,
            kind,
            class,
            options,
        })
    }

    /// The size in bytes of the largest datagram that the client accepts.
    pub(super) fn datagram(&self) -> usize {
        let given = self.options.map_or(0, |options| options.datagram);
        usize::from(given.clamp(PLAIN_DATAGRAM, LONGEST_DATAGRAM))
    }

    /// Builds a reply with as many records as fit in `limit` bytes, marked as truncated if some are left out.
    pub(super) fn reply(&self, code: Code, records: &[Record], limit: usize) -> Vec<u8> {
        let limit = limit - self.options.map_or(0, |_| OPT_LENGTH);
        let mut reply = self.asked.clone();
        let (mut answers, mut truncated) = (0_u16, false);
        for record in records {
            let before = reply.len();
            record.write(&mut reply);
            if reply.len() > limit {
                reply.truncate(before);
                truncated = true;
                break;
            }
            answers += 1;
        }
        write_flags(&mut reply, code, truncated);
        reply[6..8].copy_from_slice(&answers.to_be_bytes());
        reply[8..10].fill(0);
        reply[10..12].copy_from_slice(&u16::from(self.options.is_some()).to_be_bytes());
        if let Some(options) = self.options {
            reply.push(0);
            reply.extend(OPT.to_be_bytes());
            reply.extend(LONGEST_QUESTION.to_be_bytes());
            reply.extend([0, 0, u8::from(options.signatures) << 7, 0, 0, 0]);
        }
        reply
    }

    /// Builds an empty reply that is marked as truncated.
    pub(super) fn truncated(&self) -> Vec<u8> {
        let mut reply = self.reply(Code::Done, &[], self.datagram());
        write_flags(&mut reply, Code::Done, true);
        reply
    }
}

/// Builds an error reply to a message of which only the header could be parsed.
pub(super) fn refusal(message: &[u8], code: Code) -> Vec<u8> {
    let mut reply = message[..HEADER].to_vec();
    write_flags(&mut reply, code, false);
    reply[4..].fill(0);
    reply
}

/// The response code of `reply`, if it is a reply to `question`.
pub(super) fn code_of_reply(reply: &[u8], question: &[u8]) -> Option<u8> {
    let header = reply.get(..HEADER)?;
    let fits = header[2] & 0x80 != 0 && question.starts_with(&header[..2]);
    fits.then_some(header[3] & 0x0f)
}

/// Encodes a name in wire format. Returns `None` if the name is invalid.
pub(super) fn encode(name: &str) -> Option<Vec<u8>> {
    let mut wire = Vec::with_capacity(name.len() + 2);
    for label in name.split('.') {
        if label.is_empty() || label.len() > LONGEST_LABEL {
            return None;
        }
        wire.push(u8::try_from(label.len()).ok()?);
        wire.extend(label.bytes());
    }
    wire.push(0);
    (wire.len() <= LONGEST_NAME).then_some(wire)
}

/// Turns a query header into a reply header: keeps the opcode and the "recursion desired" and "checking disabled"
/// bits, and sets "recursion available".
fn write_flags(header: &mut [u8], code: Code, truncated: bool) {
    header[2] = 0x80 | header[2] & 0x79 | u8::from(truncated) << 1;
    header[3] = 0x80 | header[3] & 0x10 | code as u8;
}

impl Record {
    fn write(&self, reply: &mut Vec<u8>) {
        // A pointer to the name in the question, which starts right after the header.
        reply.extend([0xc0, HEADER as u8]);
        let mut rest = |kind: u16, data: &[u8]| {
            reply.extend(kind.to_be_bytes());
            reply.extend(INTERNET.to_be_bytes());
            reply.extend(LIFETIME.to_be_bytes());
            reply.extend((data.len() as u16).to_be_bytes());
            reply.extend(data);
        };
        match self {
            Record::Address(IpAddr::V4(address)) => rest(A, &address.octets()),
            Record::Address(IpAddr::V6(address)) => rest(AAAA, &address.octets()),
            Record::Name(name) => rest(PTR, name),
            Record::Listener(port, host) => {
                // All have the same priority and weight.
                let data = [&[0; 4], port.to_be_bytes().as_slice(), host].concat();
                rest(SRV, &data);
            }
        }
    }
}

/// The unread part of a message. Each method returns `None` if the message ends too early.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, left) = self.0.split_at_checked(count)?;
        self.0 = left;
        Some(taken)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|bytes| bytes[0])
    }

    fn number(&mut self) -> Option<u16> {
        self.take(2)
            .map(|bytes| u16::from_be_bytes([bytes[0], bytes[1]]))
    }

    /// Reads the queried name, or `Some(None)` if it is not valid text. It is the first name in the message, so a
    /// compression pointer is invalid here and is treated as an overlong label.
    fn name(&mut self) -> Option<Option<String>> {
        let start = self.0.len();
        let (mut name, mut is_text) = (Vec::new(), true);
        loop {
            let length = usize::from(self.byte()?);
            if length > LONGEST_LABEL {
                return None;
            }
            let label = self.take(length)?;
            if start - self.0.len() > LONGEST_NAME {
                return None;
            }
            if label.is_empty() {
                break;
            }
            if !name.is_empty() {
                name.push(b'.');
            }
            // With a dot inside, one label would look like two.
            is_text &= !label.contains(&b'.');
            name.extend(label.iter().map(u8::to_ascii_lowercase));
        }
        Some(String::from_utf8(name).ok().filter(|_| is_text))
    }

    /// Reads one record. Returns `Some(None)` unless it is the OPT record.
    fn options(&mut self) -> Option<Option<Options>> {
        loop {
            match self.byte()? {
                0 => break,
                // A pointer ends a name.
                0xc0.. => {
                    self.byte()?;
                    break;
                }
                length => self.take(usize::from(length))?,
            };
        }
        let (kind, class) = (self.number()?, self.number()?);
        let flags = self.take(4)?;
        let length = self.number()?;
        self.take(usize::from(length))?;
        Some((kind == OPT).then_some(Options {
            datagram: class,
            signatures: flags[2] & 0x80 != 0,
        }))
    }
}
