//! The times of a schedule: its cron expression in its time zone.
//!
//! Summer time is handled as Vixie cron does. A fixed time that the clocks skip is due right after the gap, and one
//! that they repeat is due once. An expression with `*` or a step in its time of day follows the time that passes.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::ZonedDateTime;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use model::reason::Field;
use model::schedule::JobSchedule;
use model::validate::Invalid;
use model::{Timestamp, cron};

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// A parsed schedule.
pub struct Calendar {
    times: Times,
    zone: TimeZone,
}

enum Times {
    Cron(Box<Cron>),
    /// The multiples of so many nanoseconds since 1970. No start is stored, so every leader finds the same times.
    Every(i64),
}

fn invalid(field: Field, why: &str) -> Invalid {
    Invalid(format!("{}: {why}", field.name()), Some(field))
}

fn zone(name: &str, field: Field) -> Result<TimeZone, Invalid> {
    let zone = TimeZoneDatabase::bundled().get(name).ok();
    zone.filter(|zone| !zone.is_unknown()).ok_or_else(|| {
        let why =
            format!("the time zone {name:?} is unknown: write a name such as Europe/Berlin or UTC");
        invalid(field, &why)
    })
}

/// Parses an expression in the basic syntax, or says what is wrong with it.
fn parse(text: &str) -> Result<Cron, String> {
    let fields = text.split_whitespace().count();
    if !matches!(fields, 5 | 6) && !text.trim().starts_with('@') {
        return Err("needs 5 fields, or 6 with the seconds first".into());
    }
    let parser = CronParser::builder()
        .year(Year::Disallowed)
        .fixed_time_rule(FixedTimeRule::NoWildcard);
    parser.build().parse(text).map_err(|why| match fields {
        5 | 6 => format!("is invalid ({})", why.to_string().trim_end_matches('.')),
        _ => "is not @hourly, @daily, @weekly, @monthly, @yearly or @every DURATION".into(),
    })
}

fn parse_extended(text: &str) -> Result<Times, String> {
    match cron::interval(text).map(notation::units::parse_duration) {
        None => parse(&cron::basic(text)).map(|it| Times::Cron(it.into())),
        Some(Ok(nanos)) if nanos > 0 && nanos % NANOS_PER_SECOND == 0 => Ok(Times::Every(nanos)),
        Some(_) => Err("needs a duration of whole seconds, as in '@every 1h30m'".into()),
    }
}

impl Calendar {
    /// Parses a schedule.
    ///
    /// # Errors
    /// Fails with a message for the user if the expression is invalid or never matches, or the time zone is unknown.
    pub fn of(schedule: &JobSchedule) -> Result<Calendar, Invalid> {
        let text = schedule.cron.as_str();
        let wrong = |why: &str| {
            let why = format!(
                "{text:?} {why}: write MINUTE HOUR DAY MONTH WEEKDAY, such as '0 3 * * *', or a name such as @daily"
            );
            invalid(Field::Cron, &why)
        };
        let (prefix, times) = match cron::split_zone(text) {
            (prefix, rest) if schedule.extended_cron => (prefix, parse_extended(rest)),
            _ => (None, parse(text).map(|it| Times::Cron(it.into()))),
        };
        let zone = match (prefix, schedule.time_zone.as_str()) {
            (None, "") => TimeZone::UTC,
            (None, name) => zone(name, Field::TimeZone)?,
            (Some(name), other) if other.is_empty() || other == name => zone(name, Field::Cron)?,
            (Some(name), other) => {
                let why = format!(
                    "{other:?} differs from {name:?} in the expression: remove one of them"
                );
                return Err(invalid(Field::TimeZone, &why));
            }
        };
        let times = times.map_err(|why| wrong(&why))?;
        let calendar = Calendar { times, zone };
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
        let cron = match &self.times {
            Times::Cron(cron) => cron,
            Times::Every(nanos) => {
                let next = (at.0.div_euclid(*nanos) + 1).checked_mul(*nanos);
                return next.map(Timestamp);
            }
        };
        let next = cron.find_next_occurrence(&self.local(at)?, false);
        let second = next.ok()?.timestamp().as_second();
        second.checked_mul(NANOS_PER_SECOND).map(Timestamp)
    }

    /// When the first run after `since` has had all the time until the next one to succeed.
    pub fn success_due(&self, since: Timestamp) -> Option<Timestamp> {
        self.after(self.after(since)?)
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
