//! The task that sends requests to the floating addresses that other nodes hold, as a client would.

use super::Shared;
use futures_util::future::join_all;
use leader::RouterAnswer;
use manager::{CHECK_TIMEOUT, check_other_router};
use model::address::{CheckedAddress, HeldAddress};
use model::route::HTTP_PORT;
use std::sync::Arc;
use tokio::time::{Instant, sleep_until};

/// The requests in a row that must get no answer before an address is reported as unreached. A request begins after each
/// [`CHECK_TIMEOUT`].
const FAILURES: u32 = 3;

pub(super) async fn run(shared: Arc<Shared>) {
    loop {
        let asked = shared.addresses(|it| it.only_checks);
        let is_asked = |checked: &CheckedAddress| {
            (asked.iter()).any(|held| {
                (held.address.addr(), held.generation) == (checked.address, checked.generation)
            })
        };
        shared
            .progress
            .send_modify(|it| it.checked.retain(is_asked));
        let work = async {
            join_all(Vec::from_iter(asked.iter().map(|it| check(&shared, it)))).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = work => {}
            () = shared.addresses_change(|it| it.only_checks, &asked) => {}
        }
    }
}

async fn check(shared: &Shared, held: &HeldAddress) {
    let (address, generation, mut failures) = (held.address.addr(), held.generation, 0_u32);
    loop {
        let next = Instant::now() + CHECK_TIMEOUT;
        let answer = check_other_router((address, HTTP_PORT).into()).await;
        failures = match answer {
            RouterAnswer::Refused | RouterAnswer::Missing => failures.saturating_add(1),
            RouterAnswer::Given | RouterAnswer::Unknown => 0,
        };
        if failures == 0 || failures >= FAILURES {
            let new = (answer != RouterAnswer::Unknown).then_some(CheckedAddress {
                address,
                generation,
                is_reached: failures == 0,
            });
            shared.progress.send_if_modified(|progress| {
                let is_new =
                    progress.checked.iter().find(|it| it.address == address) != new.as_ref();
                if is_new {
                    progress.checked.retain(|it| it.address != address);
                    progress.checked.extend(new);
                }
                is_new
            });
        }
        sleep_until(next).await;
    }
}
