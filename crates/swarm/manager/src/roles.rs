//! Reconciles node roles with the roles that the operator requested. The leader decides when a role changes; the node
//! then requests a certificate for its new role. See `node::swarm`.

use crate::control::LocalControl;
use crate::driver::ProposalError;
use crate::membership::member_error;
use consensus::MembershipError;
use model::control::{ControlError, Write};
use model::{Change, NodeId, Role};
use std::time::Duration;
use store::{Event, Store};
use tokio::sync::broadcast::error::RecvError;

/// The delay before a failed role change is retried, as in Docker.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// How long a request waits for the demotion of its node, which takes milliseconds. A request that a follower forwards
/// must complete within 8 s.
const DEMOTION_WAIT: Duration = Duration::from_secs(3);

/// A node whose role differs from its desired role, or a worker that is still a Raft member because it was demoted
/// while joining.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Mismatch {
    node: NodeId,
    desired: Role,
    /// Its id in the Raft group while it is a member.
    member: Option<u64>,
}

fn mismatches(view: &Store) -> Vec<Mismatch> {
    let differs = view.nodes().filter(|node| {
        node.spec.role != node.role || (node.role == Role::Worker && node.manager.is_some())
    });
    let mismatch = differs.map(|node| Mismatch {
        node: node.id.clone(),
        desired: node.spec.role,
        member: node.manager.as_ref().map(|manager| manager.raft_id),
    });
    mismatch.collect()
}

/// Reconciles roles whenever this manager is the leader. Runs until the manager stops.
pub(crate) async fn reconcile(here: LocalControl, me: NodeId) {
    let mut leadership = here.raft.leadership();
    loop {
        if leadership.wait_for(|state| state.is_leader).await.is_err() {
            return;
        }
        // A subscription that a follower does not read would keep the objects of a thousand entries in memory.
        let mut events = here.machine.events();
        let open = settle_all(&here, &me).await;
        let again = tokio::time::sleep(RETRY_DELAY);
        tokio::pin!(again);
        loop {
            tokio::select! {
                () = &mut again, if open => break,
                changed = leadership.changed() => match changed {
                    Ok(()) => break,
                    Err(_) => return,
                },
                batch = events.recv() => match batch {
                    Ok(batch) if batch.events.iter().any(|e| matches!(e, Event::Node(_))) => break,
                    Ok(_) => {}
                    Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return,
                },
            }
        }
    }
}

/// Returns whether something has to be tried again.
async fn settle_all(here: &LocalControl, me: &NodeId) -> bool {
    let mut mismatches = mismatches(&here.machine.view());
    // Handle this manager last, so that it stays the leader until the others are done.
    mismatches.sort_by_key(|mismatch| mismatch.node == *me);
    let mut open = false;
    for mismatch in mismatches {
        if let Err(error) = settle(here, me, &mismatch).await {
            tracing::warn!(node = %mismatch.node, role = mismatch.desired.name(), %error, "the role of a node is not changed yet");
            open = true;
        }
    }
    open
}

async fn settle(here: &LocalControl, me: &NodeId, mismatch: &Mismatch) -> Result<(), ControlError> {
    if mismatch.desired == Role::Worker && mismatch.node == *me {
        // The next leader completes the demotion.
        here.raft.step_down().await;
        return Ok(());
    }
    if let (Role::Worker, Some(member)) = (mismatch.desired, mismatch.member) {
        match here.raft.remove_member(member).await {
            Ok(()) | Err(MembershipError::NotFound(_)) => {}
            Err(error) => return Err(refusal(error)),
        }
    }
    let id = mismatch.node.clone();
    let role = mismatch.desired;
    let mut changes = vec![Change::SetNodeRole {
        id: id.clone(),
        role,
    }];
    if role == Role::Worker {
        changes.push(Change::SetNodeManager { id, manager: None });
    }
    let proposed = here.driver.propose(changes).await;
    proposed.map_err(|error| match error {
        ProposalError::Lost => ControlError::Unavailable(error.to_string().into()),
        ProposalError::Refused(_) => ControlError::FailedPrecondition(error.to_string()),
    })
}

fn refusal(error: MembershipError) -> ControlError {
    member_error(error).into()
}

