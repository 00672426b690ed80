//! A fake dispatcher that tests control.

use crate::session::{ConnectError, Connector, endpoint};
use async_trait::async_trait;
use model::assignment::{AssignedTask, AssignmentChange, Assignments, digest};
use model::{SecretOrConfig, TaskId, TaskState, TaskStatus};
use std::sync::Arc;
use std::time::Duration;
use test_support::in_time;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::transport::{Channel, Server};
use tonic::{Request, Response, Status, Streaming};
use wire::pb::dispatcher::dispatcher_server::{Dispatcher, DispatcherServer};
use wire::pb::dispatcher::to_agent::Message as ToAgentKind;
use wire::pb::dispatcher::to_manager::Message as ToManagerKind;
use wire::pb::dispatcher::{LogFrames, LogsTaken, ToAgent, ToManager, Welcome};

/// How a manager responds to a new session.
#[derive(Clone)]
pub(super) enum SessionResponse {
    Lead,
    Redirect(String),
    Refuse,
}

pub(super) struct Manager {
    pub(super) addr: String,
    sessions: Mutex<mpsc::Receiver<Session>>,
    pub(super) logs: Mutex<mpsc::Receiver<Streaming<LogFrames>>>,
    server: JoinHandle<()>,
}

/// An open session, on the manager's side.
pub(super) struct Session {
    pub(super) inbound: Streaming<ToManager>,
    pub(super) outbound: mpsc::Sender<Result<ToAgent, Status>>,
}

struct Service {
    /// The client address of the last session.
    session_from: Mutex<Option<std::net::SocketAddr>>,
    answer: SessionResponse,
    sessions: mpsc::Sender<Session>,
    logs: mpsc::Sender<Streaming<LogFrames>>,
}

fn to_agent(kind: ToAgentKind) -> ToAgent {
    ToAgent {
        message: Some(kind),
    }
}

#[tonic::async_trait]
impl Dispatcher for Service {
    type SessionStream = ReceiverStream<Result<ToAgent, Status>>;

    type CopyLogsStream = ReceiverStream<Result<wire::pb::dispatcher::CopiedLines, Status>>;

    async fn copy_logs(
        &self,
        _: Request<wire::pb::dispatcher::CopiedLogs>,
    ) -> Result<Response<Self::CopyLogsStream>, Status> {
        Err(Status::unimplemented("the fake executor keeps no logs"))
    }

    async fn session(
        &self,
        request: Request<Streaming<ToManager>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        *self.session_from.lock().await = request.remote_addr();
        let (outbound, messages) = mpsc::channel(64);
        match &self.answer {
            SessionResponse::Refuse => {
                return Err(Status::permission_denied("node1 is not a member"));
            }
            SessionResponse::Redirect(leader) => {
                let leader = leader.clone();
                let kind = ToAgentKind::NotLeader(wire::pb::dispatcher::NotLeader { leader });
                outbound
                    .send(Ok(to_agent(kind)))
                    .await
                    .expect("the channel has capacity");
            }
            SessionResponse::Lead => {
                let inbound = request.into_inner();
                let session = Session { inbound, outbound };
                self.sessions
                    .send(session)
                    .await
                    .expect("the test holds the receiver");
            }
        }
        Ok(Response::new(ReceiverStream::new(messages)))
    }

    async fn service_images(
        &self,
        _: Request<wire::pb::dispatcher::WhichImages>,
    ) -> Result<Response<wire::pb::dispatcher::ImageNames>, Status> {
        Err(Status::unimplemented("agents do not ask"))
    }

    async fn claimed_volumes(
        &self,
        _: Request<wire::pb::dispatcher::WhichVolumes>,
    ) -> Result<Response<wire::pb::dispatcher::VolumeNames>, Status> {
        Err(Status::unimplemented("agents do not ask"))
    }

    async fn list_kept_logs(
        &self,
        _: Request<wire::pb::dispatcher::KeptLogs>,
    ) -> Result<Response<wire::pb::dispatcher::RemovedServices>, Status> {
        Err(Status::unimplemented("the fake executor keeps no logs"))
    }

    async fn publish_logs(
        &self,
        request: Request<Streaming<LogFrames>>,
    ) -> Result<Response<LogsTaken>, Status> {
        let session = *self.session_from.lock().await;
        assert_ne!(
            request.remote_addr(),
            session,
            "logs must use a separate connection"
        );
        self.logs
            .send(request.into_inner())
            .await
            .expect("the test holds the receiver");
        // Keep the call open while the test reads the stream.
        std::future::pending().await
    }
}

impl Manager {
    pub(super) async fn start(answer: SessionResponse) -> Manager {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let (sessions, opened) = mpsc::channel(8);
        let (logs, published) = mpsc::channel(8);
        let service = Service {
            session_from: Mutex::default(),
            answer,
            sessions,
            logs,
        };
        let server = Server::builder()
            .add_service(DispatcherServer::new(service))
            .serve_with_incoming(TcpListenerStream::new(listener));
        let server = tokio::spawn(async move { server.await.expect("the server serves") });
        Manager {
            addr,
            sessions: Mutex::new(opened),
            logs: Mutex::new(published),
            server,
        }
    }

    /// Accepts the next session, and does not answer.
    pub(super) async fn hello(&self) -> (Session, wire::pb::dispatcher::Hello) {
        let mut sessions = self.sessions.lock().await;
        let mut session = in_time("a session", sessions.recv())
            .await
            .expect("a server");
        let hello = match session.next().await {
            ToManagerKind::Hello(hello) => hello,
            other => panic!("not a hello: {other:?}"),
        };
        (session, hello)
    }

