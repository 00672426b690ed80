//! Takes snapshots of writers that a volume's server keeps waiting, as it does with `alone=wait` and no standby.
//!
//! The kernel cannot pause such a writer, nor the processes that wait for its locks. But none of them returns from the kernel
//! while the pause is requested, and each change goes through a server. So the volumes do not change for as long as no server
//! counts a change.

use crate::contents::FilesError;
use crate::engine::Engine;
use std::time::Duration;
use volume_fs::{Server, Status};

/// The interval at which the servers are asked for their status. Writers that no server holds are paused before the first
/// interval ends.
const ASK_SERVERS: Duration = Duration::from_millis(100);

/// The servers of all volumes of a snapshot, or none if its writers are paused.
#[derive(Default)]
pub(super) struct Held(Vec<Server>);

impl Held {
    /// Returns once a server holds writers. It never returns unless each volume has a server.
    pub(super) async fn wait(engine: &Engine, volumes: &[String]) -> Held {
        tokio::time::sleep(ASK_SERVERS).await;
        let servers = volumes.iter().map(|it| engine.0.volumes.server_of(it));
        let Some(held) = Option::from_iter(servers).map(Held) else {
            return std::future::pending().await;
        };
        loop {
            let all = held.statuses().await.unwrap_or_default();
            if all.iter().any(|it| it.holds_writers) {
                return held;
            }
            tokio::time::sleep(ASK_SERVERS).await;
        }
    }

    /// The number of changes that each server has made.
    pub(super) async fn changes(&self) -> Result<Vec<u64>, FilesError> {
        Ok(Vec::from_iter(
            self.statuses().await?.iter().map(|it| it.changes),
        ))
    }

    async fn statuses(&self) -> Result<Vec<Status>, FilesError> {
        if self.0.is_empty() {
            return Ok(Vec::new());
        }
        let servers = self.0.clone();
        let ask = |server: &Server| {
            let ended = || FilesError::Conflict("a volume's server has ended: try again".into());
            server.exchange(None)?.ok_or_else(ended)
        };
        isolation::blocking::<_, FilesError>(move || servers.iter().map(ask).collect()).await
    }
}
