//! The times of cron expressions.

use crate::Calendar;
use model::Timestamp;
use model::schedule::JobSchedule;
use std::time::Duration;

fn calendar(cron: &str, time_zone: &str) -> Result<Calendar, String> {
    Calendar::of(&JobSchedule {
        cron: cron.into(),
        time_zone: time_zone.into(),
        ..JobSchedule::default()
    })
}

pub(super) fn at(text: &str) -> Timestamp {
    let time: jiff::Timestamp = text.parse().expect("a time");
    Timestamp(time.as_second() * 1_000_000_000)
}

/// The first times in Berlin, without the year and the month.
fn times(cron: &str, from: &str, count: usize) -> String {
    let calendar = calendar(cron, "Europe/Berlin").unwrap();
    let times = std::iter::successors(Some(at(from)), |at| calendar.after(*at));
    let times = times.skip(1).take(count);
    Vec::from_iter(times.map(|at| calendar.show(at)[8..].to_owned())).join(", ")
}

#[test]
fn a_fixed_time_is_due_once_on_the_days_when_the_clocks_change() {
    assert_eq!(
        times("30 2 * * *", "2027-03-27T00:00Z", 3),
        "27 02:30:00 CET, 28 03:00:00 CEST, 29 02:30:00 CEST"
    );
    assert_eq!(
        times("30 2,14 * * *", "2027-10-30T20:00Z", 3),
        "31 02:30:00 CEST, 31 14:30:00 CET, 01 02:30:00 CET"
    );
    // A new leader that starts in the repeated hour.
    assert_eq!(
        times("30 2 * * *", "2027-10-31T01:10Z", 1),
        "01 02:30:00 CET"
    );
}

#[test]
fn an_interval_follows_the_time_that_passes() {
    assert_eq!(
        times("30 * * * *", "2027-03-28T00:00Z", 2),
        "28 01:30:00 CET, 28 03:30:00 CEST"
    );
    assert_eq!(
        times("30 * * * *", "2027-10-31T00:00Z", 3),
        "31 02:30:00 CEST, 31 02:30:00 CET, 31 03:30:00 CET"
    );
}

#[test]
fn seconds_and_names_are_accepted() {
    let from = "2027-01-01T00:00Z";
    assert_eq!(times("*/20 * * * * *", from, 1), "01 01:00:20 CET");
    assert_eq!(times("@daily", from, 1), "02 00:00:00 CET");
    assert_eq!(times(" 0 9  * jan mon\r\n", from, 1), "04 09:00:00 CET");
}

#[test]
fn the_last_time_is_found_at_any_distance() {
    for zone in [
        "",
        "Europe/Berlin",
        "Australia/Lord_Howe",
        "America/Santiago",
    ] {
        for cron in ["15 0,2 * * *", "0 */7 * * *"] {
            let calendar = calendar(cron, zone).unwrap();
            let first = calendar.after(at("2027-01-01T00:00Z")).unwrap();
            let all = std::iter::successors(Some(first), |at| calendar.after(*at));
            let all = Vec::from_iter(all.take(730));
            assert!(all.is_sorted_by(|a, b| a < b), "{cron} in {zone}");
            for pair in all.windows(2).step_by(17) {
                assert_eq!(calendar.last(first, pair[1]), pair[1]);
                let just_before = pair[1] - Duration::from_nanos(1);
                assert_eq!(calendar.last(first, just_before), pair[0]);
            }
        }
    }
}

#[test]
fn mistakes_are_named() {
    for (cron, zone, words) in [
        ("", "", "needs 5 fields"),
        ("0 3 * *", "", "needs 5 fields"),
        ("0 0 3 * * * 2030", "", "needs 5 fields"),
        ("0 24 * * *", "", "is invalid"),
        ("*/0 * * * *", "", "is invalid"),
        ("0 3 * * möndag", "", "is invalid"),
        ("0 0 30 2 *", "", "matches no date"),
        ("@reboot", "", "is not @hourly"),
        ("@every 5m", "", "is not @hourly"),
        ("@daily", "Berlin", "such as Europe/Berlin"),
        ("@daily", "Etc/Unknown", "such as Europe/Berlin"),
    ] {
        let why = calendar(cron, zone).err().expect(cron);
        assert!(why.contains(words), "{cron}: {why}");
    }
}