    /// Accepts the next session, sends Welcome, and returns the session with the agent's Hello.
    pub(super) async fn session(&self) -> (Session, wire::pb::dispatcher::Hello) {
        self.session_in(0).await
    }

    /// As [`Manager::session`], for a cluster with this epoch.
    pub(super) async fn session_in(&self, epoch: u64) -> (Session, wire::pb::dispatcher::Hello) {
        self.session_with(epoch, Duration::ZERO).await
    }

    /// As [`Manager::session_in`], with a delay before the agent may try another manager.
    pub(super) async fn session_with(
        &self,
        epoch: u64,
        delay: Duration,
    ) -> (Session, wire::pb::dispatcher::Hello) {
        let (session, hello) = self.hello().await;
        session
            .send(ToAgentKind::Welcome(Welcome {
                epoch,
                node: "node1".into(),
                managers: vec![self.addr.clone()],
                heartbeat_period: Some(Duration::from_millis(50).into()),
                role: wire::dispatcher::role(model::Role::Worker),
                hears_leave: true,
                reconnect_delay: Some(delay.into()),
                reconnect_window: Some(delay.into()),
                answers_heartbeats: true,
                kept_logs_limit: 1,
                newest_format: wire::log::formats::NEWEST,
            }))
            .await;
        // A test reads heartbeats only when it expects a message, and the agent leaves a leader that is silent.
        let outbound = session.outbound.downgrade();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_millis(500)).await;
                let Some(outbound) = outbound.upgrade() else {
                    return;
                };
                let alive = to_agent(ToAgentKind::Alive(Default::default()));
                drop(outbound.try_send(Ok(alive)));
            }
        });
        (session, hello)
    }
}

impl Drop for Manager {
    fn drop(&mut self) {
        self.server.abort();
    }
}

impl Session {
    pub(super) async fn send(&self, kind: ToAgentKind) {
        self.outbound
            .send(Ok(to_agent(kind)))
            .await
            .expect("the agent is connected");
    }

    async fn next(&mut self) -> ToManagerKind {
        let message = in_time("a message", self.inbound.message()).await;
        message
            .expect("a message")
            .expect("an open stream")
            .message
            .expect("a kind")
    }

    /// The agent's next message other than a heartbeat.
    pub(super) async fn next_message(&mut self) -> ToManagerKind {
        loop {
            match self.next().await {
                ToManagerKind::Heartbeat(_) => {}
                other => return other,
            }
        }
    }

    pub(super) async fn heartbeat(&mut self) {
        self.beat().await;
    }

    /// The next heartbeat.
    pub(super) async fn beat(&mut self) -> wire::pb::dispatcher::Heartbeat {
        loop {
            if let ToManagerKind::Heartbeat(beat) = self.next().await {
                return beat;
            }
        }
    }

    /// Sends a complete set of one task and one secret.
    pub(super) async fn assign_with(
        &self,
        index: u64,
        task: &AssignedTask,
        secret: Arc<SecretOrConfig>,
    ) {
        let listed = [(&task.id, task.desired)].into_iter();
        let digest = digest(listed, std::iter::once(&secret.id));
        let changes = vec![
            AssignmentChange::PutSecretOrConfig(secret),
            AssignmentChange::Put(task.clone()),
        ];
        let assignments = Assignments {
            index,
            complete: true,
            changes,
            digest,
        };
        self.send(ToAgentKind::Assignments((&assignments).into()))
            .await;
    }

    /// Sends assignments; the digest covers only `tasks`.
    pub(super) async fn assign(&self, index: u64, complete: bool, tasks: &[AssignedTask]) {
        let assignments = Assignments {
            index,
            complete,
            changes: tasks.iter().cloned().map(AssignmentChange::Put).collect(),
            digest: digest(
                tasks.iter().map(|task| (&task.id, task.desired)),
                std::iter::empty(),
            ),
        };
        self.send(ToAgentKind::Assignments((&assignments).into()))
            .await;
    }

    /// Reads and acknowledges reports until `done` holds for one; returns that status.
    pub(super) async fn report(
        &mut self,
        done: impl Fn(&TaskId, &TaskStatus) -> bool,
    ) -> TaskStatus {
        loop {
            let report = match self.next_message().await {
                ToManagerKind::Report(report) => report,
                other => panic!("not a report: {other:?}"),
            };
            let sequence = report.sequence;
            let statuses = wire::dispatcher::reported(report).expect("a report");
            let reported = wire::pb::dispatcher::Reported { sequence };
            self.send(ToAgentKind::Reported(reported)).await;
            if let Some((_, status)) = statuses.into_iter().find(|(id, status)| done(id, status)) {
                return status;
            }
        }
    }

    pub(super) async fn wait_for_state(&mut self, task: &str, state: TaskState) -> TaskStatus {
        self.report(|id, status| id.as_str() == task && status.state == state)
            .await
    }
}

/// Plain HTTP/2 over loopback.
pub(super) struct PlainConnector;

#[async_trait]
impl Connector for PlainConnector {
    async fn connect(&self, addr: &str) -> Result<Channel, ConnectError> {
        Ok(endpoint(addr)?.connect().await?)
    }

    fn answer_tunnel(&self, _: &str, _: u64) {
        unreachable!("this dispatcher requests no tunnels");
    }
}
