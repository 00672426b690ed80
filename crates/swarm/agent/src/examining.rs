//! Examines this host and its paths to other nodes at the leader's request, and reports its problems.

use crate::executor::Executor;
use crate::session::message;
use model::doctor::Examination;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;
use wire::pb::dispatcher as pb;
use wire::pb::dispatcher::to_manager::Message as ToManager;

/// The wait for the first look at the host's problems, which keeps it apart from the work after an election.
const FIRST_LOOK: Duration = Duration::from_secs(5);
/// The time between two looks. Each reads the host's firewall, and a message waits for two minutes anyway.
const LOOK_PERIOD: Duration = Duration::from_secs(30);
/// The problems in one report, which shares its connection with heartbeats.
const MAX_REPORTED: usize = 100;

/// The examinations of one session. They are cancelled when it closes.
pub(crate) struct Examining {
    executor: Arc<dyn Executor>,
    outbound: mpsc::Sender<pb::ToManager>,
    running: JoinSet<()>,
    answering: JoinSet<()>,
    _reporting: JoinSet<()>,
}

impl Examining {
    pub(crate) fn new(
        executor: Arc<dyn Executor>,
        outbound: mpsc::Sender<pb::ToManager>,
    ) -> Examining {
        let mut reporting = JoinSet::new();
        reporting.spawn(isolation::plain::boxed(report(
            Arc::clone(&executor),
            outbound.clone(),
        )));
        Examining {
            executor,
            outbound,
            running: JoinSet::new(),
            answering: JoinSet::new(),
            _reporting: reporting,
        }
    }

    /// Tells the leader whether tasks could start here. It always replies, so that the leader need not wait.
    pub(crate) fn answer(&mut self, pb::CanStart { number, questions }: pb::CanStart) {
        while self.answering.try_join_next().is_some() {}
        let (executor, outbound) = (Arc::clone(&self.executor), self.outbound.clone());
        self.answering.spawn(isolation::plain::boxed(async move {
            // The leader asks before a prediction, which must not count with the memory of some seconds ago.
            crate::usage::send(&*executor, &outbound).await;
            let questions = questions.into_iter().map(|it| it.try_into().ok());
            let answers = match questions.collect() {
                Some(questions) => executor.can_start(questions).await,
                None => None,
            };
            let answers = answers.as_ref().map(Into::into);
            // When the queue is closed the session ends anyway.
            let _ = outbound
                .send(message(ToManager::StartAnswered(pb::StartAnswered {
                    number,
                    answers,
                })))
                .await;
        }));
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

/// Tells the leader whenever the host's problems change. A session begins without any.
async fn report(executor: Arc<dyn Executor>, outbound: mpsc::Sender<pb::ToManager>) {
    let mut told = Vec::new();
    sleep(FIRST_LOOK).await;
    while let Some(mut found) = executor.problems().await {
        found.sort_by_key(|it| !it.severe);
        found.truncate(MAX_REPORTED);
        if found != told {
            told.clone_from(&found);
            let (notes, all) = (found.into_iter().map(pb::Problem::from))
                .partition(|it| it.check == model::doctor::Problem::PROCESSES);
            let beat = pb::Heartbeat {
                problems: Some(pb::HostProblems { all, notes }),
                ..Default::default()
            };
            // When the queue is closed the session ends anyway.
            let _ = outbound.send(message(ToManager::Heartbeat(beat))).await;
        }
        sleep(LOOK_PERIOD).await;
    }
}
