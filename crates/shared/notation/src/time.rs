//! Parses and formats RFC 3339 timestamps as Go does.

const SECONDS_PER_DAY: i64 = 86_400;
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// Formats a time in UTC, without trailing zeros in the fraction.
pub fn format(seconds: i64, nanos: u32) -> String {
    let fraction = format!(".{nanos:09}");
    whole(seconds) + fraction.trim_end_matches(['0', '.']) + "Z"
}

/// Formats a time with nine fractional digits, as in log timestamps.
pub fn format_fixed(seconds: i64, nanos: u32) -> String {
    format!("{}.{nanos:09}Z", whole(seconds))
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
    let (days, second) = (
        seconds.div_euclid(SECONDS_PER_DAY),
        seconds.rem_euclid(SECONDS_PER_DAY),
    );
    let (year, month, day) = civil_from_days(days);
    (
        year,
        month,
        day,
        (second / 3600) as u32,
        (second / 60 % 60) as u32,
        (second % 60) as u32,
    )
}

fn whole(seconds: i64) -> String {
    let (year, month, day, hour, minute, second) = civil(seconds);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")
}

/// Parses RFC 3339 with `Z` or an offset into seconds since 1970 and nanoseconds within the second.
pub fn parse(text: &str) -> Option<(i64, u32)> {
    if !text.is_ascii() || text.len() < 20 {
        return None;
    }
    let bytes = text.as_bytes();
    let separators = [(4, b'-'), (7, b'-'), (13, b':'), (16, b':')];
    if separators.iter().any(|&(at, byte)| bytes[at] != byte)
        || !matches!(bytes[10], b'T' | b't' | b' ')
    {
        return None;
    }
    let (year, month, day) = (
        number(&text[0..4])?,
        number(&text[5..7])?,
        number(&text[8..10])?,
    );
    let (hour, minute, second) = (
        number(&text[11..13])?,
        number(&text[14..16])?,
        number(&text[17..19])?,
    );
    if !(1..=12).contains(&month)
        || day < 1
        || day > days_in_month(year, month)
        || hour > 23
        || minute > 59
        || second > 60
    {
        return None;
    }
    let (nanos, zone) = fraction(&text[19..])?;
    let seconds =
        days_from_civil(year, month, day) * SECONDS_PER_DAY + hour * 3600 + minute * 60 + second
            - offset(zone)?;
    Some((seconds, nanos))
}

fn number(text: &str) -> Option<i64> {
    if text.bytes().all(|b| b.is_ascii_digit()) {
        text.parse().ok()
    } else {
        None
    }
}

/// Splits `.123Z` into nanoseconds and the zone.
fn fraction(text: &str) -> Option<(u32, &str)> {
    let Some(rest) = text.strip_prefix('.') else {
        return Some((0, text));
    };
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    if digits == 0 {
        return None;
    }
    let kept = &rest[..digits.min(9)];
    let scale = 10u32.pow(9 - kept.len() as u32);
    Some((kept.parse::<u32>().ok()? * scale, &rest[digits..]))
}

fn offset(zone: &str) -> Option<i64> {
    if matches!(zone, "Z" | "z") {
        return Some(0);
    }
    let sign = match zone.as_bytes().first()? {
        b'+' => 1,
        b'-' => -1,
        _ => return None,
    };
    let (hours, minutes) = zone.get(1..)?.split_once(':')?;
    if hours.len() != 2 || minutes.len() != 2 {
        return None;
    }
    Some(sign * (number(hours)? * 3600 + number(minutes)? * 60))
}

fn days_in_month(year: i64, month: i64) -> i64 {
    let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    match month {
        2 => 28 + i64::from(leap),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Days since the Unix epoch, by eras of 400 years that begin in March (so that the leap day is the last of its year).
fn days_from_civil(year: i64, month: i64, day: i64) -> i64 {
    let year = if month <= 2 { year - 1 } else { year };
    let (era, year_of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    era * 146_097 + day_of_era - 719_468
}

fn civil_from_days(days: i64) -> (i64, u32, u32) {
    let days = days + 719_468;
    let (era, day_of_era) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 {
        shifted + 3
    } else {
        shifted - 9
    };
    (
        year_of_era + era * 400 + i64::from(month <= 2),
        month as u32,
        day as u32,
    )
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
            let (year, month, of_month) = civil_from_days(day);
            assert_eq!(days_from_civil(year, month.into(), of_month.into()), day);
        }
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
