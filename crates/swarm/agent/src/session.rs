//! The handshake that opens a session with a manager.

use crate::executor::Executor;
use crate::search::{ATTEMPT_TIMEOUT, Failure};
use crate::worker::Worker;
use async_trait::async_trait;
use http_body_util::BodyExt;
use model::assignment::{HeldAssignments, Inventory};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codegen::http::Response;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};
use tower::ServiceExt;
use wire::pb::dispatcher::dispatcher_client::DispatcherClient;
use wire::pb::dispatcher::to_agent::Message as ToAgent;
use wire::pb::dispatcher::to_manager::Message as ToManager;
use wire::pb::dispatcher::{self as pb, Welcome};

/// Capacity of the outbound queue. If it fills up, the leader is not reading and the session is closed. 256 is a
/// minute of heartbeats.
const OUTBOUND_QUEUE: usize = 256;
/// Largest message from the leader in bytes: thousands of tasks with large specs.
const MAX_MESSAGE: usize = 64 << 20;
/// HTTP/2 pings detect that the leader's host is down. TCP alone takes minutes.
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// The leader considers a node silent after 2 s. The agent applies the same limit to the leader.
const PING_TIMEOUT: Duration = Duration::from_millis(1500);

/// Why a manager cannot be reached.
pub type ConnectError = Box<dyn std::error::Error + Send + Sync>;

/// Opens channels to managers; in production with mutual TLS as this node.
#[async_trait]
pub trait Connector: Send + Sync + 'static {
    /// A channel to the manager at `addr` (`host:port`). Use [`endpoint`] so that a dead host is noticed.
    async fn connect(&self, addr: &str) -> Result<Channel, ConnectError>;

    /// Opens a separate channel for bulk transfers such as logs, which must not delay other traffic.
    async fn connect_for_bulk(&self, addr: &str) -> Result<Channel, ConnectError> {
        self.connect(addr).await
    }

    /// Receives the address and the channel of each session, and `None` at its end, so that other calls can share it.
    fn note_session(&self, _session: Option<(String, Channel)>) {}

    /// Receives the time in which all nodes have their turn when a manager is lost.
    fn note_window(&self, _window: Duration) {}

    /// Watches an unconfirmed address of a manager, which is tried along with the known ones.
    fn hint(&self) -> tokio::sync::watch::Receiver<Option<String>> {
        tokio::sync::watch::channel(None).1
    }

    /// Opens a tunnel to this node's API for the leader at `addr`. Returns immediately; it outlives the session.
    fn answer_tunnel(&self, addr: &str, ticket: u64);
}

/// Settings for a channel to a manager, with keepalive pings that detect a dead host on an idle connection.
///
/// # Errors
/// When `addr` is not `host:port`.
pub fn endpoint(addr: &str) -> Result<Endpoint, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{addr}"))?;
    Ok(endpoint
        .connect_timeout(ATTEMPT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true))
}

/// The worker's state at the start of a session. If it is stale, the digest of the first assignments reveals that.
#[derive(Clone)]
pub(crate) struct Resume {
    index: u64,
    held: Option<HeldAssignments>,
    /// Present between sessions, which is when a restored cluster may ask for it.
    inventory: Option<Arc<Inventory>>,
    /// The highest epoch that this node has seen.
    pub(crate) epoch: u64,
}

impl Resume {
    pub(crate) fn of(worker: &Worker) -> Resume {
        Resume {
            index: worker.index(),
            held: worker.held(),
            inventory: None,
            epoch: 0,
        }
    }

    /// As [`Resume::of`], with the inventory, which is too costly to copy at each change.
    pub(crate) fn between_sessions(worker: &Worker) -> Resume {
        Resume {
            inventory: Some(Arc::new(worker.inventory())),
            ..Resume::of(worker)
        }
    }
}

/// Whether data has arrived in a session. Part of a message counts, because a large one takes long on a slow link.
#[derive(Clone, Debug, Default)]
pub(crate) struct Heard(Arc<AtomicBool>);

impl Heard {
    pub(crate) fn note(&self) {
        self.0.store(true, Relaxed);
    }

    /// Whether data has arrived since the last call.
    pub(crate) fn take(&self) -> bool {
        self.0.swap(false, Relaxed)
    }

    fn watch(self, body: Body) -> Body {
        Body::new(body.map_frame(move |frame| {
            self.note();
            frame
        }))
    }
}

/// An open session.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) addr: String,
    pub(crate) channel: Channel,
    pub(crate) welcome: Welcome,
    pub(crate) outbound: mpsc::Sender<pb::ToManager>,
    pub(crate) inbound: Streaming<pb::ToAgent>,
    pub(crate) heard: Heard,
}

/// Why there is no session.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error("{addr} cannot be reached: {source}")]
    Connect { addr: String, source: ConnectError },
    #[error("{addr} does not answer within {limit:.0?}")]
    Timeout { addr: String, limit: Duration },
    #[error("{addr} is not the leader")]
    NotLeader { addr: String, leader: String },
    #[error("{addr} was restored from a backup and asks for this node's tasks")]
    NeedsInventory { addr: String },
    #[error("{addr} has a state from before the swarm was restored")]
    Outdated { addr: String },
    #[error("{}", model::feature::refusal_below_floor(addr, ""))]
    BelowFloor { addr: String },
    #[error("{addr} refused this node: {message}")]
    Refused { addr: String, message: String },
    #[error("{addr} aborted the session: {message}")]
    Broken { addr: String, message: String },
}

