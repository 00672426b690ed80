//! Which jobs have a schedule, and the steps of the wall clocks that schedules follow.

use super::MANAGERS;
use super::world::World;
use model::ServiceSpec;
use model::schedule::{JobSchedule, Overlap};
use std::time::Duration;

/// The time between two runs.
pub(super) const INTERVAL: Duration = Duration::from_secs(20);
/// The simulation begins at 22:13:20 UTC. After 400 s nothing is due for a day, so that the cluster can come to rest.
const CRON: &str = "*/20 13-19 22 * * *";
/// The offsets in seconds that the managers' wall clocks take in turn.
const CLOCK_STEPS: [i64; 7] = [0, 45, 0, -50, 0, 0, -15];

pub(super) fn schedule(overlap: Overlap) -> JobSchedule {
    JobSchedule {
        cron: CRON.into(),
        extended_cron: false,
        time_zone: String::new(),
        overlap,
        window: Some(Duration::from_secs(15)),
        timeout: Some(Duration::from_secs(45)),
    }
}

/// Adds a schedule based on the job's name, so that coverage does not depend on chance.
pub(super) fn add_schedule(spec: &mut ServiceSpec) {
    spec.schedule = match spec.name.as_str() {
        _ if !spec.mode.is_job() => None,
        "mail" | "cache" => Some(schedule(Overlap::Forbid)),
        "job" => Some(schedule(Overlap::Replace)),
        _ => None,
    };
}

impl World {
    /// Steps one manager's wall clock with each fault.
    pub(super) fn step_a_clock(&mut self) {
        let number = self.summary.faults as usize;
        self.managers[number % MANAGERS].wall_step = CLOCK_STEPS[number % CLOCK_STEPS.len()];
    }
}
