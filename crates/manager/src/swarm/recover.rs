//! `swarm init --force-new-cluster`: this manager goes on alone with all that it knows, because the majority is gone.
//!
//! The others become workers in the state. When they come back they hear so, from their agents' sessions or from this
//! manager, which tells each until it has answered; until then their Raft calls are refused here.

use super::init::with_port;
use super::place::Place;
use super::restore::Found;
use super::state::State;
use super::{Phase, Swarm, SwarmError, regroup};
use crate::connector::Connector;
use crate::control::forward;
use crate::credentials::Credentials;
use crate::manager::Manager;
use crate::{random, server};
use model::control::{ControlError, Found as Answer, Query};
use model::{NodeId, Role};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::Code;

/// How long a leader is looked for before the majority counts as lost: several elections.
const LOOK_FOR_LEADER: Duration = Duration::from_secs(5);
/// Pause before a manager is asked again whether it leads.
const ASK_AGAIN: Duration = Duration::from_millis(250);

const WORKER: &str =
    "this node is a worker: the data of the swarm is on its managers. Run this on one of them";

/// What `swarm init --force-new-cluster` asks for. What is absent stays as it was.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recover {
    /// Where the node server listens.
    pub listen: Option<SocketAddr>,
    /// Under which address others reach it; with port 0, that port is the one listened on.
    pub advertise: Option<SocketAddr>,
}

/// The addresses that a node has in its swarm, `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// Where its node server listens.
    pub listen: String,
    /// What others are told.
    pub advertise: String,
}

impl Swarm {
    /// The addresses of this node in the swarm that it is in; none outside.
    ///
    /// # Errors
    /// When the node's place on disk cannot be read.
    pub fn addresses(&self) -> Result<Option<Addresses>, SwarmError> {
        let of = |state: &State| Addresses {
            listen: state.listen_addr.clone(),
            advertise: state.advertise_addr.clone(),
        };
        match &*self.inner.phase.borrow() {
            Phase::Outside | Phase::Pending => Ok(None),
            Phase::Inside(place)
            | Phase::Failed {
                place: Some(place), ..
            } => Ok(Some(of(&place.state()))),
            Phase::Failed { place: None, .. } => {
                let state = State::load(&self.inner.config.paths()).map_err(SwarmError::refused)?;
                Ok(state.as_ref().map(of))
            }
        }
    }

    /// Makes this manager the only one of its swarm, with everything that its disk holds. This node's tasks run on.
    ///
    /// # Errors
    /// When the node is no manager, when the managers still have a majority, or when an address or the disk refuses. The
    /// node's place is taken up as it was then.
    pub async fn force_new_cluster(&self, request: Recover) -> Result<NodeId, SwarmError> {
        let swarm = self.clone();
        Self::uninterrupted(async move { swarm.recover(request).await }).await
    }

    async fn recover(&self, request: Recover) -> Result<NodeId, SwarmError> {
        let _turn = self.inner.changing.lock().await;
        let old = match &*self.inner.phase.borrow() {
            Phase::Outside | Phase::Pending => {
                return Err(SwarmError::Refused(SwarmError::NOT_PART.into()));
            }
            Phase::Inside(place) => Some(Arc::clone(place)),
            Phase::Failed { place, .. } => place.clone(),
        };
        let (credentials, state) = match &old {
            Some(place) => (Arc::clone(place.credentials()), place.state().clone()),
            None => {
                let found = self.find()?;
                let outside = || SwarmError::Refused(SwarmError::NOT_PART.into());
                let found = found.ok_or_else(outside)?;
                (found.credentials, found.state)
            }
        };
        if state.raft.is_none() || credentials.get().identity.role() != Role::Manager {
            return Err(SwarmError::Refused(WORKER.into()));
        }
        let manager = old.as_ref().and_then(|place| place.manager.clone());
        majority_is_lost(manager, &credentials, &state).await?;
        if let Some(place) = &old {
            place.stop().await;
        }
        // What is to be tried again if something goes wrong: from the moment on at which it is written, to go on alone.
        let mut next = state;
        let place = match self.go_on_alone(&credentials, &mut next, request).await {
            Ok(place) => place,
            Err(error) => {
                tracing::error!(%error, "this manager cannot go on alone");
                let found = Found {
                    credentials,
                    state: next,
                    unwritten: None,
                };
                self.try_later(error.to_string(), None, Some(found));
                return Err(error);
            }
        };
        tracing::warn!("this manager goes on alone: the others become workers when they come back");
        let node = place.node();
        let deposed = place.depose_others().await;
        // It tries again by itself if they are no workers yet.
        self.enter(place);
        deposed.map(|()| node)
    }

