//! In-memory backends. They store objects, check versions and names as the real store does, and record the requests
//! that they receive.

mod volumes;

use api::Api;
use api::backend::{Error, Host, Init, Join, Local, LocalState, Swarm, WantedLine};
use api::events::EventHub;
use api_types::swarm::TlsInfo;
use api_types::system;
use api_types::volume::Volume;
use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use model::change::RequestId;
use model::cluster::{Cluster, ClusterSpec, JoinSecret, LabelledToken, RootCa};
use model::control::{
    ControlError, Found, FoundNode, FoundTask, Query, Selector, TaskSelector, Write, WriteRequest,
    Written,
};
use model::doctor::Diagnosis;
use model::logs::{LogMessage, LogOptions, LogSelector, LogStream};
use model::network::Endpoint;
use model::node::{ManagerStatus, NodeDescription, NodeSpec, NodeStatus};
use model::plan::{PlannedReplacement, PlannedTask, Unplaced, WritePlan};
use model::routing::{RouteCounters, RouteStatus};
use model::service::{JobStatus, Revision, RevisionCause};
use model::task::{GenericResource, GenericValue, TaskStatus};
use model::{
    ClusterId, DesiredState, Meta, Network, NetworkId, Node, NodeId, NodeState, Role,
    SecretOrConfig, SecretOrConfigId, Service, ServiceId, ServiceSpec, SlotKey, Task, TaskId,
    TaskState, Timestamp,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// The current time of all backends, in Unix nanoseconds.
pub(crate) const NOW: i64 = 1_700_000_000_000_000_000;

/// The complete state of the backends.
#[derive(Default)]
pub(crate) struct FakeState {
    applied: std::collections::BTreeMap<RequestId, Written>,
    pub(crate) index: u64,
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) nodes: Vec<FoundNode>,
    pub(crate) services: Vec<Arc<Service>>,
    pub(crate) stack: Option<Arc<model::stack::Stack>>,
    pub(crate) tasks: Vec<FoundTask>,
    pub(crate) secrets_and_configs: Vec<Arc<SecretOrConfig>>,
    pub(crate) networks: Vec<Arc<Network>>,
    pub(crate) claims: Vec<Arc<model::Claim>>,
    pub(crate) standbys: Vec<model::volume::standby::Status>,
    pub(crate) backup_waits: Vec<model::volume::backup::Wait>,
    /// The body with which a node answers every request. Without it, the nodes are down.
    pub(crate) node_answer: Option<String>,
    pub(crate) node_status: StatusCode,
    pub(crate) replicas: BTreeMap<ServiceId, model::replicas::Replicas>,
    pub(crate) writes: Vec<Write>,
    pub(crate) volumes: BTreeMap<String, Volume>,
    /// `None` simulates a leader that is too old to produce a diagnosis.
    pub(crate) diagnosis: Option<Diagnosis>,
    pub(crate) problems: Vec<model::problem::Problem>,
    /// The number of writes that fail first, as if a concurrent write had won.
    pub(crate) conflicts: u32,
    /// Whether listing volumes panics.
    pub(crate) panics: bool,
    pub(crate) routes: Vec<RouteStatus>,
    pub(crate) relocations: Vec<Arc<model::volume::relocation::Relocation>>,
    pub(crate) route_counters: Vec<RouteCounters>,
    pub(crate) access_log: Vec<String>,
    /// The nanoseconds that have passed since [`NOW`].
    pub(crate) elapsed: i64,
    /// Replaces the membership of a manager.
    pub(crate) local: Option<Local>,
    pub(crate) backups: crate::volume_backups::FakeBackups,
    /// The requests that nodes have received: the URI and the body.
    pub(crate) node_requests: Vec<(String, bytes::Bytes)>,
}

#[derive(Clone)]
pub(crate) struct Fake(Arc<Mutex<FakeState>>);

/// The API on in-memory backends, and a handle to their state.
pub(crate) fn api(directory: &std::path::Path) -> (Api, Fake) {
    let fake = Fake(Arc::new(Mutex::new(initial_state())));
    let images = images::Images::open(directory, images::Config::default()).expect("images");
    let api = Api {
        write_ids: None,
        actor: model::Actor::root().into(),
        builds: None,
        swarm: Arc::new(fake.clone()),
        volumes: Arc::new(fake.clone()),
        volume_backups: Some(Arc::new(fake.clone())),
        host: Arc::new(fake.clone()),
        engine: None,
        images,
        lookups: Default::default(),
        audit: api::HostAudit::new(directory.join("audit")),
        events: EventHub::default(),
    };
    (api, fake)
}

