//! Calls the APIs of hosting providers while this manager leads. [`leader::providers`] decides the calls.

mod attempt;
mod caller;
mod rehearsal;
mod servers;

pub(crate) use caller::relay;
pub(crate) use rehearsal::{TEST_LIMIT, test};

use crate::clock::Clock;
use crate::control::LocalControl;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use leader::providers::{Action, Outcome, Planner, goals, matters};
use model::control::Write;
use model::provider::{Goal, ProviderChange};
use model::routing::RoutingWrite;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::sleep;

/// The pause after the log refused a write, which would otherwise be repeated at once.
const ERROR_PAUSE: Duration = Duration::from_secs(1);

/// An attempt that has ended.
struct Ended {
    /// The name of the provider.
    name: String,
    goal: Goal,
    outcome: Outcome,
}

/// Runs until the manager stops. A loss of leadership cancels all attempts.
pub(crate) async fn run(here: LocalControl) {
    let both = || async {
        tokio::select! {
            () = lead(&here) => {}
            () = servers::lead(&here) => {}
        }
    };
    here.while_leading(|| both().boxed()).await;
}

async fn lead(here: &LocalControl) {
    let (mut events, mut clock) = (here.machine.events(), Clock::start());
    let mut planners = BTreeMap::<String, Planner>::new();
    let mut running = FuturesUnordered::new();
    loop {
        if running.is_empty() && clock.is_outdated() {
            (clock, planners) = (Clock::start(), BTreeMap::new());
        }
        let providers = here
            .machine
            .view()
            .cluster()
            .map(|it| it.routing.providers.clone());
        let (mut wakes, mut known) = (Vec::new(), std::mem::take(&mut planners));
        for provider in providers.unwrap_or_default() {
            let name = provider.spec.name.clone();
            let planner = planners
                .entry(name.clone())
                .or_insert(known.remove(&name).unwrap_or_default());
            let Some(goals) = goals(&here.machine.view(), &provider) else {
                continue;
            };
            match planner.next(&provider, goals, clock.now()) {
                Action::Wait(wake) => wakes.extend(wake),
                Action::Start(goal) => {
                    let ended = async move {
                        let outcome = attempt::make(here, &provider.spec, &goal).await;
                        Ended {
                            name,
                            goal,
                            outcome,
                        }
                    };
                    running.push(ended.boxed());
                    wakes.push(clock.now());
                }
                Action::Record(calls) => {
                    let record = RoutingWrite::Provider(ProviderChange::Record { name, calls });
                    if let Err(error) = here.write_own(Write::Routing(Box::new(record))).await {
                        tracing::debug!(%error, "cannot record the calls to a provider");
                        sleep(ERROR_PAUSE).await;
                    }
                    wakes.push(clock.now());
                }
            }
        }
        let wake = wakes.into_iter().min();
        loop {
            tokio::select! {
                Some(Ended { name, goal, outcome }) = running.next() => {
                    if let Some(planner) = planners.get_mut(&name) {
                        planner.done(&goal, outcome, clock.now());
                    }
                    break;
                }
                () = sleep(clock.until(wake.unwrap_or_default())), if wake.is_some() => break,
                batch = events.recv() => match batch {
                    Ok(batch) if !batch.events.iter().any(matters) => {}
                    Ok(_) | Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return,
                },
            }
        }
        events = events.resubscribe();
    }
}
