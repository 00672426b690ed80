//! The gRPC side of sessions.

use super::facts::{decode_held, split};
use super::sessions::{Opened, Sessions, message};
use crate::auth::{Authorizer, Caller, unknown_node};
use crate::doctor::Doctor;
use crate::driver::DriverHandle;
use crate::logs::{KeptLogs, LogBroker, copies};
use crate::machine::Machine;
use consensus::Raft;
use futures_util::FutureExt as _;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use leader::pacing::{Agent, Swarm};
use leader::{Input, SessionId};
use model::assignment::{HeldAssignments, Inventory};
use model::audit::object_name;
use model::feature::refusal_below_floor;
use model::node::Away;
use model::{NodeDescription, NodeId};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use wire::pb::dispatcher::dispatcher_server::Dispatcher;
use wire::pb::dispatcher::to_agent::Message as ToAgentMessage;
use wire::pb::dispatcher::to_manager::Message;
use wire::pb::dispatcher::{
    Alive, CopiedLines, CopiedLogs, Heartbeat, ImageNames, Pace, VolumeNames, WhichImages,
    WhichVolumes,
};
use wire::pb::dispatcher::{Leave, LogFrames, LogsTaken, NotLeader, ToAgent, ToManager, Welcome};

/// The timeout for an agent's Hello, which it sends immediately.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// A heartbeat that is read this soon after the last message was queued adds nothing. A session that had to wait for
/// the driver thus skips those that have piled up, and answers the agent.
const REDUNDANT_WITHIN: Duration = Duration::from_millis(10);

/// Serves sessions on the leader. Followers redirect agents to the leader.
#[derive(Clone)]
pub(crate) struct DispatcherService {
    pub(crate) authorizer: Authorizer,
    pub(crate) machine: Arc<Machine>,
    pub(crate) raft: Raft,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) driver: DriverHandle,
    /// Held while the tasks of a node are adopted, because those of two nodes may create the same service.
    pub(crate) adopting: Arc<tokio::sync::Mutex<()>>,
    pub(crate) logs: Arc<LogBroker>,
    pub(crate) doctor: Arc<Doctor>,
    pub(crate) usage: Arc<crate::usage::UsageBoard>,
}

type Outgoing = BoxStream<'static, Result<ToAgent, Status>>;

#[async_impl::async_impl]
impl Dispatcher for DispatcherService {
    type SessionStream = Outgoing;

