//! The loss of one host, on a copy of the state.

use super::Swarm;
use super::standbys::Hosts;
use crate::plan::Simulation;
use crate::{addresses, liveness};
use model::volume::standby::lease::{EXPIRY, RENEWAL};
use model::volume::standby::{FAILOVER_READING, SHUTDOWN_WAIT, SILENCE, SYNC_REPORTS, Status};
use model::{Change, Node, ServiceId};
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// An outage that lasts longer needs a person. It is less than the time after which a lost host's tasks are forgotten.
pub(super) const HORIZON: Duration = Duration::from_secs(12 * 3600);
/// The allowance for an election, with a split vote.
const ELECTION: Duration = Duration::from_secs(2);
/// The allowance for the last probes of a silent host, and for the commit of the verdict.
const VERDICT: Duration = Duration::from_secs(1);

/// A swarm that has lost a host at `before.facts.now`.
pub(super) struct Loss<'a> {
    pub(super) before: &'a Swarm<'a>,
    pub(super) node: &'a Node,
    /// The state at the [`HORIZON`].
    pub(super) after: Store,
    pub(super) has_quorum: bool,
    /// The time until the node is down.
    pub(super) detection: Duration,
    /// Why groups have not failed over.
    pub(super) standbys: Vec<Status>,
    /// The services whose last task on the other hosts was stopped, as by an update that the loss has resumed.
    pub(super) interrupted: BTreeSet<ServiceId>,
}

fn keeps_quorum(voters: &[(u64, bool)], node: &Node) -> bool {
    node.manager.as_ref().is_none_or(|manager| {
        let left = voters
            .iter()
            .filter(|(id, is_reachable)| *is_reachable && *id != manager.raft_id);
        2 * left.count() > voters.len()
    })
}

/// Returns `None` if that is too much work.
pub(super) fn simulate<'a>(before: &'a Swarm<'a>, node: &'a Node) -> Option<Loss<'a>> {
    let (view, facts) = (before.view, before.facts);
    // Any manager may be the leader by then.
    let may_lead = node.manager.is_some() || before.is_ideal;
    let election = if may_lead { ELECTION } else { Duration::ZERO };
    let detection = election + liveness::verdict_within(view, &facts.limits, may_lead) + VERDICT;
    let (mut after, mut standbys) = (view.clone(), Vec::new());
    let mut world = Simulation::new(
        &mut after,
        facts.now + detection,
        &facts.limits,
        before.ids.clone(),
    );
    // Nothing says when they end, and until then the lost tasks cannot have their room.
    world.keep_jobs_running();
    let status = liveness::down(node, world.now, "lost");
    world
        .apply(vec![Change::SetNodeStatus {
            id: node.id.clone(),
            status,
        }])
        .ok()?;
    world.visits = before.visits.get();
    let has_quorum = before.is_ideal || keeps_quorum(&facts.voters, node);
    if has_quorum {
        for address in view
            .cluster()
            .iter()
            .flat_map(|cluster| &cluster.routing.addresses)
        {
            if address.holder.as_ref() == Some(&node.id) {
                let to = addresses::choose(world.state, address, Some(&node.id));
                world
                    .apply(addresses::moved(
                        world.state,
                        address,
                        to,
                        "lost",
                        world.now,
                    ))
                    .ok()?;
            }
        }
        if view
            .claims()
            .any(|claim| claim.node == node.id && claim.standbys.is_some())
        {
            let mut hosts = Hosts::new(
                (!before.is_ideal).then_some(&facts.standbys),
                facts.now,
                election,
            );
            if !may_lead {
                hosts.report(view, facts.now);
            }
            // Time changes the decision only at the end of these waits. The standby then checks its copy, and reports.
            let claims = view.claims().filter(|claim| claim.node == node.id);
            let mut times = BTreeSet::new();
            for policy in claims.flat_map(|claim| &claim.standbys).map(|it| it.policy) {
                let after = |wait: Duration| {
                    facts.now + detection.max(election + wait.max(policy.failover_after))
                };
                let expiry = after(EXPIRY) + RENEWAL + FAILOVER_READING;
                times.extend(policy.is_sync.then(|| after(SILENCE) + SYNC_REPORTS));
                times.extend([expiry, expiry + SHUTDOWN_WAIT]);
            }
            for at in times {
                world.run_until(at)?;
                standbys.extend(hosts.settle(&mut world));
            }
        }
        world.run_until(facts.now + HORIZON)?;
        before.visits.set(world.visits);
    }
    let interrupted = world.interrupted;
    Some(Loss {
        before,
        node,
        after,
        has_quorum,
        detection,
        standbys,
        interrupted,
    })
}
