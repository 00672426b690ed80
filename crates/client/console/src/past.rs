//! The time to which a restore goes back, as people and logs write it.

use api_types::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, ToSpan};

/// How far the clock of this computer may be behind the one from which a time was copied.
const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_secs(60);
/// A time of day that is still to come means yesterday, if it was at most this long ago. Otherwise it is more likely a typo.
const MAX_CLOCK_AGE: SignedDuration = SignedDuration::from_hours(12);

/// The value of `--at`.
#[derive(Clone, Debug, PartialEq)]
pub struct Past {
    /// The time.
    pub time: Timestamp,
    /// It in this computer's zone and in UTC.
    pub shown: String,
    /// The other reading of a date without a zone, on a computer that is not in UTC.
    pub warning: Option<String>,
}

impl Past {
    /// Parses a flag's value, and refuses the future.
    pub fn parse(text: &str) -> Result<Past, String> {
        read(text, jiff::Timestamp::now(), &TimeZone::system())
    }

    /// As the API takes it.
    pub fn query(&self) -> String {
        format!(
            "{}.{:09}",
            self.time.unix_seconds(),
            self.time.subsec_nanos()
        )
    }

    /// The lines that say how it was understood.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let warning = self.warning.iter().map(|it| format!("WARNING: {it}"));
        [format!("Asked for {}.", self.shown)]
            .into_iter()
            .chain(warning)
    }
}

fn shown(time: jiff::Timestamp, zone: &TimeZone) -> String {
    let format = |zone: TimeZone| {
        time.to_zoned_datetime(zone)
            .strftime("%Y-%m-%d %H:%M:%S %Z")
            .to_string()
    };
    match zone.to_offset(time) == Offset::UTC {
        true => format(TimeZone::UTC),
        false => format!("{} ({})", format(zone.clone()), format(TimeZone::UTC)),
    }
}

/// Go's durations, with `w` and `d` in front.
fn ago(text: &str) -> Option<SignedDuration> {
    let (mut rest, mut hours) = (text.trim_end_matches("ago").trim(), 0);
    for (unit, each) in [('w', 7 * 24), ('d', 24)] {
        if let Some((count, after)) = rest.split_once(unit) {
            (hours, rest) = (hours + each * i64::from(count.parse::<u16>().ok()?), after);
        }
    }
    let nanos = match rest {
        "" if hours > 0 => 0,
        _ => notation::units::parse_duration(rest).ok()?,
    };
    Some(SignedDuration::from_hours(hours) + SignedDuration::from_nanos(nanos))
}

/// Splits the zone off a date or a time: an offset, or else a name.
fn split_zone(text: &str) -> (&str, &str) {
    let name = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let clock = text
        .find(':')
        .or_else(|| text.find(['T', 't', ' ']))
        .unwrap_or(text.len());
    match name.rfind(['+', '-']).filter(|at| *at > clock) {
        Some(at) => (text[..at].trim(), name[at..].trim()),
        None => (name.trim(), &text[name.len()..]),
    }
}

fn offset(text: &str) -> Option<Offset> {
    let digits = text.get(1..)?.replace(':', "");
    let (hours, minutes) = (digits.get(..2)?.parse::<u8>().ok()?, digits.get(2..)?);
    let minutes = if minutes.is_empty() {
        0
    } else {
        minutes.parse::<u8>().ok().filter(|it| *it < 60)?
    };
    let seconds = i32::from(hours) * 3600 + i32::from(minutes) * 60;
    Offset::from_seconds(if text.starts_with('-') {
        -seconds
    } else {
        seconds
    })
    .ok()
}

/// A date with a time, or a time of day, in `zone`.
fn civil(text: &str, now: jiff::Timestamp, zone: &TimeZone) -> Option<jiff::Timestamp> {
    if let Ok(logged) = DateTime::strptime("%d/%b/%Y:%H:%M:%S", text) {
        return zone.to_timestamp(logged).ok();
    }
    if text.contains(['-', '/']) {
        return zone.to_timestamp(text.replace('/', "-").parse().ok()?).ok();
    }
    let zero = if text.find(':')? == 1 { "0" } else { "" };
    let today = zone
        .to_datetime(now)
        .date()
        .to_datetime(format!("{zero}{text}").parse::<Time>().ok()?);
    let [today, yesterday] =
        [today, today.checked_sub(1.day()).ok()?].map(|it| zone.to_timestamp(it).ok());
    Some(
        yesterday
            .filter(|it| now.duration_since(*it) <= MAX_CLOCK_AGE)
            .unwrap_or(today?),
    )
}

