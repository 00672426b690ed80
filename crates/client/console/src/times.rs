//! Parses the timestamps in flags, and formats those in the output.

use api_types::Timestamp;
use jiff::tz::TimeZone;

/// Converts a time to the API's format: seconds since the epoch with nanoseconds. It takes Docker's forms, and those of
/// `--at`.
pub fn since(text: &str) -> Result<String, String> {
    point(text, jiff::Timestamp::now(), &TimeZone::system())
}

fn point(text: &str, now: jiff::Timestamp, local: &TimeZone) -> Result<String, String> {
    if text.parse::<f64>().is_ok() {
        return notation::time::point(text, 0).map(|_| text.to_owned());
    }
    // Docker's dates have no space, and are local unless they have a zone.
    let is_local = !text.contains([' ', '/']);
    let time = crate::past::moment(text, now, local, is_local)?;
    let nanos = time.subsec_nanosecond().unsigned_abs();
    Ok(format!("{}.{nanos:09}", time.as_second()))
}

/// Formats a time in Go's default format.
pub fn go_time(time: Timestamp) -> String {
    let (year, month, day, hour, minute, second) = time.civil();
    let fraction = match time.subsec_nanos() {
        0 => String::new(),
        nanos => format!(".{}", format!("{nanos:09}").trim_end_matches('0')),
    };
    format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{fraction} +0000 UTC")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points() {
        let now = jiff::Timestamp::new(1_795_255_200, 0).unwrap();
        let point = |text: &str| point(text, now, &TimeZone::UTC);
        let check =
            |text: &str, expected: &str| assert_eq!(point(text).unwrap(), expected, "{text}");
        check("10m", "1795254600.000000000");
        check("1795255200", "1795255200");
        check("1795255200.5", "1795255200.5");
        check("2026-11-21T10:00:00Z", "1795255200.000000000");
        check("2026-11-21T10:00:00.25+01:00", "1795251600.250000000");
        check("2026-11-21T10:00:00", "1795255200.000000000");
        check("2026-11-21T10:00", "1795255200.000000000");
        check("2026-11-21", "1795219200.000000000");
        assert!(point("yesterday").is_err() && point("").is_err());
    }

    #[test]
    fn the_forms_of_a_restore_count_too_and_a_date_of_docker_is_local() {
        let now = "2026-11-21T10:00:00Z".parse().unwrap();
        let point = |text: &str| point(text, now, &TimeZone::get("Europe/Berlin").unwrap());
        for text in [
            "10:00",
            "9:00Z",
            "1h ago",
            "2026-11-21 10:00:00 CET",
            "2026-11-21T10:00",
            "2026-11-21T09:00:00Z",
        ] {
            assert_eq!(point(text).unwrap(), "1795251600.000000000", "{text}");
        }
        assert_eq!(point("1d"), point("24h"));
        assert_eq!(point("2026-11-21"), point("00:00"));
        assert_eq!(point("-1h").unwrap(), "1795258800.000000000");
        for text in ["2026-11-21 10:00", "2026-10-25T02:30:00"] {
            assert!(point(text).unwrap_err().contains("more than one time"));
        }
    }
}
