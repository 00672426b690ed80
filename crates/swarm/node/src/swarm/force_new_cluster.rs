//! `swarm init --force-new-cluster`: after the loss of the quorum, this manager continues alone with its local state.
//!
//! The other managers become workers in the state. When they return, they learn this from their agents' sessions or
//! from this manager, which notifies each until it responds. Until then this manager refuses their Raft calls.

use super::init::with_port;
use super::local_node::LocalNode;
use super::restart::Found;
use super::state::State;
use super::{Phase, Swarm, SwarmError, regroup};
use lifecycle::Command;
use manager::Connector;
use manager::Manager;
use model::control::{ControlError, Found as Answer, Query};
use model::{NodeId, Role};
use pki::Credentials;
use pki::random;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::Code;

/// How long to search for a leader before the quorum counts as lost. This covers several elections.
const LOOK_FOR_LEADER: Duration = Duration::from_secs(5);
/// The delay before a manager is queried again.
const QUERY_RETRY_DELAY: Duration = Duration::from_millis(250);

const WORKER: &str =
    "this node is a worker: the data of the swarm is on its managers. Run this on one of them";

/// The new addresses of a node that is in a swarm. Those that are unset keep their current value.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recover {
    /// Where the node server listens.
    pub listen: Option<SocketAddr>,
    /// The address advertised to other nodes. Port 0 means the listen port.
    pub advertise: Option<SocketAddr>,
}

/// The addresses that a node has in its swarm, `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// Where its node server listens.
    pub listen: String,
    /// The address advertised to other nodes.
    pub advertise: String,
}

impl Swarm {
    /// This node's swarm addresses, or `None` outside a swarm.
    ///
    /// # Errors
    /// Fails if the node's swarm state cannot be read from disk.
    pub fn addresses(&self) -> Result<Option<Addresses>, SwarmError> {
        let of = |state: &State| Addresses {
            listen: state.listen_addr.clone(),
            advertise: state.advertise_addr.clone(),
        };
        match &*self.inner.phase.borrow() {
            Phase::Outside | Phase::Pending => Ok(None),
            Phase::Locked { .. } => Err(SwarmError::Refused(SwarmError::LOCKED.into())),
            Phase::Inside(local_node)
            | Phase::Failed {
                local_node: Some(local_node),
                ..
            } => Ok(Some(of(&local_node.state()))),
            Phase::Failed {
                local_node: None, ..
            } => {
                let state = State::load(&self.inner.config.paths()).map_err(SwarmError::refused)?;
                Ok(state.as_ref().map(of))
            }
        }
    }

    /// Makes this manager the only one of its swarm, with the state on its disk. This node's tasks keep running.
    ///
    /// # Errors
    /// Fails if the node is not a manager, the managers still have a quorum, an address is unusable or a write fails.
    /// The node is then restored as it was.
    pub async fn force_new_cluster(&self, request: Recover) -> Result<NodeId, SwarmError> {
        let swarm = self.clone();
        Self::uninterrupted(async move { swarm.force_now(request).await }).await
    }

    async fn force_now(&self, request: Recover) -> Result<NodeId, SwarmError> {
        let _turn = self.inner.changing.lock().await;
        let old = self.inner.phase.borrow().admit(Command::ForceNewCluster)?;
        let outside = || SwarmError::Refused(SwarmError::NOT_PART.into());
        let found = match &old {
            Some(local_node) => Found::current(local_node)?,
            None => self.find()?.ok_or_else(outside)?,
        };
        let (credentials, state) = (found.credentials, found.state);
        if state.raft.is_none() || credentials.get().identity.role() != Role::Manager {
            return Err(SwarmError::Refused(WORKER.into()));
        }
        let manager = old
            .as_ref()
            .and_then(|local_node| local_node.manager.clone());
        majority_is_lost(manager, &credentials, &state).await?;
        if let Some(local_node) = &old {
            local_node.stop().await;
        }
        // The state to retry with on failure. Once the new state is written, a retry continues alone.
        let mut next = state;
        let local_node = match self.continue_alone(&credentials, &mut next, request).await {
            Ok(local_node) => local_node,
            Err(error) => {
                tracing::error!(%error, "this manager cannot continue alone");
                let found = Found {
                    credentials,
                    state: next,
                    unwritten: None,
                };
                self.try_later(error.to_string(), None, Some(found));
                return Err(error);
            }
        };
        tracing::warn!(
            "this manager continues alone: the others become workers when they come back"
        );
        let node = local_node.node();
        let deposed = local_node.depose_others().await;
        // The node keeps retrying if the others are not workers yet.
        self.enter(local_node);
        deposed.map(|()| node)
    }

