//! The host's clock, and times as text.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) use notation::time::parse_nanos as parse_utc;

/// Nanoseconds since 1970 by this host's clock.
pub(crate) fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| {
        u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
    })
}

/// Seconds that the host's time zone is ahead of UTC at this time.
pub(crate) fn zone_offset(seconds: i64) -> i64 {
    let time = Timestamp::from_second(seconds).unwrap_or_default();
    TimeZone::system().to_offset(time).seconds().into()
}

/// Formats a time as syslog does, `Jan  2 15:04:05`, in UTC unless the caller adds an offset.
pub(crate) fn stamp(seconds: i64) -> String {
    let time = Timestamp::from_second(seconds).unwrap_or_default();
    time.strftime("%b %e %H:%M:%S").to_string()
}
