//! Membership changes, one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ChangeMembers;
use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};
use tokio::sync::MutexGuard;
use wire::raft as pb;

use crate::barrier::not_serving;
use crate::codec;
use crate::inner::Inner;
use crate::quorum::majority;
use crate::transport::peer::{Lane, Peers};
use crate::types::MemberNode;
use crate::{Member, MembershipError, ProposeError};

/// How long a change waits for the one before it.
const MEMBERSHIP_LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before retrying while openraft still commits the previous change, and before checking reachability again.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// A learner at most this many entries behind becomes a voter: the rest fits in one message.
const CAUGHT_UP: u64 = 100;
/// Attempts to notify a removed member.
const REMOVAL_NOTICES: u32 = 5;
/// Delay between those attempts.
const REMOVAL_NOTICE_DELAY: Duration = Duration::from_millis(500);
/// Maximum delay between attempts to notify a member that may be offline for weeks.
const DISMISS_PAUSE: Duration = Duration::from_secs(10);

type Change = ChangeMembers<u64, MemberNode>;

/// Adds `member` as a learner, then as a voter.
pub(crate) async fn add(inner: Arc<Inner>, member: Member) -> Result<(), MembershipError> {
    let _turn = lock_membership(&inner).await?;
    finish(&inner).await?;
    let id = member.raft_id;
    let members = inner.members();
    let known = members.iter().find(|known| known.raft_id == id);
    let same_node = members
        .iter()
        .find(|known| known.node_id == member.node_id && known.raft_id != id);
    if let Some(other) = same_node {
        return Err(MembershipError::NodeExists {
            node_id: other.node_id.clone(),
            raft_id: other.raft_id,
        });
    }
    if let Some(known) = known {
        if known.node_id != member.node_id {
            return Err(MembershipError::IdTaken {
                raft_id: id,
                node_id: known.node_id.clone(),
            });
        }
        if known.addr != member.addr {
            change(&inner, set_node(&member)).await?;
        }
        if known.voter {
            return Ok(());
        }
    } else {
        let nodes = BTreeMap::from([(id, node(&member))]);
        change(&inner, Change::AddNodes(nodes)).await?;
    }
    if let Err(error) = catch_up(&inner, &member).await {
        if matches!(error, MembershipError::NotCaughtUp { .. }) {
            change(&inner, Change::RemoveNodes(BTreeSet::from([id]))).await?;
        }
        return Err(error);
    }
    change(&inner, Change::AddVoterIds(BTreeSet::from([id]))).await
}

/// Removes a member if the remaining reachable members are a quorum.
pub(crate) async fn remove(inner: Arc<Inner>, id: u64) -> Result<(), MembershipError> {
    let _turn = lock_membership(&inner).await?;
    finish(&inner).await?;
    let members = inner.members();
    let leaving = members
        .iter()
        .find(|member| member.raft_id == id)
        .ok_or(MembershipError::NotFound(id))?;
    let what = if leaving.voter {
        wait_for_quorum_without(&inner, &members, id).await?;
        Change::RemoveVoters(BTreeSet::from([id]))
    } else {
        Change::RemoveNodes(BTreeSet::from([id]))
    };
    let result = change(&inner, what).await;
    // A leader that removes itself loses its leadership by that.
    let metrics = inner.metrics();
    let stored = &metrics.membership_config;
    let gone =
        stored.nodes().all(|(member, _)| *member != id) && *stored.log_id() <= metrics.last_applied;
    match result {
        Err(MembershipError::Unknown) if gone => {}
        other => other?,
    }
    if id != inner.me() {
        isolation::plain::spawn(notify_removed(Arc::clone(&inner), leaving.clone()));
    }
    Ok(())
}

/// Checks that a removal would not lose the quorum.
pub(crate) async fn may_remove(inner: &Inner, id: u64) -> Result<(), MembershipError> {
    check_serving(inner)?;
    let members = inner.members();
    let leaving = members.iter().find(|member| member.raft_id == id);
    match leaving {
        None => Err(MembershipError::NotFound(id)),
        Some(member) if !member.voter => Ok(()),
        Some(_) => wait_for_quorum_without(inner, &members, id).await,
    }
}

