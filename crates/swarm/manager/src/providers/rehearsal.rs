//! `provider test`: makes the kinds of calls that failovers and renewals need, and moves nothing.

use super::attempt::begin;
use super::caller::Caller;
use super::servers::{addresses, look_up, record};
use crate::control::LocalControl;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use leader::addresses::{choose, obstacle};
use leader::providers::of_zone;
use leader::providers::servers::possible_holders;
use model::control::{ControlError, Found};
use model::provider::{Finding, Goal, MAX_SERVERS, Provider, ProviderSpec, Purpose, server_remedy};
use provider::{Action, Run, Template};
use std::future::ready;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a client waits for a test.
pub(crate) const TEST_LIMIT: Duration = Duration::from_secs(300);
/// How many nodes, addresses or zones are tested at a time.
const AT_ONCE: usize = 4;
/// How often a record is read back, and the pause before that.
const READS: u32 = 10;
const READ_PAUSE: Duration = Duration::from_secs(1);
/// The text of the TXT record. It is always the same, so that a test removes what an interrupted one has left.
const TEXT: &str = "starling-provider-test";

/// One test runs at a time, because two would remove each other's record.
static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

pub(crate) async fn test(here: &LocalControl, name: &str) -> Result<Found, ControlError> {
    let cluster = here.machine.view().cluster().cloned();
    let provider = cluster.and_then(|it| it.routing.provider(name).cloned());
    let missing = || format!("provider {} not found", model::audit::object_name(name));
    let provider = provider.ok_or_else(|| ControlError::NotFound(missing()))?;
    let template =
        Template::read(&provider.spec.template).map_err(ControlError::FailedPrecondition)?;
    let work = async {
        let (turn, here) = (TURN.lock().await, here.clone());
        // The test runs in its own task, so that its TXT record is removed even if the client leaves.
        let all = async move {
            let (_turn, spec) = (turn, &provider.spec);
            let mut tested = of_nodes(&here, &provider, &template).await;
            let mut rest: Vec<BoxFuture<'_, Finding>> = Vec::new();
            for ip in addresses(&here, spec) {
                rest.push(Box::pin(of_address(&here, spec, &template, ip)));
            }
            for zone in &spec.zones {
                rest.push(Box::pin(of_record(&here, spec, &template, zone)));
            }
            tested.extend(in_turn(rest).await);
            tested
        };
        isolation::plain::spawn(all).await
    };
    let slow = "the provider is too slow for a test: see 'starling provider ls'";
    let tested = timeout(TEST_LIMIT, work)
        .await
        .map_err(|_| ControlError::FailedPrecondition(slow.into()))?;
    Ok(Found {
        tested: tested.map_err(|_| ControlError::Internal(isolation::Panicked.to_string()))?,
        ..Found::default()
    })
}