/// Lets the demotion of a node finish before its promotion or removal. A promotion would cancel it, and a damaged
/// manager would stay in the Raft group; a removal would be refused.
///
/// # Errors
/// Fails for the promotion of an unreachable member whose demotion does not finish. That of another may be canceled.
pub(crate) async fn await_demotion(here: &LocalControl, write: &Write) -> Result<(), ControlError> {
    let (id, promotes) = match write {
        Write::UpdateNode { id, spec, .. } if spec.role == Role::Manager => (id, true),
        Write::RemoveNode { id, .. } => (id, false),
        _ => return Ok(()),
    };
    let mut events = here.machine.events();
    let demoted = || {
        let node = here.machine.view().node(id).cloned();
        node.filter(|node| node.spec.role == Role::Worker && node.role == Role::Manager)
    };
    let finished = async {
        while demoted().is_some() && !matches!(events.recv().await, Err(RecvError::Closed)) {}
    };
    if tokio::time::timeout(DEMOTION_WAIT, finished).await.is_ok() || !promotes {
        return Ok(());
    }
    match demoted().and_then(|node| node.manager.clone()) {
        Some(it) if here.raft.reachability().contains(&(it.raft_id, false)) => {
            let text = format!("node {id} is still being demoted: run the command again");
            Err(ControlError::FailedPrecondition(text))
        }
        _ => Ok(()),
    }
}

/// Refuses up front a change that [`reconcile`] could never make: a demotion that would lose the quorum.
///
/// # Errors
/// Fails with Docker's text.
pub(crate) async fn may_change(here: &LocalControl, write: &Write) -> Result<(), ControlError> {
    let Write::UpdateNode { id, spec, .. } = write else {
        return Ok(());
    };
    let member = {
        let view = here.machine.view();
        let demoted = view
            .node(id)
            .filter(|node| spec.role == Role::Worker && node.spec.role == Role::Manager);
        let Some(manager) = demoted.and_then(|node| node.manager.as_ref()) else {
            return Ok(());
        };
        manager.raft_id
    };
    match here.raft.may_remove(member).await {
        Ok(()) | Err(MembershipError::NotFound(_)) => Ok(()),
        Err(MembershipError::LastMember) => Err(ControlError::FailedPrecondition(
            "attempting to demote the last manager of the swarm".into(),
        )),
        Err(error) => Err(refusal(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::node::{ManagerStatus, NodeSpec, NodeStatus};
    use model::{Meta, Node, Proposal, Timestamp};

    /// The role to apply to a node with this desired role, current role and Raft ID.
    fn mismatch(desired: Role, role: Role, member: Option<u64>) -> Option<Role> {
        let node = Node {
            certificate: None,
            copies: Default::default(),
            id: "n".into(),
            meta: Meta::default(),
            spec: NodeSpec {
                role: desired,
                ..NodeSpec::default()
            },
            role,
            description: None,
            status: NodeStatus::default(),
            manager: member.map(|raft_id| ManagerStatus {
                raft_id,
                addr: "10.0.0.1:2377".into(),
            }),
        };
        let mut store = Store::default();
        let proposal = Proposal {
            request: None,
            at: Timestamp(1),
            changes: vec![Change::CreateNode(Box::new(node))],
        };
        let applied = store.apply(1, &[proposal]);
        assert_eq!(applied.outcomes, [Ok(())]);
        let found = mismatches(&store).pop()?;
        assert_eq!(found.member, member);
        Some(found.desired)
    }

    #[test]
    fn roles_follow_the_spec_and_workers_leave_the_group() {
        use Role::{Manager, Worker};
        assert_eq!(mismatch(Worker, Worker, None), None);
        assert_eq!(mismatch(Manager, Manager, Some(1)), None);
        assert_eq!(mismatch(Manager, Worker, None), Some(Manager));
        assert_eq!(mismatch(Worker, Manager, Some(1)), Some(Worker));
        // Demoted while joining the group.
        assert_eq!(mismatch(Manager, Manager, None), None);
        assert_eq!(mismatch(Worker, Manager, None), Some(Worker));
        assert_eq!(mismatch(Worker, Worker, Some(1)), Some(Worker));
    }
}
