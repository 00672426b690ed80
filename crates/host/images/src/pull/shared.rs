//! Lets concurrent equal requests share one pull.
//!
//! The pull runs in its own task, so it continues when the first caller is dropped and stops when the last one is.
//! A caller that joins later first receives the latest status of each layer.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::Request;
use crate::error::PullError;
use crate::progress::{Progress, ProgressMessage};
use crate::types::Pulled;

type Outcome = Result<Pulled, PullError>;

/// The pulls in progress.
#[derive(Clone, Default)]
pub(super) struct Flights(Arc<Mutex<HashMap<Request, Flight>>>);

struct Flight {
    /// Distinguishes this pull from a later one for the same request.
    number: u64,
    outcome: watch::Receiver<Option<Outcome>>,
    subscribers: Subscribers,
    waiting: usize,
    task: AbortHandle,
}

impl Flights {
    /// Waits for the pull of `request`, and calls `start` if none is running.
    pub(super) async fn join<F>(
        &self,
        request: Request,
        progress: Progress,
        start: impl FnOnce(Progress) -> F,
    ) -> Outcome
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let (mut outcome, _waiter) = self.register(request, progress, start);
        let interrupted = || PullError::Interrupted("it ended without a result".to_owned());
        let done = outcome
            .wait_for(Option::is_some)
            .await
            .map_err(|_| interrupted())?;
        done.clone().ok_or_else(interrupted)?
    }

    fn register<F>(
        &self,
        request: Request,
        progress: Progress,
        start: impl FnOnce(Progress) -> F,
    ) -> (watch::Receiver<Option<Outcome>>, Waiter)
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let mut flights = self.flights();
        let flight = flights.entry(request.clone()).or_insert_with(|| {
            let subscribers = Subscribers::default();
            let (sender, outcome) = watch::channel(None);
            let pull = start(subscribers.progress());
            let task = isolation::spawn(async move {
                let result = pull.await;
                sender.send_replace(Some(result));
            });
            Flight {
                number: next_number(),
                outcome,
                subscribers,
                waiting: 0,
                task: task.abort_handle(),
            }
        });
        flight.waiting += 1;
        flight.subscribers.add(progress);
        let waiter = Waiter {
            flights: self.clone(),
            request,
            number: flight.number,
        };
        (flight.outcome.clone(), waiter)
    }

    fn flights(&self) -> MutexGuard<'_, HashMap<Request, Flight>> {
        isolation::lock(&self.0)
    }
}

fn next_number() -> u64 {
    use std::sync::atomic::{AtomicU64, Ordering};
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// A waiting caller. Dropping the last one aborts the pull. Once the pull has finished, the first drop removes it from
/// the list, so that later callers start a new pull.
struct Waiter {
    flights: Flights,
    request: Request,
    number: u64,
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut flights = self.flights.flights();
        let Some(flight) = flights
            .get_mut(&self.request)
            .filter(|flight| flight.number == self.number)
        else {
            return;
        };
        flight.waiting -= 1;
        let finished = flight.outcome.borrow().is_some() || flight.task.is_finished();
        if finished || flight.waiting == 0 {
            flight.task.abort();
            flights.remove(&self.request);
        }
    }
}

/// The listeners for a pull's progress.
#[derive(Clone, Default)]
struct Subscribers(Arc<Mutex<SubscribersState>>);

#[derive(Default)]
struct SubscribersState {
    listeners: Vec<Progress>,
    /// The latest message for each item, in order of first appearance.
    last: Vec<ProgressMessage>,
}

impl Subscribers {
    fn progress(&self) -> Progress {
        let subscribers = self.clone();
        Progress::new(move |message| subscribers.broadcast(message))
    }

    fn broadcast(&self, message: ProgressMessage) {
        let mut state = self.state();
        match state
            .last
            .iter_mut()
            .find(|last| last.id.is_some() && last.id == message.id)
        {
            Some(last) => *last = message.clone(),
            None => state.last.push(message.clone()),
        }
        for listener in &state.listeners {
            listener.send(message.clone());
        }
    }

    fn add(&self, listener: Progress) {
        let mut state = self.state();
        state
            .last
            .iter()
            .for_each(|message| listener.send(message.clone()));
        state.listeners.push(listener);
    }

    fn state(&self) -> MutexGuard<'_, SubscribersState> {
        isolation::lock(&self.0)
    }
}
