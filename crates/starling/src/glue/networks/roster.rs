//! What the managers say of this host's networks and of its containers that are no tasks, for the engine.

use super::{Done, Known, Networks, lock};
use model::doctor::Problem;
use model::network::{Attachment, Fact, FactKey, StandaloneContainer};
use model::{Network, NetworkId, NodeId};
use network::Diagnostics;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

/// It ends with its [`Networks`].
#[derive(Clone)]
pub(crate) struct Roster {
    known: Arc<Mutex<Known>>,
    done: watch::Receiver<Done>,
    diagnostics: Diagnostics,
}

impl Networks {
    pub(crate) fn roster(&self) -> Roster {
        Roster {
            known: Arc::clone(&self.known),
            done: self.done.clone(),
            diagnostics: self.plane.diagnostics(),
        }
    }
}

impl Roster {
    /// The networks that this host has to carry.
    pub(crate) fn networks(&self) -> Vec<Arc<Network>> {
        let known = lock(&self.known);
        // Keys of networks come first.
        let networks = known.facts.values().map_while(|fact| match fact {
            Fact::Network(network) => Some(Arc::clone(network)),
            _ => None,
        });
        networks.collect()
    }

    /// The network of published ports, if it is one of these.
    pub(crate) fn ingress_among(&self, attachments: &[Attachment]) -> Option<NetworkId> {
        let known = lock(&self.known);
        let mut networks = attachments
            .iter()
            .filter_map(|on| known.network(&on.network));
        networks
            .find(|network| network.spec.ingress)
            .map(|network| network.id.clone())
    }

    /// What is wrong with them on this host.
    pub(crate) async fn problems(&self) -> Vec<Problem> {
        self.diagnostics.problems().await
    }

    /// Containers of `node`, each with a network on which it has addresses.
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

    /// Returns when news were brought to the kernel; none when there will be no more.
    pub(crate) async fn changed(&mut self) -> Option<()> {
        self.done.changed().await.ok()
    }

    /// Returns when the kernel has the network with this standalone container.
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

    /// Returns when this host has heard that a container is not on a network.
    pub(crate) async fn lacks(mut self, network: &NetworkId, container: &str) {
        let key = FactKey::Member(network.clone(), container.into());
        while lock(&self.known).facts.contains_key(&key) && self.changed().await.is_some() {}
    }
}
