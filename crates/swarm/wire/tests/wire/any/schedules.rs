//! The schedules of jobs.

use super::{duration, text, time};
use model::schedule::{JobRun, JobSchedule, Overlap, RunState, ScheduleStatus, SkipReason};
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;

pub fn job_schedule() -> BoxedStrategy<JobSchedule> {
    let overlap = select(vec![Overlap::Forbid, Overlap::Replace]);
    (text(), text(), overlap, of(duration()), of(duration()))
        .prop_map(|(cron, time_zone, overlap, window, timeout)| JobSchedule {
            extended_cron: cron.len() % 2 == 1,
            cron,
            time_zone,
            overlap,
            window,
            timeout,
        })
        .boxed()
}

pub fn schedule_status() -> BoxedStrategy<ScheduleStatus> {
    use RunState::{Failed, Running, Stopped, Succeeded, TimedOut, Unknown};
    let state = select(vec![Running, Succeeded, Failed, TimedOut, Stopped, Unknown]);
    let run = (of(time()), state).prop_map(|(due, state)| JobRun { due, state });
    let skip = (
        time(),
        select(vec![SkipReason::Missed, SkipReason::Overlap]),
    );
    (of(time()), of(time()), of(run), of(time()), of(skip))
        .prop_map(|s| ScheduleStatus {
            next: s.0,
            last_due: s.1,
            last_run: s.2,
            last_success: s.3,
            last_skip: s.4,
            has_failed: s.3.is_none(),
        })
        .boxed()
}