fn in_turn<'a, T: Send + 'a>(all: Vec<BoxFuture<'a, T>>) -> BoxFuture<'a, Vec<T>> {
    Box::pin(futures_util::stream::iter(all).buffered(AT_ONCE).collect())
}

fn finding(subject: String, outcome: Result<String, String>) -> Finding {
    Finding {
        subject,
        is_failure: outcome.is_err(),
        text: outcome.unwrap_or_else(|it| it),
    }
}

async fn of_nodes(here: &LocalControl, provider: &Provider, template: &Template) -> Vec<Finding> {
    let spec = &provider.spec;
    let nodes =
        match addresses(here, spec).is_empty() && spec.zones.is_empty() && spec.moves_addresses {
            true => Vec::from_iter(here.machine.view().nodes().take(MAX_SERVERS).cloned()),
            false => possible_holders(&here.machine.view(), provider),
        };
    if !nodes.is_empty() && !template.finds_servers() {
        let text = "not tested: the template does not read a server before it writes";
        return vec![finding("nodes".into(), Ok(text.into()))];
    }
    let mut lookups: Vec<BoxFuture<'_, _>> = Vec::new();
    for node in &nodes {
        lookups.push(Box::pin(look_up(here, spec, template, node)));
    }
    let outcomes = in_turn(lookups).await;
    let servers = Vec::from_iter(outcomes.iter().flatten().cloned());
    record(here, spec, &servers).await;
    let all = nodes.iter().zip(outcomes).map(|(node, outcome)| {
        let outcome = match outcome {
            Err(error) => Err(error.reason),
            Ok(it) if it.found.is_empty() => Err(format!("{}: {}", it.reason, server_remedy(node))),
            Ok(it) if it.found == it.asked => Ok(format!("it is the server {}", it.found)),
            Ok(it) => Ok(format!("it has the address of the server {}", it.found)),
        };
        finding(format!("node {}", node.hostname()), outcome)
    });
    let mut all = Vec::from_iter(all);
    all.sort_by(|a, b| a.subject.cmp(&b.subject));
    all
}

async fn of_address(
    here: &LocalControl,
    spec: &ProviderSpec,
    template: &Template,
    ip: IpAddr,
) -> Finding {
    let outcome = async {
        let mut rights = "the token is not tested, because the template has no test_address";
        if template.has(Action::TestAddress) {
            let address = ip.to_string();
            let values = [("token", &*spec.token.text), ("address", &*address)];
            complete(
                here,
                spec,
                &mut Run::new(template, Action::TestAddress, &values),
            )
            .await?;
            rights = "the token may move it";
        }
        Ok(format!("{rights}; {}", failover(here, ip)?))
    };
    finding(format!("address {ip}"), outcome.await)
}

/// Says which node would take the address if its holder failed. The error says why none would.
fn failover(here: &LocalControl, ip: IpAddr) -> Result<String, String> {
    let view = here.machine.view();
    let address = view.cluster().and_then(|it| it.routing.address(ip));
    let holder = address.and_then(|it| view.node(it.holder.as_ref()?));
    let (address, holder) = address
        .zip(holder)
        .ok_or("no node holds it: see 'starling address ls'")?;
    let name = holder.hostname();
    if let Some((reason, remedy)) = obstacle(&view, address) {
        return Err(format!(
            "it would stay with {name}, because {reason}: {remedy}"
        ));
    }
    match choose(&view, address, Some(&holder.id)).and_then(|id| view.node(&id)) {
        Some(next) => Ok(format!("if {name} fails, {} takes it", next.hostname())),
        None => Err(format!(
            "it would stay with {name}: let a second ready node match its constraints"
        )),
    }
}

async fn of_record(
    here: &LocalControl,
    spec: &ProviderSpec,
    template: &Template,
    zone: &str,
) -> Finding {
    let goal = |purpose| Goal {
        purpose,
        value: TEXT.into(),
        ..of_zone(zone)
    };
    let (add, remove) = (goal(Purpose::Challenge), goal(Purpose::Cleanup));
    let added = reach(here, spec, template, &add).await;
    // The record is removed even if adding it has failed, because that write may still have had its effect.
    let removed = reach(here, spec, template, &remove).await;
    let done = || format!("the TXT record {} was written and removed", add.subject);
    finding(format!("zone {zone}"), added.and(removed).map(|()| done()))
}

async fn reach(
    here: &LocalControl,
    spec: &ProviderSpec,
    template: &Template,
    goal: &Goal,
) -> Result<(), String> {
    let (mut why, mut is_accepted) = (String::new(), false);
    for _ in 0..READS {
        let mut run = begin(template, spec, goal);
        match complete(here, spec, &mut run).await {
            Ok(()) if run.is_confirmed() => return Ok(()),
            Ok(()) => {
                (why, is_accepted) = ("it accepts the change, but does not show it".into(), true)
            }
            // A provider may refuse a repetition while it applies the change.
            Err(error) => why = error,
        }
        if !is_accepted {
            break;
        }
        sleep(READ_PAUSE).await;
    }
    Err(format!("cannot {goal}: {why}"))
}

async fn complete(
    here: &LocalControl,
    spec: &ProviderSpec,
    run: &mut Run<'_>,
) -> Result<(), String> {
    let mut caller = Caller::new(here, spec).await.map_err(|it| it.reason)?;
    caller
        .complete(run, || ready(true))
        .await
        .map_err(|it| it.reason)
}
