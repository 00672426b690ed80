//! A job works on some repositories, and reports on each of them for as long as it is wanted.

use super::turns::Turn;
use async_trait::async_trait;
use futures_util::future::{BoxFuture, join_all};
use model::BackupRunId;
use model::volume::backup::{News, Phase, Progress, Report};
use repository::OnProgress;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// The time between two reports in one phase.
const REPORT_PERIOD: Duration = Duration::from_secs(2);

/// What has become of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// The owner still wants this host to do the run.
    Accepted,
    /// The owner no longer wants the run, so the work on that repository ends.
    Refused,
}

/// Whoever has begun a job: the leader, or this host's schedule.
#[async_trait]
pub(super) trait Owner: Send + Sync {
    /// Delivers a report, and returns the owner's answer. In a swarm, this waits for as long as there is no leader.
    async fn tell(&self, report: Report) -> Answer;
}

/// A job's work on one repository.
pub(super) struct Part {
    pub(super) name: String,
    /// What is to be reported. A new phase or the result wakes the receivers, but progress within a phase does not.
    news: watch::Sender<News>,
    /// The last phase whose report was accepted.
    accepted: watch::Sender<Option<Phase>>,
    unwanted: CancellationToken,
    /// Counts the steps of all parts of a job, so that a part that waits for another does not appear to be stuck.
    pub(super) work: Arc<AtomicU64>,
}

impl Part {
    pub(super) fn new(name: String, phase: Phase, work: Arc<AtomicU64>) -> Arc<Part> {
        Arc::new(Part {
            name,
            news: watch::Sender::new(News::Progress(phase, Progress::default())),
            accepted: watch::Sender::default(),
            unwanted: CancellationToken::new(),
            work,
        })
    }

    /// Whether this part is still wanted and has no result yet.
    pub(super) fn is_open(&self) -> bool {
        !self.unwanted.is_cancelled() && matches!(*self.news.borrow(), News::Progress(..))
    }

    /// Makes `news` what this part reports from now on, unless the part has a result already or is no longer wanted.
    pub(super) fn announce(&self, news: News) {
        if self.is_open() {
            self.news.send_replace(news);
        }
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.announce(News::Progress(phase, Progress::default()));
    }

    /// Enters a phase, and returns as soon as the owner has accepted that.
    pub(super) async fn enter_with_consent(&self, phase: Phase) {
        self.enter(phase);
        let mut accepted = self.accepted.subscribe();
        // `self` has the sender, so the channel is open.
        let _ = accepted.wait_for(|it| *it == Some(phase)).await;
    }

    /// Runs `work` unless or until this part is no longer wanted.
    pub(super) async fn while_wanted<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.unwanted.cancelled() => None,
            done = work => Some(done),
        }
    }

    /// Returns the callback that records the progress of a child process. The callback holds the turn, because `repository`
    /// keeps it until that process has exited, even if the call was dropped earlier.
    pub(super) fn on_progress(self: &Arc<Self>, turn: Arc<Turn>) -> OnProgress {
        let part = Arc::clone(self);
        Arc::new(move |progress| {
            let _held = &turn;
            part.news.send_if_modified(|news| {
                if let News::Progress(_, known) = news
                    && std::mem::replace(known, progress) != progress
                {
                    part.work.fetch_add(1, Ordering::Relaxed);
                }
                false
            });
        })
    }

    /// Reports the latest news until the owner refuses it. One report is under way at a time, so none overtakes another.
    async fn keep_reporting(&self, id: &BackupRunId, owner: &dyn Owner) {
        let (mut latest, mut logged) = (self.news.subscribe(), None);
        loop {
            let (mut news, mut phase) = (latest.borrow_and_update().clone(), None);
            if let News::Progress(now, progress) = &mut news {
                let work = self.work.load(Ordering::Relaxed);
                (phase, progress.steps) = (Some(*now), progress.steps.wrapping_add(work));
            }
            let (id, volume) = (id.clone(), self.name.clone());
            // The leader logs each report of pruning as progress, so repeating one would hide a prune that is stuck.
            if logged.as_ref() != Some(&news) {
                let news = news.clone();
                if owner.tell(Report { id, volume, news }).await == Answer::Refused {
                    return self.unwanted.cancel();
                }
            }
            self.accepted.send_replace(phase);
            logged = (phase == Some(Phase::Pruning)).then_some(news);
            tokio::select! {
                _ = latest.changed() => {}
                () = sleep(REPORT_PERIOD) => {}
            }
        }
    }
}

