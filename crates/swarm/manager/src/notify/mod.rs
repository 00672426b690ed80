//! Sends notifications while this manager leads. [`leader::notify`] decides them. Each receiver has a loop of its own,
//! so none waits for another.

mod listing;
pub(crate) mod send;

use crate::clock::{Clock, wall};
use crate::control::LocalControl;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use leader::notify::render::Origin;
use leader::notify::{Action, Listing, Planner};
use model::control::{ControlError, Write};
use model::notify::{Format, Message, Receiver, ReceiverChange};
use send::Sender;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::Event;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::time::sleep;

/// The time for a receiver's answer: the least that Standard Webhooks recommends.
const SEND_TIMEOUT: Duration = Duration::from_secs(15);
/// The same for a test, which must end before a follower repeats its query.
const TEST_TIMEOUT: Duration = Duration::from_secs(6);
/// The pause after the log refused a write or a barrier, which would otherwise be repeated at once.
const ERROR_PAUSE: Duration = Duration::from_secs(5);

/// Runs until the manager stops.
pub(crate) async fn run(here: LocalControl) {
    here.while_leading(|| lead(&here).boxed()).await;
}

async fn lead(here: &LocalControl) {
    let mut events = here.machine.events();
    let problems = watch::Sender::new(Listing::default());
    let (mut served, mut loops) = (BTreeSet::new(), FuturesUnordered::new());
    let mut following = None;
    loop {
        let receivers = here.machine.view().receivers().to_vec();
        // Only messages need the list of problems.
        if receivers.iter().all(|it| it.format == Format::Ping) {
            following = None;
            problems.send_replace(Listing::default());
        } else if following.is_none() {
            following = Some(listing::follow(here, &problems).boxed());
        }
        for receiver in receivers {
            if served.insert(receiver.id.clone()) {
                loops.push(serve(here, receiver.id.clone(), problems.subscribe()).boxed());
            }
        }
        loop {
            tokio::select! {
                Some(id) = loops.next() => { served.remove(&id); }
                Some(()) = futures_util::future::OptionFuture::from(following.as_mut()) => return,
                batch = events.recv() => match batch {
                    Ok(batch) if !batch.events.iter().any(|it| matches!(it, Event::Cluster(_))) => {}
                    Ok(_) | Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return,
                },
            }
        }
    }
}

/// The swarm, and one of its receivers.
fn find(here: &LocalControl, is_it: impl Fn(&Receiver) -> bool) -> Option<(Origin, Arc<Receiver>)> {
    let view = here.machine.view();
    let receiver = view.receivers().iter().find(|it| is_it(it))?;
    let cluster = view.cluster()?;
    Some((
        Origin::new(cluster.id.to_string(), &cluster.spec.labels),
        Arc::clone(receiver),
    ))
}

/// Returns `id` once that receiver is removed.
async fn serve(here: &LocalControl, id: String, mut problems: watch::Receiver<Listing>) -> String {
    let (mut clock, mut planner, mut sender) =
        (Clock::start(), Planner::default(), Sender::default());
    while let Some((swarm, receiver)) = find(here, |it| it.id == id) {
        if clock.is_outdated() {
            (clock, planner) = (Clock::start(), Planner::default());
        }
        let now = clock.now();
        let action = {
            // Each later change of a stack brings another list of problems.
            let listing = problems.borrow_and_update();
            let stacks = Vec::from_iter(here.machine.view().stacks().cloned());
            planner.next(&receiver, &listing, &stacks, now)
        };
        let delivery = match action {
            Action::Record(delivery) => Some(delivery),
            Action::Wait(wake) => {
                tokio::select! {
                    Ok(()) = problems.changed() => {}
                    () = sleep(clock.until(wake.unwrap_or(now))), if wake.is_some() => {}
                    else => break,
                }
                None
            }
            Action::Send => {
                // A ping says that the swarm has a quorum, and a replaced leader must not repeat an old message.
                if here.raft.read_barrier().await.is_err() {
                    sleep(ERROR_PAUSE).await;
                    continue;
                }
                let message = receiver.delivery.pending.clone().unwrap_or_default();
                let result = sender.send(&receiver, &swarm, &message, SEND_TIMEOUT).await;
                if let (Err(failed), None) = (&result, &receiver.delivery.failure) {
                    let (receiver, reason) = (&receiver.name, &failed.reason);
                    tracing::warn!(receiver, reason, "a notification was not delivered");
                }
                planner.sent(&receiver, result, now, clock.now())
            }
        };
        if let Some(delivery) = delivery {
            let id = id.clone();
            let write = Write::Receivers(Box::new(ReceiverChange::Record { id, delivery }));
            // Going on without the record would send an accepted message again and again.
            while let Err(error) = here.write_own(write.clone()).await
                && !matches!(error, ControlError::NotFound(_))
            {
                tracing::debug!(%error, "cannot record the state of notifications");
                sleep(ERROR_PAUSE).await;
            }
        }
    }
    id
}

/// Sends a test message or a ping. It changes no state.
pub(crate) async fn test(here: &LocalControl, name: &str) -> Result<(), ControlError> {
    let unknown = || ControlError::NotFound(format!("receiver {name} not found"));
    let (swarm, receiver) = find(here, |it| it.name == name).ok_or_else(unknown)?;
    let message = Message {
        id: format!("msg_test_{}", pki::random::number()),
        at: wall(),
        ..Message::default()
    };
    let mut sender = Sender::default();
    let sent = sender.send(&receiver, &swarm, &message, TEST_TIMEOUT).await;
    sent.map_err(|failed| {
        ControlError::FailedPrecondition(format!(
            "the test of receiver {name} failed: {}; check its URL and format, and that all managers can reach it",
            failed.reason
        ))
    })
}
