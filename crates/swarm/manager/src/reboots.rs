//! Reboots hosts while this manager leads. [`leader::reboots`] decides each step.

use crate::clock::wall;
use crate::control::{Allowance, LocalControl, Places};
use crate::mailboxes;
use futures_util::FutureExt;
use futures_util::future::{join, join_all};
use leader::reboots::{self, Action, Facts};
use leader::starts::Scope;
use model::NodeId;
use model::control::{ControlError, Found};
use model::reboot::{HostStatus, Order, Selection, Step};
use pki::random::OsIds;
use std::time::{Duration, Instant};
use store::Store;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{sleep, timeout};

/// How long a host has for its answer. It is short, because a dry run must end before the follower that has forwarded it
/// repeats the query.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// The least time between two decisions while hosts are rebooted. A run must poll, because it waits for news from hosts and
/// standbys, which cause no event.
const STEP_PAUSE: Duration = Duration::from_millis(250);
/// The longest sleep before a window for reboots, so that a step of the clock does not make the swarm miss the window.
const LONGEST_SLEEP: Duration = Duration::from_secs(300);

/// Limits the computations on a copy of the state to two at a time: one for the real run, and one for dry runs.
static PLACES: Places = Places::new(2);

/// Runs until the manager stops.
pub(crate) async fn run(here: LocalControl) {
    let both = || join(lead(&here), crate::reboot_requests::watch(&here));
    here.while_leading(|| both().map(drop).boxed()).await;
}

async fn lead(here: &LocalControl) {
    let took_office = Instant::now();
    loop {
        let (revision, asked, checked) = {
            let view = here.machine.view();
            let checked = view
                .reboots()
                .current()
                .filter(|(run, _)| run.step == Step::Checking);
            (
                view.reboots().revision,
                reboots::hosts_to_ask(&view, wall()),
                checked.map(|(_, host)| host.node.clone()),
            )
        };
        let is_checking = checked.is_some();
        if let Some(node) = checked {
            here.ask_hosts_for_step(Scope::Host(node)).await;
        }
        let facts = gather(here, asked, took_office.elapsed()).await;
        // The hosts to ask were chosen for this revision, so nothing is decided from their answers if it has changed since.
        let decide = move |view: &Store| match view.reboots().revision == revision {
            true => reboots::decide(view, &facts, &mut OsIds),
            false => Action::Wait,
        };
        let began = Instant::now();
        let action = match is_checking {
            true => {
                PLACES
                    .on_copy(&here.machine, "run", Allowance::WHOLE, move |view| {
                        decide(&view)
                    })
                    .await
            }
            false => decide(&here.machine.view()),
        };
        tokio::join!(
            mailboxes::rest(began, STEP_PAUSE),
            act(here, action, revision)
        );
    }
}

/// Carries out an action. Failures are ignored, because the next decision repeats whatever has failed.
async fn act(here: &LocalControl, action: Action, revision: u64) {
    let is_unchanged = || here.machine.view().reboots().revision == revision;
    match action {
        Action::Wait => {}
        Action::Propose(changes) => drop(here.driver.propose(changes).await),
        Action::StepDown => {
            // Stepping down runs in its own task, because the end of the leadership cancels the current task.
            let raft = here.raft.clone();
            drop(isolation::plain::spawn(async move { raft.step_down().await }).await);
        }
        Action::Order(node, order) => {
            if here.raft.read_barrier().await.is_ok() && is_unchanged() {
                ask(here, &node, Some(&order)).await;
            }
        }
        Action::Sleep(until) => {
            let mut events = here.machine.events();
            let changed = async {
                while is_unchanged() && !matches!(events.recv().await, Err(RecvError::Closed)) {}
            };
            let pause = until.map(|at| at.since(wall()).min(LONGEST_SLEEP));
            tokio::select! {
                () = changed => {}
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            }
        }
    }
}

pub(crate) async fn ask(
    here: &LocalControl,
    node: &NodeId,
    order: Option<&Order>,
) -> Option<HostStatus> {
    here.machine.view().node(node)?;
    let answer = here.sessions.ask_about_reboot(node, order)?;
    timeout(ANSWER_LIMIT, answer).await.ok()?.ok()
}

async fn gather(here: &LocalControl, asked: Vec<NodeId>, in_office: Duration) -> Facts {
    let answers = asked
        .into_iter()
        .map(|node| async { ask(here, &node, None).await.map(|status| (node, status)) });
    let hosts = join_all(answers).await.into_iter().flatten().collect();
    Facts {
        now: wall(),
        own: here.node.clone(),
        in_office,
        limits: here.driver.limits(),
        voters: here.voters(),
        standbys: here.standby_status(),
        hosts,
    }
}

/// Answers a dry run.
pub(crate) async fn forecast(
    here: &LocalControl,
    selection: Selection,
) -> Result<Found, ControlError> {
    let all = {
        let view = here.machine.view();
        if let Some(why) = reboots::busy(&view) {
            return Err(ControlError::FailedPrecondition(why));
        }
        Vec::from_iter(view.nodes().map(|node| node.id.clone()))
    };
    let scope = match &selection.nodes[..] {
        [node] => Scope::Host(node.clone()),
        _ => Scope::All,
    };
    let (facts, ()) = tokio::join!(gather(here, all, Duration::ZERO), here.ask_hosts(scope));
    let predict = move |view| reboots::forecasts(&view, &facts, &selection, &mut OsIds);
    let reboots = PLACES.on_copy(&here.machine, "dry run", Allowance::PREDICTION, predict);
    Ok(Found {
        reboots: reboots.await,
        ..Found::default()
    })
}
