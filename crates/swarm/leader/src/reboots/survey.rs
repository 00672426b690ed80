//! What the hosts have last said about reboots, and which of them the swarm will not reboot by itself.

use super::window;
use model::reboot::{HostStatus, Request, Step};
use model::{Node, NodeId, NodeState, Timestamp};
use std::collections::BTreeMap;
use store::Store;

/// The last answer of each host. Only the leader has it, in memory.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The revision of the state of reboots when the hosts were asked.
    revision: u64,
    hosts: BTreeMap<NodeId, HostStatus>,
}

/// Why a host needs a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The host's reboot command has succeeded, but the host is still up. No other host is rebooted meanwhile.
    NotRebooted,
    /// A window is set, and the host would not obey.
    Unfit {
        /// The reason.
        why: &'static str,
        /// Since when it asks for a reboot, if it does.
        since: Option<Timestamp>,
    },
    /// The host has asked for a reboot since this time, and a whole window has passed without one.
    PassedOver(Timestamp),
}

/// Whether any host could have a [`Trouble`]: a window is set, or the last run was canceled or has failed.
pub fn is_watched(view: &Store) -> bool {
    let state = view.reboots();
    state.window.is_some() || state.run.iter().any(|it| it.step > Step::Done)
}

fn obstacle(status: &HostStatus) -> Option<&'static str> {
    match (status.is_allowed, status.boot_id.is_empty()) {
        (false, _) => Some("its daemon has no reboot-command"),
        (_, true) => Some("it cannot read /proc/sys/kernel/random/boot_id"),
        _ => None,
    }
}

impl Survey {
    /// Records the answers of all nodes, which were asked at this revision. A node that gave none keeps its last
    /// answer, so its request for a reboot is not forgotten.
    pub fn note(
        &mut self,
        revision: u64,
        answers: Vec<(NodeId, Option<HostStatus>)>,
        now: Timestamp,
    ) {
        if revision < self.revision {
            return;
        }
        let mut known = std::mem::take(&mut self.hosts);
        self.revision = revision;
        for (node, answer) in answers {
            let old = known.remove(&node);
            let first_heard = old.as_ref().and_then(|it| it.needed_since).unwrap_or(now);
            let kept = old.map(|old| HostStatus {
                obeyed: String::new(),
                ..old
            });
            if let Some(mut status) = answer.or(kept) {
                let since = status.needed_since.filter(|it| *it <= now);
                status.needed_since = status.is_needed.then(|| since.unwrap_or(first_heard));
                self.hosts.insert(node, status);
            }
        }
    }

    fn ready<'a>(&'a self, view: &'a Store) -> impl Iterator<Item = (&'a Node, &'a HostStatus)> {
        let hosts = self.hosts.iter();
        let hosts = hosts.filter_map(|(id, status)| Some((&**view.node(id)?, status)));
        hosts.filter(|(node, _)| node.status.state == NodeState::Ready)
    }

    /// The hosts that ask for a reboot, by name.
    pub fn requests(&self, view: &Store) -> Vec<Request> {
        let request = |(node, status): (&Node, &HostStatus)| {
            Some(Request {
                since: status.needed_since?,
                host: super::host(node),
                obstacle: obstacle(status).unwrap_or_default().into(),
            })
        };
        let mut all = Vec::from_iter(self.ready(view).filter_map(request));
        all.sort_by(|a, b| a.host.name.cmp(&b.host.name));
        all
    }

    /// The hosts that need a person.
    pub fn troubles<'a>(&'a self, view: &'a Store, now: Timestamp) -> Vec<(&'a Node, Trouble)> {
        let state = view.reboots();
        // A host may be about to shut down during a run, so only answers from after the run show that it has not rebooted.
        let is_settled =
            self.revision == state.revision && state.current().is_none() && is_watched(view);
        let window = (state.window.as_ref()).and_then(|it| Some((it, window::calendar(it).ok()?)));
        let trouble = |node: &Node, status: &HostStatus| {
            if is_settled && super::health::is_due(status) {
                return Some(Trouble::NotRebooted);
            }
            let ((window, calendar), since) = (window.as_ref()?, status.needed_since);
            if let Some(why) = obstacle(status) {
                return Some(Trouble::Unfit { why, since });
            }
            let (since, set_at) = (since?, window.set_at.filter(|it| !it.is_future(now)));
            let opened = calendar.after(since.max(set_at.unwrap_or_default()))?;
            (opened + window.length <= now && !view.is_being_rebooted(&node.id))
                .then_some(Trouble::PassedOver(since))
        };
        let all = self.ready(view);
        all.filter_map(|(node, status)| Some((node, trouble(node, status)?)))
            .collect()
    }
}
