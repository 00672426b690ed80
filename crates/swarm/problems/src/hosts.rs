//! Nodes and the quorum.

use crate::{Kind, SWARM, on_host, since};
use model::problem::{Problem, Severity};
use model::reboot::Step;
use model::{Availability, Node, NodeState};
use store::Store;

pub(crate) fn of_swarm(view: &Store, voters: &[(u64, bool)]) -> Vec<Problem> {
    let mut all = Vec::from_iter(of_quorum(voters));
    all.extend(of_reboots(view));
    for node in view.nodes() {
        all.extend(
            of_node(node, voters, view.has_autolock())
                .into_iter()
                .map(|it| Problem {
                    // Host names need not be unique.
                    subject: node.id.to_string(),
                    node: node.id.to_string(),
                    ..on_host(node.hostname(), it)
                }),
        );
    }
    let rebooting = view
        .reboots()
        .current()
        .filter(|(run, _)| run.step == Step::Rebooting);
    if let Some(node) = rebooting.and_then(|(_, host)| view.node(&host.node)) {
        let own = node.manager.as_ref().map(|manager| manager.raft_id);
        let is_alone = voters
            .iter()
            .all(|(id, is_reached)| *is_reached || Some(*id) == own);
        let is_planned = |problem: &&mut Problem| match Kind::of(problem) {
            Some(Kind::HostDown | Kind::ManagerUnreachable) => problem.node == node.id.as_str(),
            kind => kind == Some(Kind::QuorumAtRisk) && is_alone,
        };
        let unlock = match own.is_some() && view.has_autolock() {
            true => ", and run 'starling swarm unlock' on it unless it unlocks itself",
            false => "",
        };
        // If it does not return in time, the run fails, and they count again.
        for problem in all.iter_mut().filter(is_planned) {
            problem.severity = Severity::Note;
            problem.remedy = format!(
                "wait for the reboot of {}{unlock}: see 'starling node reboot --status'",
                node.hostname()
            );
        }
    }
    all
}

fn of_reboots(view: &Store) -> Option<Problem> {
    let run = view
        .reboots()
        .run
        .as_ref()
        .filter(|run| run.step == Step::Failed)?;
    let name = &run.queue.first()?.name;
    let text = format!("the reboots have stopped at {name}: {}", run.reason);
    let remedy =
        "remove the cause, and run 'starling node reboot --cancel', so that the next window opens";
    Some(since(
        run.since,
        on_host(name, Kind::RebootFailed.error(SWARM, text, remedy)),
    ))
}

fn of_quorum(voters: &[(u64, bool)]) -> Option<Problem> {
    let (total, reached) = (voters.len(), voters.iter().filter(|it| it.1).count());
    let text = format!(
        "{reached} of {total} managers are reachable: if one more fails, the swarm accepts no changes and replaces no tasks"
    );
    let remedy = "bring the others back, or replace them; 'starling node ls' names them";
    (reached < total && reached <= total / 2 + 1)
        .then(|| Kind::QuorumAtRisk.error(SWARM, text, remedy))
}

fn of_node(node: &Node, voters: &[(u64, bool)], has_autolock: bool) -> Vec<Problem> {
    let (name, state, mut all) = (node.hostname(), node.status.state, Vec::new());
    if matches!(state, NodeState::Down | NodeState::Disconnected) {
        let mut it = absent(name, state, node.manager.is_some(), has_autolock);
        if node.spec.availability == Availability::Drain && node.manager.is_none() {
            it.severity = Severity::Note;
        }
        return vec![since(node.status.since, it)];
    }
    if node.description.as_ref().is_some_and(|it| it.is_locked) {
        let text = format!("manager {name} is locked");
        all.push(Kind::ManagerLocked.error(name, text, "run 'starling swarm unlock' on it"));
    } else if node
        .manager
        .iter()
        .any(|it| voters.contains(&(it.raft_id, false)))
    {
        let text = format!("the leader gets no response from manager {name}");
        let remedy = "see 'starling info' on it, and open TCP port 2377 between the managers";
        all.push(Kind::ManagerUnreachable.warning(name, text, remedy));
    }
    if node.disk_nearly_full() {
        let text = format!("the disk of {name} is nearly full, so it gets no new tasks");
        all.push(Kind::DiskFull.error(name, text, "'starling info' on it tells how much to free"));
    }
    all
}

/// The problem of a node without a session. `is_member` tells whether it is in the Raft group.
pub fn absent(name: &str, state: NodeState, is_member: bool, has_autolock: bool) -> Problem {
    let (state, mut removal) = match state {
        NodeState::Ready => (
            "not in contact with the leader",
            format!("'starling node rm --force {name}'"),
        ),
        state => (state.name(), format!("'starling node rm {name}'")),
    };
    if is_member {
        removal = format!("'starling node demote {name}' and {removal}");
    }
    // After a reboot, a locked manager has no key with which to say so.
    let unlock = match is_member && has_autolock {
        true => "if it has rebooted, run 'starling swarm unlock' on it; otherwise ",
        false => "",
    };
    let remedy = format!(
        "{unlock}start its daemon, open TCP port 2377 from it to the managers, and see 'starling info' on it; or remove it with {removal}"
    );
    Kind::HostDown.error(name, format!("{name} is {state}"), remedy)
}
