//! The engine's view of the facts about this host's networks and standalone containers.

use super::{Done, KnownFacts, Networks, lock};
use model::doctor::Problem;
use model::network::{Attachment, Fact, FactKey, StandaloneContainer};
use model::{Network, NetworkId, NodeId};
use network::Diagnostics;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

/// A read-only view of the facts. It stops changing when its [`Networks`] is dropped.
#[derive(Clone)]
pub(crate) struct FactsView {
    known: Arc<Mutex<KnownFacts>>,
    done: watch::Receiver<Done>,
    diagnostics: Diagnostics,
}

impl Networks {
    pub(crate) fn facts_view(&self) -> FactsView {
        FactsView {
            known: Arc::clone(&self.known),
            done: self.done.clone(),
            diagnostics: self.plane.diagnostics(),
        }
    }
}

impl FactsView {
    /// The cluster networks that this host needs.
    pub(crate) fn networks(&self) -> Vec<Arc<Network>> {
        let known = lock(&self.known);
        // Keys of networks come first.
        let networks = known.facts.values().map_while(|fact| match fact {
            Fact::Network(network) => Some(Arc::clone(network)),
            _ => None,
        });
        networks.collect()
    }

    /// The ingress network, if it is among these attachments.
    pub(crate) fn ingress_among(&self, attachments: &[Attachment]) -> Option<NetworkId> {
        let known = lock(&self.known);
        let mut networks = attachments
            .iter()
            .filter_map(|on| known.network(&on.network));
        networks
            .find(|network| network.spec.ingress)
            .map(|network| network.id.clone())
    }

    /// The problems with these networks on this host.
    pub(crate) async fn problems(&self) -> Vec<Problem> {
        self.diagnostics.problems().await
    }

    /// The standalone containers of `node`, each paired with a network on which it has addresses.
    pub(crate) fn standalone_containers_of(&self, node: &NodeId) -> Vec<(String, NetworkId)> {
        let known = lock(&self.known);
        let standalone_containers =
            known
                .standalone_containers
                .iter()
                .filter_map(|key| match known.facts.get(key)? {
                    Fact::Member(m) if m.node == *node => {
                        Some((m.task.to_string(), m.network.clone()))
                    }
                    _ => None,
                });
        standalone_containers.collect()
    }

    /// Waits until new facts are applied to the kernel. Returns `None` if no more will come.
    pub(crate) async fn changed(&mut self) -> Option<()> {
        self.done.changed().await.ok()
    }

    /// Waits until the kernel is configured for this standalone container on the network.
    pub(crate) async fn carries(
        mut self,
        network: &NetworkId,
        standalone_container: &StandaloneContainer,
    ) -> Option<()> {
        let key = FactKey::Member(
            network.clone(),
            standalone_container.container.as_str().into(),
        );
        loop {
            let came = {
                let known = lock(&self.known);
                known.facts.contains_key(&key).then_some(known.came)
            };
            match came {
                Some(came) => {
                    return self
                        .done
                        .wait_for(|done| *done >= came)
                        .await
                        .ok()
                        .map(drop);
                }
                None => self.changed().await?,
            }
        }
    }

    /// Waits until the facts no longer list a container on a network.
    pub(crate) async fn lacks(mut self, network: &NetworkId, container: &str) {
        let key = FactKey::Member(network.clone(), container.into());
        while lock(&self.known).facts.contains_key(&key) && self.changed().await.is_some() {}
    }
}
