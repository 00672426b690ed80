//! Pauses and resumes containers.

use super::container::Container;
use super::server::{Answer, Server};
use crate::cgroup::{CgroupError, Group, Layout};
use crate::protocol::{Refusal, RefusalKind, Reply};
use crate::state::Status;

impl Container {
    pub(super) fn thaw(&mut self, layout: &Layout) -> Result<(), CgroupError> {
        if self.state.frozen && !self.is_fenced() {
            Group::from_name(&self.state.cgroup).thaw(layout)?;
        }
        self.state.frozen = false;
        Ok(())
    }

    /// Thaws a container that was told to stop, because it cannot exit while frozen.
    pub(super) fn thaw_for_stop(&mut self, layout: &Layout) {
        if let Err(error) = self.thaw(layout) {
            eprintln!("container {} stays paused: {error}", self.state.id);
        }
    }
}

impl Server {
    /// Thaws a container unless it is paused, fenced or in a timed freeze.
    pub(super) fn thaw_if_free(&self, number: u64) {
        if let Some(container) = self.containers.get(&number)
            && container.live.is_some()
            && !container.state.frozen
            && !container.is_fenced()
            && !self.is_in_timed_freeze(number)
            && let Err(error) =
                Group::from_name(&container.state.cgroup).thaw(&self.launcher.host.layout)
        {
            eprintln!("container {} stays paused: {error}", container.state.id);
        }
    }

    pub(super) fn set_frozen(&mut self, id: &str, frozen: bool) -> Answer {
        let (number, _) = self.find(id)?;
        // A child frozen before its exec would keep copies of our descriptors and hold up other starts.
        if frozen && self.is_being_joined(number) {
            return Ok(Reply::NotYet);
        }
        let is_in_timed_freeze = self.is_in_timed_freeze(number);
        let container = self.containers.get_mut(&number);
        let Some(container) = container.filter(|c| c.state.status == Status::Running) else {
            return Err(Refusal::not_running(id));
        };
        let layout = &self.launcher.host.layout;
        let refused = |error: CgroupError| Refusal::new(RefusalKind::Conflict, error.to_string());
        if !frozen {
            // The end of the timed freeze thaws it.
            container.state.frozen &= !is_in_timed_freeze;
            container.thaw(layout).map_err(refused)?;
            return Ok(Reply::Done);
        }
        let group = Group::from_name(&container.state.cgroup);
        let still = group.freeze(layout).map_err(refused)?;
        container.state.frozen = true;
        Ok(if still { Reply::Done } else { Reply::NotYet })
    }
}
