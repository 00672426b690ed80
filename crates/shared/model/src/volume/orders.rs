//! All that a node and the leader exchange about volumes, in one call that stays open.
//!
//! The node sends its [`Report`] whenever that changes, and a new leader gets all of it, so no job repeats a message.
//! Each [`Part`] of the report has a number, and the leader gives one [`Answer`] to each number. The leader also sends
//! the node's [`Orders`] whenever those change.
//!
//! ```text
//! node                                    leader
//! report {1: copies}                  ->
//!                                     <-  orders at index 70: back up `data`
//! report {1: copies, 2: pruning}      ->  proposes the phase
//! report {1, 2, 3: standbys}          ->  confirms its quorum
//!                                     <-  answer to 3: a lease, counted from when the node added part 3
//!                                     <-  answer to 2: recorded, so the node may prune
//! ```
//!
//! Orders about standbys are sent only as an answer, never in the list of [`Orders`]. A list may come from a leader
//! that does not know yet that it is deposed, and a node that has restarted has no index to compare it with. Such a stale
//! list must neither grant a lease, nor make a standby grant leases again after it has stopped doing so for a failover.

use crate::volume::backup::{self as volume_backup, Access};
use crate::volume::copies::{Copies, MAX_COPIES};
use crate::{volume::moves, volume::standby};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most parts of one report. A node has about one for each volume that it moves or backs up.
pub const MAX_PARTS: usize = 10 * MAX_COPIES;
/// How long a [`Part::Standbys`] may wait for its answer. The ages in the part are off by up to this time, so it is
/// short. Two attempts also fit into what is left of a lease.
pub const STANDBY_ANSWER_LIMIT: Duration = Duration::from_secs(4);

/// The present state of a node's volumes and of its work on them. It does not name the node: its certificate does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The port on which the node serves volumes; 0 for none. It stays the same during a call.
    pub port: u16,
    /// The parts, by their numbers. A part never changes: the node replaces it by one with a higher number than any before.
    pub parts: BTreeMap<u64, Arc<Part>>,
}

/// One statement in a [`Report`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// How far the move of one volume is.
    Move(moves::Report),
    /// How far the backup of one volume is.
    Backup(volume_backup::Report),
    /// The node's copies of volumes. They are sent only once in a call, since they may be many.
    Copies(Copies),
    /// The node's standby copies and leased volumes. It also asks for the orders about them, and for leases.
    Standbys(standby::Report),
}

impl Part {
    /// Whether a quorum must confirm the leader between the arrival of this part and its answer. Such a part needs no
    /// log entry, and never waits for another part's.
    pub fn needs_quorum(&self) -> bool {
        matches!(self, Part::Standbys(_))
    }

    /// Whether the node builds this part from its disk again for each call, instead of repeating it. The leader takes
    /// the ages of standby copies as current, and decides by a node's first list of copies which of them are unsettled.
    pub fn is_for_one_call(&self) -> bool {
        matches!(self, Part::Copies(_) | Part::Standbys(_))
    }
}

/// All that a node has to do. Each list replaces the one before, and a node ends the work that it does not name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Orders {
    /// The log index of the state that it reflects. A node never follows an older list after a newer one.
    pub index: u64,
    /// For each volume, the orders about earlier moves come first.
    pub moves: Vec<moves::Order>,
    /// The backups to make.
    pub backups: Vec<volume_backup::Order>,
    /// The repositories that the orders in `backups` use, by name.
    pub repositories: BTreeMap<String, Access>,
    /// Changes when a [`Part::Standbys`] would get other orders; 0 if it would get none.
    pub standby_version: u64,
    /// The orders about the volumes of disposable stacks that were removed.
    pub disposals: Vec<crate::stack::disposable::Disposal>,
    /// All protected volumes of the swarm.
    pub protected: std::sync::Arc<[ProtectedVolume]>,
    /// Changes with `protected`; 0 if that is empty.
    pub protected_version: u64,
}

/// A claimed volume that has standbys or a schedule of backups, or belongs to a protected stack.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ProtectedVolume {
    /// Its name.
    pub name: String,
    /// The node of its claim.
    pub node: crate::NodeId,
    /// That node's host name.
    pub host: String,
    /// The service that has claimed it.
    pub service: String,
}

/// What the leader says to one [`Part`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "the most frequent answer is the large one"
)]
pub enum Answer {
    /// The part is committed, or needs no log entry. The phase of pruning always needs one.
    Recorded,
    /// The node has no order for that backup, or gets no orders about standbys now.
    Refused,
    /// All of the node's orders about standbys. Only these grant leases.
    Standbys(standby::Orders),
}

/// A message of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromLeader {
    /// The node's new list.
    Orders(Orders),
    /// The answer to the part with this number.
    Answer(u64, Answer),
}
