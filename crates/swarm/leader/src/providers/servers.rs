//! Decides when a node is looked up at its provider, so that an unknown node is noticed before a failover needs it.

use super::MAX_RETRY_AFTER;
use crate::notify::Undelivered;
use model::provider::{MAX_SERVERS, Provider, ProviderSpec, Server, server_name};
use model::{Node, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// The time until a node that was found is looked up again, and one that was not.
const KNOWN_PAUSE: Duration = Duration::from_secs(600);
const UNKNOWN_PAUSE: Duration = Duration::from_secs(60);
/// The pause of all lookups after an error. They share the rate limit with failovers.
const ERROR_PAUSE: Duration = Duration::from_secs(10);

/// The first [`MAX_SERVERS`] nodes that may hold one of the provider's addresses.
pub fn possible_holders(view: &Store, provider: &Provider) -> Vec<Arc<Node>> {
    let addresses = view
        .cluster()
        .into_iter()
        .flat_map(|it| &it.routing.addresses);
    let addresses = Vec::from_iter(addresses.filter(|it| it.spec.provider == provider.spec.name));
    let nodes = view.nodes().take_while(|_| !addresses.is_empty());
    let nodes = nodes.filter(|node| addresses.iter().any(|it| it.admits(node)));
    nodes.take(MAX_SERVERS).cloned().collect()
}

/// The answers to store about these nodes, given the `new` ones; `None` if the stored answers are the same.
pub fn to_record(provider: &Provider, nodes: &[Arc<Node>], new: &[Server]) -> Option<Vec<Server>> {
    let all = nodes.iter().filter_map(|node| {
        let new = new.iter().find(|it| it.node == node.id);
        new.or(provider.server(node)).cloned()
    });
    Some(Vec::from_iter(all)).filter(|it| *it != provider.servers)
}

/// What one leader remembers of its lookups at one provider.
#[derive(Default)]
pub struct Lookups {
    spec: ProviderSpec,
    /// The last lookup of each node.
    last: BTreeMap<NodeId, Lookup>,
    paused_until: Timestamp,
}

/// When a node was looked up, and under which name.
struct Lookup {
    at: Timestamp,
    name: String,
}

impl Lookups {
    /// Which of the [`possible_holders`] to look up next, and when.
    pub fn next<'a>(
        &mut self,
        provider: &Provider,
        nodes: &'a [Arc<Node>],
    ) -> Option<(&'a Arc<Node>, Timestamp)> {
        if self.spec != provider.spec {
            *self = Lookups::default();
            self.spec = provider.spec.clone();
        }
        self.last.retain(|id, lookup| {
            nodes
                .iter()
                .any(|it| it.id == *id && server_name(it) == lookup.name)
        });
        let due = |node: &Node| {
            let pause = match provider.knows(node) {
                Some(true) => KNOWN_PAUSE,
                Some(false) => UNKNOWN_PAUSE,
                None => ERROR_PAUSE,
            };
            self.last
                .get(&node.id)
                .map(|it| it.at + pause)
                .unwrap_or_default()
        };
        let node = nodes
            .iter()
            .min_by_key(|it| (due(it), provider.knows(it)))?;
        Some((node, due(node).max(self.paused_until)))
    }

    /// Notes the end of a lookup. An error says nothing about the node.
    pub fn done(&mut self, node: &Node, error: Option<&Undelivered>, now: Timestamp) {
        self.last.insert(
            node.id.clone(),
            Lookup {
                at: now,
                name: server_name(node).into(),
            },
        );
        if let Some(error) = error {
            let asked = error.retry_after.unwrap_or_default();
            self.paused_until = now + asked.clamp(ERROR_PAUSE, MAX_RETRY_AFTER);
        }
    }
}
