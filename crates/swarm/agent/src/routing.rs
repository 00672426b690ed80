//! Passes the leader's updates of routes to the executor, and the router's status to the leader. Updates have private
//! keys, so they bypass the worker and its journal.

use crate::executor::Executor;
use crate::session::message;
use model::routing::RouterStatus;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use wire::pb::dispatcher as pb;
use wire::pb::dispatcher::to_manager::Message as ToManager;
use wire::pb::routing::RoutingUpdate;
use wire::routing::Parts;

/// The updates of one session. An update whose last part has not arrived is dropped with it.
pub(crate) struct Routing {
    executor: Arc<dyn Executor>,
    outbound: mpsc::Sender<pb::ToManager>,
    /// `None` after an update that could not be decoded, because later ones build on it.
    parts: Option<Parts>,
    /// Begins with the first update: a leader that sends none would close the session on a status.
    reporting: JoinSet<()>,
}

impl Routing {
    pub(crate) fn new(
        executor: Arc<dyn Executor>,
        outbound: mpsc::Sender<pb::ToManager>,
    ) -> Routing {
        Routing {
            executor,
            outbound,
            parts: Some(Parts::default()),
            reporting: JoinSet::new(),
        }
    }

    /// Takes an update, or a part of one.
    pub(crate) fn take(&mut self, part: RoutingUpdate) {
        let Some(parts) = &mut self.parts else {
            return;
        };
        match parts.add(part) {
            Ok(Some(update)) => self.executor.route(update),
            Ok(None) => return,
            Err(error) => {
                tracing::error!(%error, "cannot decode routes; they stay as they are until the next session");
                self.parts = None;
                return;
            }
        }
        if self.reporting.is_empty()
            && let Some(status) = self.executor.router_status()
        {
            let report = report(status, self.outbound.clone());
            self.reporting.spawn(isolation::plain::boxed(report));
        }
    }
}

/// Sends the status at once, because this leader may not know it, and at each change.
async fn report(mut status: watch::Receiver<RouterStatus>, outbound: mpsc::Sender<pb::ToManager>) {
    status.mark_changed();
    while status.changed().await.is_ok() {
        let newest = ToManager::RouterStatus((&*status.borrow_and_update()).into());
        if outbound.send(message(newest)).await.is_err() {
            return;
        }
    }
}
