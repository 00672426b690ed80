//! Log receivers, and the options of the `syslog` driver.

use super::{GelfEncoding, Invalid, invalid};
use crate::Driver;

/// The standard syslog port, for UDP and TCP.
const PORT: u16 = 514;
/// The longest path of a unix socket, in bytes.
const MAX_SOCKET_PATH: usize = 107;
/// Syslog facilities, indexed by number. Four of them have no name.
const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "", "", "", "", "local0", "local1", "local2", "local3", "local4", "local5", "local6",
    "local7",
];

/// Where a receiver of logs listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogAddress {
    /// `host:port`.
    Tcp(String),
    /// `host:port`.
    Tls(String),
    /// `host:port`.
    Udp(String),
    /// The path of a socket, for datagrams or for a stream.
    Unix(String),
}

/// The format that a log receiver expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// The fields of systemd's journal.
    Journal,
    /// Fluentd's forward protocol.
    Fluentd {
        /// Times have nanoseconds.
        sub_second: bool,
        /// The receiver acknowledges each message.
        ack: bool,
    },
    /// The Graylog Extended Log Format.
    Gelf(GelfEncoding),
    /// Lines of syslog.
    Syslog {
        /// 0 to 23.
        facility: u8,
        /// The header format.
        format: SyslogFormat,
    },
}

/// The values of `syslog-format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyslogFormat {
    /// The format of `/dev/log`, without the host name.
    Local,
    /// With the host name.
    Rfc3164,
    /// With year and time zone.
    Rfc5424,
    /// As `Rfc5424`, with microseconds.
    Rfc5424Micro,
}

pub(super) fn receiver(driver: &Driver) -> Result<(LogAddress, LogFormat), Invalid> {
    let option = |name: &str| {
        driver
            .options
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    };
    let format = match option("syslog-format") {
        None => SyslogFormat::Local,
        Some("rfc3164") => SyslogFormat::Rfc3164,
        Some("rfc5424") => SyslogFormat::Rfc5424,
        Some("rfc5424micro") => SyslogFormat::Rfc5424Micro,
        Some(other) => {
            return invalid(format!(
                "invalid syslog format {other:?}: use rfc3164, rfc5424 or rfc5424micro"
            ));
        }
    };
    let asked = option("syslog-facility").unwrap_or("daemon");
    let mut facilities = (0_u8..).zip(FACILITIES);
    let Some((facility, _)) =
        facilities.find(|(number, name)| asked == *name || asked.parse() == Ok(*number))
    else {
        return invalid(format!(
            "invalid syslog facility {asked:?}: use a name such as daemon or local0, or 0 to 23"
        ));
    };
    let asked = option("syslog-address").unwrap_or("unix:///dev/log");
    match address(asked) {
        Some(address) => Ok((address, LogFormat::Syslog { facility, format })),
        None => invalid(format!(
            "invalid syslog-address {asked:?}: use udp://HOST[:PORT], tcp://HOST[:PORT], unix:///PATH or unixgram:///PATH"
        )),
    }
}

fn address(text: &str) -> Option<LogAddress> {
    match text.split_once("://")? {
        ("tcp", authority) => with_port(authority, Some(PORT)).map(LogAddress::Tcp),
        ("udp", authority) => with_port(authority, Some(PORT)).map(LogAddress::Udp),
        ("unix" | "unixgram", path) => unix(path),
        _ => None,
    }
}

pub(super) fn unix(path: &str) -> Option<LogAddress> {
    (path.starts_with('/') && path.len() <= MAX_SOCKET_PATH).then(|| LogAddress::Unix(path.into()))
}

pub(super) fn with_port(authority: &str, default: Option<u16>) -> Option<String> {
    let authority = authority.trim_end_matches('/');
    let (host, port) = match authority
        .rsplit_once(':')
        .filter(|_| !authority.ends_with(']'))
    {
        Some((host, port)) => (host, port.parse().ok().filter(|port| *port != 0)?),
        None => (authority, default?),
    };
    let is_host = match host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
    {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty()
                && host
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        }
    };
    is_host.then(|| format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_get_the_standard_port() {
        for (text, expected) in [
            ("udp://logs", LogAddress::Udp("logs:514".into())),
            ("tcp://[::1]", LogAddress::Tcp("[::1]:514".into())),
            ("tcp://[::1]:5/", LogAddress::Tcp("[::1]:5".into())),
            ("unixgram:///a", LogAddress::Unix("/a".into())),
        ] {
            assert_eq!(address(text), Some(expected));
        }
        for text in [
            "logs:514",
            "udp://",
            "tcp://a:0",
            "tcp://a:70000",
            "tcp://::1",
            "unix://a",
            "http://a",
        ] {
            assert_eq!(address(text), None, "{text}");
        }
    }
}
