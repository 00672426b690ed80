//! What managers have said of networks. The newest is also on the host's volatile disk, so that a new daemon goes on with it
//! before it has found a manager.

use model::network::{Fact, FactKey, Facts, Protocol};
use model::{Network, NetworkId, ServiceId};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// Name of the file, beside what is known of the containers.
const FILE: &str = "facts";
/// Bytes of changes that are appended to a small file before it is written whole again. A large one takes as many as it has.
const LEAST_ROOM: usize = 64 << 10;

/// What managers have said.
#[derive(Default)]
pub(super) struct Known {
    pub(super) facts: BTreeMap<FactKey, Fact>,
    /// Those of them that are about containers that are no tasks.
    pub(super) standalone_containers: BTreeSet<FactKey>,
    /// Messages that came.
    pub(super) came: u64,
    /// Log index of the last one.
    pub(super) index: u64,
}

impl Known {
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

    /// All of it, as one message.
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

    pub(super) fn name(&self, network: &NetworkId) -> Option<&str> {
        self.network(network)
            .map(|network| network.spec.name.as_str())
    }

    /// It leads nowhere else.
    pub(super) fn is_internal(&self, network: &NetworkId) -> bool {
        self.network(network)
            .is_some_and(|network| network.spec.internal)
    }

    /// Where the containers of a service listen for connections to its published ports.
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
        let ports = services.flat_map(|service| &service.ports);
        let ports = ports.filter(|port| port.protocol == Protocol::Tcp);
        ports.map(|port| port.target).collect()
    }
}

/// What the last daemon knew. Nothing when the host was restarted, or another version wrote it: then the managers say it
/// anew.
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
    let mut known = Known::default();
    for facts in facts.inspect_err(unused).ok()? {
        known.take(facts);
    }
    Some(known.all())
}

/// The file for the next daemon. Changes are appended, so that each costs as much as itself.
#[derive(Default)]
pub(super) struct Saved {
    /// With the bytes that may still be appended. None when the file may lack something.
    open: Option<(File, usize)>,
}

impl Saved {
    /// Appends `news`, or replaces the file by `all`: whole, or not at all.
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
        let path: PathBuf = dir.join(FILE);
        let new = path.with_extension("new");
        let (mut file, bytes) = (File::create(&new)?, wire::facts::write(&all()));
        file.write_all(&bytes)?;
        std::fs::rename(&new, &path)?;
        self.open = Some((file, bytes.len().max(LEAST_ROOM)));
        Ok(())
    }
}

/// They are of a cluster that this host has left.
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

    #[test]
    fn the_next_daemon_knows_all_changes_and_the_file_stays_small() {
        let dir = tempfile::tempdir().unwrap();
        let (mut known, mut saved, mut rewrites) = (Known::default(), Saved::default(), 0);
        let service = |number: u64| {
            Fact::Service(ServiceFact {
                service: format!("service{}", number % 50).into(),
                network: "net".into(),
                names: vec![format!("{number:0>1000}")],
                mode: Default::default(),
                addresses: Vec::new(),
                ports: Vec::new(),
            })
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
