//! A running manager.

mod alone;
mod current;

use crate::auth::Authorizer;
use crate::ca_service::CaService;
use crate::certificates;
use crate::connector::{Connector, MAX_MESSAGE_BYTES};
use crate::control::{
    self, ControlService, Failed, LEADER_WAIT, LeaderChannel, LocalControl, Route,
};
use crate::dispatcher::{DispatcherService, Sessions};
use crate::doctor::Doctor;
use crate::driver::{Driver, ProposalError};
use crate::floor::Members;
use crate::image_directory::{ImageDirectory, ImageDirectoryService};
use crate::logs::{LogBroker, LogSource, LogStream, LogsService};
use crate::machine::{EventBatch, EventReader, EventsGone, Machine};
use crate::membership::MembershipService;
use crate::roles;
use crate::server::NodeServer;
use crate::standalone_containers::StandaloneContainerService;
use crate::tunnel::{self, TunnelBroker};
use crate::volume_orders::{self, VolumeService};
use consensus::{Halt, Leadership, Member, Raft};
use futures_util::future::BoxFuture;
use isolation::Mutex;
use leader::Limits;
use model::control::{ControlError, Found, Query, WriteRequest, Written};
use model::logs::{LogOptions, LogSelector};
use model::{Change, Cluster, Node, NodeId};
use pki::Credentials;
use std::sync::Arc;
use store::Store;
use tokio::io::DuplexStream;
use tokio::net::TcpListener;
use tokio::sync::{broadcast, watch};
use tokio::task::JoinHandle;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};
use wire::pb::ca::ca_server::CaServer;
use wire::pb::control::control_server::ControlServer;
use wire::pb::dispatcher::dispatcher_server::DispatcherServer;
use wire::pb::guests::guests_server::GuestsServer;
use wire::pb::image_directory::image_directory_server::ImageDirectoryServer;
use wire::pb::logs::logs_server::LogsServer;
use wire::pb::membership::membership_server::MembershipServer;
use wire::pb::tunnel::tunnel_server::TunnelServer;
use wire::pb::volume_moves::volume_moves_server::VolumeMovesServer;

/// A running manager: a member of the Raft group with its node server. Cheap to clone.
#[derive(Clone)]
pub struct Manager {
    inner: Arc<Inner>,
}

struct Inner {
    node: NodeId,
    raft_id: u64,
    here: LocalControl,
    leader: Arc<LeaderChannel>,
    membership: MembershipService,
    logs: Arc<LogBroker>,
    tunnels: Arc<TunnelBroker>,
    sessions: Arc<Sessions>,
    running: Mutex<Option<Running>>,
}

struct Running {
    server: NodeServer,
    driver: JoinHandle<()>,
    roles: JoinHandle<()>,
    notify: JoinHandle<()>,
    images: JoinHandle<()>,
    volumes: JoinHandle<()>,
    certificates: JoinHandle<()>,
    reboots: JoinHandle<()>,
    starts: JoinHandle<()>,
    providers: JoinHandle<()>,
    usage: JoinHandle<()>,
    log_copies: JoinHandle<()>,
}

/// The configuration of a manager.
pub struct ManagerConfig {
    /// The settings of this Raft member.
    pub raft: consensus::Config,
    /// The cluster port.
    pub listener: TcpListener,
    /// This node's identity.
    pub credentials: Arc<Credentials>,
    /// The leader's limits.
    pub limits: Limits,
}

/// The reason a manager stopped participating.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// It was removed from the Raft group.
    Removed(String),
    /// Its disk or its state failed. It can be restarted.
    Failed(String),
}

