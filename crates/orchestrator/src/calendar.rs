//! The times of a schedule: its cron expression in its time zone.
//!
//! Summer time is handled as Vixie cron does. A fixed time that the clocks skip is due right after the gap, and one
//! that they repeat is due once. An expression with `*` or a step in its time of day follows the time that passes.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::ZonedDateTime;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use model::Timestamp;
use model::schedule::JobSchedule;

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// A parsed schedule.
pub struct Calendar {
    cron: Cron,
    zone: TimeZone,
}

impl Calendar {
    /// Parses a schedule.
    ///
    /// # Errors
    /// Fails with a message for the user if the expression is invalid or never matches, or the time zone is unknown.
    pub fn of(schedule: &JobSchedule) -> Result<Calendar, String> {
        let zone = match schedule.time_zone.as_str() {
            "" => TimeZone::UTC,
            name => {
                let zone = TimeZoneDatabase::bundled().get(name).ok();
                zone.filter(|zone| !zone.is_unknown()).ok_or_else(|| {
                    format!("Starling.Schedule.TimeZone: {name:?} is unknown: write a name such as Europe/Berlin or UTC")
                })?
            }
        };
        let text = &schedule.cron;
        let wrong = |why: &str| {
            format!(
                "Starling.Schedule.Cron: {text:?} {why}: write MINUTE HOUR DAY MONTH WEEKDAY, such as '0 3 * * *', or a name such as @daily"
            )
        };
        let fields = text.split_whitespace().count();
        if !matches!(fields, 5 | 6) && !text.trim().starts_with('@') {
            return Err(wrong("needs 5 fields, or 6 with the seconds first"));
        }
        let parser = CronParser::builder()
            .year(Year::Disallowed)
            .fixed_time_rule(FixedTimeRule::NoWildcard);
        let cron = parser.build().parse(text).map_err(|why| match fields {
            5 | 6 => wrong(&format!(
                "is invalid ({})",
                why.to_string().trim_end_matches('.')
            )),
            _ => wrong("is not @hourly, @daily, @weekly, @monthly or @yearly"),
        })?;
        let calendar = Calendar { cron, zone };
        match calendar.after(Timestamp(0)) {
            Some(_) => Ok(calendar),
            None => Err(wrong("matches no date")),
        }
    }

    fn local(&self, at: Timestamp) -> Option<ZonedDateTime> {
        let second = jiff::Timestamp::from_second(at.0.div_euclid(NANOS_PER_SECOND));
        Some(second.ok()?.to_zoned_datetime(self.zone.clone()))
    }

    /// The first time that is later than `at`.
    pub fn after(&self, at: Timestamp) -> Option<Timestamp> {
        let next = self.cron.find_next_occurrence(&self.local(at)?, false);
        let second = next.ok()?.timestamp().as_second();
        second.checked_mul(NANOS_PER_SECOND).map(Timestamp)
    }

    /// The last time from `first`, which is one, up to `until`. It bisects, because a clock may step over years.
    pub(crate) fn last(&self, first: Timestamp, until: Timestamp) -> Timestamp {
        let (mut found, mut end) = (first, until);
        while found < end {
            let middle = Timestamp(found.0.midpoint(end.0).clamp(found.0, end.0 - 1));
            match self.after(middle) {
                Some(time) if middle < time && time <= until => found = time,
                _ => end = middle,
            }
        }
        found
    }

    /// A time as the clocks of the schedule's zone show it: `2027-03-28 03:00:00 CEST`.
    pub fn show(&self, at: Timestamp) -> String {
        let text = |local: ZonedDateTime| local.strftime("%Y-%m-%d %H:%M:%S %Z").to_string();
        self.local(at).map(text).unwrap_or_default()
    }
}
