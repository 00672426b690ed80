//! Gets the certificates of routes while this manager leads. [`leader::certificates`] decides the steps.

mod acme;
mod advice;
mod dns;
mod sights;
mod status;
#[cfg(test)]
mod tests;
pub(crate) mod transport;

pub(crate) use status::Statuses;

use crate::clock::wall;
use crate::control::LocalControl;
use acme::{Server, with_server};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use leader::certificates::{
    self as decide, Attempt, Failure, FailureKind, Issuance, News, Step, Subject,
};
use model::control::{ControlError, Write};
use model::routing::{RoutingSettings, RoutingWrite};
use model::site_certificate::{AcmeAccount, CertificateChange, Issued, PrivateKey};
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How long an order waits for all routers to confirm its challenge. A router whose node has failed stops counting well before.
const ROUTERS_WAIT: Duration = Duration::from_secs(30);
/// The pause after a step that could not record its result, which would otherwise be repeated at once.
const ERROR_PAUSE: Duration = Duration::from_secs(10);
/// The longest sleep until a wake-up time. Timers miss steps of the wall clock, by which certificates expire.
const MAX_SLEEP: Duration = Duration::from_secs(60);

type StepError = Box<dyn std::error::Error + Send + Sync>;

/// Runs until the manager stops. A loss of leadership cancels all steps.
pub(crate) async fn maintain(here: LocalControl) {
    here.while_leading(|| lead(&here).boxed()).await;
}

async fn lead(here: &LocalControl) {
    let mut events = here.machine.events();
    let mut issuance = Issuance::new(&here.machine.view());
    let mut running = FuturesUnordered::new();
    loop {
        let now = wall();
        let next = issuance.next(&here.machine.view(), now);
        let steps = next.steps.into_iter();
        running.extend(steps.map(|(subject, step)| run(here, subject, step).boxed()));
        let wake = (next.wake).map(|at| Instant::now() + at.since(now).min(MAX_SLEEP));
        loop {
            tokio::select! {
                Some((subject, news)) = running.next() => break issuance.done(&subject, news, wall()),
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => break,
                batch = events.recv() => match batch {
                    Ok(batch) if !batch.events.iter().any(decide::matters) => {}
                    Ok(_) | Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return,
                },
            }
        }
        // All other steps that have ended are collected, and waiting events are dropped, because the next pass covers them all.
        while let Some(Some((subject, news))) = running.next().now_or_never() {
            issuance.done(&subject, news, wall());
        }
        events = events.resubscribe();
    }
}

async fn run(here: &LocalControl, subject: Subject, step: Step) -> (Subject, Option<News>) {
    let news = perform(here, step).await;
    if let Err(error) = &news
        && !matches!(error.downcast_ref(), Some(ControlError::OutOfSequence))
    {
        tracing::warn!(?subject, %error, "a step for the certificates of routes is postponed");
        sleep(ERROR_PAUSE).await;
    }
    (subject, news.unwrap_or_default())
}

async fn perform(here: &LocalControl, step: Step) -> Result<Option<News>, StepError> {
    let change = match step {
        Step::Write(change) => Some(change),
        Step::CreateCa => Some(CertificateChange::CreateCa(pki::sites::create_ca()?)),
        Step::Sign(site) => {
            let issued = sign(here, &site.host)?;
            Some(decide::signed(*site, issued))
        }
        Step::StandIn(site) => {
            let issued = sign(here, &site.host)?;
            Some(decide::stands_in(*site, issued))
        }
        Step::Ask {
            directory,
            roots_pem,
            questions,
        } => {
            let answers = advice::ask(&directory, &roots_pem, questions).await;
            return Ok(Some(News::Advised(answers)));
        }
        Step::Look { hosts, thumbprint } => {
            let sights = sights::look(here, hosts, &thumbprint).await;
            return Ok(Some(News::Seen(sights)));
        }
        Step::Register { settings, known } => return register(here, settings, known).await,
        Step::Begin { site, directory } => {
            let key = PrivateKey(pki::new_key()?);
            Some(decide::begun(*site, directory, key, wall()))
        }
        Step::Place(mut attempt) => {
            if attempt.uses_dns
                && attempt.can_use_http()
                && attempt.heeds_name_servers(&here.machine.view())
            {
                attempt.uses_dns = dns::hidden(here, &attempt).await.is_none();
            }
            let place = |server: Server| server.place(&attempt);
            match with_server(&attempt.order.directory, &attempt.roots_pem, place).await {
                Ok((url, token)) => attempt.placed(&here.machine.view(), url, token),
                Err(failure) => return fail(here, &attempt, &failure).await,
            }
        }
        Step::Finish(attempt) => return finish(here, *attempt).await,
    };
    write(here, change).await?;
    Ok(None)
}