/// A backup or a check in progress. Dropping it ends its work, its child processes and its reports.
pub(super) struct Job {
    parts: Vec<Arc<Part>>,
    _task: AbortOnDropHandle<()>,
}

impl Job {
    /// `work` must give each part a result, and is dropped once no part is wanted.
    pub(super) fn start(
        id: BackupRunId,
        parts: Vec<Arc<Part>>,
        owner: Arc<dyn Owner>,
        work: BoxFuture<'static, ()>,
    ) -> Job {
        let reported = parts.clone();
        let task = isolation::plain::spawn(async move {
            let reports =
                (reported.iter()).map(|it| it.while_wanted(it.keep_reporting(&id, &*owner)));
            let reports = join_all(Vec::from_iter(reports));
            let work = async {
                work.await;
                std::future::pending::<()>().await;
            };
            tokio::select! {
                _ = reports => {}
                () = work => {}
            }
        });
        let _task = AbortOnDropHandle::new(task);
        Job { parts, _task }
    }

    /// Ends the parts whose names `is_wanted` rejects, and returns whether any other is left.
    pub(super) fn keep_only(&self, is_wanted: &dyn Fn(&str) -> bool) -> bool {
        let ended = self.parts.iter().filter(|it| !is_wanted(&it.name));
        ended.for_each(|it| it.unwanted.cancel());
        self.parts.iter().any(|it| !it.unwanted.is_cancelled())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::{mpsc, oneshot};

    type Question = (Report, oneshot::Sender<Answer>);

    struct Asked(mpsc::UnboundedSender<Question>);

    #[async_trait]
    impl Owner for Asked {
        async fn tell(&self, report: Report) -> Answer {
            let (answer, answered) = oneshot::channel();
            self.0.send((report, answer)).unwrap();
            match answered.await {
                Ok(answer) => answer,
                Err(_) => std::future::pending().await,
            }
        }
    }

    /// A job that prunes once it is told to go on. The last channel gets a value if it prunes, and closes if it is ended.
    fn pruning_job() -> (
        Job,
        mpsc::UnboundedReceiver<Question>,
        oneshot::Sender<()>,
        oneshot::Receiver<()>,
    ) {
        let (ask, questions) = mpsc::unbounded_channel();
        let ((go, may_go), (prune, pruned)) = (oneshot::channel(), oneshot::channel());
        let part = Part::new("data".into(), Phase::Saving, Arc::default());
        let parts = vec![Arc::clone(&part)];
        let work = Box::pin(async move {
            may_go.await.unwrap();
            part.enter_with_consent(Phase::Pruning).await;
            prune.send(()).unwrap();
            let (saved, error) = (None, Some("full".into()));
            part.announce(News::Ended { saved, error });
        });
        let job = Job::start("run".into(), parts, Arc::new(Asked(ask)), work);
        (job, questions, go, pruned)
    }

    async fn next_pruning(
        questions: &mut mpsc::UnboundedReceiver<Question>,
    ) -> oneshot::Sender<Answer> {
        loop {
            let (report, answer) = questions.recv().await.unwrap();
            match report.news {
                News::Progress(Phase::Pruning, _) => return answer,
                _ => answer.send(Answer::Accepted).unwrap(),
            }
        }
    }

    #[tokio::test]
    async fn a_prune_begins_only_once_its_own_report_is_accepted() {
        let (_job, mut questions, go, mut pruned) = pruning_job();
        let (_, of_saving) = questions.recv().await.unwrap();
        go.send(()).unwrap();
        tokio::task::yield_now().await;
        of_saving.send(Answer::Accepted).unwrap();
        let of_pruning = next_pruning(&mut questions).await;
        tokio::task::yield_now().await;
        assert!(pruned.try_recv().is_err());
        of_pruning.send(Answer::Accepted).unwrap();
        pruned.await.unwrap();
        let (result, _unanswered) = questions.recv().await.unwrap();
        assert!(matches!(result.news, News::Ended { .. }));
    }

    #[tokio::test]
    async fn a_refused_report_or_a_withdrawn_order_ends_the_work() {
        for is_refused in [true, false] {
            let (job, mut questions, go, pruned) = pruning_job();
            go.send(()).unwrap();
            let answer = next_pruning(&mut questions).await;
            assert!(job.keep_only(&|name| name == "data"));
            match is_refused {
                true => answer.send(Answer::Refused).unwrap(),
                false => assert!(!job.keep_only(&|_| false)),
            }
            assert!(pruned.await.is_err());
            assert!(questions.recv().await.is_none());
        }
    }
}
