//! The answers to DNS-01 challenges. [`crate::providers`] publishes them, once they are committed with their orders.

use super::acme::transient;
use crate::clock::wall;
use crate::control::LocalControl;
use crate::name_servers::Zone;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use leader::certificates::{Attempt, Failure, FailureKind};
use leader::providers::challenge;
use model::provider::Goal;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long an order waits for its record to be published, beyond the provider's `--dns-wait`. The record may have to wait
/// for another order with the same name.
const PUBLISH_WAIT: Duration = Duration::from_secs(120);
/// How long an order waits for a provider that fails, if HTTP-01 can take over. It allows for four attempts.
const FAILING_WAIT: Duration = Duration::from_secs(10);
/// How long the zone's name servers get to show the record, after `--dns-wait`. PowerDNS by itself tells its secondaries of
/// changes only once a minute.
const SPREAD_WAIT: Duration = Duration::from_secs(120);

/// The TXT record for a challenge (RFC 8555, 8.4).
pub(super) fn txt(token: &str, thumbprint: &str) -> String {
    let authorization = format!("{token}.{thumbprint}");
    BASE64_URL_SAFE_NO_PAD.encode(ring::digest::digest(
        &ring::digest::SHA256,
        authorization.as_bytes(),
    ))
}

/// The zone of the attempt's name at its provider.
async fn zone(here: &LocalControl, attempt: &Attempt) -> Option<Zone> {
    let apex = {
        let view = here.machine.view();
        let provider = view.cluster()?.routing.dns_provider(&attempt.host)?;
        provider.spec.zone_of(&attempt.host)?.to_owned()
    };
    Some(Zone::find(&apex).await)
}

/// Why the ACME server would not see a record that the provider publishes, if the name servers say so.
pub(super) async fn hidden(here: &LocalControl, attempt: &Attempt) -> Option<String> {
    let name = challenge(&attempt.host, "").subject;
    zone(here, attempt).await?.hides(&name).await
}

/// Waits until the provider has the attempt's record, and then until the zone's name servers have it. If the name servers
/// may lack the record but the validation is to be tried all the same, returns the reason for that doubt.
pub(super) async fn published(
    here: &LocalControl,
    attempt: &Attempt,
) -> Result<Option<String>, Failure> {
    confirmed(here, attempt).await?;
    let Some(zone) = zone(here, attempt).await else {
        return Ok(None);
    };
    let Goal { subject, value, .. } = challenge(&attempt.host, &attempt.order.txt);
    let why = match zone.hides(&subject).await {
        Some(why) => Some(why),
        None => (zone.shows(&subject, &value, SPREAD_WAIT).await.err())
            .map(|why| format!("{why} in time: repair that, or raise the provider's --dns-wait")),
    };
    match why {
        Some(why) if attempt.heeds_name_servers(&here.machine.view()) => Err(transient(why)),
        why => Ok(why),
    }
}

/// Waits until the provider has shown the attempt's record, and its `--dns-wait` has passed.
async fn confirmed(here: &LocalControl, attempt: &Attempt) -> Result<(), Failure> {
    let goal = challenge(&attempt.host, &attempt.order.txt);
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
        let fails = call.is_some_and(|it| it.goal == goal && it.failure.is_some());
        let until = match fails && attempt.can_use_http() {
            true => began + FAILING_WAIT,
            false => began + wait + PUBLISH_WAIT,
        };
        if Instant::now() >= until {
            return Err(transient(format!(
                "provider {name} did not {goal}: see `starling provider ls`"
            )));
        }
        drop(timeout_at(until, events.recv()).await);
    }
}
