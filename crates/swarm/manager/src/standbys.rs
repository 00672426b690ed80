//! Runs [`leader::standbys`] while this manager leads.

use crate::clock::wall;
use crate::control::LocalControl;
use crate::control::forward::not_leading;
use crate::mailboxes;
use futures_util::future::join_all;
use leader::standbys::Coordinator;
use model::NodeId;
use model::standby::{Orders, Report, Status};
use pki::random::OsIds;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use store::{Event, Store};
use tokio::sync::{Notify, watch};

/// The least pause after each decision, which reads all services and claims. Changes during it are merged.
const DECISION_PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(crate) struct StandbyBoard {
    office: Mutex<Option<Office>>,
    /// A standby has reserved its copy, or a primary has sent its last round.
    news: Notify,
}

/// The state of one term of Raft.
struct Office {
    term: u64,
    since: Instant,
    coordinator: Coordinator,
}

impl LocalControl {
    /// Returns `None` on a follower. The state is read under the lock, so a grant never overtakes a decision.
    fn coordinate<T>(
        &self,
        work: impl FnOnce(&mut Coordinator, &Store, Duration) -> T,
    ) -> Option<T> {
        let mut office = isolation::lock(&self.standbys.office);
        let leadership = self.raft.leadership().borrow().clone();
        office.take_if(|it| it.term != leadership.term);
        if !leadership.is_leader {
            return None;
        }
        let office = office.get_or_insert_with(|| Office {
            term: leadership.term,
            since: Instant::now(),
            coordinator: Coordinator::default(),
        });
        Some(work(
            &mut office.coordinator,
            &self.machine.view(),
            office.since.elapsed(),
        ))
    }

    /// The caller must not hold a view of the state.
    pub(crate) fn standby_status(&self) -> Vec<Status> {
        self.coordinate(|it, view, now| it.status(view, now))
            .unwrap_or_default()
    }

    pub(crate) async fn exchange_standbys(
        &self,
        ports: &watch::Sender<BTreeMap<NodeId, u16>>,
        node: &NodeId,
        report: Report,
    ) -> Result<Orders, tonic::Status> {
        // A deposed leader must grant no lease.
        self.raft.read_barrier().await.map_err(|_| not_leading())?;
        let has_news =
            !report.complete.is_empty() || report.copies.iter().any(|it| it.reserved_for.is_some());
        let orders =
            self.coordinate(|it, view, now| it.exchange(view, &ports.borrow(), node, report, now));
        if has_news {
            self.standbys.news.notify_one();
        }
        orders.flatten().ok_or_else(not_leading)
    }
}

/// Decides after each change that matters. In a swarm without standbys, only a service that asks for them does.
pub(crate) async fn run(here: LocalControl) {
    let (mut events, mut leadership) = (here.machine.events(), here.raft.leadership());
    loop {
        events = events.resubscribe();
        let began = Instant::now();
        let decided = here.coordinate(|it, view, now| it.decide(view, now, wall(), &mut OsIds));
        let decided = decided.unwrap_or_default();
        // After a refusal, the change that caused it leads to another decision.
        let proposed = join_all(
            decided
                .proposals
                .into_iter()
                .map(|it| here.driver.propose(it)),
        );
        tokio::join!(mailboxes::rest(began, DECISION_PAUSE), proposed);
        let (is_used, pause) = (
            decided.again_in.is_some(),
            decided.again_in.unwrap_or_default(),
        );
        let concerns = |event: &Event| match event {
            Event::Service(it) => {
                is_used
                    || it
                        .new
                        .as_ref()
                        .is_some_and(|it| it.spec.labels.volumes().has_standby)
            }
            Event::Claim(_) | Event::Node(_) => is_used,
            _ => false,
        };
        // After a lag, anything may have changed.
        let changed = async {
            while events
                .recv()
                .await
                .is_ok_and(|it| !it.events.iter().any(concerns))
            {}
        };
        tokio::select! {
            () = changed => {}
            () = here.standbys.news.notified() => {}
            Ok(()) = leadership.changed() => {}
            () = tokio::time::sleep(pause), if is_used => {}
        }
    }
}
