//! What the replicated state requires of a provider.

use crate::certificates::{Source, pause, sources};
use model::address::FloatingAddress;
use model::encryption::is_public;
use model::node::Away;
use model::notify::Failure;
use model::provider::{
    Call, Goal, PUBLIC_ADDRESS_LABEL, Provider, ProviderSpec, Purpose, server_name,
};
use model::{Availability, Node, NodeState};
use std::collections::BTreeMap;
use std::net::IpAddr;
use store::{Event, Store};

/// Whether an event can change the result of [`goals`].
pub fn matters(event: &Event) -> bool {
    matches!(event, Event::Cluster(_) | Event::Node(_)) || crate::certificates::matters(event)
}

/// The provider's goals, one for each address and name. Returns `None` in a clone, and while a restored swarm waits
/// for its nodes.
pub fn goals(view: &Store, provider: &Provider) -> Option<Vec<Goal>> {
    let (state, spec) = (
        &view.cluster().filter(|_| pause(view).is_none())?.routing,
        &provider.spec,
    );
    let addresses = state
        .addresses
        .iter()
        .filter(|it| it.spec.provider == spec.name);
    let mut all = Vec::from_iter(addresses.filter_map(|it| of_address(view, it)));
    all.extend(
        spec.records
            .iter()
            .filter_map(|name| of_record(view, provider, name)),
    );

    let published = provider.calls.iter().map(|it| &it.goal).filter(|goal| {
        matches!(goal.purpose, Purpose::Challenge | Purpose::Cleanup)
            && spec.zone_of(&goal.subject).is_some()
    });
    let mut challenges = BTreeMap::from_iter(published.map(|goal| {
        (
            goal.subject.clone(),
            Goal {
                purpose: Purpose::Cleanup,
                ..goal.clone()
            },
        )
    }));
    let sources = std::cell::LazyCell::new(|| sources(view));
    let orders = view.site_certificates().filter_map(|site| {
        let order = site.order.as_ref().filter(|it| !it.txt.is_empty())?;
        let is_wanted = state.dns_provider(&site.host)?.spec.name == spec.name
            && sources.get(site.host.as_str()) == Some(&Source::Acme(&order.directory));
        is_wanted.then(|| {
            (
                site.failure.as_ref().map(|it| it.retry_at),
                challenge(&site.host, &order.txt),
            )
        })
    });
    // A wildcard and its parent domain need the same TXT name, so only one has it at a time. An order that waits after
    // a failure lets the other go first.
    let mut orders = Vec::from_iter(orders);
    orders.sort_by_cached_key(|(retry_at, goal)| {
        (
            goal.subject.clone(),
            *retry_at,
            provider.calls.iter().all(|it| it.goal != *goal),
        )
    });
    orders.dedup_by(|(_, a), (_, b)| a.subject == b.subject);
    for (_, goal) in orders {
        // A record that cannot be removed must not prevent the next certificate.
        let is_free = |call: &Call| {
            call.goal.value == goal.value
                || (call.goal.purpose == Purpose::Cleanup && call.failure.is_some())
        };
        if provider.call(&goal.subject).is_none_or(is_free) {
            challenges.insert(goal.subject.clone(), goal);
        }
    }
    all.extend(challenges.into_values());
    all.extend(spec.zones.iter().map(|it| of_zone(it)));
    Some(all)
}

/// The goal that answers the DNS-01 challenge for a host name.
pub fn challenge(host: &str, txt: &str) -> Goal {
    Goal {
        purpose: Purpose::Challenge,
        subject: format!("_acme-challenge.{}", host.trim_start_matches("*.")),
        value: txt.into(),
    }
}

/// The goal that shows whether the token can read a zone. Its name is that of the record of `provider test`.
pub fn of_zone(zone: &str) -> Goal {
    Goal {
        purpose: Purpose::Zone,
        subject: format!("_starling-test.{zone}"),
        value: zone.into(),
    }
}

/// The provider that moves the address.
pub(crate) fn provider_of<'a>(view: &'a Store, address: &FloatingAddress) -> Option<&'a Provider> {
    Some(view.cluster()?.routing.provider(&address.spec.provider)?)
}

