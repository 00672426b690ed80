//! What a node and the leader exchange about standbys. The node sends a [`Report`], and the answer has all its
//! [`Orders`]. The leader confirms its quorum first, and a node waits for one answer at a time, so a node never gets
//! older orders after newer ones.

use crate::volume::moves::{Image, Pass};
use crate::{MoveId, NodeId, StandbyId};
use std::net::SocketAddr;
use std::time::Duration;

/// What a node has on its disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The terms of the groups of which the node is the primary, and whose volumes it still has.
    pub intact: Vec<String>,
    /// The volumes that need a lease.
    pub leased: Vec<String>,
    /// Its standby copies, including those that it has not begun.
    pub copies: Vec<CopyReport>,
    /// The groups of which the node is the primary, but whose volumes it cannot use.
    pub faults: Vec<Fault>,
    /// Its standbys that have a last round: the host shuts down, and its writers had stopped before the snapshot.
    pub complete: Vec<StandbyId>,
    /// The node's standby copies whose primaries may have shut down since the snapshot. Such a copy has had no round
    /// since this daemon started, or since its primary asked for a last round.
    pub unconfirmed: Vec<StandbyId>,
    /// Its volumes that have servers.
    pub served: Vec<super::Served>,
}

/// Why a primary cannot use the volumes of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The group's term.
    pub term: String,
    /// The error.
    pub error: String,
}

/// The state of a standby copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyReport {
    /// Its ID.
    pub id: StandbyId,
    /// Absent until its first round is complete.
    pub snapshot: Option<Snapshot>,
    /// The move or failover for which it is ready to become the volume.
    pub reserved_for: Option<MoveId>,
    /// The time since the copy last granted a lease, or had to assume that it did; see [`super::lease`].
    pub since_grant: Duration,
    /// Why the copy is blocked, or else why its last job has failed; empty if neither is so.
    pub error: String,
    /// Whether it cannot take over, because its host has a volume of the same name that cannot be retired.
    pub is_blocked: bool,
    /// For a synchronous copy, the time since any of its streams had a sign of life.
    pub silence: Duration,
    /// Whether its host keeps failing to connect to the primary, or to apply the changes of a synchronous copy.
    pub is_failing: bool,
}

/// The complete snapshot of a standby.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The group's term, as the primary knew it.
    pub term: String,
    /// The time since it was taken.
    pub age: Duration,
    /// The size of its files.
    pub bytes: u64,
}

/// All that a node has to do for standbys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Orders {
    /// The groups that are claimed on it.
    pub primaries: Vec<Primary>,
    /// The copies that it keeps.
    pub standbys: Vec<Standby>,
    /// Its leased volumes that no longer need a lease.
    pub release: Vec<String>,
    /// The node's leased volumes that are no longer claimed on it. Their writers must never run again.
    pub revoke: Vec<String>,
    /// Its copies that were dropped while their primary was intact.
    pub delete: Vec<StandbyId>,
    /// Its copies that no claim knows. They may be the last, so they become retired copies.
    pub retire: Vec<StandbyId>,
    /// The node's retired copies whose data it has got back as a standby. It deletes each one that has not changed
    /// since its last round.
    pub superseded: Vec<String>,
    /// The node's retired copies of volumes of which it is now a standby in step. It compares each with the standby
    /// copy, and deletes it if the standby copy has all of its data.
    pub comparable: Vec<String>,
    /// Its volumes that need servers or have some.
    pub serve: Vec<super::Serve>,
}

/// The order to serve rounds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Primary {
    /// The group's term.
    pub term: String,
    /// The group.
    pub volumes: Vec<Volume>,
    /// All its standbys.
    pub standbys: Vec<Peer>,
    /// As in the policy.
    pub every: Duration,
    /// As in the policy.
    pub is_sync: bool,
    /// As in the policy.
    pub max_pause: Duration,
    /// Whether the writers run only with a lease.
    pub needs_lease: bool,
    /// Whether this answer grants one.
    pub is_granted: bool,
}

/// A claimed volume.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Volume {
    /// Its name.
    pub name: String,
    /// The mark that it must have; absent while its claim has not marked it.
    pub mark: Option<String>,
}

/// The other end of a copy: its standby for the primary, and its primary for the standby.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// The copy.
    pub copy: StandbyId,
    /// The other node.
    pub node: NodeId,
    /// The address at which the other node serves volumes; absent until that node has called this leader.
    pub addr: Option<SocketAddr>,
}

/// The order to keep a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// The copy and its source.
    pub primary: Peer,
    /// The group's term.
    pub term: String,
    /// The group.
    pub volumes: Vec<String>,
    /// As in the policy.
    pub every: Duration,
    /// As in the policy.
    pub is_sync: bool,
    /// What to do now.
    pub job: Job,
    /// The images to get in advance.
    pub images: Vec<Image>,
}

/// What a standby does.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Job {
    /// Fetch a round in each interval.
    Follow,
    /// Fetch one round now, as this pass of a move. After the last, reserve the copy.
    Move {
        /// The move.
        id: MoveId,
        /// The pass.
        pass: Pass,
    },
    /// Grant no more leases, and reserve the copy for this failover.
    Reserve(MoveId),
}
