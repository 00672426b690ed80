//! The history of failovers and moves. The store writes an entry when a claim goes to another node.

use crate::{MoveId, NodeId, Timestamp};
use std::time::Duration;

/// The entries that the history keeps, one for each volume: a weekly failure of a host with 20 volumes, for two years.
pub const MAX_RELOCATIONS: usize = 2_000;

/// One volume's failover or move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relocation {
    /// The failover or the move.
    pub id: MoveId,
    /// The volume.
    pub volume: String,
    /// The stack of the volume's service; empty without one.
    pub stack: String,
    /// When the claim was switched.
    pub at: Timestamp,
    /// The name of the host that had the volume.
    pub from: String,
    /// The name of the host that got it.
    pub to: String,
    /// Whether a standby took over without the primary's help.
    pub is_failover: bool,
    /// Why it happened.
    pub cause: Cause,
    /// The error of a primary that could not use the volume; otherwise empty.
    pub error: String,
    /// When its tasks were stopped, or its primary was last heard. Absent if no task was running.
    pub stopped_at: Option<Timestamp>,
    /// The time from then until a task ran with the volume again. Absent until one has.
    pub pause: Option<Duration>,
    /// The age of the copy that took over, and of the [writes](super::unsaved) that were only in memory; zero if it had all commits.
    pub age: Duration,
    /// Whether the copy also had the writes that were not synced.
    pub has_all_writes: bool,
}

/// Why a volume went to another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A user asked for it.
    Request,
    /// Its host was drained.
    Drain,
    /// The other volumes of its stack were on the new host.
    Stack,
    /// The swarm was about to reboot its host.
    Reboot,
    /// Its tasks did not start after the move before.
    Undo,
    /// Its host's disk was full.
    FullDisk,
    /// Its host announced a shutdown.
    Shutdown,
    /// Its host's daemon was stopped or killed.
    DaemonAway,
    /// Its host did not answer.
    Silent,
    /// Its host could not use it.
    Broken,
}

impl Cause {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Request => "request",
            Cause::Drain => "drain",
            Cause::Stack => "stack",
            Cause::Reboot => "reboot",
            Cause::Undo => "undo",
            Cause::FullDisk => "full-disk",
            Cause::Shutdown => "shutdown",
            Cause::DaemonAway => "daemon-away",
            Cause::Silent => "silent",
            Cause::Broken => "broken",
        }
    }
}

/// What only the leader knows about a failover. It comes in the proposal that ends the failover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailoverCause {
    /// The failover.
    pub id: MoveId,
    /// See [`Relocation::cause`].
    pub cause: Cause,
    /// See [`Relocation::error`].
    pub error: String,
    /// See [`Relocation::stopped_at`].
    pub stopped_at: Option<Timestamp>,
}

/// A move that would even out the hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuggestedMove {
    /// The volumes, which move together.
    pub volumes: Vec<String>,
    /// The node that has them.
    pub from: NodeId,
    /// The node that would get them.
    pub to: NodeId,
}

impl Relocation {
    /// The cause in words.
    pub fn why(&self) -> String {
        let from = &self.from;
        match self.cause {
            Cause::Request => "a user asked for it".into(),
            Cause::Drain => format!("{from} was drained"),
            Cause::Stack => format!("it followed its stack to {}", self.to),
            Cause::Reboot => format!("{from} was to be rebooted"),
            Cause::Undo => format!("its tasks did not start on {from}"),
            Cause::FullDisk => format!("the disk of {from} was full"),
            Cause::Shutdown => format!("{from} shut down"),
            Cause::DaemonAway => format!("the daemon of {from} was away"),
            Cause::Silent => format!("{from} did not answer"),
            Cause::Broken => format!("{from} could not use it ({})", self.error),
        }
    }

    /// What the new copy lacks, in words.
    pub fn loss(&self) -> String {
        match self.age {
            Duration::ZERO if self.has_all_writes => "nothing".into(),
            Duration::ZERO => "no commit".into(),
            age => format!("up to {} s of writes", age.as_millis().div_ceil(1_000)),
        }
    }
}
