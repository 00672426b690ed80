//! The leader's heartbeats. They wait neither for its own disk nor behind large messages, and claim nothing about the
//! log: entries and the commit index are openraft's to send. They are all that an idle group does, so each is one small
//! message on an open stream, and passes through openraft on neither side.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use wire::raft as pb;

use crate::codec;
use crate::inner::Inner;
use crate::leader::is_leader;
use crate::ticker::Ticker;
use crate::transport::network;
use crate::transport::peer::{Lane, Peer};
use crate::types::{Vote, members_of};
use crate::{Halt, Member};

/// While a member does not report what it has applied, the leader triggers openraft's heartbeat once per this many of
/// its own, so that a member that missed the last commit index receives it within a second.
const BLIND_BEATS: u32 = 10;

/// How heartbeats reach one member.
#[derive(Default)]
pub(crate) enum Route {
    /// The next heartbeat opens a stream.
    #[default]
    Closed,
    Stream(mpsc::Sender<pb::Beat>, Box<Streaming<pb::BeatReply>>),
}

/// Sends heartbeats while this member leads others. Runs until the node stops.
pub(crate) async fn serve(inner: Arc<Inner>, mut ticker: Ticker) {
    if let Err(error) = follow_role(&inner, &mut ticker).await {
        inner.halt(Halt::Failed(format!(
            "the timer of heartbeats failed: {error}"
        )));
    }
}

async fn follow_role(inner: &Inner, ticker: &mut Ticker) -> io::Result<()> {
    let mut server = inner.raft.server_metrics();
    loop {
        let (leads, vote, mut others) = {
            let now = server.borrow_and_update();
            let members = members_of(now.membership_config.membership());
            (now.state == ServerState::Leader, now.vote, members)
        };
        others.retain(|member| member.raft_id != inner.me());
        let beats = leads && !others.is_empty();
        ticker.set_running(beats)?;
        tokio::select! {
            ended = beat(inner, ticker, vote, &others), if beats => return ended,
            changed = server.changed() => if changed.is_err() { return Ok(()) },
        }
    }
}

/// Returns when openraft has stopped.
async fn beat(inner: &Inner, ticker: &mut Ticker, vote: Vote, others: &[Member]) -> io::Result<()> {
    let metrics = inner.raft.metrics();
    let (mut blind, mut is_even_turn) = (0, false);
    let mut is_first = true;
    loop {
        if !std::mem::take(&mut is_first) {
            let late = ticker.tick().await?;
            inner.timeout_scale.note_stall(Instant::now(), late);
        }
        let (leads, applied, mut lags) = {
            let now = metrics.borrow();
            let mut matched = now.replication.iter().flatten();
            let lags = matched.any(|(_, matched)| matched.map(|id| id.index) < now.last_log_index);
            let applied = now.last_applied.map_or(0, |id| id.index);
            (is_leader(inner, &now) && now.vote == vote, applied, lags)
        };
        if !leads
            || inner.is_stalled()
            || inner.stepping_down.load(Ordering::Acquire)
            || inner.halted().is_some()
        {
            continue;
        }
        let mut is_blind = false;
        let takes_turns = may_take_turns(inner, vote, others);
        is_even_turn = !is_even_turn;
        for (position, member) in others.iter().enumerate() {
            let peer = inner.peers.get(member);
            match peer.applied() {
                Some(theirs) => lags |= theirs < applied,
                None => is_blind = true,
            }
            // While one heartbeat is in flight, no other is sent.
            let Ok(mut route) = Arc::clone(&peer.heartbeats).try_lock_owned() else {
                continue;
            };
            if takes_turns
                && position.is_multiple_of(2) != is_even_turn
                && let Route::Stream(beats, _) = &*route
                && beats.try_send(message(&peer, vote, true)).is_ok()
            {
                continue;
            }
            let timeout = inner.election_max();
            isolation::plain::spawn(
                async move { beat_one(&peer, &mut route, vote, timeout).await },
            );
        }
        // openraft's heartbeats carry the commit index and restart failed replication.
        blind += u32::from(is_blind);
        if lags || blind >= BLIND_BEATS {
            blind = 0;
            if inner.raft.trigger().heartbeat().await.is_err() {
                return Ok(());
            }
        }
    }
}

/// Whether the followers may reply in turns, which halves the replies: each half is a quorum together with the leader,
/// and none has missed its last turn.
fn may_take_turns(inner: &Inner, vote: Vote, others: &[Member]) -> bool {
    let is_punctual = |member: &Member| {
        let acked = inner.peers.acked(member.raft_id, vote.leader_id.term);
        acked.is_some_and(|sent| sent.elapsed() < inner.config.heartbeat * 5 / 2)
    };
    others.len().is_multiple_of(2) && others.iter().all(|it| it.voter && is_punctual(it))
}

fn message(peer: &Peer, vote: Vote, needs_no_reply: bool) -> pb::Beat {
    pb::Beat {
        to: peer.member.raft_id,
        vote: Some(codec::vote(&vote)),
        needs_no_reply,
    }
}

async fn beat_one(peer: &Peer, route: &mut Route, vote: Vote, timeout: Duration) {
    let send = async {
        let sent = Instant::now();
        if let Ok(Some(reply)) = on_stream(peer, route, vote).await {
            peer.set_max_format(reply.reads);
            peer.set_applied(Some(reply.applied));
            peer.note_ack(vote.leader_id.term, sent);
            return true;
        }
        peer.set_applied(None);
        let rpc = AppendEntriesRequest {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        // Boxed, so that each heartbeat on a stream does not allocate and copy this large future.
        let call = Box::pin(network::append(peer, Lane::Control, rpc));
        call.await.is_ok()
    };
    if tokio::time::timeout(timeout, send).await == Ok(true) {
        return;
    }
    // The member may come back with another version, and without its last commit index.
    *route = Route::Closed;
    peer.set_applied(None);
    if peer.note_silence() {
        peer.disconnect(Lane::Control).await;
        peer.disconnect(Lane::Bulk).await;
    }
}

/// Sends one heartbeat. The stream stays open only if it was answered, so that no reply counts for a later heartbeat.
async fn on_stream(
    peer: &Peer,
    route: &mut Route,
    vote: Vote,
) -> Result<Option<pb::BeatReply>, Status> {
    let beat = message(peer, vote, false);
    let (beats, mut replies) = match std::mem::take(route) {
        Route::Stream(beats, replies) => {
            if beats.try_send(beat).is_err() {
                return Ok(None);
            }
            (beats, replies)
        }
        Route::Closed => {
            let (beats, queue) = mpsc::channel(1);
            beats.try_send(beat).expect("an empty queue has room");
            (beats, Box::new(Box::pin(open(peer, queue)).await?))
        }
    };
    let reply = replies.message().await?;
    if reply.is_some() {
        *route = Route::Stream(beats, replies);
    }
    Ok(reply)
}

async fn open(
    peer: &Peer,
    beats: mpsc::Receiver<pb::Beat>,
) -> Result<Streaming<pb::BeatReply>, Status> {
    let mut client = peer.client(Lane::Control).await?;
    Ok(client.beats(ReceiverStream::new(beats)).await?.into_inner())
}