    async fn continue_alone(
        &self,
        credentials: &Arc<Credentials>,
        next: &mut State,
        request: Recover,
    ) -> Result<Arc<LocalNode>, SwarmError> {
        let config = &self.inner.config;
        let listen = request.listen.map(|addr| addr.to_string());
        let listener = manager::listen(listen.as_ref().unwrap_or(&next.listen_addr)).await;
        let listener = listener.map_err(SwarmError::refused)?;
        let listen = listener.local_addr().map_err(SwarmError::refused)?;
        let mut state = next.clone();
        state.listen_addr = listen.to_string();
        if let Some(advertise) = request.advertise {
            state.advertise(with_port(advertise, listen));
        }
        state.managers = vec![state.advertise_addr.clone()];
        state.alone = true;
        if let Some(raft) = &mut state.raft {
            raft.forced_id = Some(random::number());
        }
        state.store(&config.paths()).map_err(SwarmError::refused)?;
        *next = state;
        let identity = credentials.get().identity.clone();
        regroup::form_new_group(config, &identity, next).await?;
        let credentials = Arc::clone(credentials);
        LocalNode::take(config, credentials, next.clone(), Some(listener)).await
    }
}

/// A manager's response that rules out forcing a new cluster.
enum Response {
    /// There is a quorum: the manager is the leader or knows the leader.
    Leader(String),
    /// This node is no longer a manager.
    Denied(String),
}

/// Fails if the managers still have a quorum, because they would continue without this one and split the swarm. Queries
/// all known managers, since this one may have lost its log or its membership in their group. A sole manager may always
/// force a new cluster, to change its address.
async fn majority_is_lost(
    manager: Option<Manager>,
    credentials: &Arc<Credentials>,
    state: &State,
) -> Result<(), SwarmError> {
    let others = state.managers.iter();
    let others: Vec<_> = others.filter(|a| **a != state.advertise_addr).collect();
    if others.is_empty() {
        return Ok(());
    }
    let mut asked = JoinSet::new();
    if let Some(manager) = manager {
        asked.spawn(query_local(manager));
    }
    for addr in others {
        let connector = Connector::new(Arc::clone(credentials));
        asked.spawn(query_remote(connector, addr.clone()));
    }
    let response = timeout(LOOK_FOR_LEADER, async {
        while let Some(response) = asked.join_next().await {
            if let Ok(Some(response)) = response {
                return Some(response);
            }
        }
        None
    });
    let text = match response.await {
        Ok(None) | Err(_) => return Ok(()),
        Ok(Some(Response::Leader(leader))) => format!(
            "the swarm has a leader ({leader}), so most of its managers are available and nothing has to be recovered: continuing \
             alone would only split the swarm. Remove permanently lost managers with `starling node demote` and \
             `starling node rm`"
        ),
        Ok(Some(Response::Denied(addr))) => format!(
            "the manager at {addr} is running, and this node is no longer a manager of its swarm: run this on that manager if others are \
             gone, and bring this node back with `starling swarm leave --force` and `starling swarm join`"
        ),
    };
    Err(SwarmError::Refused(text))
}

/// Runs a query that succeeds only if a majority of managers agrees on a leader.
async fn query_local(manager: Manager) -> Option<Response> {
    manager.query(Query::Cluster).await.ok()?;
    let leader = manager.leadership().borrow().leader.clone();
    let leader = leader.map(|leader| format!("node {} at {}", leader.node_id, leader.addr));
    Some(Response::Leader(leader.unwrap_or_default()))
}

async fn query_remote(connector: Connector, addr: String) -> Option<Response> {
    loop {
        if let Ok(channel) = connector.channel(&addr).await {
            let question = tonic::Request::new((&Query::Cluster).into());
            match manager::control_client(channel).query(question).await {
                Ok(reply) => {
                    let answer: Result<Result<Answer, ControlError>, _> =
                        reply.into_inner().try_into();
                    if let Ok(Ok(_)) = answer {
                        return Some(Response::Leader(format!("at {addr}")));
                    }
                }
                Err(status)
                    if matches!(
                        status.code(),
                        Code::PermissionDenied | Code::FailedPrecondition
                    ) =>
                {
                    return Some(Response::Denied(addr));
                }
                Err(_) => {}
            }
        }
        sleep(QUERY_RETRY_DELAY).await;
    }
}
