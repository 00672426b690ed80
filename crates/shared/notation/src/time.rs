//! Parses and formats RFC 3339 timestamps as Go does.

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};
use jiff::fmt::temporal::Pieces;

const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// Times are counted from here, because jiff's `Timestamp` ends a day before the year 9999 does.
const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

/// A time after the year 9999 becomes the last moment of that year.
fn utc(seconds: i64, nanos: u32) -> DateTime {
    let nanos = SignedDuration::from_nanos(nanos.into());
    EPOCH.saturating_add(SignedDuration::from_secs(seconds).saturating_add(nanos))
}

/// Formats a time in UTC, without trailing zeros in the fraction.
pub fn format(seconds: i64, nanos: u32) -> String {
    format!("{}Z", utc(seconds, nanos))
}

/// Formats a time with nine fractional digits, as in log timestamps.
pub fn format_fixed(seconds: i64, nanos: u32) -> String {
    format!("{:.9}Z", utc(seconds, nanos))
}

/// Like [`format()`], for nanoseconds since 1970.
pub fn format_nanos(nanos: i64) -> String {
    format(
        nanos.div_euclid(NANOS_PER_SECOND),
        nanos.rem_euclid(NANOS_PER_SECOND) as u32,
    )
}

/// Parses a time into nanoseconds since 1970. `None` if it is invalid or out of range (before 1677 or after 2262).
pub fn parse_nanos(text: &str) -> Option<i64> {
    let (seconds, nanos) = parse(text)?;
    seconds
        .checked_mul(NANOS_PER_SECOND)?
        .checked_add(nanos.into())
}

/// Year, month and day, then hour, minute and second.
pub fn civil(seconds: i64) -> (i64, u32, u32, u32, u32, u32) {
    let time = utc(seconds, 0);
    let [month, day, hour, minute, second] = [
        time.month(),
        time.day(),
        time.hour(),
        time.minute(),
        time.second(),
    ]
    .map(|part| part as u32);
    (time.year().into(), month, day, hour, minute, second)
}

/// Parses RFC 3339 with `Z` or an offset into seconds since 1970 and nanoseconds within the second.
pub fn parse(text: &str) -> Option<(i64, u32)> {
    // jiff reads all of ISO 8601, where separators and seconds are optional.
    let pieces = Pieces::parse(text)
        .ok()
        .filter(|_| text.get(16..17) == Some(":"))?;
    let time = pieces.time()?;
    let whole = pieces
        .date()
        .at(time.hour(), time.minute(), time.second(), 0);
    let offset = i64::from(pieces.to_numeric_offset()?.seconds());
    Some((
        whole.duration_since(EPOCH).as_secs() - offset,
        time.subsec_nanosecond() as u32,
    ))
}

/// Parses a time from a flag or filter: Unix seconds, a date with or without a time, or a duration before `now`
/// (in nanoseconds). Returns seconds and nanoseconds.
pub fn point(text: &str, now: i64) -> Result<(i64, u32), String> {
    const SECOND: i64 = 1_000_000_000;
    let bad = || {
        format!(
            "{text:?} is not a valid time: write for example 2026-11-21T10:00:00Z, 1795255200, or 10m for ten minutes ago"
        )
    };
    let number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    if number(whole) && number(fraction) {
        return whole
            .parse()
            .ok()
            .zip(format!("{fraction:0<9.9}").parse().ok())
            .ok_or_else(bad);
    }
    if let Ok(ago) = crate::units::parse_duration(text) {
        let at = now.saturating_sub(ago);
        return Ok((at.div_euclid(SECOND), at.rem_euclid(SECOND) as u32));
    }
    // A date alone, or a time without seconds or zone, is in UTC.
    let zoned = text.ends_with(['Z', 'z'])
        || text
            .get(10..)
            .is_some_and(|clock| clock.contains(['+', '-']));
    let full = match text.len() {
        10 => format!("{text}T00:00:00Z"),
        13 if !zoned => format!("{text}:00:00Z"),
        16 if !zoned => format!("{text}:00Z"),
        _ if !zoned => format!("{text}Z"),
        _ => text.to_owned(),
    };
    parse(&full).ok_or_else(bad)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_day_of_five_centuries_round_trips() {
        for day in -100_000..100_000 {
            let seconds = day * 86_400;
            assert_eq!(parse(&format(seconds, 7)), Some((seconds, 7)));
        }
    }

    #[test]
    fn the_years_1_and_9999_are_complete() {
        let last = "9999-12-31T23:59:59.999999999Z";
        for (text, seconds, nanos) in [
            ("0001-01-01T00:00:00Z", -62_135_596_800, 0),
            (last, 253_402_300_799, 999_999_999),
        ] {
            assert_eq!(parse(text), Some((seconds, nanos)));
            assert_eq!(format(seconds, nanos), text);
        }
        assert_eq!(civil(253_402_300_799), (9999, 12, 31, 23, 59, 59));
        assert_eq!(format(i64::MAX, u32::MAX), last);
        assert_eq!(format_fixed(0, 0), "1970-01-01T00:00:00.000000000Z");
    }

    #[test]
    fn reads_and_writes_times() {
        for (text, nanos, back) in [
            ("1970-01-01T00:00:00Z", 0, "1970-01-01T00:00:00Z"),
            (
                "2026-11-21T10:00:00.5Z",
                1_795_255_200_500_000_000,
                "2026-11-21T10:00:00.5Z",
            ),
            (
                "2000-02-29T23:59:59Z",
                951_868_799_000_000_000,
                "2000-02-29T23:59:59Z",
            ),
            (
                "2024-03-01T00:00:00+01:00",
                1_709_247_600_000_000_000,
                "2024-02-29T23:00:00Z",
            ),
            (
                "1969-12-31T23:59:59.999999999Z",
                -1,
                "1969-12-31T23:59:59.999999999Z",
            ),
        ] {
            assert_eq!(parse_nanos(text), Some(nanos), "{text}");
            assert_eq!(format_nanos(nanos), back);
        }
        for text in [
            "",
            "yesterday",
            "2024-13-01T00:00:00Z",
            "2024-01-01",
            "0001-01-01T00:00:00Z",
            "2024-01-01T00:00Z",
        ] {
            assert_eq!(parse_nanos(text), None, "{text}");
        }
    }
}
