//! Linearizable reads. All waiting readers share one pass of confirmations.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::error::{CheckIsLeaderError, RaftError};
use tokio::sync::{mpsc, oneshot};

use crate::ProposeError;
use crate::inner::Inner;
use crate::leader;

/// A reader waiting for a barrier.
pub(crate) type Waiter = oneshot::Sender<Result<u64, ProposeError>>;

/// Pause before a pass that found no quorum is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Serves the waiting readers in passes until the node stops. A reader that arrives during a pass waits for the next,
/// because a confirmation that started before the read proves nothing for it.
pub(crate) async fn serve(inner: Arc<Inner>, mut waiting: mpsc::UnboundedReceiver<Waiter>) {
    while let Some(first) = waiting.recv().await {
        let mut readers = vec![first];
        while let Ok(next) = waiting.try_recv() {
            readers.push(next);
        }
        let result = confirm(&inner).await;
        for reader in readers {
            // A reader may have given up.
            let _ = reader.send(result.clone());
        }
    }
}

/// Proves leadership now and waits until everything committed by then is applied.
async fn confirm(inner: &Arc<Inner>) -> Result<u64, ProposeError> {
    let deadline = Instant::now() + inner.election_max() + inner.disk_time();
    let read = loop {
        let leadership = inner.leadership.borrow().clone();
        if !leadership.is_leader {
            return Err(not_serving(inner));
        }
        // Everything acknowledged so far has been applied locally.
        let applied = inner.applied_index.load(Ordering::Acquire);
        match inner.raft.get_read_log_id().await {
            Ok((read, _)) => break read.map_or(0, |id| id.index),
            Err(RaftError::Fatal(_)) => {
                return Err(ProposeError::Stopped {
                    reason: inner.stop_reason(),
                });
            }
            Err(RaftError::APIError(CheckIsLeaderError::ForwardToLeader(_))) => {
                return Err(ProposeError::NotLeader { leader: None });
            }
            Err(RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) => {
                // openraft waits only one heartbeat interval. Members with slow disks need longer.
                if leader::is_followed(inner, deadline).await {
                    break applied;
                }
                if Instant::now() >= deadline {
                    return Err(ProposeError::NotLeader { leader: None });
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    };
    let mut metrics = inner.raft.metrics();
    while inner.applied_index.load(Ordering::Acquire) < read {
        let ended =
            metrics.changed().await.is_err() || metrics.borrow_and_update().running_state.is_err();
        if ended {
            return Err(ProposeError::Stopped {
                reason: inner.stop_reason(),
            });
        }
    }
    Ok(inner.applied_index.load(Ordering::Acquire))
}

/// The error for a call to a member that does not serve.
pub(crate) fn not_serving(inner: &Inner) -> ProposeError {
    let leadership = inner.leadership.borrow().clone();
    match leadership.halted {
        Some(halt) => ProposeError::Stopped {
            reason: halt.to_string(),
        },
        None => ProposeError::NotLeader {
            leader: leadership.leader,
        },
    }
}
