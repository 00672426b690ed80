//! The receiving side: the gRPC service.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::Stream;
use openraft::error::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};
use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Status, Streaming};
use wire::raft as pb;
use wire::raft::append_reply::Result as Reply;

use crate::codec::{self, Missing};
use crate::inner::Inner;
use crate::install;
use crate::leader;
use crate::snapshot::MAX_SNAPSHOT_BYTES;
use crate::types::{LogId, TypeConfig, Vote};

/// A call is authorized when it begins, so a stream of heartbeats ends after this time and the leader calls again.
const BEATS_LIFETIME: Duration = Duration::from_secs(10);

/// The gRPC service that the other members call.
pub struct RaftService {
    pub(crate) inner: Arc<Inner>,
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl pb::raft_server::Raft for RaftService {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<pb::WatchReply, Status>> + Send>>;

    type BeatsStream = Pin<Box<dyn Stream<Item = Result<pb::BeatReply, Status>> + Send>>;

    async fn beats(&self, request: Request<Streaming<pb::Beat>>) -> Answer<Self::BeatsStream> {
        let inner = Arc::clone(&self.inner);
        let (service, end) = (RaftService { inner }, Instant::now() + BEATS_LIFETIME);
        let replies = request.into_inner().map_while(move |beat| {
            let beat = beat.ok()?;
            // The last heartbeat counts too, because the leader repeats none that needs no reply.
            let reply = service.answer_beat(&beat)?;
            (Instant::now() < end).then_some((!beat.needs_no_reply).then_some(reply))
        });
        let replies = replies.filter_map(|reply| reply.map(Ok::<_, Status>));
        Ok(Response::new(Box::pin(replies)))
    }

    async fn pre_vote(&self, request: Request<pb::PreVoteRequest>) -> Answer<pb::PreVoteReply> {
        let request = request.into_inner();
        self.check_target(request.to)?;
        let last_log = request.last_log.as_ref().map(codec::to_log_id);
        let removed = self.departed(request.from, last_log);
        // Another candidate may only be waiting for its disk.
        let is_early = self
            .inner
            .leader_contact
            .is_elected_by_others(request.from, self.inner.disk_time());
        let granted = removed.is_none()
            && !is_early
            && last_log >= self.inner.wal.ends().1
            && self.misses_leader();
        Ok(Response::new(pb::PreVoteReply { granted, removed }))
    }

    async fn vote(&self, request: Request<pb::VoteRequest>) -> Answer<pb::VoteReply> {
        let request = request.into_inner();
        self.check_target(request.to)?;
        let vote = need_vote(request.vote.as_ref())?;
        let last_log_id = request.last_log.as_ref().map(codec::to_log_id);
        if let Some(removed) = self.departed(vote.leader_id.node_id, last_log_id) {
            let mine = self.inner.metrics().vote;
            return Ok(Response::new(pb::VoteReply {
                vote: Some(codec::vote(&mine)),
                granted: false,
                last_log: None,
                removed: Some(removed),
            }));
        }
        // Heartbeats do not reach openraft, so its own lease covers only other messages.
        let mine = self.inner.raft.metrics().borrow().vote;
        let contact = &self.inner.leader_contact;
        if mine.committed && contact.is_leased(mine.leader_id.term, self.inner.lease()) {
            return Ok(Response::new(pb::VoteReply {
                vote: Some(codec::vote(&mine)),
                granted: false,
                last_log: self.inner.wal.ends().1.as_ref().map(codec::log_id),
                removed: None,
            }));
        }
        let candidate = vote.leader_id.node_id;
        if last_log_id >= self.inner.wal.ends().1 && self.misses_leader() {
            // It may take a while until the vote is on disk.
            self.inner.leader_contact.note_election(candidate);
        }
        let reply = self
            .inner
            .raft
            .vote(VoteRequest { vote, last_log_id })
            .await
            .map_err(|error| self.stopped(&error))?;
        if reply.vote_granted {
            self.inner.leader_contact.note_election(candidate);
        }
        Ok(Response::new(pb::VoteReply {
            vote: Some(codec::vote(&reply.vote)),
            granted: reply.vote_granted,
            last_log: reply.last_log_id.as_ref().map(codec::log_id),
            removed: None,
        }))
    }

    async fn append(&self, request: Request<pb::AppendRequest>) -> Answer<pb::AppendReply> {
        let request = request.into_inner();
        self.check_target(request.to)?;
        let vote = need_vote(request.vote.as_ref())?;
        let entries = request
            .entries
            .into_iter()
            .map(codec::to_entry)
            .collect::<Result<_, Missing>>();
        self.note_leader(&vote);
        let rpc = AppendEntriesRequest {
            vote,
            prev_log_id: request.prev.as_ref().map(codec::to_log_id),
            entries: entries.map_err(|error| bad_request(&error))?,
            leader_commit: request.committed.as_ref().map(codec::to_log_id),
        };
        if self.can_reply_directly(&rpc) {
            return Ok(Response::new(pb::AppendReply {
                result: Some(Reply::Success(pb::Done {})),
                reads: self.inner.config.reads(),
            }));
        }
        let reply = self
            .inner
            .raft
            .append_entries(rpc)
            .await
            .map_err(|error| self.stopped(&error))?;
        let result = match reply {
            AppendEntriesResponse::Success => Reply::Success(pb::Done {}),
            AppendEntriesResponse::PartialSuccess(Some(id)) => Reply::Partial(codec::log_id(&id)),
            AppendEntriesResponse::PartialSuccess(None) | AppendEntriesResponse::Conflict => {
                Reply::Conflict(pb::Done {})
            }
            AppendEntriesResponse::HigherVote(vote) => Reply::HigherVote(codec::vote(&vote)),
        };
        Ok(Response::new(pb::AppendReply {
            result: Some(result),
            reads: self.inner.config.reads(),
        }))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotRequest>>,
    ) -> Answer<pb::SnapshotReply> {
        let mut parts = request.into_inner();
        let Some(pb::snapshot_request::Part::Header(header)) =
            parts.message().await?.and_then(|part| part.part)
        else {
            return Err(Status::invalid_argument(
                "a snapshot must start with its header",
            ));
        };
        self.check_target(header.to)?;
        let vote = need_vote(header.vote.as_ref())?;
        if header.size > MAX_SNAPSHOT_BYTES {
            return Err(Status::resource_exhausted(
                "the snapshot is larger than this version accepts",
            ));
        }
        self.note_leader(&vote);
        let data = collect(&mut parts, &header).await?;
        let meta = header
            .meta
            .ok_or_else(|| bad_request(&Missing("metadata")))?;
        let meta = codec::to_snapshot_meta(meta).map_err(|error| bad_request(&error))?;
        let mine = install::install(&self.inner, vote, meta, data).await?;
        Ok(Response::new(pb::SnapshotReply {
            vote: Some(codec::vote(&mine)),
        }))
    }

    async fn campaign(&self, request: Request<pb::CampaignRequest>) -> Answer<pb::CampaignReply> {
        let request = request.into_inner();
        self.check_target(request.to)?;
        if self.inner.metrics().current_term == request.term {
            self.inner.note_gone(request.term);
        }
        Ok(Response::new(pb::CampaignReply {}))
    }

    async fn removed(&self, request: Request<pb::RemovedRequest>) -> Answer<pb::RemovedReply> {
        let request = request.into_inner();
        self.check_target(request.to)?;
        let membership = request
            .membership
            .ok_or_else(|| bad_request(&Missing("membership")))?;
        self.inner.note_removed(membership);
        Ok(Response::new(pb::RemovedReply {}))
    }

    async fn watch(&self, request: Request<pb::WatchRequest>) -> Answer<Self::WatchStream> {
        self.check_target(request.into_inner().to)?;
        let mut closing = self.inner.closing.subscribe();
        let end = async move {
            // An error means that the member stopped without an announcement, so the stream sends none either.
            closing.wait_for(|closing| *closing).await.ok()?;
            Some((Ok(pb::WatchReply { closing: true }), ()))
        };
        let mut end = Some(end);
        let stream = futures_util::stream::unfold((), move |()| {
            let end = end.take();
            async move { end?.await }
        });
        Ok(Response::new(Box::pin(stream)))
    }
}

impl RaftService {
    /// Rejects messages for another member, which may have had this address before.
    fn check_target(&self, to: u64) -> Result<(), Status> {
        if to == self.inner.me() {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "this is Raft member {:x}, not {to:x}",
            self.inner.me()
        )))
    }

    /// Records contact with the leader, unless the message is from a former leader.
    fn note_leader(&self, vote: &Vote) {
        if !vote.committed || vote.leader_id.term < self.inner.raft.metrics().borrow().current_term
        {
            return;
        }
        if let Some(gap) = self.inner.leader_contact.note_leader(vote.leader_id.term) {
            self.inner.timeout_scale.note_gap(Instant::now(), gap);
        }
        self.inner.peers.signals.contact.notify_one();
    }

    /// The reply to a heartbeat on a stream, unless it must come again as a call.
    fn answer_beat(&self, beat: &pb::Beat) -> Option<pb::BeatReply> {
        self.check_target(beat.to).ok()?;
        let vote = need_vote(beat.vote.as_ref()).ok()?;
        self.note_leader(&vote);
        let applied = self.inner.raft.metrics().borrow().last_applied;
        self.follows(&vote).then(|| pb::BeatReply {
            applied: applied.map_or(0, |id| id.index),
            reads: self.inner.config.reads(),
        })
    }

    /// Whether a heartbeat can be answered without openraft, which requires that it claims nothing about the log.
    fn can_reply_directly(&self, rpc: &AppendEntriesRequest<TypeConfig>) -> bool {
        let claims_nothing =
            rpc.entries.is_empty() && rpc.prev_log_id.is_none() && rpc.leader_commit.is_none();
        claims_nothing && self.follows(&rpc.vote)
    }

    /// Whether `vote` is that of this member's leader, and at most a disk sync blocks openraft's loop.
    fn follows(&self, vote: &Vote) -> bool {
        let mine = self.inner.raft.metrics().borrow().vote;
        mine == *vote && !self.inner.is_stalled() && self.inner.halted().is_none()
    }

    /// Whether this member, too, has no leader.
    fn misses_leader(&self) -> bool {
        let metrics = self.inner.metrics();
        if metrics.current_leader == Some(self.inner.me()) {
            return !leader::has_quorum(&self.inner, &metrics);
        }
        let lease = match self.inner.leader_contact.is_gone(metrics.current_term) {
            true => self.inner.lease(),
            false => self.inner.scaled(self.inner.lease()),
        };
        self.inner.leader_contact.silence() > lease
    }

    /// The committed membership, if `candidate` is not in it and its log ends too early to show that.
    fn departed(&self, candidate: u64, last_log: Option<LogId>) -> Option<pb::StoredMembership> {
        let metrics = self.inner.metrics();
        let stored = &metrics.membership_config;
        let committed = *stored.log_id() <= metrics.last_applied;
        let absent = stored.nodes().all(|(id, _)| *id != candidate);
        (committed && absent && *stored.log_id() > last_log)
            .then(|| codec::stored_membership(stored))
    }

    fn stopped(&self, error: &RaftError<u64>) -> Status {
        tracing::debug!(%error, "a member's call fails because this one has stopped");
        Status::unavailable(self.inner.stop_reason())
    }
}

/// Collects a snapshot's data and verifies its length and checksum.
async fn collect(
    parts: &mut Streaming<pb::SnapshotRequest>,
    header: &pb::SnapshotHeader,
) -> Result<Bytes, Status> {
    let mut data = BytesMut::new();
    while let Some(part) = parts.message().await? {
        let Some(pb::snapshot_request::Part::Chunk(chunk)) = part.part else {
            return Err(Status::invalid_argument(
                "a snapshot must have only one header",
            ));
        };
        if (data.len() + chunk.len()) as u64 > header.size {
            return Err(Status::invalid_argument(
                "the snapshot is longer than its header declares",
            ));
        }
        data.extend_from_slice(&chunk);
    }
    if data.len() as u64 != header.size || crc32c::crc32c(&data) != header.crc32c {
        return Err(Status::data_loss("the snapshot is incomplete or corrupt"));
    }
    Ok(data.freeze())
}

fn need_vote(vote: Option<&pb::Vote>) -> Result<Vote, Status> {
    codec::need_vote(vote).map_err(|error| bad_request(&error))
}

fn bad_request(error: &Missing) -> Status {
    Status::invalid_argument(error.to_string())
}
