//! The sending side, as openraft sees it.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::error::{
    NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::{Code, Status};
use wire::raft as pb;

use super::peer::{Lane, Peer, Peers};
use crate::Member;
use crate::codec::{self, Missing};
use crate::snapshot::SnapshotData;
use crate::types::{LogId, MemberNode, Snapshot, TypeConfig, Vote, storage_error};

/// Timeout for one message of entries, in addition to its transfer time. openraft gives up after one heartbeat
/// interval, but the request continues and the next attempt uses its result. Otherwise a slow link or disk would cause
/// the same entries to be resent forever.
const APPEND_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for sending one snapshot chunk. Chunks are small, so any usable link is faster.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for the receiver to restore the state, in addition to the transfer of data still in flight.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes that may be in flight when the last chunk is queued: the buffers of both hosts.
const IN_FLIGHT_BYTES: u64 = 8 << 20;
/// The slowest link that timeouts allow for, in bytes per second: 1 Mbit/s.
const MIN_BANDWIDTH: u64 = 128 << 10;
/// Bytes per snapshot chunk.
const CHUNK_BYTES: usize = 256 << 10;
/// Chunks in flight.
const CHUNK_QUEUE: usize = 4;
/// Delay after a member was unreachable. It is short so that a restarted member rejoins quickly.
const BACKOFF: Duration = Duration::from_millis(100);

type AppendError = RPCError<u64, MemberNode, RaftError<u64>>;
type AppendResult = Result<AppendEntriesResponse<u64>, AppendError>;

/// Creates the clients for openraft's replication and elections.
pub(crate) struct Network {
    pub(crate) peers: Arc<Peers>,
    /// Notified when another member reports that this one was removed.
    pub(crate) removed: mpsc::UnboundedSender<pb::StoredMembership>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &MemberNode) -> Client {
        let member = Member {
            raft_id: target,
            node_id: node.node_id.clone(),
            addr: node.addr.clone(),
            voter: true,
        };
        Client {
            peer: self.peers.get(&member),
            removed: self.removed.clone(),
            in_flight: None,
        }
    }
}

/// One stream of messages to one member.
pub(crate) struct Client {
    peer: Arc<Peer>,
    removed: mpsc::UnboundedSender<pb::StoredMembership>,
    in_flight: Option<InFlight>,
}

