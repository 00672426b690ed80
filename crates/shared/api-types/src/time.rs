//! Timestamps as Go prints them: RFC 3339 in UTC, with up to nine fractional digits and no trailing zeros.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Seconds from the Unix epoch to Go's zero time, 0001-01-01T00:00:00Z.
const GO_ZERO_SECONDS: i64 = -62_135_596_800;
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// A point in time. The default is Go's zero time, which Docker prints for events that have not happened yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp {
    seconds: i64,
    nanos: u32,
}

/// The error for a text that is not a valid timestamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseError {
    text: String,
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(
            f,
            "parsing time {:?}: expected a form like 2006-01-02T15:04:05Z",
            self.text
        )
    }
}

impl std::error::Error for ParseError {}

impl Default for Timestamp {
    fn default() -> Self {
        Timestamp {
            seconds: GO_ZERO_SECONDS,
            nanos: 0,
        }
    }
}

impl Timestamp {
    /// Creates a timestamp from Unix seconds and nanoseconds. Excess nanoseconds carry over into the seconds.
    pub fn new(seconds: i64, nanos: u32) -> Self {
        Timestamp {
            seconds: seconds + i64::from(nanos) / NANOS_PER_SECOND,
            nanos: nanos % NANOS_PER_SECOND as u32,
        }
    }

    /// Creates a timestamp from nanoseconds since the Unix epoch.
    pub fn from_unix_nanos(nanos: i64) -> Self {
        Timestamp {
            seconds: nanos.div_euclid(NANOS_PER_SECOND),
            nanos: nanos.rem_euclid(NANOS_PER_SECOND) as u32,
        }
    }

    /// The current time on this host's clock.
    pub fn now() -> Self {
        SystemTime::now().into()
    }

    /// Whether it is Go's zero time.
    pub fn is_zero(&self) -> bool {
        *self == Timestamp::default()
    }

    /// Whole seconds since the Unix epoch.
    pub fn unix_seconds(&self) -> i64 {
        self.seconds
    }

    /// Nanoseconds within the second.
    pub fn subsec_nanos(&self) -> u32 {
        self.nanos
    }

    /// Nanoseconds since the Unix epoch. Saturates for times that do not fit (before 1677, after 2262).
    pub fn unix_nanos(&self) -> i64 {
        let nanos =
            i128::from(self.seconds) * i128::from(NANOS_PER_SECOND) + i128::from(self.nanos);
        nanos.clamp(i128::from(i64::MIN), i128::from(i64::MAX)) as i64
    }

    /// The time elapsed since `earlier`, or zero if `earlier` is later.
    pub fn since(&self, earlier: Timestamp) -> Duration {
        let nanos = (i128::from(self.seconds) - i128::from(earlier.seconds))
            * i128::from(NANOS_PER_SECOND)
            + i128::from(self.nanos)
            - i128::from(earlier.nanos);
        Duration::from_nanos(nanos.clamp(0, i128::from(u64::MAX)) as u64)
    }

    /// Formats the time with exactly nine fractional digits, as in timestamped log lines.
    pub fn to_fixed_string(&self) -> String {
        notation::time::format_fixed(self.seconds, self.nanos)
    }

    /// Year, month and day, then hour, minute and second.
    pub fn civil(&self) -> (i64, u32, u32, u32, u32, u32) {
        notation::time::civil(self.seconds)
    }
}

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        match time.duration_since(UNIX_EPOCH) {
            Ok(after) => Timestamp {
                seconds: after.as_secs() as i64,
                nanos: after.subsec_nanos(),
            },
            Err(before) => Timestamp::from_unix_nanos(
                -(before.duration().as_nanos().min(i64::MAX as u128) as i64),
            ),
        }
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&notation::time::format(self.seconds, self.nanos))
    }
}

impl FromStr for Timestamp {
    type Err = ParseError;

    /// RFC 3339 with `Z` or an offset.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        notation::time::parse(text)
            .map(|(seconds, nanos)| Timestamp { seconds, nanos })
            .ok_or_else(|| ParseError {
                text: text.to_owned(),
            })
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        if text.is_empty() {
            return Ok(Timestamp::default());
        }
        text.parse().map_err(serde::de::Error::custom)
    }
}
