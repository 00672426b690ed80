//! Collects votes before openraft starts an election.
//!
//! A voter syncs its vote to disk before granting it. openraft waits for votes for a fixed time shorter than the lease,
//! and uses a new term for each attempt, so with slow disks no leader would ever be elected. This module first requests
//! the same vote that openraft will request, and allows time for the disks. Once a majority has it on disk, openraft's
//! request is answered immediately. Only that request decides the election; this pre-vote shows whether it is worthwhile.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use wire::raft as pb;

use crate::codec;
use crate::election::ask;
use crate::inner::Inner;
use crate::quorum;
use crate::types::{Metrics, Vote};

/// How long voters' disks may take. A slower voter is of no use to a leader either.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The result of asking all members for their votes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Ballot {
    /// A majority voted for this member.
    Won,
    /// A voter has seen a later term, which openraft must learn through its own request.
    Outbid,
    /// No majority, and no later term.
    Lost,
}

/// Requests the votes of all other voters for the next term.
pub(crate) async fn hold(inner: &Arc<Inner>, metrics: &Metrics) -> Ballot {
    let vote = Vote::new(metrics.current_term + 1, inner.me());
    let last_log = inner.wal.ends().1.as_ref().map(codec::log_id);
    let membership = metrics.membership_config.membership();
    let count = async {
        let mut answers = ask(inner, membership, move |mut client, to| async move {
            let vote = Some(codec::vote(&vote));
            client.vote(pb::VoteRequest { to, vote, last_log }).await
        });
        let mut votes = vec![inner.me()];
        while let Some((id, reply)) = answers.next().await {
            if let Some(membership) = reply.removed {
                inner.note_removed(membership);
                return Ballot::Lost;
            }
            let theirs = codec::need_vote(reply.vote.as_ref()).unwrap_or_default();
            if theirs.leader_id.term > vote.leader_id.term {
                return Ballot::Outbid;
            }
            if reply.granted && theirs == vote {
                votes.push(id);
            }
            if quorum::is_quorum(membership, |id| votes.contains(&id)) {
                return Ballot::Won;
            }
        }
        Ballot::Lost
    };
    let mut now = inner.raft.metrics();
    let overtaken = now.wait_for(|now| now.current_term != metrics.current_term);
    tokio::select! {
        ballot = count => ballot,
        _ = overtaken => Ballot::Lost,
        () = tokio::time::sleep(TIMEOUT) => Ballot::Lost,
    }
}
