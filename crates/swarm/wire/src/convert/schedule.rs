//! The schedules of jobs.

use super::Wire;
use crate::DecodeError;
use crate::pb::objects as pb;
use model::Timestamp;
use model::schedule::{JobRun, JobSchedule, ScheduleStatus, SkipReason};

messages! {
    JobSchedule = pb::JobSchedule { cron, extended_cron, time_zone, overlap, window, timeout }
    ScheduleStatus = pb::ScheduleStatus { next, last_due, last_run, last_success, last_skip, has_failed }
    JobRun = pb::JobRun { due, state }
}

impl Wire<pb::SkippedRun> for (Timestamp, SkipReason) {
    fn to_wire(&self) -> pb::SkippedRun {
        let (due, reason) = (self.0.to_wire(), self.1.to_wire());
        pb::SkippedRun { due, reason }
    }
    fn from_wire(skip: pb::SkippedRun) -> Result<Self, DecodeError> {
        Ok((Timestamp(skip.due), Wire::from_wire(skip.reason)?))
    }
}
