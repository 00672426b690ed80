//! Scheduled jobs, a Starling extension.

use crate::Timestamp;
use crate::macros::go_json;
use crate::service::ServiceSpec;

/// The default of [`Schedule::overlap`].
pub const FORBID: &str = "forbid";

go_json! {
    /// When a job runs. An update replaces it as a whole.
    pub struct Schedule {
        /// Five fields as in a crontab, six with the seconds first, or a name such as `@daily`.
        cron: String = "Cron",
        /// A name of the IANA database; UTC if empty.
        time_zone: String = "TimeZone" omitempty,
        /// `forbid` or `replace`.
        overlap: String = "Overlap" omitempty,
        /// Nanoseconds by which a run may start late; 0 is one hour.
        window: i64 = "Window" omitempty,
        /// Nanoseconds after which a run is stopped; 0 is never.
        timeout: i64 = "Timeout" omitempty,
    }

    /// The progress of a schedule, only in responses.
    pub struct ScheduleStatus {
        /// Absent while the job is stopped or frozen, and for a moment after the schedule was set. In the past while a run waits.
        next_run: Option<Timestamp> = "NextRun" omitempty,
        last_run: Option<JobRun> = "LastRun" omitempty,
        /// When the latest successful run ended.
        last_success: Option<Timestamp> = "LastSuccess" omitempty,
        last_skipped: Option<SkippedRun> = "LastSkipped" omitempty,
        /// Set if the expression keeps a meaning that a new one would not have.
        warning: String = "Warning" omitempty,
    }

    /// One run of a scheduled job.
    pub struct JobRun {
        /// Absent if a client forced the run.
        scheduled_at: Option<Timestamp> = "ScheduledAt" omitempty,
        started_at: Timestamp = "StartedAt",
        /// `running`, `succeeded`, `failed`, `timed out`, `stopped` or `unknown`, which follows a restore.
        state: String = "State",
    }

    /// A time that had no run.
    pub struct SkippedRun {
        scheduled_at: Timestamp = "ScheduledAt",
        /// `missed` or `overlap`.
        reason: String = "Reason",
    }
}

impl ServiceSpec {
    /// The schedule, if this spec sets one.
    pub fn schedule(&self) -> Option<&Schedule> {
        self.starling.as_ref()?.schedule.value()
    }
}
