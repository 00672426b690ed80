//! The host's clock, and times as text.

use chrono::{DateTime, Local};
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
    let time = DateTime::from_timestamp(seconds, 0).unwrap_or_default();
    time.with_timezone(&Local).offset().local_minus_utc().into()
}

/// Formats a time as syslog does, `Jan  2 15:04:05`, in UTC unless the caller adds an offset.
pub(crate) fn stamp(seconds: i64) -> String {
    const MONTHS: [&str; 12] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ];
    let (_, month, day, hour, minute, second) = notation::time::civil(seconds);
    format!(
        "{} {day:2} {hour:02}:{minute:02}:{second:02}",
        MONTHS[month as usize - 1]
    )
}
