//! `kept-logs-limit` and `kept-logs-age`.

use anyhow::Context;
use executor::KeptLogLimits;
use notation::units::{parse_bytes, parse_duration};
use std::time::Duration;

/// Parses both settings. An empty one has its default.
pub(super) fn limits(size: &str, age: &str) -> anyhow::Result<KeptLogLimits> {
    let number = |parsed: Result<i64, String>| u64::try_from(parsed.ok()?).ok();
    let default = KeptLogLimits::default();
    let bytes = match size {
        "" => Some(default.bytes),
        "off" => Some(0),
        _ => number(parse_bytes(size)),
    };
    let duration = match age {
        "" => Some(default.age),
        _ => number(parse_duration(age)).map(Duration::from_nanos),
    };
    Ok(KeptLogLimits {
        bytes: bytes.with_context(|| {
            format!("kept-logs-limit must be a size such as 1g, or off, not '{size}'")
        })?,
        age: duration.filter(|it| !it.is_zero()).with_context(|| {
            format!("kept-logs-age must be a positive duration such as 48h, not '{age}'")
        })?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_of_kept_logs_are_checked() {
        assert_eq!(limits("", "").unwrap(), KeptLogLimits::default());
        assert_eq!(limits("off", "").unwrap().bytes, 0);
        let given = limits("1g", "2m").unwrap();
        assert_eq!((given.bytes, given.age.as_secs()), (1 << 30, 120));
        for (size, age) in [("-1", ""), ("5%", ""), ("", "0"), ("", "-1h"), ("", "off")] {
            assert!(limits(size, age).is_err(), "{size} {age}");
        }
    }
}
