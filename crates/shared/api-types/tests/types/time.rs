//! Times are read and printed as in Go.

use api_types::Timestamp;
use std::time::Duration;

fn check(text: &str, seconds: i64, nanos: u32) {
    let time: Timestamp = text.parse().unwrap();
    assert_eq!(
        (time.unix_seconds(), time.subsec_nanos()),
        (seconds, nanos),
        "{text}"
    );
}

#[test]
fn reads_what_go_and_people_write() {
    check("1970-01-01T00:00:00Z", 0, 0);
    check("2026-11-21T10:00:00.5Z", 1_795_255_200, 500_000_000);
    check(
        "2024-02-29T23:59:59.123456789+02:00",
        1_709_243_999,
        123_456_789,
    );
    check("0001-01-01T00:00:00Z", -62_135_596_800, 0);
    check("1969-12-31T23:59:59.999999999Z", -1, 999_999_999);
}

#[test]
fn prints_as_go_does() {
    for text in [
        "0001-01-01T00:00:00Z",
        "2026-11-21T10:00:00.5Z",
        "2024-02-29T21:59:59.123456789Z",
        "1999-12-31T23:59:59Z",
        "1969-12-31T23:59:59.000000001Z",
    ] {
        assert_eq!(text.parse::<Timestamp>().unwrap().to_string(), text);
    }
    assert_eq!(Timestamp::default().to_string(), "0001-01-01T00:00:00Z");
    assert_eq!(
        Timestamp::new(0, 500_000_000).to_fixed_string(),
        "1970-01-01T00:00:00.500000000Z"
    );
}

#[test]
fn rejects_invalid_times() {
    for text in [
        "",
        "yesterday",
        "2026-13-01T00:00:00Z",
        "2026-02-29T00:00:00Z",
        "2026-01-01T24:00:00Z",
        "2026-01-01T00:00:00",
        "2026-01-01T00:00:00.Z",
        "2026-01-01T00:00:00+2:00",
    ] {
        assert!(text.parse::<Timestamp>().is_err(), "{text}");
    }
}

#[test]
fn nanoseconds_since_the_epoch() {
    assert_eq!(Timestamp::from_unix_nanos(-1).unix_nanos(), -1);
    assert_eq!(
        Timestamp::from_unix_nanos(1_500_000_000).since(Timestamp::from_unix_nanos(1_000_000_000)),
        Duration::from_millis(500)
    );
    assert_eq!(Timestamp::default().unix_nanos(), i64::MIN);
}
