//! Jobs that run on a schedule. Their runs are started by the orchestrator, or by a forced update, and by nothing else.

use crate::Timestamp;
use crate::service::{RevisionCause, Service, ServiceSpec};
use std::time::Duration;

/// How late a run may start by default: longer than a reboot of all managers, but a nightly job stays in the night.
pub const DEFAULT_WINDOW: Duration = Duration::from_secs(3600);

/// When a job runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct JobSchedule {
    /// Five fields as in a crontab, six with the seconds first, or a name such as `@daily`.
    pub cron: String,
    /// Whether `cron` is read with the extensions of [`crate::cron`]. Set only if that makes a difference, so that other
    /// schedules work with managers of 0.3.0. An expression that 0.3.0 stored keeps its meaning.
    pub extended_cron: bool,
    /// A name of the IANA database; UTC if empty.
    pub time_zone: String,
    /// What happens if a run is due while the last one is in progress.
    pub overlap: Overlap,
    /// How late a run may start; [`DEFAULT_WINDOW`] when absent.
    pub window: Option<Duration>,
    /// A run is stopped after this time; never when absent.
    pub timeout: Option<Duration>,
}

/// What happens if a run is due while the last one is in progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Overlap {
    /// The new run waits, within its window.
    #[default]
    Forbid,
    /// The last run is stopped.
    Replace,
}

/// The progress of a schedule. Its times are wall-clock times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScheduleStatus {
    /// The earliest time that was neither run nor skipped. It never decreases, so no time fires twice. Absent while the
    /// job is stopped, and until the orchestrator has computed it for a new schedule.
    pub next: Option<Timestamp>,
    /// The latest time that was run or skipped.
    pub last_due: Option<Timestamp>,
    /// The run that [`Service::job`] identifies; absent before the first one.
    pub last_run: Option<JobRun>,
    /// When the latest successful run ended.
    pub last_success: Option<Timestamp>,
    /// The latest time that had no run.
    pub last_skip: Option<(Timestamp, SkipReason)>,
    /// Whether the latest run that has ended failed or timed out. Never set while the swarm has managers of 0.3.0.
    pub has_failed: bool,
}

/// One run of a scheduled job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobRun {
    /// Its time in the schedule; absent if a client forced it.
    pub due: Option<Timestamp>,
    /// Whether it is in progress, or how it ended.
    pub state: RunState,
}

/// The state of a [`JobRun`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    /// It has tasks that run or will run.
    Running,
    /// All of its slots have completed.
    Succeeded,
    /// A slot has not completed and gets no further attempt, or a global job found no node.
    Failed,
    /// It reached [`JobSchedule::timeout`].
    TimedOut,
    /// The service was stopped.
    Stopped,
    /// It was in progress in the backup that the swarm was restored from.
    Unknown,
}

/// Why a time had no run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipReason {
    /// The swarm had no leader, or the clock stepped over it.
    Missed,
    /// An earlier run was still in progress.
    Overlap,
}

impl JobSchedule {
    /// Decides how `cron` is read: as in the `current` schedule if it is unchanged.
    pub fn settle_syntax(&mut self, current: Option<&JobSchedule>) {
        let is_same =
            |it: &&JobSchedule| it.cron.split_whitespace().eq(self.cron.split_whitespace());
        self.extended_cron = match current.filter(is_same) {
            Some(current) => current.extended_cron,
            None => crate::cron::is_extended(&self.cron),
        };
    }

    /// A warning that the expression would mean other days if it were new.
    pub fn warning(&self) -> Option<String> {
        (!self.extended_cron && crate::cron::is_extended(&self.cron)).then(|| {
            format!(
                "the schedule {:?} runs on every day, as it did in Starling 0.3.0: write {:?} for the days that cron would choose, or * for both DAY and WEEKDAY",
                self.cron,
                crate::cron::basic(&self.cron)
            )
        })
    }
}

impl Overlap {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Overlap::Forbid => "forbid",
            Overlap::Replace => "replace",
        }
    }
}

impl RunState {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            RunState::Running => "running",
            RunState::Succeeded => "succeeded",
            RunState::Failed => "failed",
            RunState::TimedOut => "timed out",
            RunState::Stopped => "stopped",
            RunState::Unknown => "unknown",
        }
    }
}

impl SkipReason {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            SkipReason::Missed => "missed",
            SkipReason::Overlap => "overlap",
        }
    }
}

impl JobRun {
    /// A run that starts now.
    pub fn started(due: Option<Timestamp>) -> JobRun {
        let state = RunState::Running;
        JobRun { due, state }
    }
}

impl ScheduleStatus {
    /// Whether a run is in progress.
    pub fn is_running(&self) -> bool {
        self.last_run
            .is_some_and(|run| run.state == RunState::Running)
    }

    /// The status of the service `old` after an update to `spec`, and whether that update starts a run.
    pub fn after(old: &Service, spec: &ServiceSpec, cause: RevisionCause) -> (Self, bool) {
        let (Some(was), Some(is)) = (&old.spec.schedule, &spec.schedule) else {
            return (ScheduleStatus::default(), false);
        };
        let mut status = old.schedule_status;
        if was.cron != is.cron || was.time_zone != is.time_zone || spec.stopped.is_some() {
            status.next = None;
        }
        // A rollback, and a client that omits the counter, lower it.
        let is_forced = cause == RevisionCause::Update
            && spec.task.force_update > old.spec.task.force_update
            && spec.stopped.is_none();
        if is_forced {
            status.last_run = Some(JobRun::started(None));
        }
        (status, is_forced)
    }

    /// Adapts a status from a backup. The original swarm may have finished its run and started later ones, so none is
    /// resumed or made up for.
    pub fn restore(&mut self) {
        self.next = None;
        if let Some(run) = &mut self.last_run
            && run.state == RunState::Running
        {
            run.state = RunState::Unknown;
        }
    }
}
