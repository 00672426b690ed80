//! Repeats the check that clients can reach a new task, until they can.

use crate::driver::Event;
use crate::executor::{Executor, Sockets};
use crate::worker::{Checks, Outcome};
use futures_util::FutureExt;
use model::TaskId;
use model::listening::{AwaitedPorts, LISTEN_LIMIT};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// The pause between two checks is a tenth of the time so far, within these bounds.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(2)];
/// How long the causes are kept back. Most tasks listen by then, and each report is a write to the log.
const QUIET: Duration = Duration::from_secs(2);
/// The same bounds for a check of the ports, which costs the task nothing. Waiting clients proceed soon after it passes.
const PORT_PAUSES: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(250)];
/// How long a task that serves waits for its side ports while no other task does. Its clients wait as long.
const SIDE_PORT_GRACE: Duration = Duration::from_secs(2);

pub(crate) async fn until_reached(
    executor: Arc<dyn Executor>,
    events: mpsc::Sender<Event>,
    task: TaskId,
    Checks { routes, ports }: Checks,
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
    let mut sockets: Option<Box<dyn Sockets>> = None;
    let mut wait = PortWait::default();
    while !ports.ports.is_empty() {
        let open = match &sockets {
            Some(sockets) => sockets.listening(),
            None => match executor.sockets(&task).await {
                Ok(Some(opened)) => sockets.insert(opened).listening(),
                Ok(None) => break,
                Err(error) => Err(error),
            },
        };
        let waited = began.elapsed();
        let is_alone = || !executor.has_serving_peer(&task);
        match wait.take(&ports, waited, &open, is_alone) {
            Some(Outcome::Reached) => {
                // The leader may compare the next slot's task with this one as soon as it runs.
                let open = open.into_iter().flatten();
                let awaited = Vec::from_iter(open.filter(|it| ports.ports.contains(it)));
                tell(Outcome::Opened(awaited)).await;
                break;
            }
            Some(outcome) if told.as_ref() != Some(&outcome) => {
                told = Some(outcome.clone());
                tell(outcome).await;
            }
            _ => {}
        }
        sleep((waited / 10).clamp(PORT_PAUSES[0], PORT_PAUSES[1])).await;
    }
    tell(Outcome::Reached).await;
}

#[derive(Default)]
struct PortWait {
    /// Since when the task lacks only side ports.
    serves_since: Option<Duration>,
}

impl PortWait {
    /// Judges the `open` ports. `None` means that the task still has time.
    fn take(
        &mut self,
        awaited: &AwaitedPorts,
        waited: Duration,
        open: &Result<BTreeSet<u16>, String>,
        is_alone: impl Fn() -> bool,
    ) -> Option<Outcome> {
        let is_late = waited >= LISTEN_LIMIT;
        let why = match open.as_ref().map(|it| awaited.missing(it)) {
            Ok(missing) if missing.is_empty() => return Some(Outcome::Reached),
            Ok(missing) => {
                let needed = awaited.indispensable(missing);
                if needed.is_empty() {
                    let since = *self.serves_since.get_or_insert(waited);
                    let is_over = is_late || (waited >= since + SIDE_PORT_GRACE && is_alone());
                    return is_over.then_some(Outcome::Reached);
                }
                let needed = Vec::from_iter(needed.iter().map(u16::to_string)).join(" or ");
                format!(
                    "it does not listen on port {needed} after {} s, unlike its predecessor: see its log, and let it listen on all addresses; if the port is meant to be closed, repeat the update with --force",
                    LISTEN_LIMIT.as_secs()
                )
            }
            Err(error) => format!("its ports cannot be inspected: {error}"),
        };
        self.serves_since = None;
        is_late.then_some(match awaited.is_optional {
            true => Outcome::Reached,
            false => Outcome::Unreached { why, is_late },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a task that opens `ports` after 10 s counts as running, or why it does not.
    fn verdict(ports: &[u16], is_alone: bool, is_optional: bool) -> Result<u64, String> {
        let awaited = AwaitedPorts {
            ports: vec![80, 90],
            required: vec![80],
            is_optional,
        };
        let mut wait = PortWait::default();
        for second in 0..=LISTEN_LIMIT.as_secs() {
            let open = Ok(ports.iter().copied().filter(|_| second >= 10).collect());
            match wait.take(&awaited, Duration::from_secs(second), &open, || is_alone) {
                Some(Outcome::Reached) => return Ok(second),
                Some(Outcome::Unreached { why, is_late: true }) => return Err(why),
                other => assert_eq!(other, None),
            }
        }
        panic!("the wait has no limit");
    }

    #[test]
    fn a_side_port_is_awaited_only_while_another_task_serves() {
        assert_eq!(verdict(&[80, 90], false, false), Ok(10));
        assert_eq!(verdict(&[80], false, false), Ok(60));
        assert_eq!(verdict(&[80], true, false), Ok(12));
    }

    #[test]
    fn a_required_port_holds_up_all_but_a_restart() {
        let why = verdict(&[90], true, false).unwrap_err();
        assert!(why.contains("port 80 after 60 s"), "{why}");
        assert_eq!(verdict(&[90], true, true), Ok(60));
    }

    #[test]
    fn ports_that_cannot_be_inspected_are_not_taken_for_open() {
        let awaited = AwaitedPorts {
            ports: vec![80],
            ..AwaitedPorts::default()
        };
        let outcome = PortWait::default().take(&awaited, LISTEN_LIMIT, &Err("no".into()), || true);
        assert!(matches!(
            outcome,
            Some(Outcome::Unreached { is_late: true, .. })
        ));
    }
}
