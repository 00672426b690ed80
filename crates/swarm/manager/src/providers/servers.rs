//! Looks nodes up at their provider. [`leader::providers::servers`] decides when.

use super::ERROR_PAUSE;
use super::caller::Caller;
use crate::clock::Clock;
use crate::control::LocalControl;
use crate::notify::send::failed;
use leader::notify::Undelivered;
use leader::providers::servers::{Lookups, possible_holders, to_record};
use model::Node;
use model::control::Write;
use model::provider::{
    PUBLIC_ADDRESS_LABEL, Provider, ProviderChange, ProviderSpec, SERVER_LABEL, Server, server_name,
};
use model::routing::RoutingWrite;
use provider::{Action, Run, Template};
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::net::IpAddr;
use std::sync::Arc;
use store::Event;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::sleep;

/// The most characters of the reason why no server was found. A reason is stored for each node.
const MAX_REASON: usize = 200;

/// Looks up the nodes that are due, while this manager leads. Only one lookup runs at a time, so that failovers have most
/// of the provider's rate limit.
pub(super) async fn lead(here: &LocalControl) {
    let (mut events, clock) = (here.machine.events(), Clock::start());
    let mut all = BTreeMap::<String, Lookups>::new();
    loop {
        let (mut wakes, providers) = (Vec::new(), providers(here));
        all.retain(|name, _| providers.iter().any(|it| it.spec.name == *name));
        for provider in providers {
            let template = Template::read(&provider.spec.template).ok();
            let template = template.filter(Template::finds_servers);
            let nodes = possible_holders(&here.machine.view(), &provider);
            let (lookups, mut new) = (all.entry(provider.spec.name.clone()).or_default(), None);
            if let Some((template, (node, due))) = template.zip(lookups.next(&provider, &nodes)) {
                if due <= clock.now() {
                    let outcome =
                        isolation::catch_async(look_up(here, &provider.spec, &template, node))
                            .await;
                    let outcome = outcome.unwrap_or_else(|it| Err(failed(it.to_string())));
                    lookups.done(node, outcome.as_ref().err(), clock.now());
                    new = outcome.ok();
                }
                wakes.push(due);
            }
            if !record(here, &provider.spec, new.as_slice()).await {
                sleep(ERROR_PAUSE).await;
                wakes.push(clock.now());
            }
        }
        let wake = wakes.into_iter().min();
        let matters = |it: &Event| matches!(it, Event::Cluster(_) | Event::Node(_));
        loop {
            tokio::select! {
                () = sleep(clock.until(wake.unwrap_or_default())), if wake.is_some() => break,
                batch = events.recv() => match batch {
                    Ok(batch) if !batch.events.iter().any(matters) => {}
                    Ok(_) | Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return,
                },
            }
        }
        events = events.resubscribe();
    }
}

fn providers(here: &LocalControl) -> Vec<Arc<Provider>> {
    let view = here.machine.view();
    view.cluster()
        .map(|it| it.routing.providers.clone())
        .unwrap_or_default()
}

/// Stores the `new` results of lookups, unless the provider's spec is no longer `spec`, and forgets the results for nodes
/// that cannot hold its addresses. Returns false if the write fails.
pub(super) async fn record(here: &LocalControl, spec: &ProviderSpec, new: &[Server]) -> bool {
    let provider = providers(here).into_iter().find(|it| it.spec == *spec);
    let servers =
        provider.and_then(|it| to_record(&it, &possible_holders(&here.machine.view(), &it), new));
    let Some(servers) = servers else {
        return true;
    };
    let name = spec.name.clone();
    let write = RoutingWrite::Provider(ProviderChange::Servers { name, servers });
    here.write_own(Write::Routing(Box::new(write)))
        .await
        .is_ok()
}

/// The floating addresses that this provider moves.
pub(super) fn addresses(here: &LocalControl, spec: &ProviderSpec) -> Vec<IpAddr> {
    let view = here.machine.view();
    let all = view
        .cluster()
        .into_iter()
        .flat_map(|it| &it.routing.addresses);
    Vec::from_iter(
        all.filter(|it| it.spec.provider == spec.name)
            .map(|it| it.spec.address.addr()),
    )
}

/// Finds a node's server at the provider by its name, or else by its addresses. An error means that the provider has not
/// said whether the server exists.
pub(super) async fn look_up(
    here: &LocalControl,
    spec: &ProviderSpec,
    template: &Template,
    node: &Node,
) -> Result<Server, Undelivered> {
    let (mut caller, asked) = (Caller::new(here, spec).await?, server_name(node));
    let server = |found: &str, reason: &str| Server {
        node: node.id.clone(),
        asked: asked.into(),
        found: found.into(),
        reason: format!("{reason:.MAX_REASON$}"),
    };
    let Some(mut reason) = refutation(&mut caller, here, spec, template, asked).await? else {
        return Ok(server(asked, ""));
    };
    let mut own = BTreeSet::from([node.status.addr.clone()]);
    own.extend(node.spec.labels.get(PUBLIC_ADDRESS_LABEL).cloned());
    // A private address proves little, so a node whose label names its server is never searched by address.
    let searches = template.has(Action::FindServer) && !node.spec.labels.contains_key(SERVER_LABEL);
    own.retain(|it| searches && it.parse::<IpAddr>().is_ok());
    for address in own {
        let values = [("token", &*spec.token.text), ("node_address", &*address)];
        let mut run = Run::new(template, Action::FindServer, &values);
        if let Err(error) = caller.complete(&mut run, || ready(true)).await
            && !run.is_refuted()
        {
            return Err(error);
        }
        match run.server() {
            None => reason += &format!("; no single server has the address {address}"),
            // The name is checked too, because an address is moved to a server by its name, which another server may also have.
            Some(name) => match refutation(&mut caller, here, spec, template, name).await? {
                None => return Ok(server(name, "")),
                Some(why) => reason = why,
            },
        }
    }
    Ok(server("", &reason))
}

/// Why moving an address would not find the server of this name, or `None` if it would find it.
async fn refutation(
    caller: &mut Caller<'_>,
    here: &LocalControl,
    spec: &ProviderSpec,
    template: &Template,
    name: &str,
) -> Result<Option<String>, Undelivered> {
    let address = addresses(here, spec).first().map(IpAddr::to_string);
    let mut values = vec![("token", &*spec.token.text), ("server", name)];
    values.extend(address.as_deref().map(|it| ("address", it)));
    let mut run = Run::lookup(template, &values);
    match caller.complete(&mut run, || ready(true)).await {
        Err(error) if run.is_refuted() => Ok(Some(error.reason)),
        outcome => outcome.map(|()| None),
    }
}
