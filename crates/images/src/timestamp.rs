//! RFC 3339 times, as they stand in configurations of images.

use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) use notation::time::{format_nanos as format, parse_nanos as parse};

/// Nanoseconds since 1970 UTC, now.
pub(crate) fn now() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}