impl SessionError {
    pub(crate) fn into_failure(self) -> Failure {
        match self {
            Self::Connect { .. }
            | Self::Timeout { .. }
            | Self::Broken { .. }
            | Self::BelowFloor { .. } => Failure::NoAnswer,
            Self::NotLeader { leader, .. } => {
                Failure::NotLeader(Some(leader).filter(|it| !it.is_empty()))
            }
            Self::Refused { .. } => Failure::Refused,
            Self::NeedsInventory { .. } | Self::Outdated { .. } => Failure::Restored,
        }
    }
}

/// Wraps a message for the stream.
pub(crate) fn message(message: ToManager) -> pb::ToManager {
    pb::ToManager {
        message: Some(message),
    }
}

/// A client for calls over a channel.
pub(crate) fn client(channel: Channel) -> DispatcherClient<Channel> {
    DispatcherClient::new(channel).max_decoding_message_size(MAX_MESSAGE)
}

/// Opens a session with the manager at `addr` if it is the leader.
pub(crate) async fn open(
    connector: &dyn Connector,
    executor: &dyn Executor,
    resume: Resume,
    facts: pb::HeldFacts,
    addr: String,
    limit: Duration,
) -> Result<Session, SessionError> {
    let attempt = async {
        match handshake(connector, executor, &resume, facts.clone(), None, &addr).await {
            Err(SessionError::NeedsInventory { .. }) => {
                let inventory = resume.inventory.as_deref();
                handshake(connector, executor, &resume, facts, inventory, &addr).await
            }
            opened => opened,
        }
    };
    match tokio::time::timeout(limit, attempt).await {
        Ok(result) => result,
        Err(_) => Err(SessionError::Timeout { addr, limit }),
    }
}

async fn handshake(
    connector: &dyn Connector,
    executor: &dyn Executor,
    resume: &Resume,
    facts: pb::HeldFacts,
    inventory: Option<&Inventory>,
    addr: &str,
) -> Result<Session, SessionError> {
    let broken = |status: Status| broken(addr, &status);
    let channel = connector
        .connect(addr)
        .await
        .map_err(|source| SessionError::Connect {
            addr: addr.into(),
            source,
        })?;
    let (outbound, requests) = mpsc::channel(OUTBOUND_QUEUE);
    let hello = message(ToManager::Hello(pb::Hello {
        description: Some((&executor.describe()).into()),
        last_index: resume.index,
        epoch: resume.epoch,
        // Without a journal, a task that is missing here may still have a container.
        has_inventory: resume.index > 0,
        inventory: inventory.map(Into::into),
        held: resume.held.as_ref().map(Into::into),
        absence_limit: executor.absence_limit().map(Into::into),
        presence_port: executor.presence_port().map_or(0, u32::from),
        examines: true,
        tunnels: true,
        follows_pace: true,
        held_facts: Some(facts),
    }));
    outbound
        .try_send(hello)
        .expect("an empty queue takes one message");
    let heard = Heard::default();
    let watcher = heard.clone();
    let watched = ServiceExt::<tonic::codegen::http::Request<Body>>::map_response(
        channel.clone(),
        move |response: Response<Body>| response.map(|body| watcher.watch(body)),
    );
    let mut client = DispatcherClient::new(watched).max_decoding_message_size(MAX_MESSAGE);
    let response = client.session(ReceiverStream::new(requests)).await;
    let mut inbound = response.map_err(broken)?.into_inner();
    let first = inbound.message().await.map_err(broken)?;
    match first.and_then(|first| first.message) {
        Some(ToAgent::Welcome(welcome)) if welcome.epoch < resume.epoch => {
            Err(SessionError::Outdated { addr: addr.into() })
        }
        // Only a leader below the floor sets no limit.
        Some(ToAgent::Welcome(welcome)) if welcome.kept_logs_limit == 0 => {
            Err(SessionError::BelowFloor { addr: addr.into() })
        }
        Some(ToAgent::NeedInventory(_)) => Err(SessionError::NeedsInventory { addr: addr.into() }),
        Some(ToAgent::Welcome(welcome)) => Ok(Session {
            addr: addr.into(),
            channel,
            welcome,
            outbound,
            inbound,
            heard,
        }),
        Some(ToAgent::NotLeader(pb::NotLeader { leader })) => Err(SessionError::NotLeader {
            addr: addr.into(),
            leader,
        }),
        other => Err(SessionError::Broken {
            addr: addr.into(),
            message: format!("its first message is {}", kind(other.as_ref())),
        }),
    }
}

fn kind(message: Option<&ToAgent>) -> &'static str {
    match message {
        None => "none",
        Some(_) => "neither a welcome nor a redirect to the leader",
    }
}

fn broken(addr: &str, status: &Status) -> SessionError {
    let addr = addr.to_owned();
    let message = status.message().to_owned();
    match status.code() {
        Code::PermissionDenied => SessionError::Refused { addr, message },
        _ => SessionError::Broken { addr, message },
    }
}
