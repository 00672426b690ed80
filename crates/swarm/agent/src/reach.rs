//! Repeats the check that routers can reach a new task, until they can.

use crate::driver::Event;
use crate::executor::Executor;
use crate::worker::Outcome;
use futures_util::FutureExt;
use model::TaskId;
use model::route::Route;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// The pause between two checks is a tenth of the time so far, within these bounds.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(2)];
/// How long the causes are kept back. Most tasks listen by then, and each report is a write to the log.
const QUIET: Duration = Duration::from_secs(2);

pub(crate) async fn until_reached(
    executor: Arc<dyn Executor>,
    events: mpsc::Sender<Event>,
    task: TaskId,
    routes: Vec<Route>,
) {
    let (began, mut told) = (Instant::now(), None);
    // The receiver is only dropped at shutdown.
    let tell = |outcome| events.send(Event::Outcome(task.clone(), outcome)).map(drop);
    for route in &routes {
        while let Err(why) = executor.reach(&task, route).await {
            let waited = began.elapsed();
            let is_late = waited >= route.ready_timeout();
            let outcome = Outcome::Unreached { why, is_late };
            if (is_late || waited >= QUIET) && told.as_ref() != Some(&outcome) {
                told = Some(outcome.clone());
                tell(outcome).await;
            }
            sleep((waited / 10).clamp(PAUSES[0], PAUSES[1])).await;
        }
    }
    tell(Outcome::Reached).await;
}
