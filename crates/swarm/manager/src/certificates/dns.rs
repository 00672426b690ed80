//! The answers to DNS-01 challenges. [`crate::providers`] publishes them, once they are committed with their orders.

use super::acme::transient;
use crate::clock::wall;
use crate::control::LocalControl;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use leader::certificates::{Attempt, Failure, FailureKind};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The time for publishing a record, beyond the provider's own delay. It may wait for another order with the same name.
const PUBLISH_WAIT: Duration = Duration::from_secs(120);

/// The TXT record for a challenge (RFC 8555, 8.4).
pub(super) fn txt(token: &str, thumbprint: &str) -> String {
    let authorization = format!("{token}.{thumbprint}");
    BASE64_URL_SAFE_NO_PAD.encode(ring::digest::digest(
        &ring::digest::SHA256,
        authorization.as_bytes(),
    ))
}

/// Waits until the provider has shown the attempt's record, and its name servers have had their time.
pub(super) async fn published(here: &LocalControl, attempt: &Attempt) -> Result<(), Failure> {
    let goal = leader::providers::challenge(&attempt.host, &attempt.order.txt);
    let (mut events, began) = (here.machine.events(), Instant::now());
    loop {
        let provider = here
            .machine
            .view()
            .cluster()
            .and_then(|it| it.routing.dns_provider(&attempt.host).cloned());
        let provider = provider.ok_or_else(|| {
            Failure::new(
                FailureKind::Refused,
                "its zone was removed from the provider during the order",
            )
        })?;
        let (name, wait, call) = (
            &provider.spec.name,
            provider.spec.dns_wait,
            provider.call(&goal.subject),
        );
        if let Some(at) = call
            .filter(|it| it.goal == goal)
            .and_then(|it| it.confirmed_at)
        {
            sleep((at + wait).since(wall()).min(wait)).await;
            return Ok(());
        }
        let until = began + wait + PUBLISH_WAIT;
        if Instant::now() >= until {
            return Err(transient(format!(
                "provider {name} did not {goal}: see `starling provider ls`"
            )));
        }
        drop(timeout_at(until, events.recv()).await);
    }
}
