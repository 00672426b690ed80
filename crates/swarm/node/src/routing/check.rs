//! The task that sends this node's router requests, so that an address leaves a router that hangs.

use super::Shared;
use leader::RouterAnswer;
use manager::{CHECK_TIMEOUT, check_router};
use model::route::HTTP_PORT;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The pause between checks while this node holds an address. A hang causes no event.
const PERIOD: Duration = Duration::from_millis(500);
/// The pause otherwise, when the outcome only decides whether it could take one over.
const IDLE_PERIOD: Duration = Duration::from_secs(5);
/// The checks that must fail in a row. Each takes [`CHECK_TIMEOUT`].
const FAILURES: u32 = 3;

pub(super) async fn run(shared: Arc<Shared>) {
    let mut progress = shared.progress.subscribe();
    // A firewall may stop the requests. Their failure counts only after one has succeeded.
    let (mut has_answered, mut failures) = (false, 0_u32);
    loop {
        let next = Instant::now() + CHECK_TIMEOUT;
        let listens = progress.borrow().health.listens;
        let answer = match listens {
            true => Some(check_router((Ipv4Addr::LOCALHOST, HTTP_PORT).into()).await),
            false => None,
        };
        match answer {
            Some(RouterAnswer::Given) => (has_answered, failures) = (true, 0),
            Some(RouterAnswer::Refused | RouterAnswer::Missing) if has_answered => {
                failures = failures.saturating_add(1);
            }
            // A router that was killed for its hang counts as failing until the next one answers.
            None if !progress.borrow().health.is_wanted => failures = 0,
            _ => {}
        }
        let hangs = failures >= FAILURES;
        (shared.progress).send_if_modified(|it| std::mem::replace(&mut it.hangs, hangs) != hangs);
        let held = shared.addresses(|it| !it.only_checks);
        if failures > 0 {
            sleep_until(next).await;
        } else if !listens {
            // `shared` has the sender.
            drop(progress.wait_for(|it| it.health.listens).await);
        } else {
            let pause = if held.is_empty() { IDLE_PERIOD } else { PERIOD };
            let _ = timeout(pause, shared.addresses_change(|it| !it.only_checks, &held)).await;
        }
    }
}
