//! Decides whether a query is answered locally or forwarded, and builds local replies.

use super::Zone;
use super::message::{
    A, AAAA, ANY, Code, Fault, INTERNET, PTR, Question, Record, SRV, encode, refusal,
};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The transport that a query arrived on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// How to handle a message.
#[derive(Debug)]
pub(super) enum Answer {
    /// Send this reply.
    Reply(Vec<u8>),
    /// The name is not in the zone: forward the query.
    Upstream(Question),
    /// Drop the message.
    Nothing,
}

/// Answers a message. `seed` shuffles the addresses, because most clients use the first one.
pub(super) fn answer(message: &[u8], zone: &Zone, transport: Transport, seed: u64) -> Answer {
    let question = match Question::read(message) {
        Ok(question) => question,
        Err(Fault::Noise) => return Answer::Nothing,
        Err(Fault::Refused(code)) => return Answer::Reply(refusal(message, code)),
    };
    let known = question
        .name
        .as_deref()
        .and_then(|name| records(name, question.kind, zone));
    let Some(mut records) = known else {
        return Answer::Upstream(question);
    };
    if ![INTERNET, ANY].contains(&question.class) {
        records.clear();
    }
    shuffle(&mut records, seed);
    Answer::Reply(question.reply(Code::Done, &records, longest(&question, transport)))
}

/// The size in bytes of the largest reply that the client accepts.
pub(super) fn longest(question: &Question, transport: Transport) -> usize {
    match transport {
        Transport::Udp => question.datagram(),
        Transport::Tcp => usize::from(u16::MAX),
    }
}

/// The records of a name, or `None` if it is not in the zone. A name in the zone has no records of other types.
/// Upstream servers would report that the name does not exist at all, and some clients would trust that.
fn records(name: &str, kind: u16, zone: &Zone) -> Option<Vec<Record>> {
    if let Some(addresses) = zone.addresses(name) {
        let wanted = |address: &&IpAddr| match address {
            IpAddr::V4(_) => [A, ANY].contains(&kind),
            IpAddr::V6(_) => [AAAA, ANY].contains(&kind),
        };
        let wanted = addresses.iter().filter(wanted);
        return Some(wanted.copied().map(Record::Address).collect());
    }
    if let Some(listeners) = zone.listeners(name) {
        let wanted = listeners.iter().filter(|_| [SRV, ANY].contains(&kind));
        let records = wanted.filter_map(|listener| {
            let host = encode(&listener.host)?;
            Some(Record::Listener(listener.port, host))
        });
        return Some(records.collect());
    }
    let name = zone.name(&reversed(name)?)?;
    let wanted = [PTR, ANY].contains(&kind);
    let name = encode(name).filter(|_| wanted);
    Some(name.map(Record::Name).into_iter().collect())
}

/// The address in a reverse lookup: `4.3.2.1.in-addr.arpa`, or 32 digits followed by `ip6.arpa`.
fn reversed(name: &str) -> Option<IpAddr> {
    if let Some(address) = name.strip_suffix(".in-addr.arpa") {
        let [a, b, c, d] = address.parse::<Ipv4Addr>().ok()?.octets();
        return Some(Ipv4Addr::new(d, c, b, a).into());
    }
    let digits = name.strip_suffix(".ip6.arpa")?.as_bytes();
    // 32 digits with dots between them.
    if digits.len() != 63 || digits.iter().skip(1).step_by(2).any(|dot| *dot != b'.') {
        return None;
    }
    // The last digit of an address is the first one of its name.
    let mut address = 0_u128;
    for digit in digits.iter().step_by(2).rev() {
        address = address << 4 | u128::from(char::from(*digit).to_digit(16)?);
    }
    Some(Ipv6Addr::from(address).into())
}

fn shuffle<T>(items: &mut [T], mut seed: u64) {
    for last in (1..items.len()).rev() {
        // Knuth's linear congruential generator. Its upper bits are the most random.
        seed = seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        items.swap(last, (seed >> 33) as usize % (last + 1));
    }
}
