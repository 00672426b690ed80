//! Scheduled jobs: their flags, and how their runs are shown.

use api_types::Timestamp;
use api_types::schedule::{JobRun, Schedule, ScheduleStatus};
use api_types::service::{Service, ServiceSpec};
use api_types::starling::Change;
use clap::Args;
use client::{Error, Result};
use console::pretty::Sheet;
use notation::units::{format_duration, human_duration, parse_positive_duration};

/// The flags of `service create` and `service update`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Beyond Docker")]
pub(super) struct ScheduleFlags {
    /// Run as a job at the times of a cron expression, such as '0 3 * * *'; '' for none
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Berlin (default UTC)
    #[arg(long, value_name = "ZONE")]
    schedule_timezone: Option<String>,
    /// If the last run is still in progress: forbid waits for it, replace stops it (default forbid)
    #[arg(long, value_name = "ACTION", value_parser = ["forbid", "replace"], hide_possible_values = true)]
    schedule_overlap: Option<String>,
    /// How late a run may start before it is skipped (default 1h)
    #[arg(long, value_name = "DURATION", value_parser = window)]
    schedule_window: Option<i64>,
    /// Time after which a run is stopped, 0 for no limit (default 0s)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    schedule_timeout: Option<i64>,
}

/// The API takes 0 as the default, which is the opposite of what a user would mean by it.
fn window(text: &str) -> std::result::Result<i64, String> {
    match parse_positive_duration(text)? {
        0 => Err("every run starts a little late: write at least 1s".into()),
        nanos => Ok(nanos),
    }
}

impl ScheduleFlags {
    /// Whether a cron expression is given.
    pub(super) fn is_set(&self) -> bool {
        self.schedule.as_ref().is_some_and(|cron| !cron.is_empty())
    }

    /// Changes the given parts of the schedule.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<()> {
        let has_options = self.schedule_timezone.is_some()
            || self.schedule_overlap.is_some()
            || self.schedule_window.is_some()
            || self.schedule_timeout.is_some();
        if self.schedule.is_none() && !has_options {
            return Ok(());
        }
        let old = spec.schedule().cloned().unwrap_or_default();
        let new = Schedule {
            cron: self.schedule.clone().unwrap_or(old.cron),
            time_zone: self.schedule_timezone.clone().unwrap_or(old.time_zone),
            overlap: self.schedule_overlap.clone().unwrap_or(old.overlap),
            window: self.schedule_window.unwrap_or(old.window),
            timeout: self.schedule_timeout.unwrap_or(old.timeout),
        };
        spec.starling.get_or_insert_default().schedule = match (new.cron.is_empty(), has_options) {
            (false, _) => Change::Set(new),
            (true, false) => Change::Clear,
            (true, true) => {
                return Err(Error::usage(
                    "the --schedule-* options need a schedule: add --schedule CRON",
                ));
            }
        };
        Ok(())
    }
}

/// The progress of a service's schedule, if it has one.
pub(super) fn status(service: &Service) -> Option<&ScheduleStatus> {
    service.starling.as_ref()?.schedule.as_ref()
}

/// The run that the last update has forced, if it did.
pub(super) fn forced_run(service: &Service) -> Option<&JobRun> {
    let is_of_update = service.job_status.as_ref()?.job_iteration == service.version;
    status(service)?.last_run.as_ref().filter(|_| is_of_update)
}

/// `in 5 hours` or `3 minutes ago`.
fn relative(at: Timestamp, now: Timestamp) -> String {
    match at > now {
        true => format!("in {}", human_duration(at.since(now)).to_lowercase()),
        false => format!("{} ago", human_duration(now.since(at)).to_lowercase()),
    }
}

/// `2027-01-05T03:00:00Z (in 5 hours)`.
pub(super) fn time(at: Timestamp, now: Timestamp) -> String {
    let exact = notation::time::format(at.unix_seconds(), 0);
    format!("{exact} ({})", relative(at, now))
}

