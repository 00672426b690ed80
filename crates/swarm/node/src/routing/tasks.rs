//! The task that connects to the routed tasks as this node's router does, while the node holds or checks an address.
//!
//! It only connects and sends no request, so that an application's errors cannot make one node look worse than another.

use super::Shared;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use isolation::lock;
use model::ServiceId;
use model::address::TaskChecks;
use model::routing::Egress;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The interval of passes, and the shorter one that applies while some service is missed.
const PERIOD: Duration = Duration::from_secs(2);
const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// How many tasks of a service are tried in a pass, and the delay before each further task is tried.
const TASKS: usize = 3;
const STAGGER: Duration = Duration::from_millis(150);
/// The failed passes in a row after which a service is reported as unreached. If its own tasks are the cause, every other
/// node has reported it as missed by then.
const FAILURES: u32 = 4;
/// The successful passes for which a service still counts as missed after a failed one. An overloaded task answers some
/// connections, so one success proves little.
const MEMORY: u32 = 10;

/// The latest passes in a row with the same outcome for a service. One of the two counts is 0.
struct Streak {
    failed: u32,
    succeeded: u32,
}

/// The streak of each service that is missed, which means that none of its tasks has answered in a recent pass.
#[derive(Default)]
struct Streaks(BTreeMap<ServiceId, Streak>);

impl Streaks {
    fn take(&mut self, pass: Vec<(ServiceId, bool)>) -> TaskChecks {
        let streaks = pass.into_iter().filter_map(|(id, has_answered)| {
            let streak = match (self.0.get(&id), has_answered) {
                (known, false) => Streak {
                    failed: known.map_or(0, |it| it.failed).saturating_add(1),
                    succeeded: 0,
                },
                (known, true) => Streak {
                    failed: 0,
                    succeeded: known.filter(|it| it.succeeded < MEMORY)?.succeeded + 1,
                },
            };
            Some((id, streak))
        });
        self.0 = streaks.collect();
        let unreached = self.0.iter().filter(|(_, it)| it.failed >= FAILURES);
        TaskChecks {
            unreached: unreached.map(|(id, _)| id.clone()).collect(),
            missed: self.0.keys().cloned().collect(),
        }
    }
}

pub(super) async fn run(shared: Arc<Shared>) {
    let mut streaks = Streaks::default();
    loop {
        let (began, is_idle) = (
            Instant::now(),
            shared.addresses(|it| !it.only_probes).is_empty(),
        );
        let samples = lock(&shared.known).table.samples(TASKS);
        let mut checks = None;
        match samples.filter(|_| !is_idle) {
            Some((egress, samples)) => {
                let answers =
                    Vec::from_iter(samples.iter().map(|it| any_answers(&egress, &it.tasks)));
                let answers = join_all(answers).await;
                checks = Some(
                    streaks.take(
                        samples
                            .into_iter()
                            .map(|it| it.service)
                            .zip(answers)
                            .collect(),
                    ),
                );
            }
            None => streaks = Streaks::default(),
        }
        (shared.progress)
            .send_if_modified(|it| std::mem::replace(&mut it.tasks, checks) != it.tasks);
        match (is_idle, streaks.0.is_empty()) {
            (true, _) => shared.addresses_change(|it| !it.only_probes, &[]).await,
            (false, true) => sleep_until(began + PERIOD).await,
            (false, false) => sleep_until(began + RETRY_PERIOD).await,
        }
    }
}

async fn any_answers(egress: &Egress, tasks: &[SocketAddr]) -> bool {
    let mut running = FuturesUnordered::new();
    for (number, task) in (0..).zip(tasks) {
        running.push(async move {
            sleep(STAGGER * number).await;
            router_process::answers(egress, *task).await
        });
    }
    while let Some(has_answered) = running.next().await {
        if has_answered {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_missed_at_once_and_for_a_while_but_unreached_only_in_a_row() {
        let mut streaks = Streaks::default();
        let verdicts = "+---+-----+++++++++++".chars().map(|it| {
            let checks = streaks.take(vec![("web".into(), it == '+')]);
            ['.', 'm', 'u'][checks.missed.len() + checks.unreached.len()]
        });
        assert_eq!(String::from_iter(verdicts), ".mmmmmmmuummmmmmmmmm.");
    }
}
