//! The simulation of volumes: one model of hosts, with their disks and their daemons' work on moves, standbys and backups.
//!
//! A daemon sends one report and gets all its orders in the answer ([`exchange`]). The leases are real. The hosts keep the
//! truth that the swarm never sees, such as the writes in each copy, and [`rules`] judges by that.
//!
//! Two swarms use these hosts:
//!
//! - [`database`] has one service, and mixes every command and fault that concerns its volume. Its log can lose entries,
//!   as it does in a restore.
//! - [`workload`] puts them under the main simulation, where moves and backups meet the real worker, many services and
//!   deposed leaders.
//!
//! `stack` shares only the disks and the agents, because its hosts have several volumes with synchronous standbys.

mod agent;
mod backups;
pub(crate) mod database;
mod disk;
mod exchange;
mod host;
mod moves;
mod network;
mod rules;
#[cfg(test)]
mod stack;
mod standbys;
pub(crate) mod workload;

use crate::rng::Rng;
use disk::Directory;
use host::Host;
use model::{BackupRunId, MoveId, NodeId, Timestamp};
use network::Network;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Index, IndexMut};

/// The database's volume. No other has standbys.
const VOLUME: &str = "data";

/// How often each kind of event has happened: in all with an empty second text, and otherwise in that circumstance.
pub type Counts = BTreeMap<(&'static str, &'static str), u64>;

/// All hosts, and the network between them.
struct Hosts {
    all: Vec<Host>,
    network: Network,
    rng: Rng,
    /// The true time, which no host knows.
    now: Timestamp,
    /// Whether messages are on time, and work neither fails nor begins to hang by chance.
    is_calm: bool,
    /// The moves whose receiver hangs in the last pass.
    stuck_moves: BTreeSet<MoveId>,
    /// The backups whose host hangs once it may take the snapshot.
    stuck_backups: BTreeSet<BackupRunId>,
    /// The last backup of [`VOLUME`].
    stored: Directory,
    history: rules::History,
    /// Counts writes, sessions and requests, so it also orders the writes.
    ticks: u64,
    /// What else is going on, for the counts.
    circumstances: Vec<&'static str>,
    counts: Counts,
    trace: Vec<String>,
    /// The first rule that was broken.
    violation: Option<String>,
}

impl Index<usize> for Hosts {
    type Output = Host;

    fn index(&self, host: usize) -> &Host {
        &self.all[host]
    }
}

impl IndexMut<usize> for Hosts {
    fn index_mut(&mut self, host: usize) -> &mut Host {
        &mut self.all[host]
    }
}

impl Hosts {
    fn new(seed: u64, count: usize, now: Timestamp) -> Hosts {
        let mut rng = Rng::new(seed ^ 0x30e);
        Hosts {
            all: Vec::from_iter((0..count).map(|number| Host::new(number, &mut rng, now))),
            network: Network::default(),
            rng,
            now,
            is_calm: false,
            stuck_moves: BTreeSet::new(),
            stuck_backups: BTreeSet::new(),
            stored: Directory::default(),
            history: rules::History::default(),
            ticks: 0,
            circumstances: Vec::new(),
            counts: Counts::new(),
            trace: Vec::new(),
            violation: None,
        }
    }

    fn numbers(&self) -> std::ops::Range<usize> {
        0..self.all.len()
    }

    fn host_of(&self, node: &NodeId) -> Option<usize> {
        self.all.iter().position(|host| host.node == *node)
    }

    fn tick(&mut self) -> u64 {
        self.ticks += 1;
        self.ticks
    }

    /// Whether something that goes wrong in `percent` of a hundred cases does so now.
    fn goes_wrong(&mut self, percent: u64) -> bool {
        !self.is_calm && self.rng.chance(percent)
    }

    fn count(&mut self, kind: &'static str) {
        for circumstance in self.circumstances.iter().chain(&[""]) {
            *self.counts.entry((kind, circumstance)).or_default() += 1;
        }
    }

    fn note(&mut self, kind: &'static str, detail: impl std::fmt::Debug) {
        if self.violation.is_none() {
            self.count(kind);
            let seconds = self.now.0 / 100_000_000 % 1_000_000;
            (self.trace).push(format!(
                "{}.{} {kind}: {detail:?}",
                seconds / 10,
                seconds % 10
            ));
        }
    }

    fn fail(&mut self, what: impl Into<String>) {
        self.violation.get_or_insert_with(|| what.into());
    }
}
