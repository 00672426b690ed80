//! What openraft 0.9 lacks around leadership: a leader stops serving when it has lost its quorum, and can hand over.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use tokio::sync::watch;
use wire::raft as pb;

use crate::inner::Inner;
use crate::quorum;
use crate::transport::network;
use crate::transport::peer::Lane;
use crate::types::{LogId, Metrics, members_of};
use crate::{Halt, Leadership};

/// Publishes the leadership state. Runs until the node stops.
pub(crate) async fn observe(inner: Arc<Inner>) {
    let mut metrics = inner.raft.metrics();
    let mut member_at: Option<LogId> = None;
    let (mut term, mut quorum) = (metrics.borrow().current_term, None);
    loop {
        let (now, is_new) = {
            let now = metrics.borrow_and_update();
            (now.clone(), now.has_changed())
        };
        // Other news may have ended the wait first, and this may be the answer to a probe.
        if is_new {
            inner.note_progress();
        }
        if now.current_term != term {
            inner
                .timeout_scale
                .note_term(Instant::now(), inner.leader_contact.is_gone(term));
            (term, quorum) = (now.current_term, None);
        }
        let members = members_of(now.membership_config.membership());
        inner.peers.retain(&members);
        inner
            .known_members
            .send_if_modified(|known| std::mem::replace(known, members) != *known);
        if let Err(fatal) = &now.running_state {
            inner.halt(Halt::Failed(
                inner.wal.failure().unwrap_or_else(|| fatal.to_string()),
            ));
            return;
        }
        if is_removed(&inner, &now, &mut member_at) {
            inner.halt(Halt::Removed);
        }
        let common_format = inner.formats().iter().map(|(_, format)| *format).min();
        inner.common_format.send_if_modified(|known| {
            let before = std::mem::replace(known, common_format.unwrap_or_default());
            before != *known
        });
        let next = leadership(&inner, &now);
        let joint = now.membership_config.membership().get_joint_config().len() > 1;
        let has_leader = next.leader.is_some();
        let gained = next.is_leader && !inner.leadership.borrow().is_leader;
        inner.leadership.send_if_modified(|current| {
            let changed = current.halted.is_none() && *current != next;
            if changed {
                announce(current, &next);
                *current = next;
            }
            changed
        });
        if gained && joint {
            isolation::plain::spawn(crate::membership::finish_interrupted_change(Arc::clone(
                &inner,
            )));
        }
        if !until_news(&inner, &mut metrics, has_leader, &mut quorum).await {
            return;
        }
    }
}

/// Waits until the leadership may have changed. Returns `false` if openraft has stopped. `quorum` is when a quorum last
/// acknowledged this leader.
///
/// While heartbeats are punctual, each one only moves a timer, which therefore never wakes the thread. Otherwise the
/// leadership depends on the time, and is polled.
async fn until_news(
    inner: &Inner,
    metrics: &mut watch::Receiver<Metrics>,
    has_leader: bool,
    quorum: &mut Option<Instant>,
) -> bool {
    let poll = inner.config.heartbeat / 2;
    let signals = &inner.peers.signals;
    loop {
        let (contact, is_alone) = {
            let now = metrics.borrow();
            if is_leader(inner, &now) {
                let last = std::mem::replace(quorum, last_quorum_ack(inner, &now));
                let is_alone = now.membership_config.voter_ids().eq([inner.me()]);
                if is_alone {
                    // Nothing is measured, so the time until a second voter joins is not a gap.
                    *quorum = None;
                } else if let Some((last, heard)) = last.zip(*quorum) {
                    // While followers reply in turns, the loss of one makes a gap of two heartbeats without any delay.
                    let gap = (heard - last).saturating_sub(poll);
                    inner.timeout_scale.note_gap(Instant::now(), gap);
                }
                (*quorum, is_alone)
            } else {
                (Some(inner.leader_contact.heard()), false)
            }
        };
        // Before the earliest election.
        let overdue = contact.map(|at| at + inner.config.election_min - poll);
        let overdue = overdue.filter(|at| has_leader && Instant::now() < *at);
        let is_steady = overdue.is_some() || (has_leader && is_alone);
        inner
            .steady
            .send_if_modified(|known| std::mem::replace(known, is_steady) != is_steady);
        let due = overdue.unwrap_or_else(|| Instant::now() + poll);
        let is_timed = !(is_steady && is_alone);
        let is_news = tokio::select! {
            changed = metrics.changed() => match changed {
                Ok(()) => {
                    inner.note_progress();
                    true
                }
                Err(_) => return false,
            },
            () = signals.news.notified() => true,
            () = signals.contact.notified() => !is_steady,
            () = tokio::time::sleep_until(due.into()), if is_timed => true,
        };
        if is_timed {
            inner
                .timeout_scale
                .note_stall(Instant::now(), due.elapsed());
        }
        if is_news {
            return true;
        }
    }
}

