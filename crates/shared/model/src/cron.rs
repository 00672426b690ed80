//! The forms of robfig/cron, which Kubernetes and swarm-cronjob use, that the basic syntax refuses or reads differently.
//! See [`JobSchedule::extended_cron`](crate::schedule::JobSchedule::extended_cron).
//!
//! A stored cron expression keeps its meaning. Since 0.4.0, `JobSchedule::extended_cron` marks those that 0.3.0 refuses
//! or reads differently. It is decided when the text changes, and needs log format 5.

/// The first and the last value of each field, from the seconds to the weekday.
const RANGES: [(u8, u8); 6] = [(0, 59), (0, 59), (0, 23), (1, 31), (1, 12), (0, 6)];
/// The index of the day in [`RANGES`]. The fields before it are the time of day.
const DAY: usize = 3;

/// Whether the expression uses one of the forms.
pub fn is_extended(text: &str) -> bool {
    split_zone(text).0.is_some()
        || interval(text).is_some()
        || !basic(text).split_whitespace().eq(text.split_whitespace())
}

/// Splits `CRON_TZ=ZONE` or `TZ=ZONE` from the rest.
pub fn split_zone(text: &str) -> (Option<&str>, &str) {
    let text = text.trim();
    let (first, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    match first.split_once('=') {
        Some(("CRON_TZ" | "TZ", zone)) => (Some(zone), rest.trim_start()),
        _ => (None, text),
    }
}

/// The duration in `@every DURATION`.
pub fn interval(text: &str) -> Option<&str> {
    text.trim().strip_prefix("@every").map(str::trim_start)
}

/// An expression without a zone in the basic syntax: `N/STEP` becomes a range, and `*/1` does not restrict the days.
pub fn basic(text: &str) -> String {
    let fields = Vec::from_iter(text.split_whitespace());
    let first = match fields.len() {
        5 => 1,
        6 => 0,
        _ => return text.to_owned(),
    };
    let with_ranges = |(at, field): (usize, &str)| {
        Vec::from_iter(field.split(',').map(|item| range(at, item))).join(",")
    };
    let mut fields = Vec::from_iter((first..).zip(fields).map(with_ranges));
    let (day, weekday) = (DAY - first, fields.len() - 1);
    // If both are restricted, either suffices. With `+`, both must match anyway.
    for (one, other) in [(day, weekday), (weekday, day)] {
        if step_of_all(&fields[one]) == Some(true)
            && step_of_all(&fields[other]).is_none()
            && !fields[other].starts_with('+')
        {
            fields[one] = "*".to_owned();
        }
    }
    fields.join(" ")
}

/// For a field that begins with all values, whether it writes them as `*/1` rather than `*`.
fn step_of_all(field: &str) -> Option<bool> {
    match field.split(',').next()?.strip_prefix(['*', '?'])? {
        "" => Some(false),
        rest => (rest.strip_prefix('/')?.parse() == Ok(1_u32)).then_some(true),
    }
}

/// Gives `N/STEP` the end of its field. A time of day from 0 gets `*`, so that it is an interval when the clocks change.
fn range(field: usize, item: &str) -> String {
    let (first, last) = RANGES[field];
    let is_value = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric());
    match item.split_once('/') {
        Some((start, step)) if field < DAY && start.parse() == Ok(first) => format!("*/{step}"),
        Some((start, step)) if is_value(start) => format!("{start}-{last}/{step}"),
        _ => item.to_owned(),
    }
}
