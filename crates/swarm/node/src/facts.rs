//! The network facts received from the managers. They are also stored in the exec root, so that a restarted daemon can
//! use them before it has found a manager.

use model::network::{Fact, FactKey, Facts, MemberFact, Protocol};
use model::{Network, NetworkId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::Path;

/// The name of the file, which is stored next to the containers' network state.
const FILE: &str = "facts";
/// The number of bytes that may be appended to a small file before it is rewritten. A large file may double in size.
const MIN_APPEND_BYTES: usize = 64 << 10;

/// The facts received from the managers.
#[derive(Default)]
pub(super) struct KnownFacts {
    pub(super) facts: BTreeMap<FactKey, Fact>,
    /// The keys of the facts about standalone containers.
    pub(super) standalone_containers: BTreeSet<FactKey>,
    /// The number of messages received.
    pub(super) came: u64,
    /// The log index of the last message.
    pub(super) index: u64,
}

impl KnownFacts {
    pub(super) fn take(&mut self, facts: Facts) {
        self.came += 1;
        if facts.complete {
            self.index = 0;
        }
        self.index = self.index.max(facts.index);
        for key in facts.update(&mut self.facts).into_keys() {
            match self.facts.get(&key) {
                Some(Fact::Member(member)) if member.is_standalone_container() => {
                    self.standalone_containers.insert(key)
                }
                _ => self.standalone_containers.remove(&key),
            };
        }
    }

    /// All facts as one complete message.
    pub(super) fn all(&self) -> Facts {
        Facts {
            index: self.index,
            complete: true,
            put: self.facts.values().cloned().collect(),
            removed: Vec::new(),
        }
    }

    pub(super) fn network(&self, id: &NetworkId) -> Option<&Network> {
        match self.facts.get(&FactKey::Network(id.clone()))? {
            Fact::Network(network) => Some(network),
            _ => None,
        }
    }

    /// The swarm's stage of encryption, unless the networks differ in it.
    pub(super) fn stage(&self) -> Option<model::encryption::Encryption> {
        let mut stages = self.facts.values().map_while(|fact| match fact {
            Fact::Network(network) => Some(network.spec.swarm_stage()),
            _ => None,
        });
        let first = stages.next().unwrap_or_default();
        stages.all(|it| it == first).then_some(first)
    }

    pub(super) fn name(&self, network: &NetworkId) -> Option<&str> {
        self.network(network)
            .map(|network| network.spec.name.as_str())
    }

    /// The task's fact on each of its networks.
    pub(super) fn memberships(&self, task: &TaskId) -> impl Iterator<Item = &MemberFact> {
        // Keys of networks come first.
        let keys = self.facts.keys().map_while(|key| match key {
            FactKey::Network(network) => Some(FactKey::Member(network.clone(), task.clone())),
            _ => None,
        });
        keys.filter_map(|key| match self.facts.get(&key)? {
            Fact::Member(member) => Some(&**member),
            _ => None,
        })
    }

    /// Whether the network has no external connectivity.
    pub(super) fn is_internal(&self, network: &NetworkId) -> bool {
        self.network(network)
            .is_some_and(|network| network.spec.internal)
    }

    /// The target TCP ports of a service's published ports.
    pub(super) fn published(&self, service: &ServiceId) -> BTreeSet<u16> {
        // Keys of networks come first.
        let keys = self.facts.keys().map_while(|key| match key {
            FactKey::Network(network) => Some(FactKey::Service(network.clone(), service.clone())),
            _ => None,
        });
        let services = keys.filter_map(|key| match self.facts.get(&key)? {
            Fact::Service(fact) => Some(fact),
            _ => None,
        });
        let ports = services.flat_map(|service| {
            let tcp = service
                .ports
                .iter()
                .filter(|it| it.protocol == Protocol::Tcp);
            tcp.map(|port| port.target)
        });
        ports.collect()
    }

    /// The task's address on the ingress network, if it admits routers on this port.
    pub(super) fn routed_address(&self, task: &TaskId, port: u16) -> Option<IpAddr> {
        let mut networks = self.facts.values().map_while(|fact| match fact {
            Fact::Network(network) => Some(network),
            _ => None,
        });
        let ingress = networks.find(|it| it.spec.ingress)?.id.clone();
        let key = FactKey::Member(ingress.clone(), task.clone());
        let Fact::Member(member) = self.facts.get(&key)? else {
            return None;
        };
        let key = FactKey::Service(ingress, member.service.clone());
        let Fact::Service(service) = self.facts.get(&key)? else {
            return None;
        };
        let address = member.addresses.iter().min_by_key(|it| it.is_ipv6())?;
        service.routed_ports.contains(&port).then_some(*address)
    }
}

/// Loads the previous daemon's facts. Returns `None` after a reboot, or if another version wrote the file; the managers
/// then send them again.
pub(super) fn last(dir: &Path) -> Option<Facts> {
    let path = dir.join(FILE);
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(error) => {
            tracing::warn!(%error, path = %path.display(), "the last known networks cannot be read");
            return None;
        }
    };
    let facts = wire::facts::read(&bytes);
    let unused = |error: &_| tracing::info!(%error, "the last known networks are not used");
    let mut known = KnownFacts::default();
    for facts in facts.inspect_err(unused).ok()? {
        known.take(facts);
    }
    Some(known.all())
}

