//! When to stand for election. openraft's own timer is off: it runs in the loop that waits for the disk, so a slow
//! sync would look like a dead leader, and it has no pre-vote.
//!
//! A voter that receives nothing from a leader for a randomized election timeout runs a pre-vote. If a majority has
//! lost the leader too, it requests their votes ([`ballot`]). When the leader's process is known to be gone, the wait
//! is only the lease, which every voter honors, plus a delay by rank so that candidates do not collide.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt};
use tonic::transport::Channel;
use tonic::{Response, Status};
use wire::raft as pb;
use wire::raft::raft_client::RaftClient;

use crate::ballot::{self, Ballot};
use crate::codec;
use crate::inner::Inner;
use crate::quorum;
use crate::transport::peer::Lane;
use crate::types::{Membership, Metrics, members_of};

/// Added to the lease before a candidacy after a crash: clocks and scheduling differ a little between voters.
const LEASE_MARGIN: Duration = Duration::from_millis(20);
/// The delay between successive candidates after a crash. It is longer than an election among healthy members.
const RANK_STEP: Duration = Duration::from_millis(60);
/// Delay after a pre-vote that found no majority.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Poll interval of a member that cannot stand for election.
const IDLE: Duration = Duration::from_millis(50);
/// Timeout for probing the leader's port after the connection broke. Only a refusal proves anything.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// Delay between attempts to watch a leader that is not known to be gone.
const WATCH_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Stands for election whenever the leader is lost. Runs until the node stops.
pub(crate) async fn campaign(inner: Arc<Inner>) {
    let mut timeout = inner.draw_election_timeout();
    let mut last: Option<Instant> = None;
    let mut steady = inner.steady.subscribe();
    loop {
        // The sender lives in `inner`.
        let _ = steady.wait_for(|steady| !steady).await;
        let metrics = inner.metrics();
        if !may_stand(&inner, &metrics) {
            tokio::time::sleep(IDLE).await;
            continue;
        }
        let alone = metrics.membership_config.voter_ids().count() == 1;
        let due = if alone {
            Instant::now()
        } else {
            deadline(&inner, &metrics, inner.scaled(timeout))
        };
        // Give each candidacy enough time, even on a slow disk, to avoid election storms.
        let deadline = last.map_or(due, |last| due.max(last + timeout + inner.disk_time()));
        if Instant::now() < deadline {
            tokio::select! {
                () = tokio::time::sleep_until(deadline.into()) => {}
                () = inner.leader_contact.changed() => {}
            }
            continue;
        }
        if !alone && !is_missed_by_quorum(&inner, &metrics).await {
            tokio::time::sleep(RETRY_DELAY + backoff::jitter(RETRY_DELAY)).await;
            continue;
        }
        // During the pre-vote, a leader may have been elected or another candidate may have requested our vote.
        if inner.metrics().current_term != metrics.current_term {
            continue;
        }
        tracing::info!(term = metrics.current_term, "standing for election");
        metrics::RECORDED.elections.inc();
        inner.leader_contact.note_election(inner.me());
        timeout = inner.draw_election_timeout();
        last = Some(Instant::now());
        if !alone && ballot::hold(&inner, &metrics).await == Ballot::Lost {
            continue;
        }
        // Restart the timers for openraft's own disk writes.
        inner.leader_contact.note_election(inner.me());
        last = Some(Instant::now());
        if inner.raft.trigger().elect().await.is_err() {
            return;
        }
    }
}

fn may_stand(inner: &Inner, metrics: &Metrics) -> bool {
    let voter = metrics
        .membership_config
        .voter_ids()
        .any(|id| id == inner.me());
    voter && metrics.state != openraft::ServerState::Leader && inner.halted().is_none()
}

/// When this member stands for election if it receives no message before then.
fn deadline(inner: &Inner, metrics: &Metrics, timeout: Duration) -> Instant {
    let usual = inner.leader_contact.quiet_since(inner.disk_time()) + timeout;
    let Some(heard) = inner.leader_contact.vacant_since(metrics.current_term) else {
        return usual;
    };
    let gone = metrics.current_leader;
    let others = metrics
        .membership_config
        .voter_ids()
        .filter(|id| Some(*id) != gone);
    let rank = others.filter(|id| *id < inner.me()).count();
    let step = RANK_STEP * u32::try_from(rank).unwrap_or(0);
    usual.min(heard + inner.lease() + LEASE_MARGIN + step)
}

