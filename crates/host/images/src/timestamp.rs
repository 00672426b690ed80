//! RFC 3339 times, as used in image configurations.

use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) use notation::time::{format_nanos as format, parse_nanos as parse};

/// The current time in nanoseconds since 1970 UTC.
pub(crate) fn now() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}
