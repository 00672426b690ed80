//! Parses the timestamps in flags, and formats those in the output.

use api_types::Timestamp;

/// Converts a time to the API's format: seconds since the epoch with nanoseconds. A duration means that long ago.
pub fn since(text: &str) -> Result<String, String> {
    point(text, Timestamp::now())
}

fn point(text: &str, now: Timestamp) -> Result<String, String> {
    let (seconds, nanos) = notation::time::point(text, now.unix_nanos())?;
    Ok(if text.parse::<f64>().is_ok() {
        text.to_owned()
    } else {
        format!("{seconds}.{nanos:09}")
    })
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
        let now = Timestamp::new(1_795_255_200, 0);
        let check =
            |text: &str, expected: &str| assert_eq!(point(text, now).unwrap(), expected, "{text}");
        check("10m", "1795254600.000000000");
        check("1795255200", "1795255200");
        check("1795255200.5", "1795255200.5");
        check("2026-11-21T10:00:00Z", "1795255200.000000000");
        check("2026-11-21T10:00:00.25+01:00", "1795251600.250000000");
        check("2026-11-21T10:00:00", "1795255200.000000000");
        check("2026-11-21T10:00", "1795255200.000000000");
        check("2026-11-21", "1795219200.000000000");
        assert!(point("yesterday", now).is_err() && point("", now).is_err());
    }
}
