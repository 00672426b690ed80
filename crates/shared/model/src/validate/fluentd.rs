//! The options of the `fluentd` log driver.

use super::log::{LogTiming, boolean, count, value};
use super::syslog::{LogAddress, LogFormat, unix, with_port};
use super::{Invalid, invalid};
use crate::Driver;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Docker before version 28 also has `fluentd-async-connect`.
pub(super) const OPTIONS: [&str; 11] = [
    "fluentd-address",
    "fluentd-async",
    "fluentd-async-connect",
    "fluentd-async-reconnect-interval",
    "fluentd-buffer-limit",
    "fluentd-max-retries",
    "fluentd-read-timeout",
    "fluentd-request-ack",
    "fluentd-retry-wait",
    "fluentd-sub-second-precision",
    "fluentd-write-timeout",
];
/// The standard port of the forward protocol.
const PORT: u16 = 24224;
/// Docker's bounds of `fluentd-async-reconnect-interval`.
const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(10);

pub(super) fn receiver(driver: &Driver) -> Result<((LogAddress, LogFormat), LogTiming), Invalid> {
    // As in Docker, an empty value means the default.
    let mut driver = driver.clone();
    driver.options.retain(|_, value| !value.is_empty());
    let driver = &driver;
    let switch = |option| value(driver, option, boolean).map(Option::unwrap_or_default);
    let time = |option| value(driver, option, duration).map(Option::flatten);

    let asked = driver.options.get("fluentd-address");
    let asked = asked.map_or("", String::as_str);
    let Some(address) = address(asked) else {
        return invalid(format!(
            "invalid fluentd-address {asked:?}: use HOST[:PORT], tcp://HOST[:PORT], tls://HOST[:PORT] or unix:///PATH"
        ));
    };
    value(driver, "fluentd-max-retries", count)?;
    value(driver, "fluentd-buffer-limit", |text| {
        notation::units::parse_bytes(text).map_err(|_| "a number such as 8192 or 8m".into())
    })?;
    let is_async = switch("fluentd-async")? | switch("fluentd-async-connect")?;
    let interval = value(driver, "fluentd-async-reconnect-interval", interval)?;
    let format = LogFormat::Fluentd {
        sub_second: switch("fluentd-sub-second-precision")?,
        ack: switch("fluentd-request-ack")?,
    };
    let timing = LogTiming {
        retry_wait: time("fluentd-retry-wait")?,
        write_timeout: time("fluentd-write-timeout")?,
        read_timeout: time("fluentd-read-timeout")?,
        reconnect_interval: interval.flatten().filter(|_| is_async),
    };
    Ok(((address, format), timing))
}

fn address(text: &str) -> Option<LogAddress> {
    match text.split_once("://").unwrap_or(("tcp", text)) {
        ("tcp", authority) => with_port(&or_loopback(authority), Some(PORT)).map(LogAddress::Tcp),
        ("tls", authority) => with_port(&or_loopback(authority), Some(PORT)).map(LogAddress::Tls),
        ("unix", path) if path != "/" => unix(path),
        _ => None,
    }
}

/// An address without a host means this host.
pub(super) fn or_loopback(authority: &str) -> String {
    match authority.is_empty() || authority.starts_with(':') {
        true => format!("127.0.0.1{authority}"),
        false => authority.into(),
    }
}

/// Zero means the default.
fn duration(text: &str) -> Result<Option<Duration>, String> {
    match notation::units::parse_duration(text).map(u64::try_from) {
        Ok(Ok(nanos)) => Ok((nanos > 0).then(|| Duration::from_nanos(nanos))),
        _ => Err("a duration such as 500ms or 3s".into()),
    }
}

fn interval(text: &str) -> Result<Option<Duration>, String> {
    match duration(text) {
        Ok(time) if time.is_none_or(|time| INTERVALS.contains(&time)) => Ok(time),
        _ => Err("a duration from 100ms to 10s".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::log::tests::of;
    use super::*;

    #[test]
    fn addresses_are_dockers() {
        let tcp = |text: &str| LogAddress::Tcp(text.into());
        for (text, expected) in [
            ("", tcp("127.0.0.1:24224")),
            (":5", tcp("127.0.0.1:5")),
            ("logs", tcp("logs:24224")),
            ("tcp://[::1]:5", tcp("[::1]:5")),
            ("tls://logs", LogAddress::Tls("logs:24224".into())),
            ("unix:///run/a", LogAddress::Unix("/run/a".into())),
        ] {
            assert_eq!(address(text), Some(expected), "{text}");
        }
        for text in ["udp://a", "tcp://a/b", "a:70000", "unix://", "unix:///"] {
            assert_eq!(address(text), None, "{text}");
        }
    }

    #[test]
    fn every_option_is_read_or_refused_by_name() {
        let values = ["a", "1", "0", "2s", "8m", "3", "0", "true", "5s", "", "1m"];
        let options: Vec<_> = OPTIONS.into_iter().zip(values).collect();
        let settings = of("fluentd", &options).unwrap();
        let (sub_second, ack) = (false, true);
        let format = settings.receiver.unwrap().1;
        assert_eq!(format, LogFormat::Fluentd { sub_second, ack });
        let seconds = |seconds| Some(Duration::from_secs(seconds));
        let timing = LogTiming {
            retry_wait: seconds(5),
            write_timeout: seconds(60),
            read_timeout: None,
            reconnect_interval: seconds(2),
        };
        assert_eq!(settings.timing, timing);
        for option in OPTIONS {
            for name in ["fluentd", ""] {
                let said = of(name, &[(option, "?")]).unwrap_err();
                assert!(said.contains(option), "{said}");
            }
        }
        assert!(of("fluentd", &[("fluentd-read-timeout", "-1s")]).is_err());
        assert!(of("fluentd", &[("fluentd-async-reconnect-interval", "11s")]).is_err());
    }
}
