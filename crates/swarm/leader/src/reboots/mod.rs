//! Decides the steps of reboots; see [`model::reboot`].
//!
//! The caller asks the hosts that [`hosts_to_ask`] names, calls [`decide`], and carries out its [`Action`]. Nothing is kept
//! between calls, so any leader continues a run. A step and its changes of nodes, claims and tasks are one proposal.

mod balance;
mod forecast;
mod health;
mod receivers;
mod services;
mod steps;
pub mod survey;
pub(crate) mod window;

pub use forecast::forecasts;
pub(crate) use receivers::{is_in_the_way, weight};

use crate::Limits;
use model::reboot::{Host, HostStatus, Options, Order, Reboots, Run};
use model::volume::standby::Status;
use model::{Change, IdSource, Node, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;
use store::Store;

/// What the decisions need besides the replicated state.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The time.
    pub now: Timestamp,
    /// The leader's node.
    pub own: NodeId,
    /// How long it has led.
    pub in_office: Duration,
    /// Its limits.
    pub limits: Limits,
    /// The Raft IDs of the managers that vote, and whether it reaches each.
    pub voters: Vec<(u64, bool)>,
    /// What it has heard about standbys.
    pub standbys: Vec<Status>,
    /// The answers that hosts have just given.
    pub hosts: BTreeMap<NodeId, HostStatus>,
}

/// What to do next.
#[derive(Debug, PartialEq)]
pub enum Action {
    /// There is no run. Decide again when the state of reboots changes, or at this time.
    Sleep(Option<Timestamp>),
    /// Decide again soon.
    Wait,
    /// Commit these changes together.
    Propose(Vec<Change>),
    /// Let another manager lead.
    StepDown,
    /// Send this order, once a quorum has confirmed the leader.
    Order(NodeId, Order),
}

/// The nodes whose answers the next decision needs. Managers are among them, because an answer shows that one is up
/// right now.
pub fn hosts_to_ask(view: &Store, now: Timestamp) -> Vec<NodeId> {
    let current = view.reboots().current();
    if current.is_none() && window::opening(view.reboots(), now).is_none_or(|at| at > now) {
        return Vec::new();
    }
    let is_asked = |node: &Node| {
        current.is_none_or(|(_, host)| host.node == node.id || node.manager.is_some())
    };
    view.nodes()
        .filter(|node| is_asked(node))
        .map(|node| node.id.clone())
        .collect()
}

/// The next action. In [`model::reboot::Step::Checking`] it includes a dry run, which takes seconds in a large swarm.
pub fn decide(view: &Store, facts: &Facts, ids: &mut dyn IdSource) -> Action {
    match view.reboots().current() {
        Some((run, host)) => steps::decide(view, facts, run, host, ids),
        None => window::decide(view, facts, ids),
    }
}

/// Why no other run can begin, if so.
pub fn busy(view: &Store) -> Option<String> {
    let (_, Host { name, .. }) = view.reboots().current()?;
    Some(format!(
        "{name} is being rebooted: see 'starling node reboot --status', or run 'starling node reboot --cancel'"
    ))
}

pub(crate) fn host(node: &Node) -> Host {
    Host {
        node: node.id.clone(),
        name: node.hostname().into(),
    }
}

pub(crate) fn new_run(
    queue: Vec<Host>,
    options: Options,
    now: Timestamp,
    ids: &mut dyn IdSource,
) -> Run {
    Run {
        id: model::id::encode(ids.next_id()),
        options,
        began_at: now,
        since: now,
        queue,
        ..Run::default()
    }
}

/// The change that stores an edited copy of the state.
pub(crate) fn replace(mut state: Reboots) -> Change {
    state.revision += 1;
    Change::SetReboots(Box::new(state))
}

fn replace_run(view: &Store, run: Run) -> Change {
    let Reboots {
        revision, window, ..
    } = view.reboots();
    replace(Reboots {
        revision: *revision,
        window: window.clone(),
        run: Some(run),
    })
}