/// Changes the address of a member.
pub(crate) async fn update_address(
    inner: Arc<Inner>,
    id: u64,
    addr: String,
) -> Result<(), MembershipError> {
    let _turn = lock_membership(&inner).await?;
    finish(&inner).await?;
    let members = inner.members();
    let member = members
        .into_iter()
        .find(|member| member.raft_id == id)
        .ok_or(MembershipError::NotFound(id))?;
    if member.addr == addr {
        return Ok(());
    }
    change(&inner, set_node(&Member { addr, ..member })).await
}

/// Completes a change that an earlier leader left unfinished.
pub(crate) async fn finish_interrupted_change(inner: Arc<Inner>) {
    let turn = lock_membership(&inner).await;
    if let Err(error) = match turn {
        Ok(_) => finish(&inner).await,
        Err(error) => Err(error),
    } {
        tracing::warn!(%error, "a membership change started by an earlier leader is not finished yet");
    }
}

async fn finish(inner: &Inner) -> Result<(), MembershipError> {
    let joint = inner
        .metrics()
        .membership_config
        .membership()
        .get_joint_config()
        .len()
        > 1;
    if joint {
        change(inner, Change::AddVoterIds(BTreeSet::new())).await
    } else {
        Ok(())
    }
}

fn node(member: &Member) -> MemberNode {
    MemberNode {
        node_id: member.node_id.clone(),
        addr: member.addr.clone(),
    }
}

fn set_node(member: &Member) -> Change {
    Change::SetNodes(BTreeMap::from([(member.raft_id, node(member))]))
}

async fn lock_membership(inner: &Inner) -> Result<MutexGuard<'_, ()>, MembershipError> {
    check_serving(inner)?;
    let turn = tokio::time::timeout(MEMBERSHIP_LOCK_TIMEOUT, inner.membership_lock.lock()).await;
    let turn = turn.map_err(|_| MembershipError::InProgress)?;
    check_serving(inner)?;
    Ok(turn)
}

fn check_serving(inner: &Inner) -> Result<(), MembershipError> {
    if inner.leadership.borrow().is_leader {
        return Ok(());
    }
    Err(match not_serving(inner) {
        ProposeError::Stopped { reason } => MembershipError::Stopped(reason),
        ProposeError::NotLeader { leader } => MembershipError::NotLeader { leader },
        ProposeError::Unknown | ProposeError::TooLarge { .. } => {
            MembershipError::NotLeader { leader: None }
        }
    })
}

