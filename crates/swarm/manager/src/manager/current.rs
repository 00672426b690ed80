//! Reads of the local state that are current, on any manager.

use super::Manager;
use crate::control::{Failed, LEADER_WAIT, Route, forward};
use futures_util::future::BoxFuture;
use model::change::RequestId;
use model::control::{ControlError, Written};
use model::snapshot::Snapshot;
use std::time::Duration;
use wire::pb::control::BarrierRequest;

/// How often a follower checks whether it has caught up. Not every entry has an event to wait for.
const CATCH_UP_POLL: Duration = Duration::from_millis(10);

impl Manager {
    /// The local state, once it includes every write that was acknowledged before this call.
    ///
    /// # Errors
    /// [`ControlError::Unavailable`] when there was no leader for 20 s, or this manager stays behind for as long.
    pub fn current_snapshot(&self) -> BoxFuture<'_, Result<Snapshot, ControlError>> {
        Box::pin(async move {
            self.catch_up().await?;
            Ok(self.local(|view| view.snapshot()))
        })
    }

    /// The result of a request, if it was applied before this call and is still remembered.
    ///
    /// # Errors
    /// As for [`Manager::current_snapshot`].
    pub fn applied(&self, id: RequestId) -> BoxFuture<'_, Result<Option<Written>, ControlError>> {
        Box::pin(async move {
            self.catch_up().await?;
            Ok(self.local(|view| view.applied_request(id).map(|it| it.written.clone())))
        })
    }

    async fn catch_up(&self) -> Result<(), ControlError> {
        let here = &self.inner.here;
        let attempt = |route| async move {
            let channel = match route {
                Route::Remote(channel) => channel,
                Route::Local => {
                    let passed = here.raft.read_barrier().await;
                    passed.map_err(|error| Failed::Again(error.to_string().into()))?;
                    return Ok(here.machine.view().index());
                }
            };
            match forward::control(channel).barrier(BarrierRequest {}).await {
                Ok(reply) => Ok(reply.into_inner().index),
                Err(status) => Err(Failed::Again(forward::outage(&status))),
            }
        };
        let index = self.inner.leader.find(LEADER_WAIT, attempt).await?;
        let caught_up = async {
            while self.local(|view| view.index()) < index {
                tokio::time::sleep(CATCH_UP_POLL).await;
            }
        };
        let behind = "this manager is behind the leader: use another one";
        let caught_up = tokio::time::timeout(LEADER_WAIT, caught_up).await;
        caught_up.map_err(|_| ControlError::Unavailable(behind.into()))
    }
}
