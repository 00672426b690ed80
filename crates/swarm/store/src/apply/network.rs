//! Changes to networks. After creation, only the host endpoints and standalone containers change.

use super::Run;
use crate::guard::exists;
use model::{Change, Network, NodeId, Refusal};

impl Run<'_> {
    pub(super) fn change_network(&mut self, change: &Change) -> Result<(), Refusal> {
        match change {
            Change::CreateNetwork(network) => {
                if self.tables.networks.contains_key(&network.id) {
                    return Err(exists("network", network.id.as_str()));
                }
                self.tables.network_has_no_conflict(network)?;
                let mut new = Network::clone(network);
                new.meta = self.new_meta();
                self.put(new);
            }
            Change::SetNetworkHosts { id, hosts } => {
                let old = self.tables.known_network(id)?;
                self.tables.host_addresses_are_free(&old, hosts)?;
                let mut new = Network::clone(&old);
                new.hosts.clone_from(hosts);
                self.put(new);
            }
            Change::PutStandaloneContainer {
                network,
                standalone_container,
            } => {
                let old = self.tables.known_network(network)?;
                self.tables
                    .standalone_container_may_join(&old, standalone_container)?;
                let mut new = Network::clone(&old);
                new.standalone_containers.insert(
                    standalone_container.container.clone(),
                    standalone_container.clone(),
                );
                self.put(new);
            }
            Change::RemoveStandaloneContainer { network, container } => {
                let old = self.tables.known_network(network)?;
                let mut new = Network::clone(&old);
                new.standalone_containers.remove(container);
                self.put(new);
            }
            Change::RemoveNetwork { id } => {
                self.tables.known_network(id)?;
                self.tables.network_is_unused(id)?;
                self.remove::<Network>(id);
            }
            _ => unreachable!("Run::one sends only changes of networks"),
        }
        Ok(())
    }

    pub(super) fn remove_standalone_containers_of(&mut self, node: &NodeId) {
        let networks = self.tables.networks.values();
        let visited = networks.filter(|n| {
            n.standalone_containers
                .values()
                .any(|standalone_container| standalone_container.node == *node)
        });
        let visited: Vec<Network> = visited.map(|n| Network::clone(n)).collect();
        for mut network in visited {
            network
                .standalone_containers
                .retain(|_, standalone_container| standalone_container.node != *node);
            self.put(network);
        }
    }
}