/// Logs leadership changes for the operator.
fn announce(old: &Leadership, new: &Leadership) {
    let id = |it: &Leadership| it.leader.as_ref().map(|leader| leader.raft_id);
    if id(new).is_some() && id(old) != id(new) {
        metrics::RECORDED.leader_changes.inc();
    }
    if old.is_leader != new.is_leader {
        let text = if new.is_leader {
            "this manager is the leader"
        } else {
            "this manager is no longer the leader"
        };
        tracing::info!(term = new.term, "{text}");
    } else if old.leader != new.leader && !new.is_leader {
        match &new.leader {
            Some(leader) => tracing::info!(
                term = new.term,
                leader = leader.node_id,
                "this manager is a follower"
            ),
            None => tracing::info!(term = new.term, "no leader is known"),
        }
    }
}

/// Whether an applied configuration lacks this member, which an earlier one had.
fn is_removed(inner: &Inner, metrics: &Metrics, member_at: &mut Option<LogId>) -> bool {
    let stored = &metrics.membership_config;
    if stored.nodes().any(|(id, _)| *id == inner.me()) {
        *member_at = *stored.log_id();
        return false;
    }
    member_at.is_some() && *stored.log_id() > *member_at && *stored.log_id() <= metrics.last_applied
}

fn leadership(inner: &Inner, metrics: &Metrics) -> Leadership {
    let term = metrics.current_term;
    let was = inner.leadership.borrow().clone();
    let served = was.is_leader && was.term == term;
    let is_leader = is_leader(inner, metrics)
        && !inner.stepping_down.load(Ordering::Acquire)
        && has_quorum(inner, metrics)
        && (served || has_applied_all(metrics));
    let members = members_of(metrics.membership_config.membership());
    let leader = metrics.current_leader.filter(|leader| {
        if *leader == inner.me() {
            is_leader
        } else {
            !inner.leader_contact.is_gone(term)
                && inner.leader_contact.silence() < inner.election_max()
        }
    });
    Leadership {
        term,
        leader: leader
            .and_then(|leader| members.into_iter().find(|member| member.raft_id == leader)),
        is_leader,
        halted: None,
    }
}

pub(crate) fn is_leader(inner: &Inner, metrics: &Metrics) -> bool {
    metrics.state == ServerState::Leader && metrics.current_leader == Some(inner.me())
}

/// Whether a quorum acknowledged this leader within the longest election time-out.
pub(crate) fn has_quorum(inner: &Inner, metrics: &Metrics) -> bool {
    last_quorum_ack(inner, metrics).is_some_and(|heard| heard.elapsed() < inner.election_max())
}

/// When a quorum last acknowledged this leader.
fn last_quorum_ack(inner: &Inner, metrics: &Metrics) -> Option<Instant> {
    let now = Instant::now();
    quorum::quorum_ack_time(metrics.membership_config.membership(), |id| {
        if id == inner.me() {
            Some(now)
        } else {
            inner.peers.acked(id, metrics.current_term)
        }
    })
}