/// The facts file for the next daemon. Changes are appended, so the cost of each is proportional to its size.
#[derive(Default)]
pub(super) struct Saved {
    /// The open file and the number of bytes that may still be appended. `None` if the file may be incomplete.
    open: Option<(File, usize)>,
}

impl Saved {
    /// Appends `news`, or atomically replaces the file with `all`.
    pub(super) fn save(
        &mut self,
        dir: &Path,
        news: &[Facts],
        all: impl FnOnce() -> Facts,
    ) -> io::Result<()> {
        if let Some((mut file, room)) = self.open.take() {
            let bytes: Vec<u8> = news.iter().flat_map(wire::facts::write_more).collect();
            if let Some(room) = room.checked_sub(bytes.len()) {
                file.write_all(&bytes)?;
                self.open = Some((file, room));
                return Ok(());
            }
        }
        let bytes = wire::facts::write(&all());
        let file = disk::replace(&dir.join(FILE), disk::PUBLIC)
            .durability(disk::Durability::Process)
            .write_with(|file| file.write_all(&bytes))?;
        self.open = Some((file, bytes.len().max(MIN_APPEND_BYTES)));
        Ok(())
    }
}

/// Removes the facts of a cluster that this host has left.
pub(super) fn forget(dir: &Path) -> io::Result<()> {
    match std::fs::remove_file(dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::network::ServiceFact;
    use std::sync::Arc;

    #[test]
    fn saved_facts_survive_a_restart_and_the_file_stays_small() {
        let dir = tempfile::tempdir().unwrap();
        let (mut known, mut saved, mut rewrites) = (KnownFacts::default(), Saved::default(), 0);
        let service = |number: u64| {
            Fact::Service(Arc::new(ServiceFact {
                service: format!("service{}", number % 50).into(),
                network: "net".into(),
                names: vec![format!("{number:0>1000}")],
                mode: Default::default(),
                addresses: Vec::new(),
                ports: Vec::new(),
                routed_ports: Vec::new(),
                expects_task: false,
                task_ports: Vec::new(),
            }))
        };
        for index in 1..=200 {
            let news = Facts {
                index,
                complete: false,
                put: vec![service(index)],
                removed: vec![service(index + 30).key()],
            };
            known.take(news.clone());
            let all = || {
                rewrites += 1;
                known.all()
            };
            saved.save(dir.path(), &[news], all).unwrap();
            assert_eq!(last(dir.path()), Some(known.all()));
        }
        assert_eq!(rewrites, 4);
    }
}
