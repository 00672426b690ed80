//! Runs [`leader::volumes::orders`] while this manager leads: sends each node its orders about volumes, and answers the
//! parts of its report.

mod answers;
mod client;
mod give_up;
mod passes;
mod service;

pub use client::LeaderMessages;
pub(crate) use passes::run;
pub(crate) use service::VolumeService;

use crate::clock::wall;
use crate::control::LocalControl;
use crate::driver::ProposalError;
use crate::mailboxes::Mailboxes;
use futures_util::future::BoxFuture;
use leader::volumes::orders::{Decision, Now, Planner};
use model::NodeId;
use model::volume::orders::{Answer, Orders, Part, STANDBY_ANSWER_LIMIT};
use model::volume::standby::Status;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

#[derive(Default)]
pub(crate) struct VolumeBoard {
    office: Mutex<Option<Office>>,
    mailboxes: Mailboxes<Orders>,
    /// The last call of each node.
    calls: Mutex<BTreeMap<NodeId, service::Call>>,
    /// Notified when the orders must be computed again: a node has called, a report about a backup was processed, or an
    /// attempt to store images has ended.
    orders_changed: Notify,
    /// Notified when a report needs a decision about standbys, as when a standby has reserved its copy or a primary has
    /// sent its last round.
    standbys_changed: Notify,
}

/// What this manager keeps in memory for one term of Raft in which it leads.
struct Office {
    term: u64,
    since: Instant,
    planner: Planner,
}

impl LocalControl {
    /// Runs `work` with the planner of this term, or returns `None` on a follower. `work` must read the swarm's state
    /// itself, under the planner's lock, so that no lease is granted from a state that is older than the last decision. The
    /// caller must not hold a view of the state.
    fn with_planner<T>(&self, work: impl FnOnce(&mut Planner, Now) -> T) -> Option<T> {
        let mut office = isolation::lock(&self.volumes.office);
        let leadership = self.raft.leadership().borrow().clone();
        office.take_if(|it| it.term != leadership.term);
        if !leadership.is_leader {
            return None;
        }
        let office = office.get_or_insert_with(|| Office {
            term: leadership.term,
            since: Instant::now(),
            planner: Planner::default(),
        });
        let now = Now {
            in_office: office.since.elapsed(),
            wall: wall(),
        };
        Some(work(&mut office.planner, now))
    }

    /// The caller must not hold a view of the state.
    pub(crate) fn standby_status(&self) -> Vec<Status> {
        self.with_planner(|planner, now| planner.standby_status(&self.machine.view(), now))
            .unwrap_or_default()
    }

    /// The caller must not hold a view of the state.
    pub(crate) fn standby_reports(&self) -> model::volume::standby::Report {
        self.with_planner(|planner, now| planner.standby_reports(&self.machine.view(), now))
            .unwrap_or_default()
    }

    /// Subscribes to the node's orders, which arrive when they are next computed. `port` is the one on which the node
    /// serves volumes. Returns `None` on a follower.
    pub(crate) fn follow_orders(
        &self,
        node: &NodeId,
        port: u16,
    ) -> Option<watch::Receiver<Option<Orders>>> {
        self.with_planner(|planner, _| planner.note_port(node, port))?;
        let mailbox = self.volumes.mailboxes.open(node);
        self.volumes.orders_changed.notify_one();
        Some(mailbox)
    }

    /// Completes when this manager's current term as leader ends. The nodes must then report again, even if it leads the
    /// next term too.
    pub(crate) fn office_ended(&self) -> BoxFuture<'static, ()> {
        let mut leadership = self.raft.leadership();
        let term = leadership.borrow().term;
        Box::pin(async move {
            let ended = leadership.wait_for(|it| !it.is_leader || it.term != term);
            drop(ended.await);
        })
    }

    /// Processes a part of the report of `node`, and returns its answer. After `None`, the part's changes may or may not
    /// have been committed, and the part may be processed again.
    pub(crate) fn answer_part(
        &self,
        node: &NodeId,
        part: Arc<Part>,
    ) -> BoxFuture<'static, Option<Answer>> {
        let (here, node) = (self.clone(), node.clone());
        Box::pin(async move {
            match part.needs_quorum() {
                // Such a part is refused rather than tried again, because the ages that it reports would be outdated by then.
                true => Some((here.confirm_part(&node, &part).await).unwrap_or(Answer::Refused)),
                false => here.record_part(&node, &part).await,
            }
        })
    }

    fn take_part(&self, node: &NodeId, part: &Part) -> Option<Decision> {
        self.with_planner(|planner, now| planner.take(&self.machine.view(), node, part, now))
    }

    /// Answers a part after a quorum has confirmed that this manager still leads, because a deposed leader must grant no lease.
    async fn confirm_part(&self, node: &NodeId, part: &Part) -> Option<Answer> {
        let confirmed = timeout(STANDBY_ANSWER_LIMIT, self.raft.read_barrier()).await;
        confirmed.ok()?.ok()?;
        let answer = self.take_part(node, part)?.answer;
        if let Part::Standbys(report) = part
            && (!report.complete.is_empty()
                || report.served.iter().any(|it| it.request.is_some())
                || report.copies.iter().any(|copy| {
                    copy.reserved_for.is_some() || copy.silence >= model::volume::standby::SILENCE
                }))
        {
            self.volumes.standbys_changed.notify_one();
        }
        answer
    }

    async fn record_part(&self, node: &NodeId, part: &Part) -> Option<Answer> {
        let Decision { changes, answer } = self.take_part(node, part)?;
        if changes.is_empty() {
            return answer;
        }
        let is_applied = match self.driver.propose(changes).await {
            Ok(()) => true,
            Err(ProposalError::Refused(_)) => false,
            Err(ProposalError::Lost) => return None,
        };
        let answer = self.with_planner(|planner, _| planner.conclude(part, answer, is_applied));
        if matches!(part, Part::Backup(_)) {
            self.volumes.orders_changed.notify_one();
        }
        answer.flatten()
    }
}
