//! Runs the worker's actions on the executor: sequentially for one task, concurrently for different tasks.

use crate::driver::Event;
use crate::executor::{ExecError, Executor, ProgressFn, Started};
use crate::listeners;
use crate::reach::until_reached;
use crate::worker::{Action, Exit, Listeners, Outcome};
use futures_util::future::maybe_done;
use futures_util::{FutureExt, StreamExt};
use model::{TaskId, TaskStatus, Timestamp};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Concurrent container starts per core. A start is mostly kernel work, and beyond a few per core, kernel lock
/// contention slows it down.
pub(crate) const STARTS_PER_CORE: usize = 4;
/// Maximum concurrent preparations. They mostly wait for a registry.
const PREPARATIONS: usize = 64;
/// How long to wait for a container's exit event, which carries the exit code. It usually arrives just before the stop
/// returns.
const EXIT_AFTER_STOP: Duration = Duration::from_secs(1);
/// Exit code of a container whose exit could not be observed, as in Docker.
const EXIT_UNKNOWN: i64 = 255;

/// The current time on this host's clock.
pub(crate) fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let nanos = since.map_or(0, |since| since.as_nanos());
    Timestamp(i64::try_from(nanos).unwrap_or(i64::MAX))
}

pub(crate) struct Actions {
    executor: Arc<dyn Executor>,
    events: mpsc::Sender<Event>,
    preparations: Arc<Semaphore>,
    starts: Arc<Semaphore>,
    /// The permits of `starts`.
    max_starts: usize,
    tasks: BTreeMap<TaskId, Busy>,
}

/// The work in progress for a task.
#[derive(Default)]
struct Busy {
    last: Option<JoinHandle<()>>,
    preparing: bool,
    /// Cancels the waits for the task's networks and for its started container to become reachable.
    stop_requested: CancellationToken,
    waiter: Option<JoinHandle<()>>,
    health: Option<JoinHandle<()>>,
    reach: Option<JoinHandle<()>>,
    listeners: Option<JoinHandle<()>>,
}

impl Actions {
    pub(crate) fn new(
        executor: Arc<dyn Executor>,
        events: mpsc::Sender<Event>,
        starts: usize,
    ) -> Actions {
        Actions {
            executor,
            events,
            preparations: Arc::new(Semaphore::new(PREPARATIONS)),
            starts: Arc::new(Semaphore::new(starts.max(1))),
            max_starts: starts.max(1),
            tasks: BTreeMap::new(),
        }
    }

    /// Whether the executor is starting a container, which takes milliseconds.
    pub(crate) fn is_starting(&self) -> bool {
        self.starts.available_permits() < self.max_starts
    }

    /// Starts an action. Its outcome arrives as an event.
    pub(crate) fn begin(&mut self, action: Action) {
        let id = match &action {
            Action::Prepare(task, _) => task.id.clone(),
            Action::Start(id) | Action::Stop(id) | Action::Remove(id) => id.clone(),
            Action::Reach(id, checks) => {
                let (executor, events) = (Arc::clone(&self.executor), self.events.clone());
                let work = until_reached(executor, events, id.clone(), checks.clone());
                self.tasks.entry(id.clone()).or_default().reach =
                    Some(isolation::plain::spawn(work));
                return;
            }
        };
        self.end_reach(&id);
        let busy = self.tasks.entry(id.clone()).or_default();
        let before = busy.last.take();
        let stops = matches!(action, Action::Stop(_));
        if let Some(before) = before.as_ref().filter(|_| stops && busy.preparing) {
            before.abort();
        }
        if stops {
            busy.stop_requested.cancel();
        }
        busy.preparing = matches!(action, Action::Prepare(..));
        let waiter = busy.waiter.take_if(|_| stops);
        let stop_requested = busy.stop_requested.clone();
        let executor = Arc::clone(&self.executor);
        let events = self.events.clone();
        let slots = match action {
            Action::Prepare(..) => Some(Arc::clone(&self.preparations)),
            Action::Start(_) => Some(Arc::clone(&self.starts)),
            Action::Stop(_) | Action::Remove(_) | Action::Reach(..) => None,
        };
        let work = async move {
            if let Some(before) = before {
                // Cancelled or finished: either is fine.
                let _ = before.await;
            }
            if let Action::Start(_) = action {
                let progress = progress_sender(&id, &events, Outcome::Waits);
                // Wait without holding a slot, so that tasks on other networks are not blocked.
                tokio::select! {
                    biased;
                    () = executor.networks_ready(&id, &progress) => {}
                    // The stop that follows reports the outcome.
                    () = stop_requested.cancelled() => return,
                }
            }
            let slot = match slots {
                Some(slots) => slots.acquire_owned().await.ok(),
                None => None,
            };
            let progress = progress_sender(&id, &events, Outcome::Progress);
            let mut outcome = execute(&*executor, action, waiter, &progress).await;
            // Release the slot: the process may take long to become reachable.
            drop(slot);
            if let Outcome::Started(container) = &outcome {
                let reachable = stop_requested.run_until_cancelled(executor.reachable(&id));
                let mut reachable = pin!(maybe_done(reachable));
                if reachable.as_mut().now_or_never().is_none() {
                    // The receiver is only dropped at shutdown.
                    let _ = events.send(Event::StartEnded).await;
                    reachable.as_mut().await;
                }
                if reachable.take_output() == Some(Some(false)) {
                    // The container never became reachable. Its exit event follows.
                    outcome = Outcome::Checked(container.clone());
                }
            }
            // The receiver is only dropped at shutdown.
            let _ = events.send(Event::Outcome(id, outcome)).await;
        };
        busy.last = Some(isolation::plain::spawn(work));
    }