    async fn session(
        &self,
        request: Request<Streaming<ToManager>>,
    ) -> Result<Response<Outgoing>, Status> {
        let node = self.authorizer.node(&request)?;
        let addr = Caller::of(&request)?.addr().ip().to_canonical().to_string();
        let mut incoming = request.into_inner();
        let leadership = self.raft.leadership().borrow().clone();
        if !leadership.is_leader {
            let leader = leadership.leader.map(|m| m.addr).unwrap_or_default();
            return Ok(Response::new(not_leader(leader)));
        }
        // The leader's own agent may connect over loopback, an address that other nodes cannot use.
        let own = leadership.leader.filter(|me| me.node_id == node.as_str());
        let is_own = own.is_some();
        let own = own.and_then(|me| me.addr.parse::<std::net::SocketAddr>().ok());
        let addr = own.map_or(addr, |own| own.ip().to_string());
        let known_role = || self.machine.view().node(&node).map(|known| known.role);
        if known_role().is_none() {
            return Err(unknown_node(&self.machine.view(), &node));
        }
        let Hello {
            description,
            epoch,
            has_inventory,
            inventory,
            absence_limit,
            presence_port,
            facts,
            held,
        } = timeout(HELLO_TIMEOUT, hello(&mut incoming))
            .await
            .map_err(|_| Status::deadline_exceeded("a session must start with Hello"))??;
        self.admit_version(&node, &description)?;
        if epoch > self.epoch() {
            let text = "this node belongs to a later restore of the swarm than this manager";
            return Err(Status::failed_precondition(text));
        }
        if self.is_unheard(&node) {
            if has_inventory && inventory.is_none() {
                let ask = ToAgentMessage::NeedInventory(Default::default());
                return Ok(Response::new(only(ask)));
            }
            self.hear(&node, inventory).await?;
        }
        let epoch = self.epoch();
        let Some(role) = known_role() else {
            return Err(unknown_node(&self.machine.view(), &node));
        };
        let agent = if is_own { Agent::Own } else { Agent::Current };
        let kept_logs_limit =
            u32::try_from(KeptLogs::limit(&self.machine.view())).unwrap_or(u32::MAX);
        let welcome = |managers: &[String], pace: Pace| {
            ToAgentMessage::Welcome(Welcome {
                node: node.to_string(),
                epoch,
                managers: managers.to_vec(),
                heartbeat_period: pace.heartbeat_period,
                role: wire::dispatcher::role(role),
                hears_leave: true,
                reconnect_delay: pace.reconnect_delay,
                reconnect_window: pace.reconnect_window,
                answers_heartbeats: true,
                kept_logs_limit,
                newest_format: wire::log::formats::NEWEST,
            })
        };
        let opened = {
            let view = self.machine.view();
            let pace = (agent, Swarm::of(&view, &self.driver.limits()));
            self.sessions
                .open(&node, presence_port, facts, pace, welcome)
        };
        let Opened {
            id,
            outbound,
            closed,
        } = opened;
        tracing::debug!(%node, %addr, "session opened");
        // Later role changes are sent to the open session. Catch a change that happened while it was opening.
        if let Some(now) = known_role().filter(|now| *now != role) {
            self.sessions.role_changed(id, now);
        }
        let opening = Input::SessionOpened {
            node: node.clone(),
            session: id,
            description,
            addr,
            absence_limit,
            presence_port,
            held,
        };
        // The first poll takes a place in the driver's queue. That must precede the welcome, which renews an absence limit.
        let mut serving = self
            .clone()
            .serve(node, id, opening, incoming, closed)
            .boxed();
        if (&mut serving).now_or_never().is_none() {
            isolation::plain::spawn(serving);
        }
        let outbound = ReceiverStream::new(outbound).flat_map(|it| stream::iter(split(it)));
        Ok(Response::new(outbound.boxed()))
    }

    async fn service_images(
        &self,
        request: Request<WhichImages>,
    ) -> Result<Response<ImageNames>, Status> {
        self.authorizer.node(&request)?;
        let current = self.raft.read_barrier().await;
        current.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(super::images::of_services(
            &self.machine.view(),
        )))
    }

    async fn claimed_volumes(
        &self,
        request: Request<WhichVolumes>,
    ) -> Result<Response<VolumeNames>, Status> {
        let node = self.authorizer.node(&request)?;
        let current = self.raft.read_barrier().await;
        current.map_err(|error| Status::unavailable(error.to_string()))?;
        let names = super::claims::on_node(&self.machine.view(), &node);
        Ok(Response::new(names))
    }

    async fn list_kept_logs(
        &self,
        request: Request<wire::pb::dispatcher::KeptLogs>,
    ) -> Result<Response<wire::pb::dispatcher::RemovedServices>, Status> {
        let node = self.authorizer.node(&request)?;
        let removed = self.take_kept_logs(node, request.into_inner()).await?;
        Ok(Response::new(removed))
    }

    type CopyLogsStream = ReceiverStream<Result<CopiedLines, Status>>;

    async fn copy_logs(
        &self,
        request: Request<CopiedLogs>,
    ) -> Result<Response<Self::CopyLogsStream>, Status> {
        let (node, broker) = (self.authorizer.node(&request)?, Arc::clone(&self.logs));
        // A former leader no longer knows who has a standby.
        if self.sessions.of_node(&node).is_none() {
            return Err(Status::unavailable("the node has no session here"));
        }
        Ok(Response::new(copies::serve(
            broker,
            node,
            request.into_inner(),
        )))
    }

    async fn publish_logs(
        &self,
        request: Request<Streaming<LogFrames>>,
    ) -> Result<Response<LogsTaken>, Status> {
        let node = self.authorizer.node(&request)?;
        self.logs.publish(&node, request.into_inner()).await?;
        Ok(Response::new(LogsTaken {}))
    }
}

