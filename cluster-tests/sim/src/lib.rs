//! A cluster in one thread, from a seed: the real leader and the real worker on fake hosts, with an ideal log in
//! the place of Raft, through ten simulated minutes of requests and faults.
//!
//! What is real: `store`, `orchestrator`, `allocator`, `scheduler`, `leader`, `agent::worker`.
//! What is ideal: the log has one order and never loses a committed entry. But proposals are lost or have an
//! *unknown* outcome when a leader is lost, two managers may both act as leader for a while, followers lag, and
//! managers restart from old snapshots. What is fake: hosts, containers, the network, clocks.
//!
//! After each commit the safety rules of [`checks`] hold. After [`CALM`] faults and requests stop, and at
//! [`END`] the cluster must have converged on the desired state of its services. One host then loses power, and the
//! answer of `swarm what-if` must come true.
#![forbid(unsafe_code)]

mod checks;
mod clients;
mod daemon;
mod events;
mod executor;
mod faults;
mod host;
mod log;
mod manager;
#[cfg(test)]
mod membership;
mod network;
#[cfg(test)]
mod pacing;
#[cfg(test)]
mod planned;
mod plans;
mod rng;
mod routing;
mod schedules;
mod script;
mod session;
mod slow;
#[cfg(test)]
mod tests;
mod visitors;
mod volumes;
mod what_if;
mod workload;
mod world;

pub use script::run_script;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;
pub use volumes::Counts;
pub use volumes::database::run as run_volumes;
use world::World;

/// The number of managers. They run on the first hosts.
pub const MANAGERS: usize = 3;
/// Hosts, each with a worker.
pub const HOSTS: usize = 6;
/// Hosts that are there from the beginning; the others join later.
pub const FIRST_HOSTS: usize = 5;
/// Faults and requests stop here.
pub const CALM: Duration = Duration::from_secs(480);
/// The cluster must have settled by this time.
pub const END: Duration = Duration::from_secs(600);
/// The minimum number of client requests in one run.
pub const REQUESTS: usize = 210;
/// The minimum number of faults in one run.
pub const FAULTS: usize = 24;
/// Lines of the trace that a failure prints.
const TRACE_LINES: usize = 250;

/// What a run did.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// Log entries that were committed.
    pub entries: u64,
    /// Clients' requests.
    pub requests: u64,
    /// Requests that were carried out.
    pub accepted: u64,
    /// Requests that were sent again under the same id.
    pub retries: u64,
    /// Faults.
    pub faults: u64,
    /// Changes of leader.
    pub elections: u64,
    /// Entries whose leader was lost and that were committed all the same.
    pub unknown_committed: u64,
    /// Entries that were lost with their leader.
    pub unknown_lost: u64,
    /// Proposals that a guard of the store refused, by its text.
    pub refused: BTreeMap<String, u64>,
    /// Assignments that came after newer ones.
    pub stale_assignments: u64,
    /// Followers that caught up with a snapshot.
    pub snapshots: u64,
    /// Daemons and hosts that were restarted.
    pub restarts: u64,
    /// Tasks that were created.
    pub tasks: u64,
    /// Updates that completed.
    pub completed: u64,
    /// Updates that were paused.
    pub paused: u64,
    /// Updates that failed and were rolled back.
    pub taken_back: u64,
    /// Rollbacks that completed.
    pub rolled_back: u64,
    /// Updates that were promoted beyond their canaries.
    pub promoted: u64,
    /// Updates that exceeded their progress deadline.
    pub overdue: u64,
    /// Tasks of jobs that completed.
    pub completions: u64,
    /// Tasks whose container got unhealthy.
    pub unhealthy: u64,
    /// Tasks that left a node that no longer suited them.
    pub evicted: u64,
    /// Tasks that kept running for a stop delay.
    pub delayed: u64,
    /// Tasks that were marked for replacement.
    pub marked: u64,
    /// Gradual drains that were started.
    pub turns: u64,
    /// Changes of leader right after an entry.
    pub hops: u64,
    /// Volume claims that were made with a first placement.
    pub claimed: u64,
    /// Volume claims that were created for a task that was already running.
    pub adopted: u64,
    /// Volume claims that were given up.
    pub claims_given_up: u64,
    /// Volume claims that a move has switched.
    pub moved: u64,
    /// Moves that failed after their tasks were told to stop.
    pub unmoved: u64,
    /// Reports of pruning that were committed.
    pub pruned: u64,
    /// Backups of volumes that stopped tasks.
    pub stopped_for_backup: u64,
    /// Runs that a schedule started.
    pub scheduled: u64,
    /// Times of a schedule that were recorded as skipped.
    pub skipped: u64,
    /// Slow hosts that were declared down.
    pub mistaken: u64,
    /// Floating addresses that a leader took from their holders.
    pub floated: u64,
    /// Outages that ended as `swarm what-if` had predicted.
    pub interrupted: u64,
    /// Those that lasted as it had predicted.
    pub stranded: u64,
}

impl std::ops::AddAssign<&Summary> for Summary {
    fn add_assign(&mut self, other: &Summary) {
        self.entries += other.entries;
        self.requests += other.requests;
        self.accepted += other.accepted;
        self.retries += other.retries;
        self.faults += other.faults;
        self.elections += other.elections;
        self.unknown_committed += other.unknown_committed;
        self.unknown_lost += other.unknown_lost;
        for (text, count) in &other.refused {
            *self.refused.entry(text.clone()).or_default() += count;
        }
        self.stale_assignments += other.stale_assignments;
        self.snapshots += other.snapshots;
        self.restarts += other.restarts;
        self.tasks += other.tasks;
        self.completed += other.completed;
        self.paused += other.paused;
        self.taken_back += other.taken_back;
        self.rolled_back += other.rolled_back;
        self.promoted += other.promoted;
        self.overdue += other.overdue;
        self.completions += other.completions;
        self.unhealthy += other.unhealthy;
        self.evicted += other.evicted;
        self.delayed += other.delayed;
        self.marked += other.marked;
        self.turns += other.turns;
        self.hops += other.hops;
        self.claimed += other.claimed;
        self.adopted += other.adopted;
        self.claims_given_up += other.claims_given_up;
        self.moved += other.moved;
        self.unmoved += other.unmoved;
        self.pruned += other.pruned;
        self.stopped_for_backup += other.stopped_for_backup;
        self.scheduled += other.scheduled;
        self.skipped += other.skipped;
        self.mistaken += other.mistaken;
        self.floated += other.floated;
        self.interrupted += other.interrupted;
        self.stranded += other.stranded;
    }
}

/// A rule was broken.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed that reproduces the failure.
    pub seed: u64,
    /// Simulated time.
    pub at: Duration,
    /// Log index of the last commit.
    pub index: u64,
    /// The rule and what broke it.
    pub what: String,
    /// The last things that happened.
    pub trace: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.trace {
            writeln!(f, "{line}")?;
        }
        writeln!(
            f,
            "seed {} failed at {:.3} s, commit {}: {}",
            self.seed,
            self.at.as_secs_f64(),
            self.index,
            self.what
        )
    }
}

/// Runs `seed`. A failure is run a second time for its trace.
pub fn run(seed: u64) -> Result<Summary, Box<Failure>> {
    match World::new(seed, 0).run() {
        Ok(summary) => Ok(summary),
        Err(_) => run_traced(seed, TRACE_LINES),
    }
}

/// Runs `seed` and keeps the last `lines` of the trace.
pub fn run_traced(seed: u64, lines: usize) -> Result<Summary, Box<Failure>> {
    World::new(seed, lines).run()
}