/// An append request in flight.
struct InFlight {
    vote: Vote,
    prev: Option<LogId>,
    last: Option<LogId>,
    task: JoinHandle<AppendResult>,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl InFlight {
    /// Whether its result answers a request for entries after `prev` up to `last`.
    fn answers(&self, vote: &Vote, prev: Option<&LogId>, last: Option<&LogId>) -> bool {
        self.vote == *vote && self.prev.as_ref() == prev && self.last.as_ref() <= last
    }
}

impl RaftNetwork<TypeConfig> for Client {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> AppendResult {
        let last = rpc.entries.last().map(|entry| entry.log_id);
        if last.is_none() {
            return append(&self.peer, Lane::Control, rpc).await;
        }
        let (vote, prev) = (rpc.vote, rpc.prev_log_id);
        let reusable = self
            .in_flight
            .take()
            .filter(|sent| sent.answers(&vote, prev.as_ref(), last.as_ref()));
        let in_flight = self.in_flight.insert(reusable.unwrap_or_else(|| {
            let peer = Arc::clone(&self.peer);
            let task = isolation::plain::spawn(async move { append(&peer, Lane::Bulk, rpc).await });
            InFlight {
                vote,
                prev,
                last,
                task,
            }
        }));
        // If openraft times out here, `in_flight` is kept for its next attempt.
        let result = (&mut in_flight.task).await;
        let sent = in_flight.last;
        self.in_flight = None;
        match result.map_err(|error| unreachable_error(&error))?? {
            AppendEntriesResponse::Success if sent < last => {
                Ok(AppendEntriesResponse::PartialSuccess(sent))
            }
            response => Ok(response),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, AppendError> {
        let request = pb::VoteRequest {
            to: self.peer.member.raft_id,
            vote: Some(codec::vote(&rpc.vote)),
            last_log: rpc.last_log_id.as_ref().map(codec::log_id),
        };
        let mut client = self
            .peer
            .client(Lane::Control)
            .await
            .map_err(|error| unreachable_error(&error))?;
        let reply = match client.vote(request).await {
            Ok(reply) => reply.into_inner(),
            Err(status) => return Err(failed(&self.peer, Lane::Control, &status).await),
        };
        if let Some(membership) = reply.removed {
            // The receiver is only dropped when the node stops.
            let _ = self.removed.send(membership);
        }
        Ok(VoteResponse {
            vote: codec::need_vote(reply.vote.as_ref()).map_err(|error| bad_reply(&error))?,
            vote_granted: reply.granted,
            last_log_id: reply.last_log.as_ref().map(codec::to_log_id),
        })
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, openraft::error::Fatal<u64>>>
    {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            result = send_snapshot(&self.peer, vote, snapshot) => result,
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}

/// A message that times out is resent in full, so a fixed limit would never let a large entry cross a slow link.
fn append_timeout(bytes: u64) -> Duration {
    APPEND_TIMEOUT + Duration::from_secs(bytes / MIN_BANDWIDTH)
}

/// Sends one append request and notes the acknowledgement.
pub(crate) async fn append(
    peer: &Peer,
    lane: Lane,
    rpc: AppendEntriesRequest<TypeConfig>,
) -> AppendResult {
    let request = pb::AppendRequest {
        to: peer.member.raft_id,
        vote: Some(codec::vote(&rpc.vote)),
        prev: rpc.prev_log_id.as_ref().map(codec::log_id),
        committed: rpc.leader_commit.as_ref().map(codec::log_id),
        entries: rpc.entries.iter().map(codec::entry).collect(),
    };
    let mut client = peer
        .client(lane)
        .await
        .map_err(|error| unreachable_error(&error))?;
    let sent = Instant::now();
    let limit = append_timeout(request.encoded_len() as u64);
    let reply = match tokio::time::timeout(limit, client.append(request)).await {
        Ok(Ok(reply)) => reply.into_inner(),
        Ok(Err(status)) => return Err(failed(peer, lane, &status).await),
        Err(elapsed) => {
            peer.disconnect(lane).await;
            return Err(unreachable_error(&elapsed));
        }
    };
    peer.set_max_format(reply.reads);
    let response = response(reply).map_err(|error| bad_reply(&error))?;
    if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
        peer.note_ack(rpc.vote.leader_id.term, sent);
    }
    Ok(response)
}

fn response(reply: pb::AppendReply) -> Result<AppendEntriesResponse<u64>, Missing> {
    use pb::append_reply::Result as Reply;
    Ok(match reply.result.ok_or(Missing("result"))? {
        Reply::Success(_) => AppendEntriesResponse::Success,
        Reply::Partial(id) => AppendEntriesResponse::PartialSuccess(Some(codec::to_log_id(&id))),
        Reply::Conflict(_) => AppendEntriesResponse::Conflict,
        Reply::HigherVote(vote) => AppendEntriesResponse::HigherVote(codec::to_vote(&vote)),
    })
}

/// Converts a failed call to an error, and disconnects if a new connection may help.
async fn failed(peer: &Peer, lane: Lane, status: &Status) -> AppendError {
    if matches!(
        status.code(),
        Code::Unavailable | Code::Unknown | Code::Cancelled
    ) {
        peer.disconnect(lane).await;
    }
    unreachable_error(status)
}

fn unreachable_error(error: &(impl std::error::Error + 'static)) -> AppendError {
    RPCError::Unreachable(Unreachable::new(error))
}

fn bad_reply(error: &Missing) -> AppendError {
    RPCError::Network(NetworkError::new(error))
}

async fn send_snapshot(
    peer: &Arc<Peer>,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, openraft::error::Fatal<u64>>> {
    let SnapshotData::Stored(stored) = *snapshot.snapshot else {
        let error = std::io::Error::other("only stored snapshots are sent");
        return Err(storage_error(
            openraft::ErrorSubject::Snapshot(None),
            openraft::ErrorVerb::Read,
            error,
        )
        .into());
    };
    let header = pb::SnapshotHeader {
        to: peer.member.raft_id,
        vote: Some(codec::vote(&vote)),
        meta: Some(codec::snapshot_meta(&snapshot.meta)),
        size: stored.size,
        crc32c: stored.crc32c,
    };
    let mut client = peer
        .client(Lane::Bulk)
        .await
        .map_err(|error| Unreachable::new(&error))?;
    let (sender, receiver) = mpsc::channel(CHUNK_QUEUE);
    peer.note_snapshot_progress(Some(CHUNK_TIMEOUT));
    let (feeder, to) = (Arc::clone(peer), Arc::clone(&stored));
    let reader =
        isolation::plain::spawn(async move { send_parts(&feeder, &sender, header, to).await });
    let call = client.snapshot(tokio_stream::wrappers::ReceiverStream::new(receiver));
    let sent = Instant::now();
    // Each chunk that is sent extends the deadline.
    let stuck = async {
        while let Some(until) = peer
            .snapshot_deadline()
            .filter(|until| *until > Instant::now())
        {
            tokio::time::sleep_until(until.into()).await;
        }
    };
    let result = tokio::select! {
        reply = call => Ok(reply),
        () = stuck => Err(std::io::Error::from(std::io::ErrorKind::TimedOut)),
    };
    reader.abort();
    peer.note_snapshot_progress(None);
    let reply = match result {
        Ok(Ok(reply)) => reply.into_inner(),
        Ok(Err(status)) => {
            peer.disconnect(Lane::Bulk).await;
            return Err(Unreachable::new(&status).into());
        }
        Err(elapsed) => {
            peer.disconnect(Lane::Bulk).await;
            return Err(Unreachable::new(&elapsed).into());
        }
    };
    let theirs =
        codec::need_vote(reply.vote.as_ref()).map_err(|error| NetworkError::new(&error))?;
    if theirs == vote {
        peer.note_ack(vote.leader_id.term, sent);
    }
    Ok(SnapshotResponse::new(theirs))
}

/// Feeds the stream of a snapshot. When the receiver is gone, the call has its own error; when the file cannot be
/// read, the stream ends early and the other side refuses it.
async fn send_parts(
    peer: &Peer,
    sender: &mpsc::Sender<pb::SnapshotRequest>,
    header: pb::SnapshotHeader,
    stored: Arc<crate::snapshot::Stored>,
) -> Result<(), AnyError> {
    let part = |part| pb::SnapshotRequest { part: Some(part) };
    sender
        .send(part(pb::snapshot_request::Part::Header(header)))
        .await
        .map_err(|error| AnyError::new(&error))?;
    let mut at = 0;
    while at < stored.size {
        let source = Arc::clone(&stored);
        let read = isolation::plain::spawn_blocking(move || source.read_at(at, CHUNK_BYTES)).await;
        let chunk = match read.map_err(std::io::Error::other).and_then(|chunk| chunk) {
            Ok(chunk) => chunk,
            Err(error) => {
                tracing::error!(%error, "cannot read a snapshot to send");
                return Err(AnyError::new(&error));
            }
        };
        at += chunk.len() as u64;
        sender
            .send(part(pb::snapshot_request::Part::Chunk(chunk)))
            .await
            .map_err(|error| AnyError::new(&error))?;
        peer.note_snapshot_progress(Some(CHUNK_TIMEOUT));
    }
    let transfer_time = Duration::from_secs(stored.size.min(IN_FLIGHT_BYTES) / MIN_BANDWIDTH);
    peer.note_snapshot_progress(Some(RESTORE_TIMEOUT + transfer_time));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_append_timeout_fits_the_largest_entry_at_one_megabit() {
        let bytes = crate::MAX_ENTRY_BYTES as u64;
        assert!(append_timeout(bytes) > Duration::from_secs(bytes * 8 / 1_000_000));
        assert_eq!(append_timeout(100), APPEND_TIMEOUT);
    }
}
