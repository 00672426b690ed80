//! The other members: connections to them, and when they last acknowledged us.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tonic::transport::Channel;
use wire::raft::raft_client::RaftClient;

use crate::heartbeat::Route;
use crate::{Connector, Member};

/// How long the [`Connector`] may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Silence after which the connections to a member are reopened. A partition leaves TCP in a long retransmission
/// backoff, during which recovery of the network would go unnoticed.
const RECONNECT_AFTER: Duration = Duration::from_secs(1);
/// Maximum bytes of one message in addition to its largest entry.
const MESSAGE_OVERHEAD: usize = 4 << 20;

/// Each lane has its own connection, so that a heartbeat never waits behind a large append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Heartbeats, votes, the watch.
    Control,
    /// Entries and snapshots.
    Bulk,
}

/// Wakes [`observe`](crate::leader::observe) for what openraft's metrics do not show.
#[derive(Default)]
pub(crate) struct Signals {
    /// A message of the leader has arrived, or an acknowledgement for this leader.
    pub(crate) contact: Notify,
    /// Anything else that the published leadership or the common format depends on has changed.
    pub(crate) news: Notify,
}

/// All peers, by Raft id. A member whose address changes becomes a new peer.
pub(crate) struct Peers {
    connector: Arc<dyn Connector>,
    max_message: usize,
    known: Mutex<HashMap<u64, Arc<Peer>>>,
    pub(crate) signals: Arc<Signals>,
}

impl Peers {
    pub(crate) fn new(connector: Arc<dyn Connector>, max_entry_bytes: usize) -> Self {
        Self {
            connector,
            max_message: max_entry_bytes + MESSAGE_OVERHEAD,
            known: Mutex::default(),
            signals: Arc::default(),
        }
    }

    /// Maximum bytes of one message in either direction.
    pub(crate) fn max_message(&self) -> usize {
        self.max_message
    }

    /// The peer for `member`, created if the member is new or its address has changed.
    pub(crate) fn get(&self, member: &Member) -> Arc<Peer> {
        let mut known = isolation::lock(&self.known);
        if let Some(peer) = known.get(&member.raft_id)
            && peer.member.addr == member.addr
            && peer.member.node_id == member.node_id
        {
            return Arc::clone(peer);
        }
        let peer = Arc::new(Peer {
            member: member.clone(),
            connector: Arc::clone(&self.connector),
            max_message: self.max_message,
            control: Slot::default(),
            bulk: Slot::default(),
            acked: Mutex::default(),
            silent_since: Mutex::default(),
            heartbeats: Arc::default(),
            applied: Mutex::default(),
            signals: Arc::clone(&self.signals),
            missed: AtomicBool::default(),
            max_format: AtomicU32::default(),
            taking: Mutex::default(),
        });
        known.insert(member.raft_id, Arc::clone(&peer));
        peer
    }

    /// Drops the peers that are no longer members.
    pub(crate) fn retain(&self, members: &[Member]) {
        let mut known = isolation::lock(&self.known);
        known.retain(|id, _| members.iter().any(|member| member.raft_id == *id));
    }

    /// When `raft_id` last received a message of `term` that it acknowledged.
    pub(crate) fn acked(&self, raft_id: u64, term: u64) -> Option<Instant> {
        isolation::lock(&self.known).get(&raft_id)?.acked(term)
    }
}

type Slot = tokio::sync::Mutex<Option<RaftClient<Channel>>>;

/// One other member.
pub(crate) struct Peer {
    pub(crate) member: Member,
    connector: Arc<dyn Connector>,
    max_message: usize,
    control: Slot,
    bulk: Slot,
    /// The newest acknowledged message: its term and when it was sent.
    acked: Mutex<Option<(u64, Instant)>>,
    /// The time since which heartbeats have gone unanswered.
    silent_since: Mutex<Option<Instant>>,
    /// Locked while a heartbeat is in flight.
    pub(crate) heartbeats: Arc<tokio::sync::Mutex<Route>>,
    /// The applied index in its reply to the last heartbeat.
    applied: Mutex<Option<u64>>,
    signals: Arc<Signals>,
    /// Whether this member has been logged as not responding.
    missed: AtomicBool,
    /// The newest format that it last reported it can read; initially 0.
    max_format: AtomicU32,
    /// While it receives a snapshot, the deadline for its next progress.
    taking: Mutex<Option<Instant>>,
}

