//! The header by which a TCP load balancer names its client: HAProxy's PROXY protocol, versions 1 and 2.

use std::net::IpAddr;

/// The largest header in bytes. Version 2 may carry fields about TLS or a private link, which take a few hundred.
pub const MAX_HEADER_BYTES: usize = 2048;
const TEXT: &[u8] = b"PROXY ";
const BINARY: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// The longest line of version 1 in bytes, by its specification.
const MAX_LINE_BYTES: usize = 107;

/// What the first bytes of a connection are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// More bytes are needed to tell.
    Partial,
    /// A malformed header.
    Invalid,
    /// The length of the header, which is 0 if there is none, and the client that it names. The headers of the balancer's
    /// own connections name no client.
    Header(usize, Option<IpAddr>),
}

/// Reads the first bytes of a connection. Neither a request nor a TLS handshake begins like a header.
pub fn read(bytes: &[u8]) -> Start {
    let start = if bytes.starts_with(TEXT) {
        text(bytes)
    } else if let Some(rest) = bytes.strip_prefix(BINARY) {
        binary(rest)
    } else if TEXT.starts_with(bytes) || BINARY.starts_with(bytes) {
        Some(Start::Partial)
    } else {
        Some(Start::Header(0, None))
    };
    start.unwrap_or(Start::Invalid)
}

fn text(bytes: &[u8]) -> Option<Start> {
    let Some(end) = bytes
        .iter()
        .take(MAX_LINE_BYTES)
        .position(|it| *it == b'\n')
    else {
        return (bytes.len() < MAX_LINE_BYTES).then_some(Start::Partial);
    };
    let line = str::from_utf8(&bytes[..end]).ok()?.strip_suffix('\r')?;
    let client = match Vec::from_iter(line.split(' '))[1..] {
        ["UNKNOWN", ..] => None,
        ["TCP4" | "TCP6", client, _, _, _] => Some(client.parse().ok()?),
        _ => return None,
    };
    Some(Start::Header(end + 1, client))
}

fn binary(bytes: &[u8]) -> Option<Start> {
    const LOCAL: u8 = 0x20;
    const PROXIED: u8 = 0x21;
    const TCP4: u8 = 0x11;
    const TCP6: u8 = 0x21;
    let Some((&[command, family, high, low], rest)) = bytes.split_first_chunk() else {
        return Some(Start::Partial);
    };
    let length = usize::from(u16::from_be_bytes([high, low]));
    let whole = Some(BINARY.len() + 4 + length).filter(|it| *it <= MAX_HEADER_BYTES)?;
    let Some(addresses) = rest.get(..length) else {
        return Some(Start::Partial);
    };
    let client = match (command, family) {
        (LOCAL, _) => None,
        (PROXIED, TCP4) => Some(IpAddr::from(*addresses.first_chunk::<4>()?)),
        (PROXIED, TCP6) => Some(IpAddr::from(*addresses.first_chunk::<16>()?)),
        _ => return None,
    };
    Some(Start::Header(whole, client))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_partial_until_its_end_and_what_follows_is_left() {
        let v6 = [&[0x21, 0x21, 0, 39, 0x20, 1, 0xd, 0xb8][..], &[0; 35]].concat();
        for (header, client) in [
            (
                b"PROXY TCP4 192.0.2.1 192.0.2.2 5 80\r\n".to_vec(),
                "192.0.2.1",
            ),
            (b"PROXY UNKNOWN\r\n".to_vec(), ""),
            (
                [BINARY, &[0x21, 0x11, 0, 12, 192, 0, 2, 1], &[0; 8]].concat(),
                "192.0.2.1",
            ),
            ([BINARY, &v6].concat(), "2001:db8::"),
            ([BINARY, &[0x20, 0, 0, 0]].concat(), ""),
        ] {
            assert!((0..header.len()).all(|it| read(&header[..it]) == Start::Partial));
            assert_eq!(
                read(&[&header, &b"GET\n"[..]].concat()),
                Start::Header(header.len(), client.parse().ok())
            );
        }
        assert_eq!(read(b"PROPFIND"), Start::Header(0, None));
    }

    #[test]
    fn malformed_and_endless_headers_are_invalid() {
        for header in [
            [TEXT, b"TCP4 a b 1 2\r\n"],
            [TEXT, b"\r\n"],
            [TEXT, &[b'a'; 200]],
            [BINARY, &[0x21, 0x11, 0, 1, 0]],
            [BINARY, &[0x21, 0x11, 255, 0]],
        ] {
            assert_eq!(read(&header.concat()), Start::Invalid, "{header:?}");
        }
    }
}
