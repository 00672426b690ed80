//! Ends the flows and connections of removed members. This runs in the background,
//! because it scans all of the host's connections for each container.

use super::parts;
use crate::kernel::Namespace;
use crate::nft;
use std::error::Error;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::mpsc;

/// Requests that arrive within this time are batched.
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) struct FlowCleaner(mpsc::UnboundedSender<RemovedMembers>);

struct RemovedMembers {
    from: Namespace,
    members: Vec<IpAddr>,
}

impl FlowCleaner {
    /// Starts the background task, which stops when the result is dropped.
    pub(crate) fn start() -> FlowCleaner {
        let (queue, mut waiting) = mpsc::unbounded_channel::<RemovedMembers>();
        isolation::plain::spawn(async move {
            while let Some(first) = waiting.recv().await {
                tokio::time::sleep(PAUSE).await;
                let mut all = vec![first];
                while let Ok(next) = waiting.try_recv() {
                    match all.iter_mut().find(|gone| gone.from.is(&next.from)) {
                        Some(same) => same.members.extend(next.members),
                        None => all.push(next),
                    }
                }
                for RemovedMembers { from, members } in all {
                    if let Err(error) = parts::forget(&from, members).await {
                        let source = &error as &dyn Error;
                        tracing::debug!(error = source, "flows may still go to removed members");
                    }
                }
            }
        });
        FlowCleaner(queue)
    }

    /// Immediately deletes the untranslated UDP flows to these ports, so that the rules apply to them again.
    pub(crate) async fn forget_untranslated(from: &Namespace, ports: Vec<u16>) {
        if !ports.is_empty()
            && let Ok(Err(error)) = from.run(move || nft::forget_untranslated(&ports)).await
        {
            tracing::warn!(%error, "UDP flows that started before a port was published may not reach it");
        }
    }

    /// Queues the deletion of the flows from the namespace `from` to these members.
    pub(crate) fn forget(&self, from: Namespace, members: Vec<IpAddr>) {
        if !members.is_empty() {
            // The receiver is closed only when the runtime shuts down.
            let _ = self.0.send(RemovedMembers { from, members });
        }
    }
}
