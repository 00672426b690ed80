//! Probes the paths to other nodes at the leader's request and reports the results.

use crate::executor::Executor;
use crate::session::message;
use model::doctor::Examination;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use wire::pb::dispatcher as pb;
use wire::pb::dispatcher::to_manager::Message as ToManager;

/// The examinations of one session. They are cancelled when it closes.
pub(crate) struct Examining {
    executor: Arc<dyn Executor>,
    outbound: mpsc::Sender<pb::ToManager>,
    running: JoinSet<()>,
}

impl Examining {
    pub(crate) fn new(
        executor: Arc<dyn Executor>,
        outbound: mpsc::Sender<pb::ToManager>,
    ) -> Examining {
        Examining {
            executor,
            outbound,
            running: JoinSet::new(),
        }
    }

    /// Starts an examination. It replaces any running one, which the leader has abandoned.
    pub(crate) fn start(&mut self, examine: pb::Examine) {
        self.running = JoinSet::new();
        let examination = match Examination::try_from(examine) {
            Ok(examination) => examination,
            Err(error) => {
                tracing::warn!(%error, "skipping an invalid examination");
                return;
            }
        };
        let (executor, outbound) = (Arc::clone(&self.executor), self.outbound.clone());
        self.running.spawn(isolation::plain::boxed(async move {
            let number = examination.number;
            if let Some(symptoms) = executor.examine(examination).await {
                let examined = wire::doctor::examined(number, symptoms);
                // When the queue is full or closed the session ends anyway.
                let _ = outbound.try_send(message(ToManager::Examined(examined)));
            }
        }));
    }
}