impl Manager {
    /// Recovers the state from disk, serves the node port and takes part in the Raft group.
    pub fn start(
        config: ManagerConfig,
    ) -> BoxFuture<'static, Result<Manager, consensus::StartError>> {
        Box::pin(async move {
            let ManagerConfig {
                raft: raft_config,
                listener,
                credentials,
                limits,
            } = config;
            let identity = credentials.get().identity.clone();
            let me = raft_config.me.raft_id;
            let max_entry = raft_config.max_entry_bytes;
            let reads = Arc::clone(&raft_config.reads);
            let connector = Connector::new(Arc::clone(&credentials));
            let (machine, applied) = Machine::new();
            let authorizer = Authorizer::new(Arc::clone(&credentials), Arc::clone(&machine));
            let state_machine: Arc<dyn consensus::StateMachine> = Arc::clone(&machine) as _;
            let members = Members::new(connector.clone(), Arc::clone(&machine));
            let start = Raft::start(raft_config, state_machine, Arc::new(members.clone()));
            let started = crate::consensus_runtime::handle().spawn(start).await;
            let raft =
                started.map_err(|error| consensus::StartError::Engine(error.to_string()))??;
            authorizer.follow(raft.leadership());
            let sessions = Arc::new(Sessions::default());
            let (handle, driver) = Driver::start(
                Arc::clone(&machine),
                applied,
                raft.clone(),
                Arc::clone(&sessions),
                limits,
                max_entry,
                identity.node().clone(),
            );
            let leader =
                LeaderChannel::new(me, raft.clone(), Arc::clone(&machine), connector.clone());
            let leader = Arc::new(leader);
            let images = Arc::new(ImageDirectory::new(Arc::clone(&machine)));
            let doctor = Doctor::new(
                Arc::clone(&machine),
                Arc::clone(&sessions),
                Arc::clone(&images),
            );
            let kept_logs = Arc::default();
            let here = LocalControl {
                node: identity.node().clone(),
                reads,
                sessions: Arc::clone(&sessions),
                kept_logs: Arc::clone(&kept_logs),
                machine: Arc::clone(&machine),
                raft: raft.clone(),
                driver: handle,
                doctor: Arc::new(doctor),
                volumes: Arc::default(),
                survey: Arc::default(),
                usage: Arc::new(crate::usage::UsageBoard::new()),
                connector: connector.clone(),
                images,
            };
            let inner = Inner {
                node: identity.node().clone(),
                raft_id: me,
                tunnels: Arc::new(TunnelBroker::new(
                    authorizer.clone(),
                    here.clone(),
                    Arc::clone(&sessions),
                )),
                here,
                membership: MembershipService {
                    authorizer: authorizer.clone(),
                    machine: Arc::clone(&machine),
                    raft,
                    leader: Arc::clone(&leader),
                    connector,
                },
                logs: Arc::new(LogBroker::new(machine, Arc::clone(&sessions), kept_logs)),
                leader,
                sessions,
                running: Mutex::new(None),
            };
            let manager = Manager {
                inner: Arc::new(inner),
            };
            let routes = manager.routes(&authorizer, members);
            let server = NodeServer::start(listener, credentials, authorizer, routes);
            let (here, node) = (manager.inner.here.clone(), manager.inner.node.clone());
            let images = isolation::plain::spawn(Arc::clone(&here.images).run());
            let notify = isolation::plain::spawn(crate::notify::run(here.clone()));
            let volumes = isolation::plain::spawn(volume_orders::run(here.clone(), node.clone()));
            let certificates = isolation::plain::spawn(certificates::maintain(here.clone()));
            let reboots = isolation::plain::spawn(crate::reboots::run(here.clone()));
            let starts = isolation::plain::spawn(crate::starts::run(here.clone()));
            let providers = isolation::plain::spawn(crate::providers::run(here.clone()));
            let usage = isolation::plain::spawn(crate::usage::run(here.clone()));
            let log_copies =
                crate::logs::copies::run(here.clone(), Arc::clone(&manager.inner.logs));
            let log_copies = isolation::plain::spawn(log_copies);
            let roles = isolation::plain::spawn(roles::reconcile(here, node));
            *manager.inner.running.lock().await = Some(Running {
                server,
                driver,
                roles,
                notify,
                images,
                volumes,
                certificates,
                reboots,
                starts,
                providers,
                usage,
                log_copies,
            });
            Ok(manager)
        })
    }

    /// All problems in this manager's copy of the state. Only the leader's list is complete.
    pub async fn problems(&self) -> Vec<model::problem::Problem> {
        self.inner.here.problems().await
    }

    /// What this manager has heard about standby copies; nothing unless it leads.
    pub fn standbys(&self) -> Vec<model::volume::standby::Status> {
        self.inner.here.standby_status()
    }

    /// What the hosts have told this manager about their memory and disks; nothing unless it leads.
    pub fn usage(&self) -> Vec<model::usage::NodeUsage> {
        self.inner.here.list_usage().usage
    }

    fn routes(&self, authorizer: &Authorizer, members: Members) -> Routes {
        let inner = &*self.inner;
        let LocalControl {
            machine,
            raft,
            driver,
            doctor,
            images,
            ..
        } = inner.here.clone();
        let authorizer = authorizer.clone();
        let managers_only = {
            let (authorizer, raft) = (authorizer.clone(), raft.clone());
            move |request: Request<()>| -> Result<Request<()>, Status> {
                members.admit(&raft, &authorizer.manager(&request)?)?;
                Ok(request)
            }
        };
        let control = ControlService {
            authorizer: authorizer.clone(),
            here: inner.here.clone(),
        };
        let control = ControlServer::new(control)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let dispatcher = DispatcherService {
            authorizer: authorizer.clone(),
            machine: Arc::clone(&machine),
            raft: raft.clone(),
            sessions: Arc::clone(&inner.sessions),
            driver: driver.clone(),
            adopting: Arc::default(),
            logs: Arc::clone(&inner.logs),
            doctor,
            usage: Arc::clone(&inner.here.usage),
        };
        let dispatcher = DispatcherServer::new(dispatcher)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let ca = CaService {
            machine,
            raft: raft.clone(),
            driver,
            leader: Arc::clone(&inner.leader),
            sessions: Arc::clone(&inner.sessions),
        };
        let standalone_containers = StandaloneContainerService {
            authorizer: authorizer.clone(),
            here: inner.here.clone(),
            memory: Default::default(),
        };
        let images = ImageDirectoryService {
            authorizer: authorizer.clone(),
            raft: raft.clone(),
            images,
        };
        let volumes = VolumeService {
            authorizer: authorizer.clone(),
            here: inner.here.clone(),
        };
        let logs = LogsService {
            authorizer,
            raft: raft.clone(),
            broker: Arc::clone(&inner.logs),
        };
        let logs = LogsServer::new(logs).max_encoding_message_size(MAX_MESSAGE_BYTES);
        Routes::new(InterceptedService::new(raft.service(), managers_only))
            .add_service(control)
            .add_service(dispatcher)
            .add_service(CaServer::new(ca))
            .add_service(crate::docker_node::SwarmkitCa)
            .add_service(MembershipServer::new(inner.membership.clone()))
            .add_service(logs)
            .add_service(ImageDirectoryServer::new(images))
            .add_service(VolumeMovesServer::new(volumes.clone()))
            .add_service(volumes.server())
            .add_service(GuestsServer::new(standalone_containers))
            .add_service(TunnelServer::from_arc(Arc::clone(&inner.tunnels)))
    }

    /// Forms a new cluster with this manager as its only member.
    pub fn initialize(
        &self,
        cluster: Cluster,
        node: Node,
    ) -> BoxFuture<'_, Result<(), ControlError>> {
        Box::pin(async move {
            let failed = |text: String| ControlError::FailedPrecondition(text);
            let raft = &self.inner.here.raft;
            raft.initialize().await.map_err(|e| failed(e.to_string()))?;
            let changes = vec![
                Change::CreateCluster(Box::new(cluster)),
                Change::CreateNode(Box::new(node)),
            ];
            let changes = &changes;
            let attempt = |route| async move {
                let Route::Local = route else {
                    return Err(Failed::Again("another manager is the leader".into()));
                };
                let proposed = self.inner.here.driver.propose(changes.clone()).await;
                proposed.map_err(|error| match error {
                    ProposalError::Lost => Failed::Again(error.to_string().into()),
                    ProposalError::Refused(_) => Failed::Final(failed(error.to_string())),
                })
            };
            self.inner.leader.ask(LEADER_WAIT, attempt).await
        })
    }

    /// Applies a change and returns once it is committed. Works on any manager.
    ///
    /// # Errors
    /// [`ControlError::Unavailable`] when there was no leader for 20 s; the text says if the change may have been
    /// applied anyway. Retrying the request with the same ID is safe.
    pub fn write(&self, request: WriteRequest) -> BoxFuture<'_, Result<Written, ControlError>> {
        Box::pin(
            async move { control::write(&self.inner.here, &self.inner.leader, &request).await },
        )
    }

    /// Runs a linearizable query. Works on any manager.
    ///
    /// # Errors
    /// [`ControlError::Unavailable`] when there was no leader for 20 s, [`ControlError::NotFound`] when a reference
    /// matches nothing.
    pub fn query(&self, query: Query) -> BoxFuture<'_, Result<Found, ControlError>> {
        Box::pin(async move { control::query(&self.inner.here, &self.inner.leader, &query).await })
    }

    /// Logs of tasks from all nodes.
    ///
    /// # Errors
    /// [`ControlError::Unavailable`] when there was no leader for 20 s.
    pub fn logs(
        &self,
        selector: LogSelector,
        options: LogOptions,
    ) -> BoxFuture<'_, Result<LogStream, ControlError>> {
        Box::pin(async move {
            let source = LogSource {
                leader: Arc::clone(&self.inner.leader),
                broker: Arc::clone(&self.inner.logs),
                raft: self.inner.here.raft.clone(),
            };
            source.read(selector, options).await
        })
    }

    /// Opens a connection to the API of `node`, through the leader.
    pub fn tunnel<'a>(
        &'a self,
        node: &'a NodeId,
    ) -> BoxFuture<'a, Result<DuplexStream, ControlError>> {
        Box::pin(async move { tunnel::open(&self.inner.tunnels, &self.inner.leader, node).await })
    }

    /// Passes the connections from the monitor sockets of workers to `api`, which must give them the monitor's rights.
    pub fn serve_monitors(&self, api: tokio::sync::mpsc::Sender<DuplexStream>) {
        self.inner.tunnels.serve_monitors(api);
    }

    /// Subscribes to future changes of the replicated state. Works on any manager.
    pub fn events(&self) -> broadcast::Receiver<Arc<EventBatch>> {
        self.inner.here.machine.news()
    }

    /// Reads events starting at this log index: first the retained ones (at most [`crate::EVENT_RING`]), then new
    /// ones. An event has the same index on every manager, so a reader can resume on any of them at `index + 1` of the
    /// last batch that it received completely.
    ///
    /// # Errors
    /// Fails if some of the events are no longer retained.
    pub fn events_from(&self, index: u64) -> Result<EventReader, EventsGone> {
        self.inner.here.machine.events_from(index)
    }

    /// Like [`Manager::events`], but includes the events that are replayed after a restart.
    pub fn all_events(&self) -> broadcast::Receiver<Arc<EventBatch>> {
        self.inner.here.machine.events()
    }

    /// Completes with the reason when this manager can no longer participate.
    pub async fn halted(&self) -> End {
        let mut leadership = self.leadership();
        let halted = async {
            let halted = leadership.wait_for(|state| state.halted.is_some()).await;
            let halted = halted.ok().and_then(|state| state.halted.clone());
            match halted {
                Some(Halt::ShutDown) | None => std::future::pending().await,
                Some(halt @ Halt::Removed) => End::Removed(halt.to_string()),
                Some(halt) => End::Failed(halt.to_string()),
            }
        };
        let mut broken = self.inner.here.machine.watch_broken();
        let broken = async {
            let broken = broken.wait_for(Option::is_some).await;
            let broken = broken.ok().and_then(|why| why.clone());
            match broken {
                Some(why) => End::Failed(why.to_string()),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            end = halted => end,
            end = broken => end,
        }
    }

    /// Reads the local state. It is slightly stale on a follower, and more so while there is no leader.
    pub fn local<T>(&self, read: impl FnOnce(&Store) -> T) -> T {
        read(&self.inner.here.machine.view())
    }

    /// Watches which manager is the leader.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.here.raft.leadership()
    }

    /// The managers of the cluster.
    pub fn members(&self) -> Vec<Member> {
        self.inner.here.raft.members()
    }

    /// Watches the members of the Raft group.
    pub fn watch_members(&self) -> watch::Receiver<Vec<Member>> {
        self.inner.here.raft.watch_members()
    }

    /// This manager's ID in the Raft group.
    pub fn raft_id(&self) -> u64 {
        self.inner.raft_id
    }

    /// This node's ID.
    pub fn node(&self) -> &NodeId {
        &self.inner.node
    }

    /// Removes a manager from the Raft group.
    ///
    /// # Errors
    /// If there is no leader, or the group would lose its quorum.
    pub fn remove_member<'a>(
        &'a self,
        request: &'a wire::pb::membership::LeaveRequest,
    ) -> BoxFuture<'a, Result<(), ControlError>> {
        Box::pin(async move { self.inner.membership.leave(request).await })
    }

    /// Changes the address of a manager in the Raft group.
    ///
    /// # Errors
    /// If there is no leader, or it cannot reach the manager at that address.
    pub fn change_address<'a>(
        &'a self,
        request: &'a wire::pb::membership::ChangeAddressRequest,
    ) -> BoxFuture<'a, Result<(), ControlError>> {
        Box::pin(async move { self.inner.membership.change_address(request).await })
    }

    /// The nodes that have no session with this manager, with the addresses that their last sessions came from.
    pub fn hosts_without_session(&self) -> Vec<(NodeId, std::net::IpAddr)> {
        let connected = self.inner.sessions.presence_ports();
        self.local(|view| {
            let absent = view.nodes().filter(|it| !connected.contains_key(&it.id));
            absent
                .filter_map(|it| Some((it.id.clone(), it.status.addr.parse().ok()?)))
                .collect()
        })
    }

    /// The Raft member.
    pub fn raft(&self) -> &Raft {
        &self.inner.here.raft
    }

    /// Stops the manager and closes its sessions, connections and Raft log.
    pub async fn shutdown(&self) {
        let running = self.inner.running.lock().await.take();
        let Some(Running {
            server,
            driver,
            roles,
            notify,
            volumes,
            images,
            certificates,
            reboots,
            starts,
            providers,
            usage,
            log_copies,
        }) = running
        else {
            return;
        };
        roles.abort();
        notify.abort();
        images.abort();
        volumes.abort();
        certificates.abort();
        reboots.abort();
        starts.abort();
        providers.abort();
        usage.abort();
        log_copies.abort();
        self.inner.here.raft.shutdown().await;
        self.inner.sessions.close_all();
        driver.abort();
        // The task was just aborted, so an error is expected.
        let _ = driver.await;
        server.stop().await;
    }
}
