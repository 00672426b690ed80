//! Parses addresses as given to `-H` and `--add-host`.

use std::net::IpAddr;

/// Docker's ports for its API.
const PLAIN_PORT: u16 = 2375;
const TLS_PORT: u16 = 2376;
/// Stands for the host's address in `--add-host`.
const HOST_GATEWAY: &str = "host-gateway";

/// Parses `tcp://HOST:PORT`. Host and port are both optional. An IPv6 address keeps its brackets.
///
/// # Errors
/// Returns a message for the user if the text has another form.
pub fn tcp(text: &str, has_tls: bool) -> Result<(&str, u16), String> {
    let rest = text.strip_prefix("tcp://").unwrap_or(text);
    let (host, port) = host_and_port(rest.trim_end_matches('/'))
        .ok_or_else(|| format!("unable to parse docker host `{text}`: write tcp://HOST:PORT"))?;
    let host = if host.is_empty() { "localhost" } else { host };
    Ok((
        host,
        port.unwrap_or(if has_tls { TLS_PORT } else { PLAIN_PORT }),
    ))
}

/// The parts of `HOST`, `HOST:PORT` or `[ADDRESS]:PORT`.
pub fn host_and_port(text: &str) -> Option<(&str, Option<u16>)> {
    let end = match text.starts_with('[') {
        true => text.find(']')? + 1,
        false => text.find(':').unwrap_or(text.len()),
    };
    let (host, rest) = text.split_at(end);
    let port = match rest {
        "" | ":" => None,
        _ => Some(
            rest.strip_prefix(':')?
                .parse()
                .ok()
                .filter(|port| *port != 0)?,
        ),
    };
    let is_name = host
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "-._[]:%".contains(c));
    (is_name && !host.starts_with('-')).then_some((host, port))
}

/// Parses `NAME:ADDRESS` of `--add-host`.
pub fn extra_host(host: &str) -> Result<(&str, &str), String> {
    let parts = host.split_once(['=', ':']);
    let Some((names, address)) = parts.filter(|(names, _)| names.split(' ').all(is_word)) else {
        return Err(format!("bad format for add-host: {host:?}"));
    };
    let address = address.trim_start_matches('[').trim_end_matches(']');
    if address != HOST_GATEWAY && address.parse::<IpAddr>().is_err() {
        return Err(format!("invalid IP address in add-host: {address:?}"));
    }
    Ok((names, address))
}

/// Whether the text stays a single word in the file that it is written to.
fn is_word(text: &str) -> bool {
    !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c.is_control())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_parts_use_dockers_defaults() {
        assert_eq!(tcp("tcp://", false), Ok(("localhost", 2375)));
        assert_eq!(tcp("tcp://[::1]", true), Ok(("[::1]", 2376)));
        assert_eq!(tcp("tcp://a.b:7/", true), Ok(("a.b", 7)));
        for bad in [
            "tcp://a:x",
            "tcp://a:0",
            "tcp://::1",
            "tcp://a/b",
            "tcp://[::1",
            "tcp://-a",
        ] {
            assert!(tcp(bad, false).is_err(), "{bad}");
        }
    }
}
