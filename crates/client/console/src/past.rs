//! A time in the past, as people and logs write it. One that has two readings is refused.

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

    /// The line that says how it was understood.
    pub fn line(&self) -> String {
        format!("Asked for {}.", self.shown)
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

/// The times at which the clocks of `zone` show this. There are two when a change of the clocks repeats or skips it.
fn instants(clock: DateTime, zone: &TimeZone) -> Vec<jiff::Timestamp> {
    let all = zone.to_ambiguous_timestamp(clock);
    let mut both = Vec::from_iter([all.earlier(), all.later()].into_iter().flatten());
    both.dedup();
    both
}

/// The readings of a date with a time, or of a time of day, in `zone`.
fn civil(text: &str, now: jiff::Timestamp, zone: &TimeZone) -> Option<Vec<jiff::Timestamp>> {
    if let Ok(logged) = DateTime::strptime("%d/%b/%Y:%H:%M:%S", text) {
        return Some(instants(logged, zone));
    }
    if text.contains(['-', '/']) {
        return Some(instants(text.replace('/', "-").parse().ok()?, zone));
    }
    let zero = if text.find(':')? == 1 { "0" } else { "" };
    let today = zone
        .to_datetime(now)
        .date()
        .to_datetime(format!("{zero}{text}").parse::<Time>().ok()?);
    let yesterday = instants(today.checked_sub(1.day()).ok()?, zone);
    match now.duration_since(*yesterday.last()?) <= MAX_CLOCK_AGE {
        true => Some(yesterday),
        false => Some(instants(today, zone)),
    }
}

fn invalid() -> String {
    "write for example 10m or 1d for that long ago, 06:08 for a local time of day, or '2026-01-02 15:04:05+01'".to_owned()
}

/// Prints each reading in a form that has only that one.
fn ambiguous(readings: &[jiff::Timestamp], local: &TimeZone) -> String {
    let choice = |it: &jiff::Timestamp| {
        let exact = it.to_zoned_datetime(local.clone());
        let exact = exact.strftime("%Y-%m-%dT%H:%M:%S%.f%:z");
        format!("\n  {exact}  for {}", shown(*it, local))
    };
    let choices = String::from_iter(readings.iter().map(choice));
    format!("without a zone, that can be more than one time; write one of these:{choices}")
}

/// The one time that `text` means, which may be in the future. Unless it `is_local`, a date without a zone may also be in UTC.
pub(crate) fn moment(
    text: &str,
    now: jiff::Timestamp,
    local: &TimeZone,
    is_local: bool,
) -> Result<jiff::Timestamp, String> {
    let text = text.trim().trim_matches(['[', ']']);
    let (rest, zone) = split_zone(text);
    let readings = if text.bytes().all(|it| it.is_ascii_digit() || it == b'.') {
        let (seconds, nanos) = notation::time::point(text, 0)?;
        let time = jiff::Timestamp::new(seconds, nanos as i32);
        Some(vec![time.unwrap_or(jiff::Timestamp::MAX)])
    } else if let Some(ago) = ago(text) {
        now.checked_sub(ago).ok().map(|it| vec![it])
    } else if zone.is_empty() && rest.contains(['-', '/']) && !is_local {
        // Servers' logs have UTC, and people mean their own time.
        let both = civil(rest, now, local).zip(civil(rest, now, &TimeZone::UTC));
        both.map(|(own, utc)| [own, utc].concat())
    } else if zone.starts_with(['+', '-']) {
        offset(zone).and_then(|it| civil(rest, now, &TimeZone::fixed(it)))
    } else if ["z", "utc", "gmt"].contains(&&*zone.to_lowercase()) {
        civil(rest, now, &TimeZone::UTC)
    } else {
        // Abbreviations are ambiguous, so only that of this computer's zone counts. It decides in the repeated hour of autumn.
        let mut all = civil(rest, now, local).ok_or_else(invalid)?;
        all.retain(|it| {
            let info = local.to_offset_info(*it);
            zone.is_empty() || info.abbreviation().eq_ignore_ascii_case(zone)
        });
        if all.is_empty() {
            return Err(format!(
                "{zone} is not this computer's zone at that time: write its offset, such as +01"
            ));
        }
        Some(all)
    };
    let mut readings = readings.unwrap_or_default();
    readings.sort();
    readings.dedup();
    match readings[..] {
        [] => Err(invalid()),
        [only] => Ok(only),
        _ => Err(ambiguous(&readings, local)),
    }
}

fn read(text: &str, now: jiff::Timestamp, local: &TimeZone) -> Result<Past, String> {
    let time = moment(text, now, local, false)?;
    if time.duration_since(now) > CLOCK_TOLERANCE {
        let asked = if time == jiff::Timestamp::MAX {
            "that".into()
        } else {
            shown(time, local)
        };
        return Err(format!(
            "{asked} is in the future, since it is {} now",
            shown(now, local)
        ));
    }
    if time < jiff::Timestamp::UNIX_EPOCH {
        return Err(invalid());
    }
    Ok(Past {
        time: Timestamp::new(time.as_second(), time.subsec_nanosecond().unsigned_abs()),
        shown: shown(time, local),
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
            assert_eq!(past.time.to_string(), expected, "{text}");
        }
        assert_eq!(
            parsed("40s").unwrap().shown,
            "2027-01-03 07:06:20 CET (2027-01-03 06:06:20 UTC)"
        );
    }

    /// The times that the forms in a refusal mean.
    fn choices(refusal: &str) -> Vec<String> {
        let forms = refusal.lines().skip(1);
        let forms = forms.filter_map(|it| it.split_whitespace().next());
        Vec::from_iter(forms.map(|it| parsed(it).unwrap().time.to_string()))
    }

    #[test]
    fn a_date_without_a_zone_is_refused_outside_utc_with_both_readings() {
        for text in [
            "2027-01-03",
            "2027-01-03T00",
            "2027-01-03T00:00",
            "2027/01/03 00:00:00",
            "03/Jan/2027:00:00:00",
        ] {
            let both = ["2027-01-02T23:00:00Z", "2027-01-03T00:00:00Z"];
            assert_eq!(choices(&parsed(text).unwrap_err()), both, "{text}");
        }
        let now = "2027-01-03T06:07:00Z".parse().unwrap();
        for zone in [TimeZone::UTC, TimeZone::get("Europe/London").unwrap()] {
            let past = read("2027-01-03", now, &zone).unwrap();
            assert_eq!(past.time.to_string(), "2027-01-03T00:00:00Z");
        }
    }

    #[test]
    fn an_hour_that_a_change_of_the_clocks_repeats_or_skips_is_refused() {
        let berlin = TimeZone::get("Europe/Berlin").unwrap();
        for day in ["2026-10-25", "2026-03-29"] {
            let now = format!("{day}T06:00:00Z").parse().unwrap();
            let both = ["00:30:00.5", "01:30:00.5"].map(|it| format!("{day}T{it}Z"));
            let refusal = read("02:30:00.5", now, &berlin).unwrap_err();
            assert_eq!(choices(&refusal), both);
            assert!(read("03:30", now, &berlin).is_ok());
        }
        let all = choices(&parsed("2026-10-25 02:30").unwrap_err());
        assert_eq!(all.len(), 3, "{all:?}");
    }

    #[test]
    fn the_future_and_unknown_zones_are_refused() {
        for text in [
            "2027-01-03T07:06:20Z",
            "2030-01-01 00:00+01",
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
            "1960-01-01T00:00Z",
            "ä:",
        ] {
            assert!(parsed(text).is_err(), "{text}");
        }
    }
}