/// Takes a placed order to its certificate. If its DNS record cannot be published, the order changes from DNS-01 to HTTP-01
/// where that is possible. The validation has not begun by then, so this does not count as a failure.
async fn finish(here: &LocalControl, mut attempt: Attempt) -> Result<Option<News>, StepError> {
    let (directory, roots) = (attempt.order.directory.clone(), attempt.roots_pem.clone());
    let mut of_dns = None;
    if attempt.uses_dns {
        match dns::published(here, &attempt).await {
            Ok(doubt) => of_dns = doubt,
            Err(failure) if !attempt.can_use_http() => return fail(here, &attempt, &failure).await,
            Err(failure) => {
                tracing::info!(
                    host = attempt.host,
                    reason = failure.shown(),
                    "the order changes to HTTP-01"
                );
                let read = |server: Server| server.http_token(&attempt);
                let token = match with_server(&directory, &roots, read).await {
                    Ok(token) => token,
                    Err(failure) => return fail(here, &attempt, &failure).await,
                };
                let Some((change, next)) = attempt.by_http(&here.machine.view(), token) else {
                    return Ok(None);
                };
                write(here, Some(change)).await?;
                (attempt, of_dns) = (next, Some(failure.reason));
            }
        }
    }
    let ready = routers_ready(here, &attempt);
    let finish = |server: Server| server.finish(&attempt, ready);
    match with_server(&directory, &roots, finish).await {
        Ok(issued) => {
            tracing::info!(host = attempt.host, "the ACME server issued a certificate");
            let change = attempt.issued(&here.machine.view(), issued, wall());
            write(here, change).await?;
            Ok(None)
        }
        Err(mut failure) => {
            if of_dns.is_none() && !attempt.uses_dns {
                of_dns = dns::hidden(here, &attempt).await;
            }
            if let Some(why) = of_dns {
                failure.reason = format!("for DNS-01, {why}; then {}", failure.reason);
            }
            fail(here, &attempt, &failure).await
        }
    }
}

fn sign(here: &LocalControl, host: &str) -> Result<Issued, StepError> {
    let ca = (here.machine.view().cluster()).and_then(|it| it.routing.ca.clone());
    let ca = ca.ok_or("the CA for routes is missing")?;
    Ok(pki::sites::issue(&ca, host)?)
}

async fn register(
    here: &LocalControl,
    settings: RoutingSettings,
    known: Option<AcmeAccount>,
) -> Result<Option<News>, StepError> {
    let directory = settings.acme().ok_or("ACME is off")?;
    let binding = settings.acme_binding.as_ref();
    let register = |server: Server| server.register(&settings.acme_email, binding, known);
    match with_server(directory, &settings.acme_ca, register).await {
        Ok(account) => {
            write(here, Some(CertificateChange::SetAccount(account))).await?;
            Ok(Some(News::Confirmed))
        }
        Err(mut failure) => {
            failure
                .reason
                .insert_str(0, "cannot register the swarm's ACME account: ");
            tracing::warn!(reason = failure.shown(), "no certificate can be ordered");
            Ok(Some(News::Failed(Box::new(settings), failure)))
        }
    }
}

async fn fail(
    here: &LocalControl,
    attempt: &Attempt,
    failure: &Failure,
) -> Result<Option<News>, StepError> {
    let (host, reason) = (&attempt.host, failure.shown());
    tracing::warn!(host, reason, "the order of a certificate failed");
    let change = attempt.failed(&here.machine.view(), failure, wall());
    write(here, change).await?;
    Ok(attempt.doubts(failure))
}

/// Waits until every router answers the attempt's challenge, because the server may ask any of them.
async fn routers_ready(here: &LocalControl, attempt: &Attempt) -> Result<(), Failure> {
    let index = attempt.answered_from(&here.machine.view());
    let mut followed = here.driver.routers_follow();
    let reached = followed.wait_for(|at| *at >= index).map(|it| it.is_ok());
    let reason = if !attempt.uses_dns && timeout(ROUTERS_WAIT, reached).await != Ok(true) {
        "not all routers have confirmed the route, so its validation could fail: run `starling swarm doctor`"
    } else if !attempt.is_wanted(&here.machine.view()) {
        "the route or the ACME settings changed during the order"
    } else {
        return Ok(());
    };
    Err(Failure::new(FailureKind::Transient, reason))
}

async fn write(here: &LocalControl, change: Option<CertificateChange>) -> Result<(), ControlError> {
    let Some(change) = change else {
        return Ok(());
    };
    here.write_own(Write::Routing(Box::new(RoutingWrite::Certificate(change))))
        .await
}

/// The leader's [`leader::CheckKey`].
pub(crate) fn check_key(secret: &[u8]) -> Result<(), String> {
    let bundle = pki::sites::Bundle::read(secret, secret);
    bundle.map(drop).map_err(|why| why.to_string())
}
