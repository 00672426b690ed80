//! Keeps nodes below [the floor](Release::OLDEST_IN_SWARM) out of Raft and of transfers. The dispatcher refuses their sessions.
//!
//! Raft's requests do not say what their sender reads, and a node's record stays old until its first session after an
//! upgrade. So a manager whose record is below the floor is asked.

use crate::Connector;
use crate::control::forward;
use crate::machine::Machine;
use async_impl::async_impl;
use consensus::{Member, Raft};
use model::NodeId;
use model::feature::{Release, refusal_below_floor};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use store::Store;
use tonic::transport::Channel;
use tonic::{Code, Status};
use wire::pb::control::FormatRequest;

/// How often a manager is asked while it calls and its record is old.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// Whether the manager behind `channel` is below the floor.
///
/// # Errors
/// If it does not answer.
pub async fn is_below_floor(channel: Channel) -> Result<bool, Status> {
    match forward::control(channel).format(FormatRequest {}).await {
        Ok(reply) => Ok(reply.into_inner().reads < Release::OLDEST_IN_SWARM.format()),
        // Only 0.1.0 lacks the call.
        Err(status) if status.code() == Code::Unimplemented => Ok(true),
        Err(status) => Err(status),
    }
}

/// The refusal of a node whose record is below the floor.
fn refusal_by_record(view: &Store, node: &NodeId) -> Option<String> {
    let description = view.node(node)?.description.as_ref()?;
    (description.features.is_below_floor())
        .then(|| refusal_below_floor(&description.hostname, &description.engine_version))
}

/// Refuses a call about volumes or images until the node's record is at the floor. An upgraded node repeats the call.
pub(crate) fn admit_transfers(view: &Store, node: &NodeId) -> Result<(), Status> {
    refusal_by_record(view, node).map_or(Ok(()), |why| Err(Status::unavailable(why)))
}

/// What is known of a manager whose record is old.
#[derive(Default)]
struct Asked {
    at: Option<Instant>,
    /// `None` until the first attempt to ask it has ended.
    is_refused: Option<bool>,
}

/// Raft's connections in both directions. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Members {
    connector: Connector,
    machine: Arc<Machine>,
    asked: Arc<Mutex<BTreeMap<NodeId, Asked>>>,
}

impl Members {
    pub(crate) fn new(connector: Connector, machine: Arc<Machine>) -> Members {
        Members {
            connector,
            machine,
            asked: Arc::default(),
        }
    }

    /// Checks the sender of one of Raft's calls. This never waits, so the first call of a manager with an old record fails.
    pub(crate) fn admit(&self, raft: &Raft, node: &NodeId) -> Result<(), Status> {
        let Some(why) = refusal_by_record(&self.machine.view(), node) else {
            return Ok(());
        };
        let mut members = raft.members().into_iter();
        // A manager that this one has yet to learn of has no address to ask.
        let Some(member) = members.find(|it| it.node_id == node.as_str()) else {
            return Ok(());
        };
        let mut all = isolation::lock(&self.asked);
        let asked = all.entry(node.clone()).or_default();
        if asked.at.is_none_or(|at| at.elapsed() >= ASK_AGAIN) {
            asked.at = Some(Instant::now());
            let (members, node) = (self.clone(), node.clone());
            isolation::plain::spawn(async move {
                drop(consensus::Connector::channel(&members, &member).await);
                // One that cannot be reached passes, because only its entries can tell this manager its new address.
                let mut all = isolation::lock(&members.asked);
                all.entry(node).or_default().is_refused.get_or_insert(false);
            });
        }
        match asked.is_refused {
            Some(false) => Ok(()),
            Some(true) => Err(Status::failed_precondition(why)),
            None => Err(Status::aborted("the caller's version is being checked")),
        }
    }

    /// Returns the channel to `member`, unless that is below the floor.
    async fn checked(&self, member: &Member, channel: Channel) -> io::Result<Channel> {
        let node = NodeId::from(member.node_id.as_str());
        let Some(why) = refusal_by_record(&self.machine.view(), &node) else {
            return Ok(channel);
        };
        let is_refused = is_below_floor(channel.clone()).await;
        let is_refused = is_refused.map_err(io::Error::other)?;
        let mut all = isolation::lock(&self.asked);
        let before = all.entry(node).or_default().is_refused.replace(is_refused);
        if !is_refused {
            return Ok(channel);
        }
        if before != Some(true) {
            tracing::error!("{why}");
        }
        Err(io::Error::other(why))
    }
}

#[async_impl]
impl consensus::Connector for Members {
    async fn channel(&self, member: &Member) -> io::Result<Channel> {
        let channel = consensus::Connector::channel(&self.connector, member).await?;
        self.checked(member, channel).await
    }

    async fn bulk_channel(&self, member: &Member) -> io::Result<Channel> {
        let channel = consensus::Connector::bulk_channel(&self.connector, member).await?;
        self.checked(member, channel).await
    }
}