impl Peer {
    /// A client on the lane's own connection.
    pub(crate) async fn client(&self, lane: Lane) -> io::Result<RaftClient<Channel>> {
        let mut slot = self.slot(lane).lock().await;
        if let Some(client) = slot.as_ref() {
            return Ok(client.clone());
        }
        let channel = match lane {
            Lane::Control => self.connector.channel(&self.member),
            Lane::Bulk => self.connector.bulk_channel(&self.member),
        };
        let channel = tokio::time::timeout(CONNECT_TIMEOUT, channel)
            .await
            .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        let client = RaftClient::new(channel)
            .max_decoding_message_size(self.max_message)
            .max_encoding_message_size(self.max_message);
        *slot = Some(client.clone());
        Ok(client)
    }

    /// Closes the lane's connection; the next message opens another.
    pub(crate) async fn disconnect(&self, lane: Lane) {
        *self.slot(lane).lock().await = None;
    }

    /// Notes that a message of `term`, sent at `sent`, was acknowledged.
    pub(crate) fn note_ack(&self, term: u64, sent: Instant) {
        let mut acked = isolation::lock(&self.acked);
        *acked = (*acked).max(Some((term, sent)));
        *isolation::lock(&self.silent_since) = None;
        self.signals.contact.notify_one();
        if self.missed.swap(false, Ordering::AcqRel) {
            tracing::info!(node = self.member.node_id, "a manager is responding again");
        }
    }

    /// Records an unanswered heartbeat. Returns whether it is time to reconnect.
    pub(crate) fn note_silence(&self) -> bool {
        let mut since = isolation::lock(&self.silent_since);
        let now = Instant::now();
        let expired = since.get_or_insert(now).elapsed() >= RECONNECT_AFTER;
        if expired {
            *since = Some(now);
            if !self.missed.swap(true, Ordering::AcqRel) {
                tracing::warn!(
                    node = self.member.node_id,
                    addr = self.member.addr,
                    "a manager is not responding"
                );
            }
        }
        expired
    }

    pub(crate) fn set_max_format(&self, format: u32) {
        if self.max_format.swap(format, Ordering::AcqRel) != format {
            self.signals.news.notify_one();
        }
    }

    /// The newest format that this member can read, or 0 if unknown.
    pub(crate) fn max_format(&self) -> u32 {
        self.max_format.load(Ordering::Acquire)
    }

    /// Records that this member is receiving a snapshot and must make progress within `patience`. `None` ends that.
    pub(crate) fn note_snapshot_progress(&self, patience: Option<Duration>) {
        *isolation::lock(&self.taking) = patience.map(|patience| Instant::now() + patience);
    }

    /// The time until which this member counts as receiving a snapshot.
    pub(crate) fn snapshot_deadline(&self) -> Option<Instant> {
        *isolation::lock(&self.taking)
    }

    pub(crate) fn set_applied(&self, index: Option<u64>) {
        *isolation::lock(&self.applied) = index;
    }

    /// The last entry that this member has applied, if it reports that.
    pub(crate) fn applied(&self) -> Option<u64> {
        *isolation::lock(&self.applied)
    }

    fn acked(&self, term: u64) -> Option<Instant> {
        let acked = isolation::lock(&self.acked);
        acked
            .filter(|(acked_term, _)| *acked_term == term)
            .map(|(_, sent)| sent)
    }

    fn slot(&self, lane: Lane) -> &Slot {
        match lane {
            Lane::Control => &self.control,
            Lane::Bulk => &self.bulk,
        }
    }
}
