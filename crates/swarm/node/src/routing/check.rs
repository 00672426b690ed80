//! The task that sends requests to this node's own router, so that the leader moves floating addresses away if the router hangs.

use super::Shared;
use leader::RouterAnswer;
use manager::{CHECK_TIMEOUT, check_router};
use model::route::HTTP_PORT;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The pause between checks while this node holds an address. The router must be polled, because a hang causes no event.
const PERIOD: Duration = Duration::from_millis(500);
/// The pause while this node holds no address. The outcome then only decides whether it could take an address over.
const IDLE_PERIOD: Duration = Duration::from_secs(5);
/// The checks that must fail in a row before the router counts as hanging. Each takes [`CHECK_TIMEOUT`].
const FAILURES: u32 = 3;

pub(super) async fn run(shared: Arc<Shared>) {
    let mut progress = shared.progress.subscribe();
    // A firewall may block these requests, so failures count only after one request has succeeded.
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
            // The wait cannot fail, because `shared` has the sender.
            drop(progress.wait_for(|it| it.health.listens).await);
        } else {
            let pause = if held.is_empty() { IDLE_PERIOD } else { PERIOD };
            let _ = timeout(pause, shared.addresses_change(|it| !it.only_checks, &held)).await;
        }
    }
}
