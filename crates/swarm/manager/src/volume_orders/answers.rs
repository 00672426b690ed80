//! Answers each part of a node's report about volumes once in each call.

use backoff::Backoff;
use futures_util::future::BoxFuture;
use model::volume::orders::{Answer, FromLeader, Part, Report};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tonic::Status;

/// The first pause before a part that got no answer is tried again. It is short, because a move or a backup may be keeping
/// tasks stopped meanwhile.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The longest such pause. A list of copies stays without an answer until all managers are upgraded.
const LONGEST_PAUSE: Duration = Duration::from_secs(8);

/// The messages for a node. An error ends its call.
pub(crate) type Outbound = mpsc::Sender<Result<FromLeader, Status>>;

/// Processes one part, and returns its answer. If it returns `None`, it is called for that part again later.
pub(crate) type Take = dyn Fn(Arc<Part>) -> BoxFuture<'static, Option<Answer>> + Send + Sync;

/// A call has one queue of each kind, so that a slow commit to the Raft log never delays the renewal of a lease.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Queue {
    /// The parts that [need a quorum](Part::needs_quorum).
    Quorum,
    /// All other parts, which may need an entry in the Raft log.
    Log,
}

impl Queue {
    /// Takes this queue's parts one at a time, the lowest number first, and skips those that the node has withdrawn.
    /// Returns once `reports` has no sender, but not while a part is being taken.
    pub(crate) async fn answer_all(
        self,
        mut reports: watch::Receiver<Report>,
        take: &Take,
        outbound: &Outbound,
    ) {
        let mut answered = BTreeSet::new();
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            let mut open = reports.borrow_and_update().parts.clone();
            answered.retain(|number| open.contains_key(number));
            open.retain(|number, part| {
                part.needs_quorum() == (self == Queue::Quorum) && !answered.contains(number)
            });
            let mut is_done = true;
            for (number, part) in open {
                if reports.has_changed().is_err() {
                    return;
                }
                if !reports.borrow().parts.contains_key(&number) {
                    continue;
                }
                let Some(answer) = take(part).await else {
                    is_done = false;
                    continue;
                };
                answered.insert(number);
                tokio::select! {
                    _ = outbound.send(Ok(FromLeader::Answer(number, answer))) => {}
                    () = closed(reports.clone()) => return,
                }
            }
            tokio::select! {
                changed = reports.changed() => match changed {
                    Ok(()) => backoff.reset(),
                    Err(_) => return,
                },
                () = tokio::time::sleep(backoff.next_pause()), if !is_done => {}
            }
        }
    }
}

async fn closed(mut reports: watch::Receiver<Report>) {
    while reports.changed().await.is_ok() {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::volume::copies::Copies;
    use model::volume::standby;
    use test_support::in_time;
    use tokio::sync::oneshot;

    type Question = (Arc<Part>, oneshot::Sender<Option<Answer>>);

    /// Both queues of a call, for which the test plays the node and the leader.
    struct Call {
        reports: watch::Sender<Report>,
        questions: mpsc::UnboundedReceiver<Question>,
        messages: mpsc::Receiver<Result<FromLeader, Status>>,
    }

    impl Call {
        fn open() -> Call {
            let reports = watch::Sender::new(Report::default());
            let ((ask, questions), (outbound, messages)) =
                (mpsc::unbounded_channel(), mpsc::channel(1));
            let take: Arc<Take> = Arc::new(move |part| {
                let (answer, answered) = oneshot::channel();
                ask.send((part, answer)).unwrap();
                Box::pin(async move { answered.await.unwrap_or(None) })
            });
            for queue in [Queue::Quorum, Queue::Log] {
                let (reports, take, outbound) =
                    (reports.subscribe(), Arc::clone(&take), outbound.clone());
                tokio::spawn(async move { queue.answer_all(reports, &*take, &outbound).await });
            }
            Call {
                reports,
                questions,
                messages,
            }
        }

        fn add(&self, number: u64, part: Part) {
            let reports = &self.reports;
            reports.send_modify(|report| drop(report.parts.insert(number, Arc::new(part))));
        }

        async fn question(&mut self) -> Question {
            in_time("a question", self.questions.recv()).await.unwrap()
        }

        async fn is_answered(&mut self, number: u64) {
            let message = in_time("an answer", self.messages.recv()).await;
            let expected = FromLeader::Answer(number, Answer::Recorded);
            assert_eq!(message.unwrap().unwrap(), expected);
        }
    }

    fn copies(is_reported: bool) -> Part {
        Part::Copies(Copies {
            is_reported,
            ..Copies::default()
        })
    }

    #[tokio::test]
    async fn a_slow_commit_delays_no_lease() {
        let mut call = Call::open();
        call.add(1, copies(true));
        let (_, commit) = call.question().await;
        for number in [2, 3] {
            call.add(number, Part::Standbys(standby::Report::default()));
            let (part, answer) = call.question().await;
            assert!(part.needs_quorum());
            answer.send(Some(Answer::Recorded)).unwrap();
            call.is_answered(number).await;
        }
        commit.send(Some(Answer::Recorded)).unwrap();
        call.is_answered(1).await;
        drop(call.reports);
        assert!(call.questions.recv().await.is_none(), "each is taken once");
    }

    #[tokio::test]
    async fn a_part_is_taken_until_it_is_answered_or_withdrawn_and_holds_up_no_other() {
        let mut call = Call::open();
        call.add(1, copies(true));
        call.add(2, copies(false));
        call.add(3, copies(false));
        let (_, first) = call.question().await;
        let withdraw = |report: &mut Report| drop(report.parts.remove(&2));
        call.reports.send_modify(withdraw);
        first.send(None).unwrap();
        let (_, third) = call.question().await;
        third.send(Some(Answer::Recorded)).unwrap();
        call.is_answered(3).await;
        for answer in [None, None, Some(Answer::Recorded)] {
            let (part, again) = call.question().await;
            assert_eq!(*part, copies(true));
            again.send(answer).unwrap();
        }
        call.is_answered(1).await;
    }
}
