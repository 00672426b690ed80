//! The host's clock, and times as text.

use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) use notation::time::parse_nanos as parse_utc;

/// Nanoseconds since 1970 by this host's clock.
pub(crate) fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| {
        u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
    })
}