fn initial_state() -> FakeState {
    let secret = |text: &str| JoinSecret(text.into());
    let cluster = Cluster {
        trust: Default::default(),
        id: ClusterId::from("cluster"),
        meta: meta(3),
        spec: ClusterSpec::default(),
        ca: RootCa {
            cert_pem: "PEM".into(),
            key_pem: "the CA's key".into(),
        },
        users: Default::default(),
        backups: Default::default(),
        volume_backups: Default::default(),
        receivers: Vec::new(),
        reboots: Default::default(),
        encryption: Default::default(),
        routing: Default::default(),
        worker_token: secret("w"),
        manager_token: secret("m"),
        tokens: Vec::new(),
    };
    FakeState {
        index: 100,
        cluster: Some(Arc::new(cluster)),
        nodes: vec![
            node("n1", "alpha", Role::Manager),
            node("n2", "beta", Role::Worker),
        ],
        ..Default::default()
    }
}

fn meta(version: u64) -> Meta {
    Meta {
        version,
        changed: version,
        created_at: Timestamp(NOW),
        updated_at: Timestamp(NOW),
    }
}

pub(crate) fn node(id: &str, hostname: &str, role: Role) -> FoundNode {
    let is_manager = role == Role::Manager;
    FoundNode {
        node: Arc::new(Node {
            certificate: None,
            copies: Default::default(),
            id: NodeId::from(id),
            meta: meta(5),
            spec: NodeSpec {
                role,
                labels: [("rack".to_owned(), hostname.to_owned())].into(),
                ..Default::default()
            },
            role,
            description: Some(NodeDescription {
                hostname: hostname.into(),
                generic: vec![GenericResource {
                    kind: "gpu".into(),
                    value: GenericValue::Named("gpu0".into()),
                }],
                ..Default::default()
            }),
            status: NodeStatus {
                state: NodeState::Ready,
                ..Default::default()
            },
            manager: is_manager.then(ManagerStatus::default),
        }),
        leader: is_manager,
        reachable: true,
    }
}

impl Fake {
    pub(crate) fn state(&self) -> MutexGuard<'_, FakeState> {
        self.0.lock().expect("the lock is not poisoned")
    }

    /// The last write. Panics if there is none.
    pub(crate) fn last_write(&self) -> Write {
        self.state().writes.last().cloned().expect("a write")
    }

    pub(crate) fn service(&self, name: &str) -> Arc<Service> {
        let state = self.state();
        let found = state.services.iter().find(|s| s.spec.name == name);
        found.cloned().expect("the service")
    }

    /// Adds a running task in the first slot of a service.
    pub(crate) fn run_task(&self, id: &str, service: &str) {
        let running = (TaskState::Running, DesiredState::Running);
        self.add_task(id, service, 1, "n1", running.0, running.1);
    }

    pub(crate) fn add_task(
        &self,
        id: &str,
        service: &str,
        slot: u64,
        node: &str,
        at: TaskState,
        wanted: DesiredState,
    ) {
        let service = self.service(service);
        let status = TaskStatus::new(at, Timestamp(NOW), "");
        let task = Task {
            meta: meta(7),
            slot,
            spec: service.spec.task.clone(),
            spec_version: service.spec_version,
            service_name: service.spec.name.as_str().into(),
            service_labels: Arc::new(service.spec.labels.to_map()),
            node: Some(NodeId::from(node)),
            job_iteration: service.job.map(|job| job.iteration),
            desired: wanted,
            ..Task::new(TaskId::from(id), service.id.clone(), status)
        };
        self.state().tasks.push(FoundTask {
            is_on_trial: false,
            reason: None,
            task: Arc::new(task),
            up_to_date: slot != 2,
        });
    }
}

