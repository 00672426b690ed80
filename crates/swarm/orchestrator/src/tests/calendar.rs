//! The times of cron expressions.

use crate::Calendar;
use model::Timestamp;
use model::schedule::JobSchedule;
use std::time::Duration;

fn calendar(cron: &str, time_zone: &str) -> Result<Calendar, String> {
    let mut schedule = JobSchedule {
        time_zone: time_zone.into(),
        ..stored(cron)
    };
    schedule.settle_syntax(None);
    Calendar::of(&schedule).map_err(|it| it.0)
}

/// As 0.3.0 stored it.
fn stored(cron: &str) -> JobSchedule {
    JobSchedule {
        cron: cron.into(),
        ..JobSchedule::default()
    }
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
fn the_forms_of_robfig_cron_have_its_meaning() {
    // A Friday.
    let from = "2027-01-01T12:00Z";
    for (cron, expected) in [
        ("0 3 */1 * MON", "04 03:00:00 CET, 11 03:00:00 CET"),
        ("0 0 3 5 * */1", "05 03:00:00 CET, 05 03:00:00 CET"),
        ("0 3 */2 * MON", "03 03:00:00 CET, 04 03:00:00 CET"),
        ("0/30 * * * * *", "01 13:00:30 CET, 01 13:01:00 CET"),
        ("0 0/6 * * *", "01 18:00:00 CET, 02 00:00:00 CET"),
        ("5,40/15 14 * * *", "01 14:05:00 CET, 01 14:40:00 CET"),
        ("0 3 * * MON/2", "04 03:00:00 CET, 06 03:00:00 CET"),
        ("@every 1h30m", "01 14:30:00 CET, 01 16:00:00 CET"),
    ] {
        assert_eq!(times(cron, from, 2), expected, "{cron}");
    }
    for cron in ["CRON_TZ=Asia/Tokyo 0 6 * * *", "TZ=Asia/Tokyo 0 6/24 * * *"] {
        let next = calendar(cron, "").unwrap().after(at(from));
        assert_eq!(next, Some(at("2027-01-01T21:00Z")), "{cron}");
    }
}

#[test]
fn a_stored_expression_keeps_its_days_and_has_a_warning() {
    let old = stored("0 3 */1 * MON");
    let mut updated = stored("0 3 */1  * MON");
    updated.settle_syntax(Some(&old));
    let next = Calendar::of(&updated)
        .unwrap()
        .after(at("2027-01-01T12:00Z"));
    assert_eq!(next, Some(at("2027-01-02T03:00Z")));
    assert!(updated.warning().unwrap().contains("\"0 3 * * MON\""));

    let mut changed = stored("0 4 */1 * MON");
    changed.settle_syntax(Some(&old));
    assert!(changed.extended_cron && changed.warning().is_none());
    let mut again = stored("0 4 */1 * MON");
    again.settle_syntax(Some(&changed));
    assert_eq!(again, changed);
}

#[test]
fn expressions_whose_meaning_is_unchanged_need_no_newer_manager() {
    for cron in [
        "@daily",
        "*/1 */1 */1 */1 *",
        "0 3 */1 * */1",
        "0 3 */1 * +MON",
        "0 3 ? * */1",
        "0 1-9/2 */10 * MON#2",
    ] {
        assert!(calendar(cron, "").is_ok(), "{cron}");
        assert!(!model::cron::is_extended(cron), "{cron}");
    }
}

#[test]
fn a_success_is_due_before_the_second_time_after_the_last() {
    let due = |since| calendar("0 3 * * *", "").unwrap().success_due(at(since));
    assert_eq!(due("2027-01-01T03:10Z"), Some(at("2027-01-03T03:00Z")));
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
        ("@every", "", "whole seconds"),
        ("@every 0s", "", "whole seconds"),
        ("@every 1500ms", "", "whole seconds"),
        ("@every -1h", "", "whole seconds"),
        ("60/5 * * * *", "", "is invalid"),
        ("0/0 * * * *", "", "is invalid"),
        ("CRON_TZ=Tokyo 0 6 * * *", "", "such as Europe/Berlin"),
        ("CRON_TZ=Asia/Tokyo", "", "needs 5 fields"),
        ("CRON_TZ=Asia/Tokyo 0 6 * * *", "UTC", "remove one of them"),
        ("@daily", "Berlin", "such as Europe/Berlin"),
        ("@daily", "Etc/Unknown", "such as Europe/Berlin"),
    ] {
        let why = calendar(cron, zone).err().expect(cron);
        assert!(why.contains(words), "{cron}: {why}");
    }
}
