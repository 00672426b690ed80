//! Calls to providers that fail, or cannot be made.

use crate::Kind;
use model::problem::Problem;
use model::provider::{PUBLIC_ADDRESS_LABEL, Purpose, server_remedy};
use model::routing::RoutingState;
use store::Store;

pub(crate) fn of_swarm(view: &Store, state: &RoutingState) -> Vec<Problem> {
    let (kind, mut all) = (Kind::ProviderCall, Vec::new());
    if state.suspended {
        return all;
    }
    for provider in &state.providers {
        let name = &provider.spec.name;
        let remedy = format!(
            "the leader keeps trying; 'starling provider test {name}' checks the token and each node, and 'starling provider set {name}' changes the settings"
        );
        for node in provider.servers.iter().filter_map(|it| view.node(&it.node)) {
            if let Some(server) = provider.server(node).filter(|it| it.found.is_empty()) {
                let (host, reason) = (node.hostname(), &server.reason);
                let text = format!(
                    "provider {name} does not know node {host}, so no floating address can move there ({reason})"
                );
                all.push(Kind::ProviderServer.warning(host, text, server_remedy(node)));
            }
        }
        for call in &provider.calls {
            let Some(failure) = &call.failure else {
                continue;
            };
            let (goal, reason) = (&call.goal, &failure.reason);
            let text = format!("provider {name} cannot {goal} ({reason})");
            let is_down = call.confirmed_at.is_none()
                && matches!(goal.purpose, Purpose::Address | Purpose::Record);
            all.push(match is_down {
                true => kind.error(&goal.subject, text, &remedy),
                false => kind.warning(&goal.subject, text, &remedy),
            });
        }
        for record in provider
            .spec
            .records
            .iter()
            .filter(|it| provider.call(it).is_none())
        {
            let remedy = format!("give the nodes with routers the label {PUBLIC_ADDRESS_LABEL}=IP");
            all.push(kind.error(
                record,
                format!("no node has an address for the record {record}"),
                remedy,
            ));
        }
    }
    // A clone has no providers.
    for spec in state.addresses.iter().map(|it| &it.spec) {
        let (name, ip) = (&spec.provider, spec.address.addr().to_string());
        if !name.is_empty() && state.provider(name).is_none() {
            let text = format!("the provider of the floating address {ip} is missing");
            all.push(kind.error(&ip, text, format!("run 'starling provider set {name}'")));
        }
    }
    all
}