/// The columns of a list with the last and the next run.
pub(super) fn columns(service: &Service, now: Timestamp) -> (String, String) {
    let Some(status) = status(service) else {
        return Default::default();
    };
    let last = match &status.last_run {
        Some(run) => format!("{} ({})", relative(run.started_at.min(now), now), run.state),
        None => "never".into(),
    };
    let next = match status.next_run {
        Some(at) if at > now => relative(at, now),
        Some(_) => "due".into(),
        None if super::running::stopped(service).is_some() => "stopped".into(),
        None => "not active".into(),
    };
    (last, next)
}

/// The lines of `service inspect --pretty`.
pub(super) fn describe(sheet: &mut Sheet, service: &Service, now: Timestamp) {
    let (Some(schedule), Some(status)) = (service.spec.schedule(), status(service)) else {
        return;
    };
    let zone = match schedule.time_zone.as_str() {
        "" if schedule.cron.contains("TZ=") => String::new(),
        "" => " (UTC)".to_owned(),
        zone => format!(" ({zone})"),
    };
    sheet.line(format!(" Schedule:\t{}{zone}", schedule.cron));
    if !status.warning.is_empty() {
        sheet.line(format!("  Warning:\t{}", status.warning));
    }
    sheet.line(format!("  Overlap:\t{}", schedule.overlap));
    for (name, nanos) in [("Window", schedule.window), ("Timeout", schedule.timeout)] {
        if nanos > 0 {
            sheet.line(format!("  {name}:\t{}", format_duration(nanos)));
        }
    }
    if let Some(at) = status.next_run {
        sheet.line(format!("  Next run:\t{}", time(at, now)));
    }
    if let Some(run) = &status.last_run {
        let at = time(run.started_at, now);
        sheet.line(format!("  Last run:\t{at}: {}", run.state));
    }
    if let Some(at) = status.last_success {
        sheet.line(format!("  Last success:\t{}", time(at, now)));
    }
    if let Some(skipped) = &status.last_skipped {
        let why = match skipped.reason.as_str() {
            "overlap" => "an earlier run was still in progress",
            _ => "the swarm had no leader, or its clock stepped forward",
        };
        let at = time(skipped.scheduled_at, now);
        sheet.line(format!("  Last skipped:\t{at}: {why}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_change_only_their_part_of_a_schedule() {
        let cron = |text: &str| ScheduleFlags {
            schedule: Some(text.into()),
            ..ScheduleFlags::default()
        };
        let zone = ScheduleFlags {
            schedule_timezone: Some("Asia/Tokyo".into()),
            ..ScheduleFlags::default()
        };
        let mut spec = ServiceSpec::default();
        assert!(zone.apply(&mut spec).is_err());
        for flags in [cron("@daily"), zone, cron("@hourly")] {
            flags.apply(&mut spec).unwrap();
        }
        let sent = |spec: &ServiceSpec| serde_json::to_string(&spec.starling).unwrap();
        assert_eq!(
            sent(&spec),
            r#"{"Schedule":{"Cron":"@hourly","TimeZone":"Asia/Tokyo"}}"#
        );
        cron("").apply(&mut spec).unwrap();
        assert_eq!(sent(&spec), r#"{"Schedule":null}"#);
    }

    #[test]
    fn lists_show_the_last_and_the_next_run() {
        let service = r#"{"Starling": {"Schedule": {"NextRun": "1970-01-01T08:00:00Z",
            "LastRun": {"StartedAt": "1970-01-01T02:50:00Z", "State": "failed"}}}}"#;
        let service: Service = api_types::from_json(service.as_bytes()).unwrap();
        let at = |hours: i64| columns(&service, Timestamp::new(hours * 3600, 0));
        assert_eq!(
            at(3),
            ("10 minutes ago (failed)".into(), "in 5 hours".into())
        );
        assert_eq!(at(8).1, "due");
    }
}
