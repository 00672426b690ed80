//! The task that connects to the routed tasks as this node's router does, while the node holds or checks an address.
//!
//! It sends no request, so an application that fails makes no difference between nodes.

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

/// The interval of passes, and that while a service is missed.
const PERIOD: Duration = Duration::from_secs(2);
const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// The tasks of a service that are tried, and the pause before each further one.
const TASKS: usize = 3;
const STAGGER: Duration = Duration::from_millis(150);
/// The passes in a row that make a service unreached. Every other node has missed it by then, if its tasks are the cause.
const FAILURES: u32 = 4;
/// The passes for which it counts as missed afterwards. An overloaded task answers some connections.
const MEMORY: u32 = 10;

/// For each service that is missed, the passes in a row that have failed, and those that have succeeded.
#[derive(Default)]
struct Streaks(BTreeMap<ServiceId, (u32, u32)>);

impl Streaks {
    fn take(&mut self, pass: Vec<(ServiceId, bool)>) -> TaskChecks {
        let streaks = pass.into_iter().filter_map(|(id, has_answered)| {
            let streak = match (self.0.get(&id), has_answered) {
                (known, false) => (known.map_or(0, |it| it.0).saturating_add(1), 0),
                (known, true) => (0, known.filter(|it| it.1 < MEMORY)?.1 + 1),
            };
            Some((id, streak))
        });
        self.0 = streaks.collect();
        let unreached = self.0.iter().filter(|it| it.1.0 >= FAILURES);
        TaskChecks {
            unreached: unreached.map(|it| it.0.clone()).collect(),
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
                let answers = Vec::from_iter(samples.iter().map(|it| any_answers(&egress, &it.1)));
                let answers = join_all(answers).await;
                checks =
                    Some(streaks.take(samples.into_iter().map(|it| it.0).zip(answers).collect()));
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