    /// Ends the checks of [`Action::Reach`] and the watch of the ports, which keep the container's network namespace open.
    pub(crate) fn end_reach(&mut self, id: &TaskId) {
        if let Some(busy) = self.tasks.get_mut(id) {
            let both = [busy.reach.take(), busy.listeners.take()];
            both.iter().flatten().for_each(JoinHandle::abort);
        }
    }

    /// Watches where a running container listens. `status` is what is known of it.
    pub(crate) fn watch_listeners(&mut self, id: &TaskId, status: Option<&TaskStatus>) {
        let details = status.and_then(|it| it.container.as_ref()?.details.as_ref());
        let known = details.map(|it| Listeners {
            ports: it.ports.clone(),
            busiest: it.busiest_port,
        });
        let (executor, events) = (Arc::clone(&self.executor), self.events.clone());
        let work = listeners::watch(executor, events, id.clone(), known.unwrap_or_default());
        let busy = self.tasks.entry(id.clone()).or_default();
        if let Some(earlier) = busy.listeners.replace(isolation::plain::spawn(work)) {
            earlier.abort();
        }
    }

    /// Watches a running container until it exits.
    pub(crate) fn watch(&mut self, id: &TaskId) {
        let executor = Arc::clone(&self.executor);
        let events = self.events.clone();
        let task = id.clone();
        let work = async move {
            let exit = match executor.wait(&task).await {
                Ok(exit) => exit,
                Err(error) => Exit {
                    code: EXIT_UNKNOWN,
                    oom_killed: false,
                    at: now(),
                    error: error.message,
                    ..Exit::default()
                },
            };
            // The receiver is only dropped at shutdown.
            let _ = events
                .send(Event::Outcome(task, Outcome::Exited(exit)))
                .await;
        };
        let busy = self.tasks.entry(id.clone()).or_default();
        busy.waiter = Some(isolation::plain::spawn(work));
    }

    /// Watches the health of a running container, if it has a health check.
    pub(crate) fn watch_health(&mut self, id: &TaskId) {
        let Some(mut changes) = self.executor.health(id) else {
            return;
        };
        let (events, task) = (self.events.clone(), id.clone());
        let work = async move {
            while let Some(health) = changes.next().await {
                let event = Event::Outcome(task.clone(), Outcome::Health(health));
                if events.send(event).await.is_err() {
                    return;
                }
            }
        };
        let busy = self.tasks.entry(id.clone()).or_default();
        busy.health = Some(isolation::plain::spawn(work));
    }

    /// Aborts all work in progress and waits for it to stop. Containers are left as they are.
    pub(crate) async fn end(&mut self) {
        let all = std::mem::take(&mut self.tasks).into_values();
        let work: Vec<_> = all
            .flat_map(|busy| {
                [
                    busy.last,
                    busy.waiter,
                    busy.health,
                    busy.reach,
                    busy.listeners,
                ]
            })
            .flatten()
            .collect();
        work.iter().for_each(JoinHandle::abort);
        for work in work {
            // Cancelled or finished: either is fine.
            let _ = work.await;
        }
    }

    /// Drops the state of a task that has been removed.
    pub(crate) fn forget(&mut self, id: &TaskId) {
        let busy = self.tasks.remove(id);
        if let Some(health) = busy.and_then(|busy| busy.health) {
            health.abort();
        }
    }
}

/// Returns a callback that forwards the executor's progress messages for a task.
fn progress_sender(
    id: &TaskId,
    events: &mpsc::Sender<Event>,
    outcome: fn(String) -> Outcome,
) -> impl Fn(String) + use<> {
    let (id, events) = (id.clone(), events.clone());
    move |what| {
        // If the queue is full, drop the message: the queued events matter more.
        let _ = events.try_send(Event::Outcome(id.clone(), outcome(what)));
    }
}

/// A panic fails the task. It would repeat, so the error is permanent.
async fn isolated<T>(work: impl Future<Output = Result<T, ExecError>>) -> Result<T, ExecError> {
    let result = isolation::catch_async(work).await;
    result.unwrap_or_else(|panicked| Err(ExecError::permanent(panicked.to_string())))
}

async fn execute(
    executor: &dyn Executor,
    action: Action,
    waiter: Option<JoinHandle<()>>,
    progress: &ProgressFn,
) -> Outcome {
    match action {
        Action::Prepare(task, secrets_and_configs) => {
            match isolated(executor.prepare(&task, &secrets_and_configs, progress)).await {
                Ok(()) => Outcome::Prepared,
                Err(error) => {
                    tracing::warn!(task = %task.id, %error, "a task cannot be prepared");
                    Outcome::PrepareFailed(error.into())
                }
            }
        }
        Action::Start(id) => match isolated(executor.start(&id)).await {
            Ok(Started { container, checked }) if checked => Outcome::Checked(container),
            Ok(Started { container, .. }) => Outcome::Started(container),
            Err(error) => {
                tracing::warn!(task = %id, %error, "a task cannot be started");
                match executor.unstarted(&id).filter(|_| error.permanent) {
                    Some(container) => Outcome::CannotRun(container, error.message),
                    None => Outcome::StartFailed(error.into()),
                }
            }
        },
        Action::Stop(id) => match isolated(executor.stop(&id)).await {
            Ok(()) => {
                if let Some(waiter) = waiter {
                    // On timeout the worker continues without the exit code.
                    let _ = tokio::time::timeout(EXIT_AFTER_STOP, waiter).await;
                }
                Outcome::Stopped
            }
            Err(ExecError { message, .. }) => Outcome::StopFailed(message),
        },
        Action::Reach(..) => unreachable!("it runs beside the other actions"),
        Action::Remove(id) => match isolated(executor.remove(&id)).await {
            Ok(()) => Outcome::Removed,
            Err(ExecError { message, .. }) => Outcome::RemoveFailed(message),
        },
    }
}