impl FakeState {
    fn create_service(&mut self, spec: Arc<ServiceSpec>) -> Result<Written, ControlError> {
        if self.services.iter().any(|s| s.spec.name == spec.name) {
            return Err(ControlError::AlreadyExists(format!(
                "name conflicts with an existing object: service {} already exists",
                spec.name
            )));
        }
        let id = ServiceId::from(format!("service{}", self.services.len() + 1));
        let revision = Revision {
            number: 1,
            spec: spec.clone(),
            created_at: Timestamp(NOW),
            cause: RevisionCause::Create,
            user: "root".into(),
            is_unpromoted: false,
        };
        let job = spec.mode.is_job().then_some(JobStatus {
            iteration: self.index,
            last_execution: Timestamp(NOW),
            is_skipped: false,
        });
        self.services.push(Arc::new(Service {
            id: id.clone(),
            meta: meta(self.index),
            spec,
            previous_spec: None,
            schedule_status: Default::default(),
            dependency_wait: None,
            canary: None,
            handover: Default::default(),
            spec_version: self.index,
            update_status: None,
            history: vec![revision],
            job,
            endpoint: Endpoint::default(),
        }));
        Ok(Written::Service(id))
    }

    fn update_service(
        &mut self,
        id: &ServiceId,
        version: u64,
        spec: Arc<ServiceSpec>,
        cause: RevisionCause,
    ) -> Result<Written, ControlError> {
        let index = self.index;
        let service = self
            .services
            .iter_mut()
            .find(|s| s.id == *id)
            .expect("the service");
        let service = Arc::make_mut(service);
        if service.meta.version != version {
            return Err(ControlError::OutOfSequence);
        }
        service.meta = meta(index);
        service.spec_version = index;
        service.history.push(Revision {
            number: service.history.len() as u64 + 1,
            spec: spec.clone(),
            created_at: Timestamp(NOW),
            cause,
            user: "root".into(),
            is_unpromoted: false,
        });
        service.previous_spec = Some(std::mem::replace(&mut service.spec, spec));
        Ok(Written::Done)
    }

    fn write(&mut self, write: Write) -> Result<Written, ControlError> {
        self.index += 1;
        self.writes.push(write.clone());
        if self.conflicts > 0 {
            self.conflicts -= 1;
            return Err(ControlError::OutOfSequence);
        }
        match write {
            Write::CreateService(spec) => self.create_service(spec),
            Write::UpdateService { id, version, spec } => {
                self.update_service(&id, version, spec, RevisionCause::Update)
            }
            Write::RollbackService { id, version, to } => {
                let service = self
                    .services
                    .iter()
                    .find(|s| s.id == id)
                    .expect("the service");
                let spec = match to {
                    None => service.previous_spec.clone().expect("checked before"),
                    Some(n) => {
                        let old = service
                            .history
                            .iter()
                            .find(|r| r.number == n)
                            .expect("checked before");
                        Arc::new(service.spec.back_to(&old.spec))
                    }
                };
                self.update_service(&id, version, spec, RevisionCause::Rollback(to.unwrap_or(0)))
            }
            Write::CreateSecretOrConfig { kind, spec } => {
                let id = SecretOrConfigId::from(format!(
                    "{}{}",
                    kind.name(),
                    self.secrets_and_configs.len() + 1
                ));
                let meta = meta(self.index);
                self.secrets_and_configs.push(Arc::new(SecretOrConfig {
                    id: id.clone(),
                    kind,
                    meta,
                    spec,
                }));
                Ok(Written::SecretOrConfig(id))
            }
            Write::CreateNetwork(spec) => {
                let id = NetworkId::from(format!("net{}", self.index));
                self.networks.push(Arc::new(Network {
                    id: id.clone(),
                    meta: meta(self.index),
                    spec,
                    subnets: Vec::new(),
                    vni: 4097,
                    data_port: 4789,
                    hosts: Vec::new(),
                    standalone_containers: Default::default(),
                }));
                Ok(Written::Network(id))
            }
            Write::RemoveNetwork(id) => {
                self.networks.retain(|network| network.id != id);
                Ok(Written::Done)
            }
            Write::RemoveSecretOrConfig { id, .. } => {
                self.secrets_and_configs.retain(|p| p.id != id);
                Ok(Written::Done)
            }
            Write::CreateToken { name, role, labels } => {
                let cluster = Arc::make_mut(self.cluster.as_mut().expect("a cluster"));
                let secret = JoinSecret(format!("secret-of-{name}"));
                cluster.tokens.push(LabelledToken {
                    name,
                    role,
                    labels,
                    secret,
                });
                Ok(Written::Done)
            }
            Write::RemoveToken { name } => {
                let cluster = Arc::make_mut(self.cluster.as_mut().expect("a cluster"));
                cluster.tokens.retain(|t| t.name != name);
                Ok(Written::Done)
            }
            Write::FailOver { to, force, .. } => crate::standbys::fail_over(self, &to, force),
            _ => Ok(Written::Done),
        }
    }

