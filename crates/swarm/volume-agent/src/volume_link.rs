//! This node's one call to the leader about volumes; see [`model::volume::orders`]. The code for moves, backups and
//! standbys follows the orders from this call, and puts its parts into the call's report. So none of that code needs to
//! know who leads, or to repeat a message.

use agent::AgentStatus;
use futures_util::stream::TryStreamExt;
use manager::Connector;
use model::volume::orders::{Answer, FromLeader, Orders, Part, Report};
use model::volume::standby::lease::RENEWAL;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tonic::Status;

/// The first pause before the leader is called again after an error. It is short, because a move or a backup may be keeping
/// tasks stopped meanwhile.
pub(crate) const CALL_AGAIN: Duration = Duration::from_millis(200);
/// The pause doubles up to this.
const LONGEST_PAUSE: Duration = Duration::from_secs(8);

/// The report and the orders of the call. Cheap to clone.
#[derive(Clone, Default)]
pub struct VolumeLink(Arc<Shared>);

#[derive(Default)]
struct Shared {
    report: watch::Sender<Report>,
    /// Locked after `report`, if both are.
    waiting: Mutex<Waiting>,
    /// The last list of orders, which stays in force while there is no leader.
    orders: watch::Sender<Orders>,
    /// Whether a leader has ever accepted a call. It is set again for each accepted call, which wakes its receivers.
    calls: watch::Sender<bool>,
}

#[derive(Default)]
struct Waiting {
    last_number: u64,
    /// The parts that have had no answer.
    by_number: BTreeMap<u64, oneshot::Sender<Answer>>,
}

/// Keeps a part in the report, for this leader and each later one, until it is dropped.
pub(crate) struct Reported {
    link: VolumeLink,
    number: u64,
    answer: oneshot::Receiver<Answer>,
}

impl Drop for Reported {
    fn drop(&mut self) {
        let Shared {
            report, waiting, ..
        } = &*self.link.0;
        report.send_if_modified(|report| {
            report.parts.remove(&self.number);
            // Removing a part that the leader has answered is not worth a message, so it wakes nobody.
            let waiter = isolation::lock(waiting).by_number.remove(&self.number);
            waiter.is_some()
        });
    }
}

impl VolumeLink {
    pub(crate) fn orders(&self) -> watch::Receiver<Orders> {
        self.0.orders.subscribe()
    }

    /// Returns a channel that changes whenever a leader accepts a call, and is false before the first. The parts [for one
    /// call](Part::is_for_one_call) must then be reported again.
    pub(crate) fn calls(&self) -> watch::Receiver<bool> {
        self.0.calls.subscribe()
    }

    pub(crate) fn report(&self, part: Part) -> Reported {
        let ((waiter, answer), mut number) = (oneshot::channel(), 0);
        self.0.report.send_modify(|report| {
            let mut waiting = isolation::lock(&self.0.waiting);
            waiting.last_number += 1;
            number = waiting.last_number;
            waiting.by_number.insert(number, waiter);
            report.parts.insert(number, Arc::new(part));
        });
        let link = self.clone();
        Reported {
            link,
            number,
            answer,
        }
    }

    /// Reports a part until a leader answers it. Only the answer to this very part counts, so the leader has given it after
    /// this function was called. A part [for one call](Part::is_for_one_call) counts as refused when the next call to a
    /// leader begins.
    pub async fn ask(&self, part: Part) -> Answer {
        let mut reported = self.report(part);
        (&mut reported.answer).await.unwrap_or(Answer::Refused)
    }

    /// Calls each leader until the agent stops. `port` is the one on which this node serves volumes.
    pub async fn follow(
        self,
        managers: Connector,
        mut agent: watch::Receiver<AgentStatus>,
        port: u16,
    ) {
        self.0.report.send_modify(|report| report.port = port);
        let mut leader = None;
        loop {
            let session = agent.borrow_and_update().leader.clone();
            leader = session.clone().or(leader);
            let calls = async {
                let mut pause = CALL_AGAIN;
                // A node with standbys keeps calling the last leader even without a session, because a lease must not end
                // only because the session has. Other nodes wait for a session, which spares a busy leader.
                while let Some(leader) = leader.as_deref()
                    && (session.is_some() || self.has_standbys())
                {
                    let ended = self.call(&managers, leader, &mut pause).await;
                    tracing::debug!(?ended, "the leader sends no orders about volumes");
                    if self.has_standbys() {
                        pause = pause.min(RENEWAL);
                    }
                    // All nodes lose a busy leader at once.
                    tokio::time::sleep(pause / 2 + backoff::jitter(pause / 2)).await;
                    pause = LONGEST_PAUSE.min(pause * 2);
                }
                std::future::pending::<()>().await;
            };
            let changed = async { agent.wait_for(|it| it.leader != session).await.is_ok() };
            tokio::select! {
                () = calls => {}
                runs = changed => if !runs { return },
            }
        }
    }

