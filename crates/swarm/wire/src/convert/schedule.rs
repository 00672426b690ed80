//! The schedules of jobs.

use super::enums::Enumeration;
use super::maybe;
use crate::DecodeError;
use crate::pb::objects as pb;
use model::Timestamp;
use model::schedule::{JobRun, JobSchedule, Overlap, RunState, ScheduleStatus, SkipReason};

impl From<&JobSchedule> for pb::JobSchedule {
    fn from(schedule: &JobSchedule) -> Self {
        pb::JobSchedule {
            cron: schedule.cron.clone(),
            extended_cron: schedule.extended_cron,
            time_zone: schedule.time_zone.clone(),
            overlap: schedule.overlap.to_wire(),
            window: schedule.window.map(Into::into),
            timeout: schedule.timeout.map(Into::into),
        }
    }
}

impl TryFrom<pb::JobSchedule> for JobSchedule {
    type Error = DecodeError;
    fn try_from(schedule: pb::JobSchedule) -> Result<Self, DecodeError> {
        Ok(JobSchedule {
            cron: schedule.cron,
            extended_cron: schedule.extended_cron,
            time_zone: schedule.time_zone,
            overlap: Overlap::from_wire(schedule.overlap)?,
            window: maybe(schedule.window)?,
            timeout: maybe(schedule.timeout)?,
        })
    }
}

impl From<ScheduleStatus> for pb::ScheduleStatus {
    fn from(status: ScheduleStatus) -> Self {
        pb::ScheduleStatus {
            next: status.next.map(|at| at.0),
            last_due: status.last_due.map(|at| at.0),
            last_run: status.last_run.map(|run| pb::JobRun {
                due: run.due.map(|at| at.0),
                state: run.state.to_wire(),
            }),
            last_success: status.last_success.map(|at| at.0),
            last_skip: status.last_skip.map(|(due, reason)| pb::SkippedRun {
                due: due.0,
                reason: reason.to_wire(),
            }),
        }
    }
}

impl TryFrom<pb::ScheduleStatus> for ScheduleStatus {
    type Error = DecodeError;
    fn try_from(status: pb::ScheduleStatus) -> Result<Self, DecodeError> {
        let run = status.last_run.map(|run| {
            let due = run.due.map(Timestamp);
            RunState::from_wire(run.state).map(|state| JobRun { due, state })
        });
        let skip = status.last_skip.map(|skip| {
            SkipReason::from_wire(skip.reason).map(|reason| (Timestamp(skip.due), reason))
        });
        Ok(ScheduleStatus {
            next: status.next.map(Timestamp),
            last_due: status.last_due.map(Timestamp),
            last_run: run.transpose()?,
            last_success: status.last_success.map(Timestamp),
            last_skip: skip.transpose()?,
        })
    }
}
