//! The schedules of jobs.

use super::{duration, invalid, nanos, timestamp};
use crate::ApiError;
use api_types::schedule as json;
use api_types::service::UpdateStatus;
use model::Service;
use model::schedule::{JobSchedule, Overlap};
use model::service::UpdateState;

pub(super) fn read(
    sent: json::Schedule,
    current: Option<&JobSchedule>,
) -> Result<JobSchedule, ApiError> {
    let limit = |nanos: i64, field: &str| {
        duration(nanos, field).map(|limit| (!limit.is_zero()).then_some(limit))
    };
    let mut schedule = JobSchedule {
        overlap: match sent.overlap.as_str() {
            "" | json::FORBID => Overlap::Forbid,
            "replace" => Overlap::Replace,
            other => {
                return Err(invalid(format!(
                    "Starling.Schedule.Overlap must be forbid or replace, not {other:?}"
                )));
            }
        },
        window: limit(sent.window, "Starling.Schedule.Window")?,
        timeout: limit(sent.timeout, "Starling.Schedule.Timeout")?,
        cron: sent.cron,
        extended_cron: false,
        time_zone: sent.time_zone,
    };
    schedule.settle_syntax(current);
    Ok(schedule)
}

pub(super) fn write(schedule: &JobSchedule) -> json::Schedule {
    json::Schedule {
        cron: schedule.cron.clone(),
        time_zone: schedule.time_zone.clone(),
        overlap: schedule.overlap.name().into(),
        window: schedule.window.map_or(0, nanos),
        timeout: schedule.timeout.map_or(0, nanos),
    }
}

pub(super) fn status(service: &Service) -> Option<json::ScheduleStatus> {
    let job = service.job.filter(|_| service.spec.schedule.is_some())?;
    let status = &service.schedule_status;
    Some(json::ScheduleStatus {
        warning: service
            .spec
            .schedule
            .as_ref()?
            .warning()
            .unwrap_or_default(),
        next_run: status.next.map(timestamp),
        last_run: status.last_run.map(|run| json::JobRun {
            scheduled_at: run.due.map(timestamp),
            started_at: timestamp(job.last_execution),
            state: run.state.name().into(),
        }),
        last_success: status.last_success.map(timestamp),
        last_skipped: status.last_skip.map(|(due, reason)| json::SkippedRun {
            scheduled_at: timestamp(due),
            reason: reason.name().into(),
        }),
    })
}

/// Reports the last update or rollback of a scheduled job as completed, unless it forced the run in progress or that run
/// waits for a dependency. Docker's client would otherwise wait for a run that the update has not started.
pub(super) fn update_status(service: &Service) -> Option<UpdateStatus> {
    let job = service.job.filter(|_| service.spec.schedule.is_some())?;
    let is_forced = service.schedule_status.is_running() && job.iteration == service.spec_version;
    let at = Some(timestamp(service.meta.updated_at));
    (!is_forced && service.dependency_wait.is_none()).then(|| UpdateStatus {
        state: UpdateState::Completed.name().into(),
        started_at: at,
        completed_at: at,
        message: "the job runs on its schedule".into(),
        reason: String::new(),
    })
}
