//! Runs [`leader::volumes::orders`] while this manager leads: sends each node its orders about volumes, and answers the
//! parts of its report.

pub(crate) mod answers;
mod client;
pub(crate) mod give_up;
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
    /// A node has called, or the attempt to store images has ended.
    orders_changed: Notify,
    /// A standby has reserved its copy, or a primary has sent its last round.
    standbys_changed: Notify,
}

/// The state of one term of Raft.
struct Office {
    term: u64,
    since: Instant,
    planner: Planner,
}

impl LocalControl {
    /// Returns `None` on a follower. `work` must read the state itself, under this lock, so that a grant never overtakes
    /// a decision. The caller must not hold a view of the state.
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

    /// The node's orders, from the next pass on. `port` is the one on which it serves volumes. Returns `None` on a
    /// follower.
    pub(crate) fn follow_orders(
        &self,
        node: &NodeId,
        port: Option<u16>,
    ) -> Option<watch::Receiver<Option<Orders>>> {
        if let Some(port) = port {
            self.with_planner(|planner, _| planner.note_port(node, port))?;
        }
        let mailbox = self.volumes.mailboxes.open(node);
        self.volumes.orders_changed.notify_one();
        Some(mailbox)
    }

    /// Completes when the present term of office ends. The nodes must then report again, even to this manager.
    pub(crate) fn office_ended(&self) -> BoxFuture<'static, ()> {
        let mut leadership = self.raft.leadership();
        let term = leadership.borrow().term;
        Box::pin(async move {
            let ended = leadership.wait_for(|it| !it.is_leader || it.term != term);
            drop(ended.await);
        })
    }

    /// Takes a part of the report of `node`. Without an answer, the part may have been committed, and may be taken again.
    pub(crate) fn answer_part(
        &self,
        node: &NodeId,
        part: Arc<Part>,
    ) -> BoxFuture<'static, Option<Answer>> {
        let (here, node) = (self.clone(), node.clone());
        Box::pin(async move {
            match part.needs_quorum() {
                // Its ages are too old for a second attempt.
                true => Some((here.confirm_part(&node, &part).await).unwrap_or(Answer::Refused)),
                false => here.record_part(&node, &part).await,
            }
        })
    }

    fn take_part(&self, node: &NodeId, part: &Part) -> Option<Decision> {
        self.with_planner(|planner, now| planner.take(&self.machine.view(), node, part, now))
    }

    /// A deposed leader must grant no lease, so a quorum confirms this one first.
    async fn confirm_part(&self, node: &NodeId, part: &Part) -> Option<Answer> {
        let confirmed = timeout(STANDBY_ANSWER_LIMIT, self.raft.read_barrier()).await;
        confirmed.ok()?.ok()?;
        let answer = self.take_part(node, part)?.answer;
        if let Part::Standbys(report) = part
            && (!report.complete.is_empty()
                || report.served.iter().any(|it| it.request.is_some())
                || report.copies.iter().any(|it| {
                    it.reserved_for.is_some() || it.silence >= model::volume::standby::SILENCE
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
