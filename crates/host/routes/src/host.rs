//! Host names as requests spell them.

use std::borrow::Cow;

/// The maximum bytes of a name in DNS.
const MAX_NAME_BYTES: usize = 253;

/// The host and port of a request.
#[derive(Debug, PartialEq, Eq)]
pub struct Authority<'a> {
    /// In lower case, without a final dot.
    pub host: Cow<'a, str>,
    /// Digits; empty if the request names none.
    pub port: &'a str,
}

/// Reads the value of `Host` or `:authority`. `None` for anything but a name or an address with an optional port.
pub fn parse(text: &str) -> Option<Authority<'_>> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(inner) => {
            let (address, rest) = inner.split_once(']')?;
            address.parse::<std::net::Ipv6Addr>().ok()?;
            (&text[..address.len() + 2], rest)
        }
        None => {
            let in_name = |it: u8| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'.' | b'_');
            let end = text.bytes().position(|it| !in_name(it));
            let (host, rest) = text.split_at(end.unwrap_or(text.len()));
            (host.strip_suffix('.').unwrap_or(host), rest)
        }
    };
    let port = if rest.is_empty() {
        rest
    } else {
        rest.strip_prefix(':')?
    };
    let is_port = port.is_empty() || (!port.starts_with('+') && port.parse::<u16>().is_ok());
    if !is_port || host.is_empty() || host.len() > MAX_NAME_BYTES {
        return None;
    }
    let host = if host.bytes().any(|it| it.is_ascii_uppercase()) {
        Cow::Owned(host.to_ascii_lowercase())
    } else {
        Cow::Borrowed(host)
    };
    Some(Authority { host, port })
}

/// Returns what follows the first label of `host`, which is the `PARENT` of the wildcard `*.PARENT` that matches it.
pub fn parent(host: &str) -> Option<&str> {
    let (label, parent) = host.split_once('.')?;
    (!label.is_empty()).then_some(parent)
}