/// Whether everything in the log is applied, including an entry of the leader's own term. While this member does not
/// serve, nothing is added to its log, so this becomes true.
fn has_applied_all(metrics: &Metrics) -> bool {
    let applied = metrics.last_applied;
    applied.is_some_and(|id| {
        id.leader_id.term == metrics.current_term && Some(id.index) >= metrics.last_log_index
    })
}

/// Whether a majority confirms, in reply to a new request, that it follows this leader. The replies come from each
/// member's openraft loop, however slow its disk is.
pub(crate) async fn is_followed(inner: &Arc<Inner>, deadline: Instant) -> bool {
    let now = inner.metrics();
    if !is_leader(inner, &now) {
        return false;
    }
    let membership = now.membership_config.membership();
    let mut answers: FuturesUnordered<_> = members_of(membership)
        .into_iter()
        .filter(|member| member.voter && member.raft_id != inner.me())
        .map(|member| {
            let peer = inner.peers.get(&member);
            let rpc = AppendEntriesRequest {
                vote: now.vote,
                prev_log_id: None,
                entries: Vec::new(),
                // With this set, the member cannot reply without going through openraft.
                leader_commit: now.last_applied,
            };
            async move {
                let answer = network::append(&peer, Lane::Control, rpc).await;
                let follows = !matches!(answer, Ok(AppendEntriesResponse::HigherVote(_)) | Err(_));
                follows.then_some(member.raft_id)
            }
        })
        .collect();
    let mut followers = vec![inner.me()];
    let count = async {
        while let Some(answer) = answers.next().await {
            followers.extend(answer);
            if quorum::is_quorum(membership, |id| followers.contains(&id)) {
                return true;
            }
        }
        false
    };
    tokio::time::timeout_at(deadline.into(), count)
        .await
        .unwrap_or(false)
}

/// Transfers leadership: stops sending heartbeats and requests that the voter with the longest log stand for election.
pub(crate) async fn step_down(inner: &Arc<Inner>) {
    let metrics = inner.metrics();
    let Some(successor) = successor(inner, &metrics).filter(|_| is_leader(inner, &metrics)) else {
        return;
    };
    inner.stepping_down.store(true, Ordering::Release);
    let term = metrics.current_term;
    // Proposals in flight now fail with an unknown outcome, and no new ones are accepted.
    inner
        .leadership
        .send_if_modified(|now| std::mem::replace(&mut now.is_leader, false));
    inner.peers.signals.news.notify_one();
    let request = pb::CampaignRequest {
        to: successor.raft_id,
        term,
    };
    let call = async {
        inner
            .peers
            .get(&successor)
            .client(Lane::Control)
            .await
            .ok()?
            .campaign(request)
            .await
            .ok()
    };
    let asked = tokio::time::timeout(inner.config.election_min, call).await;
    if let Ok(Some(_)) = asked {
        let mut metrics = inner.raft.metrics();
        let gone = metrics.wait_for(|now| now.current_term > term || now.running_state.is_err());
        // If no member takes over, this one remains the leader.
        let _ = tokio::time::timeout(inner.election_max() * 2, gone).await;
    }
    inner.stepping_down.store(false, Ordering::Release);
    inner.peers.signals.news.notify_one();
}

/// The reachable voter with the longest log.
fn successor(inner: &Inner, metrics: &Metrics) -> Option<crate::Member> {
    let matched = |id: u64| {
        metrics
            .replication
            .as_ref()
            .and_then(|all| all.get(&id))
            .copied()
            .flatten()
    };
    let reach = crate::membership::reachability(inner);
    members_of(metrics.membership_config.membership())
        .into_iter()
        .filter(|member| {
            member.voter && member.raft_id != inner.me() && reach.contains(&(member.raft_id, true))
        })
        .max_by_key(|member| matched(member.raft_id))
}
