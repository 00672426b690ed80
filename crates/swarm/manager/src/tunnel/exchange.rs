//! The leader joins the two ends of a tunnel.

use super::pump;
use crate::auth::Authorizer;
use crate::control::LocalControl;
use crate::control::forward::not_leading;
use crate::dispatcher::Sessions;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use model::{NodeId, NodeState};
use pki::random;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::io::DuplexStream;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use wire::pb::dispatcher::OpenTunnel;
use wire::pb::dispatcher::to_agent::Message;
use wire::pb::tunnel::Chunk;
use wire::pb::tunnel::tunnel_server::Tunnel;

/// The timeout for a node to call back. That takes a handshake, and after an election or a restart the node must find
/// the leader first.
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to check meanwhile whether the node has a new session or is down.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of tunnels being opened at once. It is well below the capacity of a session's queue, whose
/// overflow closes the session.
const MAX_OPENING: usize = 64;

/// The callers that are waiting for a callback, by node and ticket.
type Waiting = BTreeMap<(NodeId, u64), oneshot::Sender<DuplexStream>>;
type Chunks = BoxStream<'static, Result<Chunk, Status>>;

pub(crate) struct TunnelBroker {
    authorizer: Authorizer,
    pub(super) here: LocalControl,
    sessions: Arc<Sessions>,
    waiting: Mutex<Waiting>,
    opening: Semaphore,
    /// Passes connections to this daemon's API, which gives them the monitor's rights.
    pub(super) monitors: watch::Sender<Option<mpsc::Sender<DuplexStream>>>,
}

impl TunnelBroker {
    pub(crate) fn new(
        authorizer: Authorizer,
        here: LocalControl,
        sessions: Arc<Sessions>,
    ) -> TunnelBroker {
        TunnelBroker {
            authorizer,
            here,
            sessions,
            waiting: Mutex::default(),
            opening: Semaphore::new(MAX_OPENING),
            monitors: watch::Sender::default(),
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        let mut waiting = isolation::lock(&self.waiting);
        waiting.retain(|_, asker| !asker.is_closed());
        waiting
    }

    /// Asks a node to call back, and waits for its connection.
    pub(super) async fn reach(&self, node: &NodeId) -> Result<DuplexStream, Status> {
        let _turn = self.opening.acquire().await;
        match timeout(CALL_BACK_TIMEOUT, self.ask(node)).await {
            Ok(answer) => answer,
            Err(_) => Err(self.refusal(node, "does not answer: check that its daemon is running")),
        }
    }

    async fn ask(&self, node: &NodeId) -> Result<DuplexStream, Status> {
        let ticket = random::number();
        let (asker, mut answer) = oneshot::channel();
        self.waiting().insert((node.clone(), ticket), asker);
        let mut asked_in = None;
        loop {
            if !self.here.raft.leadership().borrow().is_leader {
                return Err(not_leading());
            }
            let state = self.here.machine.view().node(node).map(|n| n.status.state);
            match (state, self.sessions.of_node(node)) {
                (None, _) => return Err(Status::not_found(format!("node {node} not found"))),
                (Some(NodeState::Down), None) => {
                    return Err(self.refusal(node, "is down: its tasks cannot be reached"));
                }
                (_, Some(session)) if asked_in != Some(session) => {
                    self.sessions
                        .send(session, Message::OpenTunnel(OpenTunnel { ticket }));
                    asked_in = Some(session);
                }
                _ => {}
            }
            if let Ok(answered) = timeout(POLL_INTERVAL, &mut answer).await {
                return answered.map_err(|_| Status::unavailable("the node hung up"));
            }
        }
    }

    fn refusal(&self, id: &NodeId, why: &str) -> Status {
        let view = self.here.machine.view();
        let description = view.node(id).and_then(|node| node.description.as_ref());
        let name = description.map_or(id.as_str(), |d| &d.hostname);
        Status::failed_precondition(format!("node {name} {why}"))
    }
}

#[async_impl::async_impl]
impl Tunnel for TunnelBroker {
    type OpenStream = Chunks;
    type AnswerStream = Chunks;
    type MonitorStream = Chunks;

    async fn monitor(
        &self,
        request: Request<Streaming<Chunk>>,
    ) -> Result<Response<Chunks>, Status> {
        let node = self.authorizer.node(&request)?;
        let chunks = self.admit_monitor(node, request.into_inner()).await?;
        Ok(Response::new(ReceiverStream::new(chunks).map(Ok).boxed()))
    }

    async fn open(&self, request: Request<Streaming<Chunk>>) -> Result<Response<Chunks>, Status> {
        self.authorizer.manager(&request)?;
        let mut incoming = request.into_inner();
        let node = NodeId::from(first(&mut incoming).await?.node);
        Ok(carry(self.reach(&node).await?, incoming))
    }

    async fn answer(&self, request: Request<Streaming<Chunk>>) -> Result<Response<Chunks>, Status> {
        let node = self.authorizer.node(&request)?;
        let mut incoming = request.into_inner();
        let ticket = first(&mut incoming).await?.ticket;
        let (near, far) = pump::ends();
        let asker = self.waiting().remove(&(node, ticket));
        match asker.map(|asker| asker.send(near)) {
            Some(Ok(())) => Ok(carry(far, incoming)),
            _ => Err(Status::not_found(
                "no tunnel is waiting for this node with this ticket",
            )),
        }
    }
}

async fn first(incoming: &mut Streaming<Chunk>) -> Result<Chunk, Status> {
    let first = timeout(CALL_BACK_TIMEOUT, incoming.message()).await;
    let first = first.unwrap_or(Ok(None))?;
    first.ok_or_else(|| Status::invalid_argument("a tunnel must start with a node ID or a ticket"))
}

fn carry(local: DuplexStream, incoming: Streaming<Chunk>) -> Response<Chunks> {
    let (outgoing, chunks) = mpsc::channel(pump::QUEUE);
    isolation::plain::spawn(pump::pump(local, incoming, outgoing));
    Response::new(ReceiverStream::new(chunks).map(Ok).boxed())
}
