//! Tells the leader which logs of removed tasks this node has, so that it need not ask all nodes for them.

use crate::executor::Executor;
use crate::session::client;
use std::future::pending;
use std::time::Duration;
use tonic::transport::Channel;
use wire::pb::dispatcher::KeptLogs;

/// The pause after each list, in which further changes are merged. An isolated change is sent immediately.
const PAUSE: Duration = Duration::from_millis(250);
/// The pause after a failure. The leader may be overloaded, and the list is not urgent.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Sends the first `limit` logs whenever the list changes. It never returns.
pub(crate) async fn report(executor: &dyn Executor, channel: Channel, limit: u32) {
    let Some(mut list) = executor.kept_logs() else {
        return pending().await;
    };
    // A session begins with an empty list.
    if list.borrow_and_update().is_empty() && list.changed().await.is_err() {
        return pending().await;
    }
    let mut client = client(channel);
    loop {
        let logs = {
            let list = list.borrow_and_update();
            list.iter().take(limit as usize).map(Into::into).collect()
        };
        match client.list_kept_logs(KeptLogs { logs }).await {
            Ok(answer) => {
                let removed = answer.into_inner().services;
                // A newer log may be the evidence of a failed deploy, so the leader must see it first.
                if !removed.is_empty() && !list.has_changed().unwrap_or(false) {
                    let removed = removed.into_iter().map(Into::into).collect();
                    executor.forget_logs(removed).await;
                }
                tokio::time::sleep(PAUSE).await;
            }
            Err(status) => {
                tracing::debug!(error = status.message(), "the kept logs were not listed");
                tokio::time::sleep(RETRY_PAUSE).await;
                list.mark_changed();
            }
        }
        if list.changed().await.is_err() {
            return pending().await;
        }
    }
}
