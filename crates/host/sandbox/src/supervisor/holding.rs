//! Holds: sets of containers that are frozen for a limited time, so that their files can be copied.
//!
//! A hold ends at its deadline, when its client disconnects, or when one of its containers is told to stop. It is
//! independent of a pause: a cgroup is frozen while either applies, and only a pause shows in the container's state.
//! Execs wait until the hold has ended.

use std::time::{Duration, Instant};

use super::server::{Answer, Server};
use crate::cgroup::Group;
use crate::protocol::{Refusal, RefusalKind, Reply};
use crate::state::{HoldEnd, Status};

/// The longest hold, whatever a client asks for. No client of a database waits that long.
const MAX_HOLD: Duration = Duration::from_secs(3600);

/// A hold, until its client has released it.
pub(super) struct Hold {
    /// The client's connection, and its number for the hold.
    key: (u64, u64),
    deadline: Instant,
    /// The numbers of its containers. Empty once it has ended.
    containers: Vec<u64>,
    /// Why it ended before the release.
    end: Option<HoldEnd>,
}

impl Server {
    pub(super) fn is_held(&self, container: u64) -> bool {
        let mut holds = self.holds.iter();
        holds.any(|hold| hold.containers.contains(&container))
    }

    /// Begins or continues to freeze. Containers that have exited are left out.
    pub(super) fn begin_hold(
        &mut self,
        key: (u64, u64),
        ids: &[String],
        limit: Duration,
    ) -> Answer {
        let known = self.holds.iter().position(|hold| hold.key == key);
        let index = known.unwrap_or_else(|| {
            let containers = ids.iter().filter_map(|id| self.by_id.get(id).copied());
            self.holds.push(Hold {
                key,
                deadline: Instant::now() + limit.min(MAX_HOLD),
                containers: containers.collect(),
                end: None,
            });
            self.holds.len() - 1
        });
        let (hold, all) = (&mut self.holds[index], &self.containers);
        if let Some(end) = hold.end {
            return Ok(Reply::HoldEnded(end));
        }
        let runs = |number: &u64| all.get(number).is_some_and(|it| it.live.is_some());
        hold.containers.retain(runs);
        let mut is_still = true;
        for number in &self.holds[index].containers {
            let state = &self.containers[number].state;
            // A child frozen before its exec would keep copies of our descriptors and hold up other starts.
            if state.status != Status::Running || self.is_being_joined(*number) {
                is_still = false;
                continue;
            }
            let frozen = Group::from_name(&state.cgroup).freeze(&self.launcher.host.layout);
            is_still &= frozen.map_err(|it| Refusal::new(RefusalKind::Conflict, it.to_string()))?;
        }
        Ok(if is_still { Reply::Done } else { Reply::NotYet })
    }

    /// Ends and forgets a hold. The reply says whether it has lasted until now.
    pub(super) fn release_hold(&mut self, key: (u64, u64)) -> Answer {
        self.end_holds(HoldEnd::Released, |hold| hold.key == key);
        let index = self.holds.iter().position(|hold| hold.key == key);
        let end = index.and_then(|index| self.holds.swap_remove(index).end);
        let unknown = || Refusal::new(RefusalKind::Conflict, "there is no such hold");
        end.map(Reply::HoldEnded).ok_or_else(unknown)
    }

    pub(super) fn leave_holds(&mut self, connection: u64) {
        self.end_holds(HoldEnd::Released, |hold| hold.key.0 == connection);
        self.holds.retain(|hold| hold.key.0 != connection);
    }

    /// Ends the holds of a container that was told to stop, which must get all of its grace period.
    pub(super) fn interrupt_holds(&mut self, container: u64) {
        self.end_holds(HoldEnd::Stopped, |it| it.containers.contains(&container));
    }

    /// Ends the holds whose deadline has passed, and returns the time until the next one.
    pub(super) fn check_holds(&mut self, now: Instant) -> Option<Duration> {
        self.end_holds(HoldEnd::Deadline, |hold| hold.deadline <= now);
        let lasting = self.holds.iter().filter(|hold| hold.end.is_none());
        lasting.map(|hold| hold.deadline - now).min()
    }

    pub(super) fn end_holds(&mut self, end: HoldEnd, concerns: impl Fn(&Hold) -> bool) {
        let mut freed = Vec::new();
        for hold in &mut self.holds {
            if hold.end.is_none() && concerns(hold) {
                hold.end = Some(end);
                freed.append(&mut hold.containers);
            }
        }
        for number in freed {
            self.thaw_if_free(number);
        }
    }
}