fn of_address(view: &Store, address: &FloatingAddress) -> Option<Goal> {
    let holder = view.node(address.holder.as_ref()?)?;
    let found = provider_of(view, address)?
        .server(holder)
        .map(|it| it.found.as_str());
    Some(Goal {
        purpose: Purpose::Address,
        subject: address.spec.address.addr().to_string(),
        value: found
            .filter(|it| !it.is_empty())
            .unwrap_or(server_name(holder))
            .into(),
    })
}

/// The call that gives the address to its present holder, once it is committed.
pub(crate) fn call_of<'a>(view: &'a Store, address: &FloatingAddress) -> Option<&'a Call> {
    let goal = of_address(view, address)?;
    provider_of(view, address)?
        .calls
        .iter()
        .find(|it| it.goal == goal)
}

/// Whether the address has a provider, which has yet to show it at its holder.
pub(crate) fn is_pending(view: &Store, address: &FloatingAddress) -> bool {
    of_address(view, address).is_some()
        && call_of(view, address).is_none_or(|it| it.confirmed_at.is_none())
}

/// Why the provider has not completed the address's last move.
pub(crate) fn failed_move<'a>(view: &'a Store, address: &FloatingAddress) -> Option<&'a Failure> {
    let call = call_of(view, address).filter(|it| it.confirmed_at.is_none())?;
    call.failure
        .as_ref()
        .filter(|_| !address.former_holders.is_empty())
}

/// Why a provider cannot get these records: a new one would stay without an address, because all are private.
pub(crate) fn private_record(view: &Store, spec: &ProviderSpec) -> Option<String> {
    let old = view.cluster()?.routing.provider(&spec.name);
    let is_new = |name: &&String| old.is_none_or(|it| !it.spec.records.contains(name));
    let mut names = spec.records.iter().filter(is_new);
    let name = names.find(|it| model::route::is_public(it))?;
    let has_address = |node: &std::sync::Arc<Node>| {
        node.spec.labels.contains_key(PUBLIC_ADDRESS_LABEL)
            || node.status.addr.parse().is_ok_and(is_public)
    };
    (!view.nodes().any(has_address)).then(|| {
        format!(
            "the nodes have only private addresses, and {name} may have a public one now: name the address for its clients, even a private one, with 'starling node update --label-add {PUBLIC_ADDRESS_LABEL}=IP NODE'"
        )
    })
}

/// The goal for the DNS record `name`. Clients follow a change only after the TTL, so the record stays with its node
/// while that may serve, and also while no other node can.
fn of_record(view: &Store, provider: &Provider, name: &str) -> Option<Goal> {
    let (settings, old) = (
        &view.cluster()?.spec.routing,
        provider.call(name).map(|it| &it.goal),
    );
    let present: Option<IpAddr> = old.and_then(|it| it.value.parse().ok());
    // Once any node has the label with a public address, only the nodes with that label count.
    let are_labelled = view
        .nodes()
        .any(|it| it.spec.labels.contains_key(PUBLIC_ADDRESS_LABEL));
    let rank = |node: &Node| {
        let address: IpAddr = match are_labelled {
            true => node.spec.labels.get(PUBLIC_ADDRESS_LABEL)?,
            false => &node.status.addr,
        }
        .parse()
        .ok()?;
        let (is_present, status) = (present == Some(address), &node.status);
        let serves =
            status.state == NodeState::Ready || (is_present && status.state != NodeState::Down);
        // The IP version must stay, because an A and an AAAA record would exist side by side.
        let fits =
            !address.is_loopback() && present.is_none_or(|it| it.is_ipv4() == address.is_ipv4());
        // Without the label, the first record of a public name must be public, because it may replace that of a working site.
        let may_be_private =
            are_labelled || present.map_or(!model::route::is_public(name), |it| !is_public(it));
        let fits = fits && (may_be_private || is_public(address));
        let is_drained = node.spec.availability == Availability::Drain;
        // Unlike a worker, a manager is known to accept connections.
        let rank = (
            node.manager.is_none() && !are_labelled,
            is_drained,
            !is_present,
            address,
        );
        (serves && fits && status.away != Away::Host && settings.admits(node)).then_some(rank)
    };
    let best = view.nodes().filter_map(|it| rank(it)).min();
    best.map(|(.., address)| Goal {
        purpose: Purpose::Record,
        subject: name.into(),
        value: address.to_string(),
    })
    .or_else(|| old.cloned())
}