    fn has_standbys(&self) -> bool {
        self.0.orders.borrow().standby_version != 0
    }

    async fn call(
        &self,
        managers: &Connector,
        leader: &str,
        pause: &mut Duration,
    ) -> Result<(), Status> {
        self.forget_last_call();
        let reports = self.0.report.subscribe();
        let mut messages = managers.report_volumes(leader, reports).await?;
        self.0.calls.send_replace(true);
        while let Some(message) = messages.try_next().await? {
            *pause = CALL_AGAIN;
            self.receive(message);
        }
        Ok(())
    }

    fn forget_last_call(&self) {
        self.0.report.send_modify(|report| {
            report.parts.retain(|_, part| !part.is_for_one_call());
            let waiting = &mut isolation::lock(&self.0.waiting).by_number;
            waiting.retain(|number, _| report.parts.contains_key(number));
        });
    }

    fn receive(&self, message: FromLeader) {
        match message {
            FromLeader::Orders(next) => self.0.orders.send_modify(|orders| {
                // A list that is older than the current one is ignored, except for its `standby_version`. That is safe,
                // because the version only makes this node ask for its orders about standbys, and a quorum confirms the
                // answer.
                orders.standby_version = next.standby_version;
                if next.index >= orders.index {
                    *orders = next;
                }
            }),
            FromLeader::Answer(number, answer) => {
                let waiter = isolation::lock(&self.0.waiting).by_number.remove(&number);
                if let Some(waiter) = waiter {
                    let _ = waiter.send(answer);
                }
            }
        }
    }
}

/// Completes once the orders are no longer `as_known`.
pub(crate) async fn changed(
    orders: &mut watch::Receiver<Orders>,
    as_known: impl Fn(&Orders) -> bool,
) {
    // The caller has the link, which keeps the channel open.
    drop(orders.wait_for(|orders| !as_known(orders)).await);
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use model::volume::copies::Copies;
    use model::{volume::moves, volume::standby};

    fn standbys() -> Part {
        Part::Standbys(standby::Report::default())
    }

    fn numbers(link: &VolumeLink) -> Vec<u64> {
        link.0.report.borrow().parts.keys().copied().collect()
    }

    #[test]
    fn a_list_never_goes_back() {
        let link = VolumeLink::default();
        let list = |index, volume: &str| Orders {
            index,
            moves: vec![moves::Order::Discard {
                id: "move".into(),
                volume: volume.into(),
            }],
            ..Orders::default()
        };
        for (sent, followed) in [
            (list(7, "a"), list(7, "a")),
            (list(6, "b"), list(7, "a")),
            (list(7, "c"), list(7, "c")),
        ] {
            link.receive(FromLeader::Orders(sent));
            assert_eq!(*link.orders().borrow(), followed);
        }
    }

    #[test]
    fn neither_a_list_nor_a_late_answer_grants_a_lease() {
        let link = VolumeLink::default();
        let granted = || Answer::Standbys(standby::Orders::default());
        assert_eq!(link.ask(standbys()).now_or_never(), None);
        let mut second = Box::pin(link.ask(standbys()));
        assert_eq!((&mut second).now_or_never(), None);
        assert_eq!(numbers(&link), [2]);
        link.receive(FromLeader::Orders(Orders::default()));
        link.receive(FromLeader::Answer(1, granted()));
        assert_eq!((&mut second).now_or_never(), None);
        link.receive(FromLeader::Answer(2, granted()));
        assert_eq!(second.now_or_never(), Some(granted()));
        assert!(numbers(&link).is_empty());
    }

    #[test]
    fn the_next_call_has_the_state_of_jobs_but_no_old_reading_of_the_disk() {
        let link = VolumeLink::default();
        let gone = link.report(Part::Move(moves::Report {
            id: "move".into(),
            volume: "data".into(),
            news: moves::News::Gone,
        }));
        let _copies = link.report(Part::Copies(Copies::default()));
        let mut asking = Box::pin(link.ask(standbys()));
        assert_eq!((&mut asking).now_or_never(), None);
        link.receive(FromLeader::Answer(1, Answer::Recorded));
        link.forget_last_call();
        assert_eq!(numbers(&link), [1]);
        assert_eq!(asking.now_or_never(), Some(Answer::Refused));
        drop(gone);
        assert!(numbers(&link).is_empty());
    }
}
