//! Synchronous standbys. Each volume's *server* on the primary streams its changes to them, and answers a commit only when
//! all that are *in step* have it. `volume_fs::outbox` has the server's rules.
//!
//! The claim lists those standbys. The list changes only at the server's request, and not during a failover, and a reserved
//! standby confirms nothing. So a listed one has every commit when it takes over, and its old primary can answer no other,
//! whatever the clocks say. Such a failover waits for no lease. A round copies nothing: it only waits for the streams.
//! A manager that may have missed a change of the list, after a restore or a forced new cluster, begins with an empty one.

use super::{Member, Policy, Standbys};
use crate::StandbyId;
use std::time::Duration;

/// How long both a standby and the leader must have heard nothing of a primary. A needless failover loses no commit.
pub const SILENCE: Duration = Duration::from_secs(3);
/// The time between the reports of such a group's nodes. Two may be late within [`SILENCE`].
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
    /// Their copies.
    pub standbys: Vec<StandbyId>,
}

/// A volume that has a server, in its node's report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Served {
    /// Its name.
    pub volume: String,
    /// The list that the server asks for.
    pub request: Option<InStep>,
}

/// The order for a volume's server. A node gets none for a volume that another has, so its writers go on waiting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Serve {
    /// The volume's name.
    pub volume: String,
    /// Unless it is synchronous, the server waits for nobody, and ends with its last container.
    pub policy: Policy,
    /// The copies that may get the stream.
    pub members: Vec<StandbyId>,
    /// Those that may not be added to the list yet, because they lack a complete copy of the group.
    pub incomplete: Vec<StandbyId>,
    /// Those of them that are in step.
    pub list: InStep,
}

impl Standbys {
    /// The list in force.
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

    /// Whether a request replaces the list in force, and is within its limits.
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