    async fn go_on_alone(
        &self,
        credentials: &Arc<Credentials>,
        next: &mut State,
        request: Recover,
    ) -> Result<Arc<Place>, SwarmError> {
        let config = &self.inner.config;
        let listen = request.listen.map(|addr| addr.to_string());
        let listener = server::listen(listen.as_ref().unwrap_or(&next.listen_addr)).await;
        let listener = listener.map_err(SwarmError::refused)?;
        let listen = listener.local_addr().map_err(SwarmError::refused)?;
        let mut state = next.clone();
        state.listen_addr = listen.to_string();
        if let Some(advertise) = request.advertise {
            if state.data_path.is_some() && state.data_path == state.advertised() {
                state.data_path = Some(advertise.ip()).filter(|new| super::addr::is_local(*new));
            }
            state.advertise_addr = with_port(advertise, listen).to_string();
        }
        state.managers = vec![state.advertise_addr.clone()];
        state.alone = true;
        if let Some(raft) = &mut state.raft {
            raft.forced_id = Some(random::number());
        }
        state.store(&config.paths()).map_err(SwarmError::refused)?;
        *next = state;
        let identity = credentials.get().identity.clone();
        regroup::make_group_anew(config, &identity, next).await?;
        let credentials = Arc::clone(credentials);
        Place::take(config, credentials, next.clone(), Some(listener)).await
    }
}

/// What a manager says that was asked whether most managers are there.
enum Word {
    /// They are: it leads, or knows who does.
    Leader(String),
    /// This node is no manager any more.
    Denied(String),
}

/// Refuses while most managers are there: they would go on without this one, and the swarm would be split. All managers
/// that are known are asked, since this one may have lost its log, or its place in their group. The only manager of a
/// swarm may always begin anew, for another address.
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
        asked.spawn(ask_here(manager));
    }
    for addr in others {
        let connector = Connector::new(Arc::clone(credentials));
        asked.spawn(ask_there(connector, addr.clone()));
    }
    let word = timeout(LOOK_FOR_LEADER, async {
        while let Some(word) = asked.join_next().await {
            if let Ok(Some(word)) = word {
                return Some(word);
            }
        }
        None
    });
    let text = match word.await {
        Ok(None) | Err(_) => return Ok(()),
        Ok(Some(Word::Leader(leader))) => format!(
            "the swarm has a leader ({leader}), so most of its managers are there and nothing has to be recovered: going on \
             alone would only split the swarm. Managers that are gone for good are removed with `docker node demote` and \
             `docker node rm`"
        ),
        Ok(Some(Word::Denied(addr))) => format!(
            "the manager at {addr} is there, and this node is none any more in its swarm: run this on that manager if others are \
             gone, and bring this node back with `docker swarm leave --force` and `docker swarm join`"
        ),
    };
    Err(SwarmError::Refused(text))
}

/// A question that is answered only when most managers agree on who leads.
async fn ask_here(manager: Manager) -> Option<Word> {
    manager.query(Query::Cluster).await.ok()?;
    let leader = manager.leadership().borrow().leader.clone();
    let leader = leader.map(|leader| format!("node {} at {}", leader.node_id, leader.addr));
    Some(Word::Leader(leader.unwrap_or_default()))
}

async fn ask_there(connector: Connector, addr: String) -> Option<Word> {
    loop {
        if let Ok(channel) = connector.channel(&addr).await {
            let question = tonic::Request::new((&Query::Cluster).into());
            match forward::control(channel).query(question).await {
                Ok(reply) => {
                    let answer: Result<Result<Answer, ControlError>, _> =
                        reply.into_inner().try_into();
                    if let Ok(Ok(_)) = answer {
                        return Some(Word::Leader(format!("at {addr}")));
                    }
                }
                Err(status) if status.code() == Code::PermissionDenied => {
                    return Some(Word::Denied(addr));
                }
                Err(_) => {}
            }
        }
        sleep(ASK_AGAIN).await;
    }
}