    fn query(&self, query: Query) -> Result<Found, ControlError> {
        if self.local.as_ref().is_some_and(|it| !it.control_available) {
            return Err(ControlError::NotManager("use a manager".into()));
        }
        let mut found = Found::default();
        match query {
            Query::Cluster => found.cluster = self.cluster.clone(),
            Query::Networks(wanted) => {
                found.networks = select(
                    &self.networks,
                    &wanted,
                    |n| n.id.to_string(),
                    |n| n.spec.name.clone(),
                );
            }
            Query::Nodes(wanted) => {
                let hostname = |n: &FoundNode| {
                    n.node
                        .description
                        .as_ref()
                        .map_or(String::new(), |d| d.hostname.clone())
                };
                found.nodes = select(&self.nodes, &wanted, |n| n.node.id.to_string(), hostname);
            }
            Query::Services(wanted) => {
                found.services = select(
                    &self.services,
                    &wanted,
                    |s| s.id.to_string(),
                    |s| s.spec.name.clone(),
                );
            }
            Query::Replicas(_) if !self.replicas.is_empty() => {
                found.replicas.clone_from(&self.replicas);
            }
            Query::Replicas(ids) => {
                for service in self.services.iter().filter(|it| ids.contains(&it.id)) {
                    let tasks = self.tasks.iter().map(|it| Arc::clone(&it.task));
                    let tasks = Vec::from_iter(tasks.filter(|it| it.service == service.id));
                    let state = |id: &model::NodeId| {
                        let node = self.nodes.iter().find(|it| it.node.id == *id);
                        node.map(|it| it.node.status.state)
                    };
                    let counts = model::replicas::Replicas::of(service, &tasks, state);
                    found.replicas.insert(service.id.clone(), counts);
                }
            }
            Query::Tasks(wanted) => {
                let all = self.tasks.iter();
                found.tasks = match wanted {
                    TaskSelector::All | TaskSelector::OnNetwork(_) | TaskSelector::Labelled(..) => {
                        all.cloned().collect()
                    }
                    TaskSelector::Reference(text) => all
                        .filter(|t| t.task.id.as_str() == text)
                        .cloned()
                        .collect(),
                    TaskSelector::Id(id) => all.filter(|t| t.task.id == id).cloned().collect(),
                    TaskSelector::Services(ids) => all
                        .filter(|t| ids.contains(&t.task.service))
                        .cloned()
                        .collect(),
                    TaskSelector::Nodes(ids) => all
                        .filter(|t| t.task.node.as_ref().is_some_and(|n| ids.contains(n)))
                        .cloned()
                        .collect(),
                };
            }
            Query::SecretsAndConfigs(kind, wanted) => {
                let of_kind: Vec<_> = self
                    .secrets_and_configs
                    .iter()
                    .filter(|p| p.kind == kind)
                    .cloned()
                    .collect();
                found.secrets_and_configs = select(
                    &of_kind,
                    &wanted,
                    |p| p.id.to_string(),
                    |p| p.spec.name.clone(),
                );
            }
            Query::Stack(_) => {
                found.stack.clone_from(&self.stack);
                found.services.clone_from(&self.services);
            }
            // As a leader of 0.3.0 does.
            Query::HeldBack => found.services.clone_from(&self.services),
            Query::Claims => {
                found.claims.clone_from(&self.claims);
                found.standbys.clone_from(&self.standbys);
                found.backup_waits.clone_from(&self.backup_waits);
                found.nodes.clone_from(&self.nodes);
            }
            Query::Plan(..) => found.plan = Some(plan()),
            Query::Audit
            | Query::TestReceiver(_)
            | Query::TestProvider(_)
            | Query::RebootRequests
            | Query::Reboots(_)
            | Query::WhatIf(_)
            | Query::Usage
            | Query::Balance(_)
            | Query::WorseAfter(..)
            | Query::Images(_) => {}
            Query::Relocations => found.relocations.clone_from(&self.relocations),
            Query::Routes => found.routes.clone_from(&self.routes),
            Query::Problems(_) => {
                let held = self
                    .services
                    .iter()
                    .filter_map(|it| problems::held_back(it));
                found.problems = Some(problems::limited(
                    held.chain(self.problems.clone()).collect(),
                ));
            }
            Query::Diagnosis => found.diagnosis.clone_from(&self.diagnosis),
        }
        Ok(found)
    }
}