/// Runs a pre-vote: returns whether a quorum has lost the leader too.
async fn is_missed_by_quorum(inner: &Arc<Inner>, metrics: &Metrics) -> bool {
    let membership = metrics.membership_config.membership();
    let last_log = inner.wal.ends().1.as_ref().map(codec::log_id);
    let from = inner.me();
    let mut questions = ask(inner, membership, move |mut client, to| async move {
        client
            .pre_vote(pb::PreVoteRequest { to, from, last_log })
            .await
    });
    let mut agreed = vec![inner.me()];
    let answers = async {
        while let Some((id, reply)) = questions.next().await {
            if let Some(membership) = reply.removed {
                inner.note_removed(membership);
                return false;
            }
            if reply.granted {
                agreed.push(id);
            }
            if quorum::is_quorum(membership, |id| agreed.contains(&id)) {
                return true;
            }
        }
        false
    };
    tokio::time::timeout(inner.scaled(inner.config.election_min), answers)
        .await
        .unwrap_or(false)
}

/// Sends a request to all other voters concurrently and streams the replies with the voters' IDs.
pub(crate) fn ask<T, F>(
    inner: &Inner,
    membership: &Membership,
    question: impl Fn(RaftClient<Channel>, u64) -> F + Copy,
) -> impl Stream<Item = (u64, T)> + Unpin
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let others = members_of(membership)
        .into_iter()
        .filter(|member| member.voter && member.raft_id != inner.me());
    let questions: FuturesUnordered<_> = others
        .map(|member| {
            let peer = inner.peers.get(&member);
            async move {
                let client = peer.client(Lane::Control).await.ok()?;
                match question(client, member.raft_id).await {
                    Ok(reply) => Some((member.raft_id, reply.into_inner())),
                    Err(_) => {
                        peer.disconnect(Lane::Control).await;
                        None
                    }
                }
            }
        })
        .collect();
    questions.filter_map(std::future::ready)
}

/// Watches the leader's process and records when it is gone. Runs until the node stops.
pub(crate) async fn watch_leader(inner: Arc<Inner>) {
    loop {
        let metrics = inner.metrics();
        if metrics.running_state.is_err() {
            return;
        }
        if metrics.current_leader == Some(inner.me()) {
            until_other_term(&inner, metrics.current_term).await;
            continue;
        }
        let member = metrics.current_leader.and_then(|leader| {
            members_of(metrics.membership_config.membership())
                .into_iter()
                .find(|member| member.raft_id == leader)
        });
        let Some(member) = member.filter(|_| !inner.leader_contact.is_gone(metrics.current_term))
        else {
            tokio::time::sleep(IDLE).await;
            continue;
        };
        let watched = tokio::select! {
            end = watch(&inner, &member) => end,
            () = until_other_term(&inner, metrics.current_term) => continue,
        };
        if watched == WatchEnd::Announced || is_refused(&member.addr).await {
            tracing::info!(
                leader = member.node_id,
                term = metrics.current_term,
                "the leader is gone"
            );
            inner.note_gone(metrics.current_term);
        } else {
            tokio::time::sleep(WATCH_RETRY_DELAY).await;
        }
    }
}

/// How watching a leader ended.
#[derive(PartialEq)]
enum WatchEnd {
    /// The leader announced its shutdown.
    Announced,
    /// The connection broke, or there was none.
    Broken,
}

async fn watch(inner: &Inner, member: &crate::Member) -> WatchEnd {
    let peer = inner.peers.get(member);
    let Ok(mut client) = peer.client(Lane::Control).await else {
        return WatchEnd::Broken;
    };
    let request = pb::WatchRequest { to: member.raft_id };
    let end = match client.watch(request).await {
        Ok(stream) => stream.into_inner().message().await,
        Err(status) => Err(status),
    };
    match end {
        Ok(Some(pb::WatchReply { closing: true })) => WatchEnd::Announced,
        Ok(_) => WatchEnd::Broken,
        Err(_) => {
            peer.disconnect(Lane::Control).await;
            WatchEnd::Broken
        }
    }
}

async fn until_other_term(inner: &Inner, term: u64) {
    let mut metrics = inner.raft.metrics();
    // An error means that the node is stopping.
    let _ = metrics
        .wait_for(|metrics| metrics.current_term != term || metrics.running_state.is_err())
        .await;
}

/// Whether `addr` refuses connections, which means that the host is reachable but the process is gone.
async fn is_refused(addr: &str) -> bool {
    let connect = tokio::net::TcpStream::connect(addr);
    match tokio::time::timeout(PROBE_TIMEOUT, connect).await {
        Ok(Err(error)) => error.kind() == std::io::ErrorKind::ConnectionRefused,
        Ok(Ok(_)) | Err(_) => false,
    }
}