fn not_leader(leader: String) -> Outgoing {
    only(ToAgentMessage::NotLeader(NotLeader { leader }))
}

/// A stream that ends after one message.
fn only(answer: ToAgentMessage) -> Outgoing {
    stream::iter([Ok(message(answer))]).boxed()
}

struct Hello {
    description: NodeDescription,
    epoch: u64,
    has_inventory: bool,
    inventory: Option<Inventory>,
    absence_limit: Option<Duration>,
    presence_port: Option<u16>,
    facts: leader::feed::Held,
    held: Option<HeldAssignments>,
}

async fn hello(incoming: &mut Streaming<ToManager>) -> Result<Hello, Status> {
    let first = incoming.message().await?.and_then(|m| m.message);
    let Some(Message::Hello(hello)) = first else {
        return Err(Status::invalid_argument("a session must start with Hello"));
    };
    let description = hello
        .description
        .ok_or_else(|| Status::invalid_argument("Hello without a description of the node"))?;
    let absence_limit = hello.absence_limit.map(Duration::try_from);
    Ok(Hello {
        description: NodeDescription::try_from(description).map_err(invalid)?,
        epoch: hello.epoch,
        has_inventory: hello.has_inventory,
        inventory: (hello.inventory.map(Inventory::try_from).transpose()).map_err(invalid)?,
        absence_limit: absence_limit.transpose().map_err(invalid)?,
        presence_port: wire::dispatcher::port_or_none(hello.presence_port).map_err(invalid)?,
        facts: decode_held(hello.held_facts),
        // A newer agent may hold a state that this version does not know; it then gets the complete set.
        held: hello.held.and_then(|held| held.try_into().ok()),
    })
}

fn leaves(node: NodeId, session: SessionId, away: Away) -> Input {
    Input::Leaves {
        node,
        session,
        away,
    }
}

fn invalid(error: wire::DecodeError) -> Status {
    Status::invalid_argument(error.to_string())
}

impl DispatcherService {
    /// Refuses a node below the floor. The code is not `PermissionDenied`, at which it would remove its containers.
    fn admit_version(&self, node: &NodeId, description: &NodeDescription) -> Result<(), Status> {
        if !description.features.is_below_floor() {
            self.doctor.forget_refusal(node);
            return Ok(());
        }
        let host = object_name(&description.hostname);
        let why = refusal_below_floor(&host, &object_name(&description.engine_version));
        self.doctor.note_refusal(node, host, &why);
        Err(Status::failed_precondition(why))
    }

    /// Reads the agent's messages until either side closes the session.
    async fn serve(
        self,
        node: NodeId,
        session: SessionId,
        opening: Input,
        mut incoming: Streaming<ToManager>,
        closed: CancellationToken,
    ) {
        let read = async {
            self.driver.forward(&self.sessions, session, opening).await;
            self.read(&node, session, &mut incoming).await
        };
        let ended = tokio::select! {
            () = closed.cancelled() => None,
            ended = read => Some(ended),
        };
        if let Some(ended) = ended {
            tracing::debug!(%node, reason = %ended, "session ended");
            let node = node.clone();
            self.driver
                .session(Input::SessionClosed { node, session }, || ())
                .await;
        }
        self.sessions.close(session);
        self.logs.kept.forget(&node, session);
        self.doctor.hear(session, &node, Vec::new());
        self.usage.forget(session);
        self.doctor.hear_skew(session, &node, None);
        self.doctor.hear_routes(session, &node, Vec::new());
        self.doctor.hear_silent(session, &node, Default::default());
    }