/// A fixed plan with one entry of each kind.
fn plan() -> WritePlan {
    let task = |slot: SlotKey| PlannedTask {
        service: ServiceId::from("service1"),
        service_name: "web".into(),
        slot,
        task: Some(TaskId::from("t1")),
        node: Some(NodeId::from("n1")),
    };
    WritePlan {
        version: 42,
        start: vec![PlannedTask {
            task: None,
            ..task(SlotKey::Replica(3))
        }],
        stop: vec![task(SlotKey::Node(NodeId::from("n1")))],
        replace: vec![PlannedReplacement {
            old: task(SlotKey::Replica(1)),
            new_node: Some(NodeId::from("n2")),
        }],
        unplaced: vec![Unplaced {
            service_name: "web".into(),
            slot: SlotKey::Replica(9),
            reason: "no suitable node".into(),
        }],
        unchanged: 4,
        notes: vec!["it pauses".into()],
        fails: true,
        ..WritePlan::default()
    }
}

fn select<T: Clone, Id: PartialEq + ToString>(
    all: &[T],
    wanted: &Selector<Id>,
    id: impl Fn(&T) -> String,
    name: impl Fn(&T) -> String,
) -> Vec<T> {
    let matches = |item: &&T| match wanted {
        Selector::All => true,
        Selector::Id(wanted) => id(item) == wanted.to_string(),
        Selector::Reference(text) => id(item) == *text || name(item) == *text,
    };
    all.iter().filter(matches).cloned().collect()
}

#[async_trait]
impl Swarm for Fake {
    async fn write(&self, _: Arc<model::Actor>, write: Write) -> Result<Written, ControlError> {
        self.state().write(write)
    }
    async fn write_once(&self, request: WriteRequest) -> Result<Written, ControlError> {
        let mut state = self.state();
        if let Some(written) = state.applied.get(&request.id) {
            return Ok(written.clone());
        }
        if request.retry_after == Some(RequestId(0)) {
            return Err(ControlError::forgotten());
        }
        let written = state.write(request.write)?;
        state.applied.insert(request.id, written.clone());
        Ok(written)
    }

    async fn applied(&self, id: RequestId) -> Result<Option<Written>, ControlError> {
        Ok(self.state().applied.get(&id).cloned())
    }

    fn last_request(&self) -> Option<RequestId> {
        None
    }

