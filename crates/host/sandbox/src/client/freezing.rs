//! Pausing containers.

use std::time::{Duration, Instant};

use super::Supervisor;
use super::error::{ClientError, unexpected};
use crate::protocol::{Reply, Request};

/// How long processes may take to freeze. It takes microseconds, unless one is waiting for a disk or a file server.
const FREEZE_LIMIT: Duration = Duration::from_secs(20);
/// The interval for polling the freezer state, because cgroup v1 has no event for it.
pub(super) const FREEZE_POLL: Duration = Duration::from_millis(2);

impl Supervisor {
    /// Freezes all of a container's processes and returns once they are frozen. The stop signal, SIGKILL and
    /// [`Supervisor::kill_all`] thaw the container; other signals stay pending.
    pub async fn freeze(&self, id: &str) -> Result<(), ClientError> {
        let link = self.link_of(id);
        let begun = Instant::now();
        while begun.elapsed() < FREEZE_LIMIT {
            match link.request(Request::Freeze { id: id.into() }).await? {
                Ok(Reply::Done) => return Ok(()),
                Ok(Reply::NotYet) => tokio::time::sleep(FREEZE_POLL).await,
                other => return Err(unexpected(other)),
            }
        }
        self.thaw(id).await?;
        Err(ClientError::Conflict(format!(
            "container {id} cannot be paused: one of its processes is blocked in the kernel, possibly on a disk"
        )))
    }

    /// Resumes a frozen container. Succeeds if it is not frozen.
    pub async fn thaw(&self, id: &str) -> Result<(), ClientError> {
        let request = Request::Thaw { id: id.into() };
        self.link_of(id).done(request).await
    }
}
