//! What the leader is told about this node's router and addresses.

use super::Shared;
use model::address::{CheckedAddress, ProbedAddress, TaskChecks};
use model::encryption::{Encryption, Reach};
use model::routing::RouterStatus;
use router_process::Health;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a node may lack its router before the leader moves its addresses. A restart takes a fraction of that.
const FAILING_AFTER: Duration = Duration::from_secs(3);

/// A position in the sequence of changes that the routing tasks are asked to apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Asked {
    /// The number of changes of any kind.
    pub(super) pass: u64,
    /// The number of the leader's updates among them.
    pub(super) updates: u64,
    /// The Raft log index of the leader's last update.
    pub(super) index: u64,
}

/// What the tasks have done.
#[derive(Default)]
pub(super) struct Progress {
    /// The last pass whose changes the running routers have.
    pub(super) forwarded: u64,
    /// The last pass for which routers were also started or stopped.
    pub(super) routers: Asked,
    pub(super) health: Health,
    /// The last pass whose addresses are held.
    pub(super) addresses: Asked,
    /// The addresses that cannot be held, with the causes.
    pub(super) refused: BTreeMap<IpAddr, String>,
    /// See [`RouterStatus::failing_routes`].
    pub(super) failing_routes: Vec<String>,
    /// Whether the router listens, but has not answered for some seconds.
    pub(super) hangs: bool,
    /// These five are as in [`RouterStatus`].
    pub(super) unplugged: Vec<IpAddr>,
    pub(super) finished: Vec<IpAddr>,
    pub(super) probed: Vec<ProbedAddress>,
    pub(super) checked: Vec<CheckedAddress>,
    pub(super) tasks: Option<TaskChecks>,
    /// What the probes of the tunnels have found, and the last stage that all networks have reached.
    pub(super) reach: Option<Reach>,
    pub(super) encryption: Encryption,
}

/// Decides when a status is sent.
#[derive(Default)]
pub(super) struct Reporter {
    /// While a router is wanted but none listens, the time from which that is reported as a failure.
    failing_at: Option<Instant>,
    updates: u64,
    last: RouterStatus,
}

impl Reporter {
    /// Returns the status to send, if it has changed or a further update from the leader has been applied.
    pub(super) fn next(&mut self, progress: &Progress, now: Instant) -> Option<RouterStatus> {
        let is_missing = progress.health.is_wanted && !progress.health.listens;
        self.failing_at = is_missing.then(|| self.failing_at.unwrap_or(now + FAILING_AFTER));
        let failing = self.failing_at.is_some_and(|at| at <= now) || progress.hangs;
        let mut status = RouterStatus {
            index: self.last.index,
            failing,
            failing_routes: progress.failing_routes.clone(),
            refused: progress.refused.keys().copied().collect(),
            unplugged: progress.unplugged.clone(),
            finished: progress.finished.clone(),
            probed: progress.probed.clone(),
            checked: progress.checked.clone(),
            tasks: progress.tasks.clone(),
            encryption: progress.encryption,
            blocked: progress
                .reach
                .iter()
                .flat_map(|it| &it.blocked)
                .take(model::routing::MAX_SILENT)
                .cloned()
                .collect(),
            spare_works: progress.reach.iter().any(|it| it.spare_works),
            silent: progress
                .reach
                .iter()
                .flat_map(|it| &it.silent)
                .take(model::routing::MAX_SILENT)
                .map(|(node, _)| node.clone())
                .collect(),
        };
        let mut is_news = false;
        // The index advances only while a wanted router listens, or is reported as failing. As soon as the leader has the
        // index, it may let an ACME server send its challenge to this host.
        if !is_missing || failing {
            let done = progress.routers.min(progress.addresses);
            is_news = done.updates != self.updates;
            (self.updates, status.index) = (done.updates, done.index);
        }
        (is_news || status != self.last).then(|| {
            self.last = status.clone();
            status
        })
    }
}

pub(super) async fn run(shared: Arc<Shared>) {
    let (mut progress, mut reporter) = (shared.progress.subscribe(), Reporter::default());
    loop {
        let now = Instant::now();
        let status = reporter.next(&progress.borrow_and_update(), now);
        if let Some(status) = status {
            shared.status.send_replace(status);
        }
        // The wait cannot fail, because `shared` has the sender.
        match reporter.failing_at.filter(|at| *at > now) {
            Some(at) => drop(timeout_at(at, progress.changed()).await),
            None => drop(progress.changed().await),
        }
    }
}
