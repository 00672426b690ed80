//! Reboots of hosts, one at a time: their replicated state, and what the leader and a host exchange about them.
//!
//! A *run* takes each of its hosts through the [`Step`]s, and ends at the first failure. An operator begins it, or the
//! [`Window`] does. `leader::reboots` makes the decisions.

use crate::node::DrainConfig;
use crate::{Availability, MoveId, NodeId, ServiceId, Timestamp};
use std::time::Duration;

/// The most hosts of one run. Each step writes the whole list to the log, and at five minutes each, this many take
/// over three days.
pub const MAX_HOSTS: usize = 1_000;
/// How long a step may wait by default. It outlasts the reboot of a server with slow firmware.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long a window is open by default: enough for a small swarm, and within one night.
pub const DEFAULT_LENGTH: Duration = Duration::from_secs(2 * 3600);

/// The reboots of a swarm.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reboots {
    /// Rises by one with each change. The store refuses any other number, so no stale decision is applied.
    pub revision: u64,
    /// When the swarm reboots the hosts that ask for it.
    pub window: Option<Window>,
    /// The current or last run.
    pub run: Option<Run>,
}

/// The times at which a host's reboot may begin without an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// When it opens, with the extensions of [`crate::cron`].
    pub cron: String,
    /// How long it stays open.
    pub length: Duration,
    /// The options of its runs.
    pub options: Options,
    /// When it was set. Written by the leader, and absent in a window from before 0.6.0.
    pub set_at: Option<Timestamp>,
}

/// The options of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Whether services, addresses or the managers may be unavailable while a host is away.
    pub accepts_pause: bool,
    /// How long one step may wait. A move of a volume has limits of its own.
    pub timeout: Duration,
}

/// The reboots of some hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Run {
    /// Its ID.
    pub id: String,
    /// Its options.
    pub options: Options,
    /// Whether the window has begun it.
    pub is_scheduled: bool,
    /// Whether it ends as soon as no host is rebooting.
    pub is_canceled: bool,
    /// When it began.
    pub began_at: Timestamp,
    /// The hosts that are back in service.
    pub done: Vec<Host>,
    /// The hosts that are not done yet, in order. The fields below concern the first of them.
    pub queue: Vec<Host>,
    /// How far it is.
    pub step: Step,
    /// When the step or its last move began.
    pub since: Timestamp,
    /// What the step waits for, or why the run has failed.
    pub reason: String,
    /// The move that it waits for.
    pub moving: Option<MoveId>,
    /// The host's settings from before the drain, until they are restored.
    pub before: Option<Undrained>,
    /// The services that were healthy and had a task on the host.
    pub services: Vec<ServiceId>,
    /// The host's boot ID before the reboot. Another ID shows that the host has rebooted.
    pub boot_id: String,
    /// The other nodes that were asking for a reboot when the window began this host's turn.
    pub asking: Vec<NodeId>,
}

impl Run {
    /// Whether the node's turn is still to come.
    pub fn is_later(&self, node: &NodeId) -> bool {
        self.queue.iter().skip(1).any(|host| host.node == *node) || self.asking.contains(node)
    }
}

/// A host of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// Its node.
    pub node: NodeId,
    /// Its host name.
    pub name: String,
}

/// A node's settings before a run has drained it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Undrained {
    /// As in its spec.
    pub availability: Availability,
    /// As in its spec.
    pub drain: Option<DrainConfig>,
}

/// The steps of one host in order, and then the ends of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Waits until the swarm can spare the host, and hands over its leadership.
    #[default]
    Checking,
    /// Moves its floating addresses, then its volumes to their standbys, and waits until it is their standby.
    Moving,
    /// Moves its tasks.
    Draining,
    /// Stops the tasks that no other node can take.
    Stopping,
    /// Orders the reboot, and waits for another boot ID.
    Rebooting,
    /// The node has its availability again. Waits for current standbys and healthy services.
    Resuming,
    /// Spreads the services that have left the host.
    Rebalancing,
    /// All hosts are back in service.
    Done,
    /// An operator has ended the run.
    Canceled,
    /// The run has stopped at a failure. The window begins no other until an operator has answered.
    Failed,
}

impl Step {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Step::Checking => "checking",
            Step::Moving => "moving",
            Step::Draining => "draining",
            Step::Stopping => "stopping",
            Step::Rebooting => "rebooting",
            Step::Resuming => "resuming",
            Step::Rebalancing => "rebalancing",
            Step::Done => "done",
            Step::Canceled => "canceled",
            Step::Failed => "failed",
        }
    }
}

impl Reboots {
    /// The run that has not ended, with the host whose turn it is.
    pub fn current(&self) -> Option<(&Run, &Host)> {
        let run = self.run.as_ref().filter(|run| run.step < Step::Done)?;
        Some((run, run.queue.first()?))
    }

    /// Prepares the state from a backup for a restored swarm. A run that was under way is canceled, so that it only
    /// undoes its drain. A clone loses the window.
    pub fn restore(&mut self, is_clone: bool) {
        self.window.take_if(|_| is_clone);
        if let Some(run) = self.run.as_mut().filter(|run| run.step < Step::Done) {
            (run.step, run.is_canceled) = (Step::Checking, true);
        }
    }
}

/// What an operator asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RebootWrite {
    /// Begins a run.
    Begin {
        /// Its nodes, in order.
        nodes: Vec<NodeId>,
        /// Its options.
        options: Options,
    },
    /// Ends the run, or forgets one that has failed.
    Cancel,
    /// Replaces the window.
    SetWindow(Window),
    /// Removes the window.
    RemoveWindow,
}

/// The hosts of a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Empty for all.
    pub nodes: Vec<NodeId>,
    /// Whether to leave out those that say that they need no reboot.
    pub if_needed: bool,
}

/// What the reboot of one host would do, in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// The host.
    pub host: Host,
    /// What would move.
    pub actions: Vec<String>,
    /// What would be unavailable until the host is back; see [`Options::accepts_pause`].
    pub pauses: Vec<String>,
    /// What rules the reboot out.
    pub obstacles: Vec<String>,
}

/// A host that asks for a reboot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The host.
    pub host: Host,
    /// Since when it asks.
    pub since: Timestamp,
    /// Why it would not obey the order to reboot; empty if it would.
    pub obstacle: String,
}

/// A host's answer to the leader. It is not in the log, because only a fresh one counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostStatus {
    /// The kernel's ID of this boot; empty if it cannot be read.
    pub boot_id: String,
    /// Whether its configuration names a reboot command.
    pub is_allowed: bool,
    /// Whether it asks for a reboot.
    pub is_needed: bool,
    /// Since when the host asks for a reboot.
    pub needed_since: Option<Timestamp>,
    /// Whether its configuration names a source of the unlock key.
    pub unlocks_itself: bool,
    /// Whether it has a floating address, perhaps only until its requests have finished.
    pub has_address: bool,
    /// The ID of the last run for which this daemon has started the reboot command.
    pub obeyed: String,
    /// Why that command has failed, if it has.
    pub error: String,
}

/// The order to reboot. It may be repeated: a daemon obeys once for each run, and only during this boot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The run's ID.
    pub run: String,
    /// See [`HostStatus::boot_id`].
    pub boot_id: String,
}
