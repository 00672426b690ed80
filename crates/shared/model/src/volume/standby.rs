//! Standby copies of claimed volumes, and failovers to them: the replicated state.
//!
//! The volumes that must have one point in time form a *group*, and each of their claims has the same [`Standbys`]. The
//! claims' node is the *primary*. A standby fetches a snapshot of the group in each *round*. Its age is reported to the
//! leader, and is not in the log.
//!
//! A failover *reserves* one standby, which ends its rounds and its grants of [leases](lease). One change then gives it
//! the claims, with the failover's ID as their mark. The former primary keeps its copy as a retired one.
//!
//! A host that shuts down stops its writers and sends a *last round*, so its failover loses nothing. Without that round,
//! an automatic failover waits for the host for [`SHUTDOWN_WAIT`].

mod in_step;
pub mod lease;
mod orders;
mod policy;

pub use in_step::{InStep, SILENCE, SYNC_REPORTS, Serve, Served};
pub use orders::{
    CopyReport, Fault, Job, Orders, Peer, Primary, Report, Snapshot, Standby, Volume,
};
pub use policy::{Policy, STANDBY_LABEL};

use crate::{Claim, Mark, MoveId, NodeId, StandbyId, Timestamp};
use std::time::Duration;

/// The most synchronous volumes of which one node is the primary or a standby. Each takes up to 31 threads there,
/// which count against no container's limits.
pub const MAX_SYNC_VOLUMES: usize = 64;
/// How long an automatic failover waits for a host that has shut down without a last round. It outlasts the reboot of a
/// server with slow firmware.
pub const SHUTDOWN_WAIT: Duration = Duration::from_secs(600);
/// How long a failover reads the copy from the disk, which adds to the outage: 0.5 to 5 GB, depending on the disk.
pub const FAILOVER_READING: Duration = Duration::from_secs(5);
/// The prefix of a term from a backup.
const RESTORED: char = '_';

/// The standbys of a group of volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standbys {
    /// The group, sorted.
    pub volumes: Vec<String>,
    /// What the labels ask for.
    pub policy: Policy,
    /// An ID that changes with the primary, with [`Policy::allows_older_copies`], and after a restore of the swarm.
    /// The primary stores it in each snapshot, so a snapshot shows which term the primary knew.
    pub term: String,
    /// The standbys.
    pub members: Vec<Member>,
    /// The former members whose copies are to be deleted, newest first.
    pub dropped: Vec<Member>,
    /// The current or last failover.
    pub failover: Option<Failover>,
    /// The standbys that are in step. Unlike the other fields, it differs between a group's claims. Read it with
    /// [`Standbys::list`].
    pub in_step: Option<InStep>,
}

/// A node that keeps a standby copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The copy's ID. A node that becomes a member again gets another.
    pub id: StandbyId,
    /// The node.
    pub node: NodeId,
    /// Its host name.
    pub host: String,
}

/// A failover to a standby.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failover {
    /// Its ID.
    pub id: MoveId,
    /// The host name of the primary.
    pub from: String,
    /// The standby.
    pub to: Member,
    /// Whether an operator has said that the primary has stopped.
    pub is_forced: bool,
    /// When it began or ended.
    pub since: Timestamp,
    /// The age of the copy when it took over; absent unless it did. Zero if it had a last round or was in step.
    pub age: Option<Duration>,
    /// Why it has failed, if it has.
    pub error: String,
}

impl Failover {
    /// Whether it has neither succeeded nor failed.
    pub fn is_under_way(&self) -> bool {
        self.age.is_none() && self.error.is_empty()
    }
}

impl Standbys {
    /// Whether the primary runs only with a lease. Without members, nothing could take its place.
    pub fn needs_lease(&self) -> bool {
        self.policy.is_automatic && !self.members.is_empty()
    }

    /// Whether the primary was enforcing leases when it sent this snapshot, and still is. A snapshot from before the change
    /// to `failover=auto` proves nothing, because the primary may have been cut off before it heard of that change.
    pub fn is_fenced_by(&self, snapshot: &Snapshot) -> bool {
        self.needs_lease() && !self.is_restored() && snapshot.term == self.term
    }

    /// Whether the term is from a backup, so that the leader must replace it.
    pub fn is_restored(&self) -> bool {
        self.term.starts_with(RESTORED)
    }

    /// Prepares the standbys from a backup for a restored swarm. The members and the policy may have changed since
    /// the backup, so the term is marked for replacement and no dropped copy is deleted. A failover that was under way
    /// fails with `why`.
    pub(crate) fn restore(&mut self, why: &str) {
        if !self.is_restored() {
            self.term.insert(0, RESTORED);
        }
        self.dropped.clear();
        if let Some(failover) = self.failover.as_mut().filter(|it| it.is_under_way()) {
            failover.error = why.into();
        }
    }
}

