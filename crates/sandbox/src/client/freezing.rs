//! Pausing containers.

use std::time::{Duration, Instant};

use super::Supervisor;
use super::error::{ClientError, unexpected};
use crate::protocol::{Reply, Request};

/// How long processes may take to stand still. They take microseconds, but for one that waits for a disk or a server of files.
const FREEZE_LIMIT: Duration = Duration::from_secs(20);
/// How long apart it is asked whether they do: v1 of cgroups has no event for that.
const FREEZE_POLL: Duration = Duration::from_millis(2);

impl Supervisor {
    /// Freezes all processes of a container; returns when they stand still. Its stop signal, SIGKILL and
    /// [`Supervisor::kill_all`] thaw it; other signals wait.
    pub async fn freeze(&self, id: &str) -> Result<(), ClientError> {
        let link = self.modern_link_of(id)?;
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
            "container {id} cannot be paused: one of its processes waits in the kernel, perhaps for a disk"
        )))
    }

    /// Lets a frozen container go on. One that runs is no error.
    pub async fn thaw(&self, id: &str) -> Result<(), ClientError> {
        let request = Request::Thaw { id: id.into() };
        self.modern_link_of(id)?.done(request).await
    }
}