/// A newly elected leader has not had replies from all members yet, so this waits up to the maximum election timeout
/// before it reports a missing quorum.
async fn wait_for_quorum_without(
    inner: &Inner,
    members: &[Member],
    id: u64,
) -> Result<(), MembershipError> {
    let deadline = Instant::now() + inner.election_max();
    loop {
        match check_quorum_without(inner, members, id) {
            Err(MembershipError::WouldLoseQuorum { .. }) if Instant::now() < deadline => {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            other => return other,
        }
    }
}

fn check_quorum_without(inner: &Inner, members: &[Member], id: u64) -> Result<(), MembershipError> {
    let rest: Vec<u64> = members
        .iter()
        .filter(|m| m.voter && m.raft_id != id)
        .map(|m| m.raft_id)
        .collect();
    if rest.is_empty() {
        return Err(MembershipError::LastMember);
    }
    let reach = reachability(inner);
    let reachable = rest
        .iter()
        .filter(|id| reach.contains(&(**id, true)))
        .count();
    let quorum = majority(rest.len());
    if reachable < quorum {
        return Err(MembershipError::WouldLoseQuorum {
            reachable,
            voters: rest.len(),
            quorum,
        });
    }
    Ok(())
}

/// For each member, whether it replied to this leader within the maximum election timeout.
pub(crate) fn reachability(inner: &Inner) -> Vec<(u64, bool)> {
    let leadership = inner.leadership.borrow().clone();
    if !leadership.is_leader {
        return Vec::new();
    }
    let reached = |id| {
        let acked = inner.peers.acked(id, leadership.term);
        id == inner.me() || acked.is_some_and(|at| at.elapsed() < inner.election_max())
    };
    inner
        .members()
        .iter()
        .map(|member| (member.raft_id, reached(member.raft_id)))
        .collect()
}

/// Makes one change and waits until it is applied. openraft takes two steps for a change of voters.
async fn change(inner: &Inner, what: Change) -> Result<(), MembershipError> {
    let deadline = Instant::now() + MEMBERSHIP_LOCK_TIMEOUT;
    loop {
        let result = tokio::select! {
            biased;
            // `false`: a removed voter does not remain as a learner.
            result = inner.raft.change_membership(what.clone(), false) => result,
            () = until_lost(inner) => return Err(MembershipError::Unknown),
        };
        let error = match result {
            Ok(_) => return Ok(()),
            Err(RaftError::Fatal(_)) => return Err(MembershipError::Stopped(inner.stop_reason())),
            Err(RaftError::APIError(error)) => error,
        };
        match error {
            ClientWriteError::ForwardToLeader(_) => return Err(MembershipError::Unknown),
            ClientWriteError::ChangeMembershipError(ChangeMembershipError::LearnerNotFound(
                missing,
            )) => {
                return Err(MembershipError::NotFound(missing.node_id));
            }
            ClientWriteError::ChangeMembershipError(ChangeMembershipError::EmptyMembership(_)) => {
                return Err(MembershipError::LastMember);
            }
            ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)) => {
                if Instant::now() >= deadline {
                    return Err(MembershipError::InProgress);
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

async fn until_lost(inner: &Inner) {
    let term = inner.leadership.borrow().term;
    let mut leadership = inner.leadership.subscribe();
    // The sender lives in `inner`.
    let _ = leadership
        .wait_for(|now| !now.is_leader || now.term != term)
        .await;
}

/// Waits until the learner has nearly all of the log; gives up when it makes no progress.
async fn catch_up(inner: &Inner, member: &Member) -> Result<(), MembershipError> {
    let limit = inner.config.join_timeout;
    let peer = inner.peers.get(member);
    let mut metrics = inner.raft.metrics();
    let (mut best, mut progress) = (None, Instant::now());
    loop {
        check_serving(inner).map_err(|_| MembershipError::Unknown)?;
        {
            let now = metrics.borrow_and_update();
            let matched = now
                .replication
                .as_ref()
                .and_then(|all| all.get(&member.raft_id))
                .copied()
                .flatten();
            if matched > best {
                (best, progress) = (matched, Instant::now());
            }
            if matched.is_some_and(|id| id.index + CAUGHT_UP >= now.last_log_index.unwrap_or(0)) {
                return Ok(());
            }
        }
        // openraft reports no progress while it sends a snapshot.
        if peer
            .snapshot_deadline()
            .is_some_and(|until| until > Instant::now())
        {
            progress = Instant::now();
        }
        if progress.elapsed() >= limit {
            return Err(MembershipError::NotCaughtUp {
                addr: member.addr.clone(),
                waited: limit,
            });
        }
        let _ = tokio::time::timeout(RETRY_DELAY, metrics.changed()).await;
    }
}

/// Notifies a member that it was removed. It receives no more of the log, so it would not find out otherwise.
async fn notify_removed(inner: Arc<Inner>, member: Member) {
    for _ in 0..REMOVAL_NOTICES {
        if send_removed(&inner, &inner.peers, &member).await {
            return;
        }
        tokio::time::sleep(REMOVAL_NOTICE_DELAY).await;
    }
}

/// Keeps notifying a removed member that may come back at any time. Returns whether it was notified or has rejoined.
pub(crate) async fn dismiss(inner: &Inner, peers: &Peers, member: &Member) -> bool {
    let mut pauses = backoff::Backoff::new(REMOVAL_NOTICE_DELAY, DISMISS_PAUSE);
    loop {
        if inner.halted().is_some() {
            return false;
        }
        let members = inner.members();
        if members.iter().any(|known| known.raft_id == member.raft_id)
            || send_removed(inner, peers, member).await
        {
            return true;
        }
        tokio::time::sleep(pauses.next_pause()).await;
    }
}

async fn send_removed(inner: &Inner, peers: &Peers, member: &Member) -> bool {
    let peer = peers.get(member);
    let membership = codec::stored_membership(&inner.metrics().membership_config);
    let request = pb::RemovedRequest {
        to: member.raft_id,
        membership: Some(membership),
    };
    if let Ok(mut client) = peer.client(Lane::Control).await
        && let Ok(Ok(_)) = tokio::time::timeout(REMOVAL_NOTICE_DELAY, client.removed(request)).await
    {
        return true;
    }
    peer.disconnect(Lane::Control).await;
    false
}
