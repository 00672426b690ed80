//! Synchronous standbys. Each volume's *server* on the primary streams its changes to them, and answers a commit only when
//! all that are *in step* have it. `volume_fs::outbox` has the server's rules.
//!
//! The claim lists the standbys in step. The list changes only at the server's request and never during a failover,
//! and a standby that is reserved for a failover confirms no commit. So a listed standby has every commit when it takes
//! over, and the old primary can answer no further commit, whatever the clocks say. Such a failover waits for no lease. A
//! round of a synchronous standby copies nothing: it only waits for the streams. A manager that may have missed a change
//! of the list, after a restore or a forced new cluster, begins with an empty list.

use super::{Member, Policy, Standbys};
use crate::StandbyId;
use std::time::Duration;

/// How long both a standby and the leader must have heard nothing from a primary before a failover. It can be short,
/// because a needless failover loses no commit.
pub const SILENCE: Duration = Duration::from_secs(3);
/// The time between two reports of a node with synchronous standbys. Two reports may be late before [`SILENCE`] has passed.
pub const SYNC_REPORTS: Duration = Duration::from_secs(1);
/// The most bytes of a server's name, which is a random number.
const MAX_SERVER: usize = 64;

/// The standbys that are in step with one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct InStep {
    /// The list counts only in this term of the group.
    pub term: String,
    /// Rises with each change within the term. A request has the version that it replaces.
    pub version: u64,
    /// The server that has asked for it.
    pub server: String,
    /// The IDs of the standby copies that are in step.
    pub standbys: Vec<StandbyId>,
}

/// A volume that has a server, in its node's report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Served {
    /// Its name.
    pub volume: String,
    /// The list that the server asks for.
    pub request: Option<InStep>,
    /// Why its writers wait for the standbys, instead of the stack's gate. Empty if they do not.
    pub wait_reason: String,
}

/// The order for a volume's server. A node gets no order for a volume that is claimed on another node, so the writers
/// of that volume go on waiting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Serve {
    /// The volume's name.
    pub volume: String,
    /// The group's policy. If it is not synchronous, the server waits for no standby, and ends with its last container.
    pub policy: Policy,
    /// The copies that may get the stream.
    pub members: Vec<StandbyId>,
    /// The members that may not be added to `list` yet, because they lack a complete copy of the group.
    pub incomplete: Vec<StandbyId>,
    /// The members that are in step.
    pub list: InStep,
    /// Whether the stack's gate may wait for the standbys in place of the writers.
    pub has_gate: bool,
}

impl Standbys {
    /// The list of standbys in step that is in force. A list of another term counts as empty, and former members are
    /// left out.
    pub fn list(&self) -> InStep {
        let stored = self.in_step.clone().filter(|it| it.term == self.term);
        let mut list = InStep {
            term: self.term.clone(),
            ..stored.unwrap_or_default()
        };
        list.standbys
            .retain(|id| self.members.iter().any(|it| it.id == *id));
        list
    }

    /// Whether a server's request can be accepted: it has the term and version of the list in force, and names only members.
    pub fn takes(&self, request: &InStep) -> bool {
        let members = self
            .members
            .iter()
            .filter(|it| request.standbys.contains(&it.id));
        self.policy.is_sync
            && (&request.term, request.version) == (&self.term, self.list().version)
            && members.count() == request.standbys.len()
            && request.server.len() <= MAX_SERVER
    }

    /// Whether the member is in step with this claim's volume.
    pub fn lists(&self, member: &Member) -> bool {
        self.list().standbys.contains(&member.id)
    }
}
