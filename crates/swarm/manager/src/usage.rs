//! Keeps what the hosts report about their memory and disks, and commits what follows: weights, and the expiry of old copies.

use crate::clock::wall;
use crate::control::LocalControl;
use futures_util::FutureExt;
use leader::SessionId;
use leader::volumes::expiry;
use leader::weights::{Estimator, Reports};
use model::NodeId;
use model::control::Found;
use model::usage::{HostUsage, NodeUsage};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The least pause after a pass, during which reports are merged.
const PASS_PAUSE: Duration = Duration::from_secs(1);
/// A pause is at least this multiple of its pass, which reads all reports.
const PAUSE_FACTOR: u32 = 100;

/// The last report of each session.
pub(crate) struct UsageBoard {
    reports: Mutex<BTreeMap<SessionId, (NodeId, Arc<HostUsage>)>>,
    news: Notify,
    /// Locked until its change is committed, so that none is proposed twice.
    estimator: tokio::sync::Mutex<Estimator>,
    origin: Instant,
}

impl UsageBoard {
    pub(crate) fn new() -> UsageBoard {
        UsageBoard {
            reports: Mutex::default(),
            news: Notify::new(),
            estimator: Default::default(),
            origin: Instant::now(),
        }
    }

    pub(crate) fn hear(&self, session: SessionId, node: &NodeId, usage: HostUsage) {
        let report = (node.clone(), Arc::new(usage.bounded()));
        isolation::lock(&self.reports).insert(session, report);
        self.news.notify_one();
    }

    pub(crate) fn forget(&self, session: SessionId) {
        isolation::lock(&self.reports).remove(&session);
    }

    pub(crate) fn reports(&self) -> Reports {
        isolation::lock(&self.reports).values().cloned().collect()
    }
}

/// Runs until the manager stops.
pub(crate) async fn run(here: LocalControl) {
    here.while_leading(|| lead(&here).boxed()).await;
}

async fn lead(here: &LocalControl) {
    *here.usage.estimator.lock().await = Estimator::default();
    loop {
        here.usage.news.notified().await;
        let mut work = here.record_weights().await;
        let (began, reports, standbys) =
            (Instant::now(), here.usage.reports(), here.standby_status());
        let expired = {
            let view = here.machine.view();
            expiry::decide(
                &view,
                &expiry::short_of_room(&view, &standbys, &reports),
                wall(),
            )
        };
        work += began.elapsed();
        for change in expired {
            // After a refusal, the next pass decides again.
            let _ = here.driver.propose(vec![change]).await;
        }
        tokio::time::sleep(PASS_PAUSE.max(work * PAUSE_FACTOR)).await;
    }
}

impl LocalControl {
    /// Brings the weights up to date with the reports. Returns the time that it has computed.
    pub(crate) async fn record_weights(&self) -> Duration {
        let mut estimator = self.usage.estimator.lock().await;
        let (began, reports) = (Instant::now(), self.usage.reports());
        let change = estimator.decide(&self.machine.view(), &reports, self.usage.origin.elapsed());
        let work = began.elapsed();
        if let Some(change) = change {
            // The next leader has its own reports.
            let _ = self.driver.propose(vec![change]).await;
        }
        work
    }

    /// Answers [`model::control::Query::Usage`].
    pub(crate) fn list_usage(&self) -> Found {
        let (reports, view) = (self.usage.reports(), self.machine.view());
        let usage = reports.into_iter().map(|(node, report)| NodeUsage {
            load: view.memory(&node).load,
            usage: HostUsage {
                services: Vec::new(),
                ..HostUsage::clone(&report)
            },
            node,
        });
        Found {
            usage: usage.collect(),
            ..Found::default()
        }
    }
}