    async fn query(&self, query: Query) -> Result<Found, ControlError> {
        self.state().query(query)
    }
    async fn init(&self, _: Init) -> Result<NodeId, ControlError> {
        Ok(NodeId::from("n1"))
    }
    async fn backup(&self, _: bool) -> Result<Vec<u8>, ControlError> {
        Err(ControlError::FailedPrecondition("no backups".into()))
    }
    async fn check_schedule(&self, _: &model::backup::Schedule) -> Result<(), ControlError> {
        Ok(())
    }
    async fn restore(
        &self,
        _: api::backend::Restore,
    ) -> Result<api_types::backup::Restored, ControlError> {
        Err(ControlError::FailedPrecondition("no backups".into()))
    }
    async fn join(&self, _: Join) -> Result<(), ControlError> {
        Ok(())
    }
    async fn change_address(
        &self,
        _: api_types::starling::AddressRequest,
    ) -> Result<(), ControlError> {
        Ok(())
    }
    async fn end_hold(&self) -> Result<(), ControlError> {
        Ok(())
    }
    async fn leave(&self, _: bool) -> Result<(), ControlError> {
        Ok(())
    }
    async fn unlock(&self, _: &str) -> Result<(), Error> {
        unreachable!("this manager is never locked")
    }
    fn new_unlock_key(&self) -> model::cluster::UnlockKey {
        model::cluster::UnlockKey("SWMKEY-1-new".into())
    }
    fn reveal_unlock_key(&self, _: &model::cluster::UnlockKey) -> String {
        "fingerprint".into()
    }
    fn local(&self) -> Local {
        self.state().local.clone().unwrap_or(Local {
            state: LocalState::Active,
            node_id: "n1".into(),
            control_available: true,
            ..Default::default()
        })
    }
    async fn tunnel(&self, node: &NodeId) -> Result<tokio::io::DuplexStream, ControlError> {
        let down = || ControlError::FailedPrecondition(format!("node {node} is down"));
        let answer = self.state().node_answer.clone().ok_or_else(down)?;
        let fake = self.clone();
        let service = hyper::service::service_fn(move |request: http::Request<Incoming>| {
            let (fake, answer, uri) = (fake.clone(), answer.clone(), request.uri().to_string());
            async move {
                let body = request.into_body().collect().await.unwrap_or_default();
                fake.state().node_requests.push((uri, body.to_bytes()));
                let status = fake.state().node_status;
                http::Response::builder().status(status).body(answer)
            }
        });
        let (near, far) = tokio::io::duplex(4096);
        let server = hyper::server::conn::http1::Builder::new();
        tokio::spawn(server.serve_connection(hyper_util::rt::TokioIo::new(far), service));
        Ok(near)
    }

    async fn logs(
        &self,
        selector: LogSelector,
        _: LogOptions,
    ) -> Result<BoxStream<'static, Result<LogMessage, String>>, ControlError> {
        let service = selector.services.first().cloned();
        let line = LogMessage {
            task: TaskId::from("t1"),
            service: service.unwrap_or_else(|| ServiceId::from("service1")),
            node: NodeId::from("n1"),
            stream: LogStream::Stdout,
            time: Timestamp(NOW),
            data: b"hello\n".to_vec(),
        };
        let notice = Err("node n2 is not available".to_owned());
        Ok(stream::iter([Ok(line), notice]).boxed())
    }
    fn join_tokens(&self, _: &Cluster) -> (String, String) {
        ("SWMTKN-w".into(), "SWMTKN-m".into())
    }
    fn certify_user(
        &self,
        _: Option<&RootCa>,
        _: &str,
        _: &str,
        _: std::time::Duration,
    ) -> Result<api::backend::SignedUser, ControlError> {
        Err(ControlError::Unimplemented("certificates".into()))
    }
    fn labelled_token(&self, _: &Cluster, token: &LabelledToken) -> String {
        format!("SWMTKN-{}", token.secret.0)
    }
    fn next_root(
        &self,
        _: &Cluster,
        _: Option<&RootCa>,
    ) -> Result<(RootCa, model::trust::Endorsement), ControlError> {
        Err(ControlError::InvalidArgument("no new root".into()))
    }
    fn tls_info(&self, cluster: &Cluster, _: Option<&Node>) -> TlsInfo {
        TlsInfo {
            trust_root: cluster.ca.cert_pem.clone(),
            ..Default::default()
        }
    }
}

#[async_trait]
impl Host for Fake {
    fn info(&self) -> system::Info {
        system::Info::default()
    }
    fn generic_resources(&self) -> Vec<GenericResource> {
        vec![GenericResource {
            kind: "gpu".into(),
            value: GenericValue::Discrete(2),
        }]
    }
    fn version(&self) -> system::VersionInfo {
        system::VersionInfo {
            version: "28.2.2".into(),
            api_version: "1.50".into(),
            ..Default::default()
        }
    }
    fn random(&self) -> u128 {
        7
    }
    fn now(&self) -> i64 {
        NOW + self.state().elapsed
    }
    async fn route_counters(&self) -> Vec<RouteCounters> {
        self.state().route_counters.clone()
    }
    async fn access_log(&self, count: usize, wanted: WantedLine) -> Result<Vec<String>, Error> {
        let mut lines = self.state().access_log.clone();
        lines.retain(|line| wanted(line));
        Ok(lines.split_off(lines.len().saturating_sub(count)))
    }
}