impl Claim {
    /// Its standby on `node`.
    pub fn standby_on(&self, node: &NodeId) -> Option<&Member> {
        let mut members = self.standbys.as_ref()?.members.iter();
        members.find(|it| it.node == *node)
    }
}

/// A change of standbys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StandbyChange {
    /// Replaces the claim's [`Standbys`], except `failover` and `in_step`. Refused during a move or a failover.
    Set {
        /// The claim's volume.
        volume: String,
        /// The mark that the claim must have.
        mark: Mark,
        /// The new state.
        standbys: Box<Standbys>,
    },
    /// Replaces the list of standbys in step, if it still has the version that the request names. Refused during a failover.
    List {
        /// The claim's volume.
        volume: String,
        /// Its server's request.
        request: InStep,
    },
    /// Begins a failover.
    Begin {
        /// Its ID.
        id: MoveId,
        /// The member that is to take over.
        standby: StandbyId,
        /// See [`Failover::is_forced`].
        is_forced: bool,
    },
    /// Gives the claims to the standby. Refused if the primary is up and a task uses one of the volumes.
    TakeOver {
        /// The failover.
        id: MoveId,
        /// See [`Failover::age`].
        age: Duration,
        /// Whether a copy with all commits may lack writes that were not synced.
        may_lack_writes: bool,
    },
    /// Ends a failover, and leaves the claims where they are.
    Fail {
        /// The failover.
        id: MoveId,
        /// The reason.
        error: String,
    },
}

/// What the leader has heard about the standbys of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The group.
    pub volumes: Vec<String>,
    /// One for each member.
    pub copies: Vec<CopyStatus>,
    /// Why there are fewer members than the policy asks for, if so.
    pub shortage: String,
    /// Why no automatic failover begins although the primary is down or cannot use its volumes, if so.
    pub obstacle: String,
    /// With `sync=write`, whether output commit is on: the stack's gate waits for the standbys in place of the writers.
    pub has_gate: bool,
    /// With `sync=write`, why it is not on.
    pub wait_reason: String,
}

/// What the leader has heard about one standby.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyStatus {
    /// The standby.
    pub member: Member,
    /// Whether its node is up and has just reported.
    pub is_reachable: bool,
    /// The age of its snapshot; absent until it has reported a complete one to this leader.
    pub age: Option<Duration>,
    /// The size of that snapshot.
    pub bytes: u64,
    /// Whether it needs attention: its snapshot is too old, its first round has failed, or its node is silent.
    pub is_overdue: bool,
    /// Whether it is reachable, and can take over with all commits. Its age is then zero.
    pub is_in_step: bool,
    /// Why its last round has failed, if it has.
    pub error: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn automatic() -> Standbys {
        let member = Member {
            id: "copy".into(),
            node: "w2".into(),
            host: "w2".into(),
        };
        Standbys {
            policy: Policy {
                is_automatic: true,
                ..Policy::default()
            },
            term: "t1".into(),
            members: vec![member],
            ..Standbys::default()
        }
    }

    fn snapshot(term: &str) -> Snapshot {
        Snapshot {
            term: term.into(),
            age: Duration::ZERO,
            bytes: 0,
        }
    }

    #[test]
    fn only_a_snapshot_of_the_present_automatic_term_proves_a_lease() {
        assert!(automatic().is_fenced_by(&snapshot("t1")));
        assert!(!automatic().is_fenced_by(&snapshot("t0")));
        let edits: [fn(&mut Standbys); 3] = [
            |state| state.policy.is_automatic = false,
            |state| state.members.clear(),
            |state| state.restore("restored"),
        ];
        for edit in edits {
            let mut state = automatic();
            edit(&mut state);
            assert!(!state.is_fenced_by(&snapshot(&state.term)), "{state:?}");
        }
    }

    #[test]
    fn a_restore_forgets_drops_and_ends_only_a_failover_that_is_under_way() {
        for (age, before, after) in [
            (None, "", "restored"),
            (None, "full", "full"),
            (Some(Duration::ZERO), "", ""),
        ] {
            let mut state = automatic();
            state.dropped = state.members.clone();
            state.failover = Some(Failover {
                id: "failover".into(),
                from: "w1".into(),
                to: state.members[0].clone(),
                is_forced: false,
                since: Timestamp(0),
                age,
                error: before.into(),
            });
            state.restore("restored");
            state.restore("restored again");
            assert_eq!((state.term.as_str(), state.dropped.len()), ("_t1", 0));
            assert_eq!(state.failover.unwrap().error, after);
        }
    }
}