    async fn read(
        &self,
        node: &NodeId,
        session: SessionId,
        incoming: &mut Streaming<ToManager>,
    ) -> String {
        let mut heard_at: Option<Instant> = None;
        let mut was_skewed = false;
        loop {
            let message = match incoming.message().await {
                Ok(Some(message)) => message.message,
                Ok(None) => return "closed by the agent".into(),
                Err(status) => return status.message().into(),
            };
            if matches!(&message, Some(Message::Heartbeat(beat)) if beat.wants_answer) {
                self.sessions.send(session, ToAgentMessage::Alive(Alive {}));
            }
            if let Some(Message::Heartbeat(Heartbeat {
                clock: Some(clock), ..
            })) = &message
            {
                let skew = problems::skew(model::Timestamp(*clock), crate::clock::wall());
                // Other heartbeats do not take the lock, which all sessions share.
                if std::mem::replace(&mut was_skewed, skew.is_some()) || was_skewed {
                    self.doctor.hear_skew(session, node, skew);
                }
            }
            let node = node.clone();
            let input = match message {
                Some(Message::Heartbeat(Heartbeat {
                    problems: Some(problems),
                    ..
                })) => {
                    self.doctor
                        .hear(session, &node, [problems.all, problems.notes].concat());
                    Input::Heartbeat { node, session }
                }
                Some(Message::Heartbeat(Heartbeat {
                    usage: Some(usage), ..
                })) => {
                    if let Ok(usage) = usage.try_into() {
                        self.usage.hear(session, &node, usage);
                    }
                    continue;
                }
                Some(Message::Heartbeat(beat)) => match beat.leave() {
                    Leave::Unspecified => match beat.disk_nearly_full {
                        None if heard_at.is_some_and(|at| at.elapsed() < REDUNDANT_WITHIN) => {
                            continue;
                        }
                        None => Input::Heartbeat { node, session },
                        Some(is_nearly_full) => Input::Disk {
                            node,
                            session,
                            is_nearly_full,
                        },
                    },
                    Leave::Daemon => leaves(node, session, Away::Daemon),
                    Leave::Host => leaves(node, session, Away::Host),
                },
                Some(Message::Follows(follows)) => Input::Follows {
                    node,
                    session,
                    index: follows.index,
                },
                Some(Message::RouterStatus(mut status)) => {
                    let failing = std::mem::take(&mut status.failing_routes);
                    self.doctor.hear_routes(session, &node, failing);
                    self.doctor.hear_silent(
                        session,
                        &node,
                        [&mut status.silent, &mut status.blocked].map(std::mem::take),
                    );
                    match status.try_into() {
                        Ok(status) => Input::RouterStatus {
                            node,
                            session,
                            status,
                        },
                        Err(error) => return format!("invalid status of a router: {error}"),
                    }
                }
                Some(Message::Examined(examined)) => {
                    self.doctor.take(&node, examined);
                    continue;
                }
                Some(Message::StartAnswered(answered)) => {
                    self.sessions.answer_about_starts(session, answered);
                    continue;
                }
                Some(Message::RebootStatus(status)) => {
                    self.sessions
                        .answer_about_reboot(session, status.try_into().unwrap_or_default());
                    continue;
                }
                Some(Message::NeedComplete(_)) => Input::NeedComplete { node, session },
                Some(Message::Report(report)) => {
                    let sequence = report.sequence;
                    match wire::dispatcher::reported(report) {
                        Ok(updates) => Input::Report {
                            node,
                            session,
                            sequence,
                            updates,
                        },
                        Err(error) => return format!("invalid report: {error}"),
                    }
                }
                Some(Message::Hello(_)) | None => return "an unexpected message".into(),
            };
            self.driver.forward(&self.sessions, session, input).await;
            heard_at = Some(Instant::now());
        }
    }
}
