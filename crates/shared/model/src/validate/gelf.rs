//! The options of the `gelf` log driver.

use super::fluentd::or_loopback;
use super::log::{LogTiming, count, value};
use super::syslog::{LogAddress, LogFormat, with_port};
use super::{Invalid, invalid};
use crate::Driver;
use std::time::Duration;

pub(super) const OPTIONS: [&str; 5] = [
    "gelf-address",
    "gelf-compression-level",
    "gelf-compression-type",
    "gelf-tcp-max-reconnect",
    "gelf-tcp-reconnect-delay",
];
/// Docker's compression level, which is the fastest.
const LEVEL: u32 = 1;
/// The level that zlib calls -1.
const ZLIB_LEVEL: u32 = 6;

/// How GELF messages are sent. The numbers are compression levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GelfEncoding {
    /// Over TCP, each followed by a null byte.
    Stream,
    /// In datagrams, uncompressed.
    Plain,
    /// In datagrams, with gzip.
    Gzip(u32),
    /// In datagrams, with zlib.
    Zlib(u32),
}

/// There is no receiver without `gelf-address`, which a service may leave to the defaults of its nodes.
pub(super) fn receiver(
    driver: &Driver,
) -> Result<(Option<(LogAddress, LogFormat)>, LogTiming), Invalid> {
    let level = value(driver, "gelf-compression-level", level)?.unwrap_or(LEVEL);
    let kind = driver.options.get("gelf-compression-type");
    let compressed = match kind.map_or("gzip", String::as_str) {
        "gzip" => GelfEncoding::Gzip(level),
        "zlib" => GelfEncoding::Zlib(level),
        "none" => GelfEncoding::Plain,
        other => {
            return invalid(format!(
                "invalid value {other:?} of log opt 'gelf-compression-type': use gzip, zlib or none"
            ));
        }
    };
    value(driver, "gelf-tcp-max-reconnect", count)?;
    let delay = value(driver, "gelf-tcp-reconnect-delay", count)?;
    let timing = LogTiming {
        retry_wait: delay.map(|seconds| Duration::from_secs(seconds.into())),
        ..LogTiming::default()
    };
    let Some(address) = value(driver, "gelf-address", address)? else {
        return Ok((None, timing));
    };
    let (encoding, foreign, protocol) = match address {
        LogAddress::Udp(_) => (compressed, "gelf-tcp-", "TCP"),
        _ => (GelfEncoding::Stream, "gelf-compression-", "UDP"),
    };
    match driver.options.keys().find(|key| key.starts_with(foreign)) {
        Some(option) => invalid(format!(
            "log opt '{option}' is only valid for {protocol}: remove it, or change gelf-address"
        )),
        None => Ok((Some((address, LogFormat::Gelf(encoding))), timing)),
    }
}

fn address(text: &str) -> Result<LogAddress, String> {
    let (scheme, rest) = text.split_once("://").unwrap_or_default();
    // Docker ignores a path.
    let authority = rest.split('/').next().unwrap_or_default();
    match (scheme, with_port(&or_loopback(authority), None)) {
        ("udp", Some(target)) => Ok(LogAddress::Udp(target)),
        ("tcp", Some(target)) => Ok(LogAddress::Tcp(target)),
        _ => Err("udp://HOST:PORT or tcp://HOST:PORT".into()),
    }
}

fn level(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(level @ 0..=9) => Ok(level),
        _ if text == "-1" => Ok(ZLIB_LEVEL),
        _ => Err("a number from -1 to 9".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::log::tests::of;
    use super::*;

    #[test]
    fn options_follow_the_protocol() {
        let read = |address, option, value| {
            let settings = of("gelf", &[("gelf-address", address), (option, value)]);
            settings.map(|settings| settings.receiver.unwrap().1)
        };
        let (udp, tcp) = ("udp://:1", "tcp://logs:1/gelf");
        for (address, option, value, encoding) in [
            (udp, "tag", "a", GelfEncoding::Gzip(1)),
            (udp, "gelf-compression-level", "-1", GelfEncoding::Gzip(6)),
            (udp, "gelf-compression-type", "zlib", GelfEncoding::Zlib(1)),
            (udp, "gelf-compression-type", "none", GelfEncoding::Plain),
            (tcp, "gelf-tcp-max-reconnect", "0", GelfEncoding::Stream),
        ] {
            assert_eq!(read(address, option, value), Ok(LogFormat::Gelf(encoding)));
        }
        for (address, option, value, said) in [
            ("udp://logs", "tag", "a", "udp://HOST:PORT"),
            ("logs:1", "tag", "a", "udp://HOST:PORT"),
            (udp, "gelf-compression-level", "10", "-1 to 9"),
            (udp, "gelf-compression-type", "xz", "gzip, zlib or none"),
            (udp, "gelf-tcp-reconnect-delay", "1", "only valid for TCP"),
            (tcp, "gelf-compression-type", "none", "only valid for UDP"),
            (tcp, "gelf-tcp-reconnect-delay", "1s", "a whole number"),
            (tcp, "max-size", "1m", "unknown log opt"),
        ] {
            let refusal = read(address, option, value).unwrap_err();
            assert!(refusal.contains(said), "{refusal}");
        }
    }
}