fn read(text: &str, now: jiff::Timestamp, local: &TimeZone) -> Result<Past, String> {
    let text = text.trim().trim_matches(['[', ']']);
    let invalid = || {
        "write for example 10m or 1d for that long ago, 06:08 for a local time of day, or '2026-01-02 15:04:05+01'".to_owned()
    };
    let ((rest, zone), mut warning) = (split_zone(text), None);
    let time = if text.bytes().all(|it| it.is_ascii_digit() || it == b'.') {
        let (seconds, nanos) = notation::time::point(text, 0)?;
        let time = jiff::Timestamp::new(seconds, nanos as i32);
        Some(time.unwrap_or(jiff::Timestamp::MAX))
    } else if let Some(ago) = ago(text) {
        now.checked_sub(ago).ok()
    } else if zone.is_empty() && rest.contains(['-', '/']) {
        let (time, other) = (civil(rest, now, &TimeZone::UTC), civil(rest, now, local));
        warning = other.filter(|it| Some(*it) != time).map(|it| {
            let offset = it.to_zoned_datetime(local.clone()).strftime("%:z");
            format!("a date without a zone is read as UTC; as local time it would be {}: for that, add {offset}", shown(it, local))
        });
        time
    } else if zone.starts_with(['+', '-']) {
        offset(zone).and_then(|it| civil(rest, now, &TimeZone::fixed(it)))
    } else if ["z", "utc", "gmt"].contains(&&*zone.to_lowercase()) {
        civil(rest, now, &TimeZone::UTC)
    } else {
        // Abbreviations are ambiguous, so only that of this computer's zone counts. It decides in the repeated hour of autumn.
        let time = civil(rest, now, local).ok_or_else(invalid)?;
        let is_named = |it: &jiff::Timestamp| {
            zone.is_empty()
                || local
                    .to_offset_info(*it)
                    .abbreviation()
                    .eq_ignore_ascii_case(zone)
        };
        let later = time
            .checked_add(1.hour())
            .ok()
            .filter(|it| local.to_datetime(*it) == local.to_datetime(time));
        let time = [time].into_iter().chain(later).find(is_named);
        Some(time.ok_or_else(|| {
            format!(
                "{zone} is not this computer's zone at that time: write its offset, such as +01"
            )
        })?)
    };
    let time = time.ok_or_else(invalid)?;
    if time.duration_since(now) > CLOCK_TOLERANCE {
        let other = warning.map(|it| format!("; {it}")).unwrap_or_default();
        let asked = if time == jiff::Timestamp::MAX {
            "that".into()
        } else {
            shown(time, local)
        };
        return Err(format!(
            "{asked} is in the future, since it is {} now{other}",
            shown(now, local)
        ));
    }
    if time < jiff::Timestamp::UNIX_EPOCH {
        return Err(invalid());
    }
    Ok(Past {
        time: Timestamp::new(time.as_second(), time.subsec_nanosecond().unsigned_abs()),
        shown: shown(time, local),
        warning,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In Berlin, at 07:07 local time.
    fn parsed(text: &str) -> Result<Past, String> {
        let now = "2027-01-03T06:07:00Z".parse().unwrap();
        read(text, now, &TimeZone::get("Europe/Berlin").unwrap())
    }

    #[test]
    fn times_are_read_as_people_and_logs_write_them() {
        let same = [
            "40s",
            "40s ago",
            "07:06:20",
            "7:06:20",
            "06:06:20Z",
            "1798956380",
            "2027-01-03T06:06:20Z",
            "2027-01-03t06:06:20z",
            "2027-01-03 06:06:20 UTC",
            "2027-01-03 07:06:20 CET",
            "2027-01-03 07:06:20+01",
            "2027-01-03T07:06:20+0100",
            "2027-01-03T01:06:20-05:00",
            "2027-01-03 06:06:20 +0000 UTC",
            "[03/Jan/2027:07:06:20 +0100]",
        ];
        let others = [
            ("1d", "2027-01-02T06:07:00Z"),
            ("1w1d12h", "2026-12-25T18:07:00Z"),
            ("23:58", "2027-01-02T22:58:00Z"),
            ("2027-01-03T06:06Z", "2027-01-03T06:06:00Z"),
            ("2027-01-03 06:06:20.123 UTC", "2027-01-03T06:06:20.123Z"),
            ("2027-01-03 07:06:20,5+01", "2027-01-03T06:06:20.5Z"),
            ("2026-10-25 02:30:00 CEST", "2026-10-25T00:30:00Z"),
            ("2026-10-25 02:30:00 CET", "2026-10-25T01:30:00Z"),
        ];
        for (text, expected) in same
            .map(|it| (it, "2027-01-03T06:06:20Z"))
            .into_iter()
            .chain(others)
        {
            let past = parsed(text).unwrap_or_else(|why| panic!("{text}: {why}"));
            assert_eq!(
                (past.time.to_string(), past.warning),
                (expected.into(), None),
                "{text}"
            );
        }
        assert_eq!(
            parsed("40s").unwrap().shown,
            "2027-01-03 07:06:20 CET (2027-01-03 06:06:20 UTC)"
        );
    }

    #[test]
    fn a_date_without_a_zone_stays_utc_and_shows_both_readings() {
        for text in [
            "2027-01-03",
            "2027-01-03T00",
            "2027-01-03T00:00",
            "2027/01/03 00:00:00",
        ] {
            let past = parsed(text).unwrap();
            assert_eq!(past.time.to_string(), "2027-01-03T00:00:00Z");
            assert!(
                past.warning
                    .unwrap()
                    .ends_with("(2027-01-02 23:00:00 UTC): for that, add +01:00")
            );
        }
        let now = "2027-01-03T06:07:00Z".parse().unwrap();
        assert_eq!(
            read("2027-01-03", now, &TimeZone::UTC).unwrap().warning,
            None
        );
    }

    #[test]
    fn the_future_and_unknown_zones_are_refused() {
        for text in [
            "2027-01-03T07:06:20",
            "2030-01-01",
            "-10m",
            "07:20",
            "1798956380000",
            "202701030606",
        ] {
            assert!(
                parsed(text).unwrap_err().contains("is in the future"),
                "{text}"
            );
        }
        assert!(
            parsed("2027-01-03T07:06:20")
                .unwrap_err()
                .contains("add +01:00")
        );
        assert!(
            parsed("2027-01-03 01:00:00 IST")
                .unwrap_err()
                .starts_with("IST is not")
        );
        for text in [
            "",
            "yesterday",
            "d",
            "25:00",
            "2027-13-01",
            "1999-01-01T00:00+ä",
            "1960-01-01",
            "ä:",
        ] {
            assert!(parsed(text).is_err(), "{text}");
        }
    }
}
