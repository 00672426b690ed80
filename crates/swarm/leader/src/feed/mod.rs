//! Distributes network facts to sessions at a cost that does not depend on the size of their networks.
//!
//! Each network has one log of batches, which all sessions share and which are encoded once. A session only has a digest
//! of the facts that it got of each network. Equal facts have equal digests on all managers, so an agent resumes with any
//! leader. A feed lasts for one leadership.

mod log;
#[cfg(test)]
mod tests;

use crate::SessionId;
use log::Log;
use model::NetworkId;
use model::network::{Fact, FactKey, Facts};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

/// New values of facts. `None` removes one.
pub type Changes = BTreeMap<FactKey, Option<Fact>>;

/// What the leader tells the feed.
#[derive(Clone, Debug, Default)]
pub struct Update {
    /// The feed then has all changes up to this log index.
    pub index: u64,
    /// The first changes of a network are all of its facts.
    pub changes: BTreeMap<NetworkId, Changes>,
    /// The networks that these sessions need from now on. Each session gets a message, even if it lacks nothing.
    pub sessions: Vec<(SessionId, Arc<BTreeSet<NetworkId>>)>,
    /// The networks that no longer exist.
    pub removed: Vec<NetworkId>,
}

/// Changes of one network.
#[derive(Debug)]
pub struct Batch {
    /// Only `put` and `removed` are set.
    pub facts: Facts,
    /// Set by whoever sends it first.
    pub encoded: OnceLock<Arc<[u8]>>,
}

/// The facts that an agent has from earlier sessions.
#[derive(Clone, Debug, Default)]
pub struct Held {
    /// Their log index, or 0 without any.
    pub index: u64,
    /// The last [`Delivery::digests`] of each network.
    pub digests: BTreeMap<NetworkId, u64>,
}

/// All that a session lacks. Its agent applies it at once.
#[derive(Debug, Default)]
pub struct Delivery {
    /// The log index of the state that it reflects.
    pub index: u64,
    /// Whether all other facts are removed.
    pub complete: bool,
    /// The networks whose other facts are removed.
    pub replaced: Vec<NetworkId>,
    /// The networks that the agent no longer needs.
    pub left: Vec<NetworkId>,
    /// In order.
    pub batches: Vec<Arc<Batch>>,
    /// Those that have changed.
    pub digests: Vec<(NetworkId, u64)>,
}

/// The networks' logs, and how far each session has read them.
#[derive(Default)]
pub struct Feed {
    index: u64,
    networks: BTreeMap<NetworkId, Network>,
    readers: BTreeMap<SessionId, Reader>,
    due: BTreeSet<SessionId>,
}

struct Network {
    log: Log,
    /// The sessions that have read all of it. A change need not visit the others.
    current: BTreeSet<SessionId>,
}

#[derive(Default)]
struct Reader {
    wanted: Arc<BTreeSet<NetworkId>>,
    /// The networks of which it may have other facts than it should.
    stale: BTreeSet<NetworkId>,
    /// The log index of the facts that it has, if that is known.
    index: Option<u64>,
    digests: BTreeMap<NetworkId, u64>,
}

impl Batch {
    fn new(facts: Facts) -> Arc<Batch> {
        Arc::new(Batch {
            facts,
            encoded: OnceLock::new(),
        })
    }

    /// The number of facts that it puts or removes.
    pub fn changes(&self) -> usize {
        self.facts.put.len() + self.facts.removed.len()
    }
}

impl Delivery {
    /// The same as one message, for simulated agents.
    pub fn to_facts(&self) -> Facts {
        let emptied = self.left.iter().chain(&self.replaced);
        let first = Facts {
            index: self.index,
            complete: self.complete,
            put: Vec::new(),
            removed: emptied.cloned().map(FactKey::Network).collect(),
        };
        let batches = self.batches.iter().map(|it| it.facts.clone());
        Facts::merged([first].into_iter().chain(batches).collect())
    }
}

impl Feed {
    /// Adds a session, which gets nothing until an update names it.
    pub fn open(&mut self, session: SessionId, Held { index, digests }: Held) {
        let reader = Reader {
            wanted: Arc::default(),
            stale: digests.keys().cloned().collect(),
            index: (index > 0).then_some(index),
            digests,
        };
        self.readers.insert(session, reader);
    }

    /// Removes a session.
    pub fn close(&mut self, session: SessionId) {
        self.due.remove(&session);
        for id in self
            .readers
            .remove(&session)
            .unwrap_or_default()
            .digests
            .keys()
        {
            if let Some(network) = self.networks.get_mut(id) {
                network.current.remove(&session);
            }
        }
    }

    /// Applies an update. Changes without effect cause messages too, because the leader may await their confirmation.
    pub fn update(&mut self, update: Update) {
        self.index = self.index.max(update.index);
        for (id, changes) in update.changes {
            let Some(network) = self.networks.get_mut(&id) else {
                let (log, current) = (Log::new(changes), BTreeSet::new());
                self.networks.insert(id, Network { log, current });
                continue;
            };
            network.log.apply(changes);
            let current = std::mem::take(&mut network.current);
            self.mark_stale(&id, current);
        }
        for id in update.removed {
            if let Some(network) = self.networks.remove(&id) {
                self.mark_stale(&id, network.current);
            }
        }
        for (session, wanted) in update.sessions {
            if let Some(reader) = self.readers.get_mut(&session) {
                reader
                    .stale
                    .extend(reader.wanted.symmetric_difference(&wanted).cloned());
                reader.wanted = wanted;
                self.due.insert(session);
            }
        }
    }

    fn mark_stale(&mut self, id: &NetworkId, sessions: BTreeSet<SessionId>) {
        for session in sessions {
            if let Some(reader) = self.readers.get_mut(&session) {
                reader.stale.insert(id.clone());
                self.due.insert(session);
            }
        }
    }

    /// The sessions that have something to read.
    pub fn due(&self) -> &BTreeSet<SessionId> {
        &self.due
    }

    /// Brings a session up to date, if it is due.
    pub fn read(&mut self, session: SessionId) -> Option<Delivery> {
        let reader = self.readers.get_mut(&self.due.take(&session)?)?;
        let mut out = Delivery {
            index: self.index,
            // Only a complete set may lower an agent's index, as after a recovery from an older state.
            complete: reader
                .index
                .replace(self.index)
                .is_none_or(|it| it > self.index),
            ..Delivery::default()
        };
        if out.complete {
            reader.digests.clear();
            reader.stale.extend(reader.wanted.iter().cloned());
        }
        for id in std::mem::take(&mut reader.stale) {
            let network = match self.networks.get_mut(&id) {
                Some(network) if reader.wanted.contains(&id) => network,
                unwanted => {
                    if let Some(network) = unwanted {
                        network.current.remove(&session);
                    }
                    out.left.extend(reader.digests.remove(&id).map(|_| id));
                    continue;
                }
            };
            network.current.insert(session);
            let digest = network.log.digest();
            let old = reader.digests.insert(id.clone(), digest);
            let changes = old.and_then(|old| network.log.since(old));
            if old.is_some() && changes.is_none() {
                out.replaced.push(id.clone());
            }
            out.batches
                .extend(changes.unwrap_or_else(|| network.log.all()));
            out.digests
                .extend((old != Some(digest)).then_some((id, digest)));
        }
        Some(out)
    }
}
