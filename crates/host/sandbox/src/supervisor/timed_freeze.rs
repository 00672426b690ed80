//! Timed freezes: sets of containers that are frozen for a limited time, so that their files can be copied.
//!
//! A timed freeze ends at its deadline, when its client disconnects, or when one of its containers is told to stop. It is
//! independent of a pause: a cgroup is frozen while either applies, and only a pause shows in the container's state.
//! Execs wait until the timed freeze has ended.

use std::time::{Duration, Instant};

use super::server::{Answer, Server};
use crate::cgroup::Group;
use crate::protocol::{Refusal, RefusalKind, Reply};
use crate::state::{FreezeEnd, Status};

/// The longest timed freeze, whatever a client asks for. No client of a database waits that long.
const MAX_TIMED_FREEZE: Duration = Duration::from_secs(3600);

/// A timed freeze, until its client has released it.
pub(super) struct TimedFreeze {
    /// The client's connection, and its number for the timed freeze.
    key: (u64, u64),
    deadline: Instant,
    /// The numbers of its containers. Empty once it has ended.
    containers: Vec<u64>,
    /// Why it ended before the release.
    end: Option<FreezeEnd>,
}

impl Server {
    pub(super) fn is_in_timed_freeze(&self, container: u64) -> bool {
        let mut freezes = self.timed_freezes.iter();
        freezes.any(|freeze| freeze.containers.contains(&container))
    }

    /// Begins or continues to freeze. Containers that have exited are left out.
    pub(super) fn begin_timed_freeze(
        &mut self,
        key: (u64, u64),
        ids: &[String],
        limit: Duration,
    ) -> Answer {
        let known = self
            .timed_freezes
            .iter()
            .position(|freeze| freeze.key == key);
        let index = known.unwrap_or_else(|| {
            let containers = ids.iter().filter_map(|id| self.by_id.get(id).copied());
            self.timed_freezes.push(TimedFreeze {
                key,
                deadline: Instant::now() + limit.min(MAX_TIMED_FREEZE),
                containers: containers.collect(),
                end: None,
            });
            self.timed_freezes.len() - 1
        });
        let (freeze, all) = (&mut self.timed_freezes[index], &self.containers);
        if let Some(end) = freeze.end {
            return Ok(Reply::HoldEnded(end));
        }
        let runs = |number: &u64| all.get(number).is_some_and(|it| it.live.is_some());
        freeze.containers.retain(runs);
        let mut is_still = true;
        for number in &self.timed_freezes[index].containers {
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

    /// Ends and forgets a timed freeze. The reply says whether it has lasted until now.
    pub(super) fn release_timed_freeze(&mut self, key: (u64, u64)) -> Answer {
        self.end_timed_freezes(FreezeEnd::Released, |freeze| freeze.key == key);
        let index = self
            .timed_freezes
            .iter()
            .position(|freeze| freeze.key == key);
        let end = index.and_then(|index| self.timed_freezes.swap_remove(index).end);
        let unknown = || Refusal::new(RefusalKind::Conflict, "there is no such timed freeze");
        end.map(Reply::HoldEnded).ok_or_else(unknown)
    }

    pub(super) fn leave_timed_freezes(&mut self, connection: u64) {
        self.end_timed_freezes(FreezeEnd::Released, |freeze| freeze.key.0 == connection);
        self.timed_freezes
            .retain(|freeze| freeze.key.0 != connection);
    }

    /// Ends the timed freezes of a container that was told to stop, which must get all of its grace period.
    pub(super) fn interrupt_timed_freezes(&mut self, container: u64) {
        self.end_timed_freezes(FreezeEnd::Stopped, |it| it.containers.contains(&container));
    }

    /// Ends the timed freezes whose deadline has passed, and returns the time until the next one.
    pub(super) fn check_timed_freezes(&mut self, now: Instant) -> Option<Duration> {
        self.end_timed_freezes(FreezeEnd::Deadline, |freeze| freeze.deadline <= now);
        let lasting = self
            .timed_freezes
            .iter()
            .filter(|freeze| freeze.end.is_none());
        lasting.map(|freeze| freeze.deadline - now).min()
    }

    pub(super) fn end_timed_freezes(
        &mut self,
        end: FreezeEnd,
        concerns: impl Fn(&TimedFreeze) -> bool,
    ) {
        let mut freed = Vec::new();
        for freeze in &mut self.timed_freezes {
            if freeze.end.is_none() && concerns(freeze) {
                freeze.end = Some(end);
                freed.append(&mut freeze.containers);
            }
        }
        for number in freed {
            self.thaw_if_free(number);
        }
    }
}
