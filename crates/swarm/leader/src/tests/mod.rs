//! A test harness: a leader with an ideal log and simulated agents.

mod addresses;
mod assign;
mod audit;
mod backups;
mod canary;
mod claims;
mod copies;
mod deployers;
mod disks;
mod disposable;
mod encryption;
mod expected;
mod facts;
mod images;
mod ingress;
mod large;
mod limits;
mod liveness;
mod memory;
mod moves;
mod notify;
mod outdated;
mod pacing;
mod plan;
mod ports;
mod providers;
mod rebalance;
mod recovery;
mod refusals;
mod replicas;
mod reports;
mod requests;
mod rotation;
mod routes;
mod routing;
mod schedule;
mod slow;
mod stacks;
mod standbys;
mod successors;
mod upstreams;
mod users;
mod weights;
mod work;

use super::{Input, Leader, Limits, Output, ProbeKind, ProposalToken, RequestToken, SessionId};
use model::assignment::{AssignedTask, AssignmentChange, Assignments, HeldAssignments, digest};
use model::change::RequestId;
use model::cluster::{JoinSecret, RootCa};
use model::control::{ControlError, Write, WriteRequest, Written};
use model::feature::Release;
use model::id::ID_BYTES;
use model::network::{Fact, FactKey, Facts};
use model::routing::{RouterStatus, RoutingItem, RoutingKey, RoutingUpdate};
use model::secret_or_config::{FileTarget, SecretOrConfigData, SecretRef};
use model::task::{Resources, TaskSpec};
use model::{
    Change, Cluster, ClusterSpec, ContainerSpec, DesiredState, IdSource, Meta, Mode, Node,
    NodeDescription, NodeId, NodeSpec, NodeState, NodeStatus, Proposal, Role, SecretOrConfig,
    SecretOrConfigId, SecretOrConfigKind, SecretOrConfigSpec, Service, ServiceId, ServiceSpec,
    TaskId, TaskState, TaskStatus, Timestamp,
};
use notation::conditions::Risk;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// The number of entries after which a test that has not converged fails.
const MAX_SETTLE_PASSES: usize = 5_000;

#[derive(Clone, Default)]
struct CountingIds(u64);

impl IdSource for CountingIds {
    fn next_id(&mut self) -> [u8; ID_BYTES] {
        self.0 += 1;
        let mut bytes = [0; ID_BYTES];
        // Keep these IDs distinct from those of a plan.
        bytes[4] = 1;
        bytes[ID_BYTES - 8..].copy_from_slice(&self.0.to_be_bytes());
        bytes
    }
}

/// An agent and its session.
#[derive(Default)]
struct Agent {
    session: Option<SessionId>,
    tasks: BTreeMap<TaskId, AssignedTask>,
    secrets_and_configs: BTreeMap<SecretOrConfigId, Arc<SecretOrConfig>>,
    states: BTreeMap<TaskId, TaskState>,
    sequence: u64,
    /// Whether the agent has stopped sending and receiving.
    silent: bool,
    facts: BTreeMap<FactKey, Fact>,
    /// The log index of the latest facts.
    facts_index: u64,
    /// What it was told about routes and addresses, and the updates that did so.
    items: BTreeMap<RoutingKey, RoutingItem>,
    updates: Vec<RoutingUpdate>,
    /// Whether its router fails.
    router_fails: bool,
    /// Whether it can hold no address.
    refuses: bool,
    /// The addresses whose device has no carrier.
    unplugged: Vec<std::net::IpAddr>,
    /// Whether it has requests that a move waits for.
    is_busy: bool,
    /// The machine that answers its probes for new addresses.
    owner: &'static str,
    /// How the leader's checks of its router end, if they fail.
    check_fails: Option<crate::RouterAnswer>,
    /// Whether its own checks of other nodes' addresses are answered, if it reports that.
    is_answered: Option<bool>,
    /// What it reports of the routed tasks.
    task_checks: Option<model::address::TaskChecks>,
    /// Whether the agent has stopped applying facts and routes.
    stuck: bool,
    /// Whether every task that it starts fails.
    fails: bool,
    /// Whether the tasks that it starts have yet to pass their health checks.
    is_unhealthy: bool,
    /// An image whose containers start, but do not pass their health checks yet.
    slow_image: Option<&'static str>,
    /// An image that it cannot pull.
    missing_image: Option<&'static str>,
    /// What it answers about these services. It has all that the others need.
    answers: BTreeMap<&'static str, model::start::Answer>,
    /// The number of messages received.
    messages: usize,
    /// The number of changes in those messages.
    changes: usize,
}

impl Agent {
    /// Applies assignments like a real agent, and checks that a runnable task never precedes its dependencies.
    fn assign(&mut self, assignments: Assignments, secrets_and_configs_may_follow: bool) {
        self.messages += 1;
        self.changes += assignments.changes.len();
        if assignments.complete {
            self.tasks.clear();
            self.secrets_and_configs.clear();
        }
        for change in assignments.changes {
            match change {
                AssignmentChange::Put(task) => {
                    for id in model::secret_or_config::used_by(&task.spec.container) {
                        let over = task.desired >= DesiredState::Shutdown;
                        assert!(
                            over || secrets_and_configs_may_follow
                                || self.secrets_and_configs.contains_key(&id),
                            "{} was sent before {id}",
                            task.id
                        );
                    }
                    self.tasks.insert(task.id.clone(), task);
                }
                AssignmentChange::SetDesired(id, desired) => {
                    self.tasks.get_mut(&id).expect("known").desired = desired;
                }
                AssignmentChange::Remove(id) => {
                    self.tasks.remove(&id).expect("known");
                    self.states.remove(&id);
                }
                AssignmentChange::PutSecretOrConfig(secret_or_config) => {
                    let old = self
                        .secrets_and_configs
                        .insert(secret_or_config.id.clone(), secret_or_config);
                    assert!(old.is_none(), "sent twice");
                }
                AssignmentChange::RemoveSecretOrConfig(id) => {
                    self.secrets_and_configs.remove(&id).expect("known");
                }
            }
        }
        let tasks = self.tasks.iter().map(|(id, task)| (id, task.desired));
        assert_eq!(
            digest(tasks, self.secrets_and_configs.keys()),
            assignments.digest
        );
    }

    fn apply_facts(&mut self, facts: Facts) {
        self.facts_index = facts.index;
        facts.update(&mut self.facts);
    }

    fn apply_routing(&mut self, update: RoutingUpdate) {
        if update.complete {
            self.items.clear();
        }
        for key in &update.removed {
            self.items.remove(key).expect("known");
        }
        let put = update.put.iter().map(|item| (item.key(), item.clone()));
        self.items.extend(put);
        self.updates.push(update);
    }

    fn router_status(&self) -> RouterStatus {
        let held = self.items.values().filter_map(|item| match item {
            RoutingItem::Address(held) => Some((held.address.addr(), held)),
            _ => None,
        });
        let refused = held.clone().map(|(ip, _)| ip);
        let finished = held.clone().filter(|(_, it)| it.finishes && !self.is_busy);
        let checked = held
            .clone()
            .filter(|(_, it)| it.only_checks)
            .filter_map(|(address, it)| {
                Some(model::address::CheckedAddress {
                    address,
                    generation: it.generation,
                    is_reached: self.is_answered?,
                })
            });
        let probed = held.filter(|(_, it)| it.only_probes).map(|(address, _)| {
            let owner = self.owner.into();
            model::address::ProbedAddress { address, owner }
        });
        RouterStatus {
            index: self.updates.last().map_or(0, |it| it.index),
            failing: self.router_fails,
            refused: (refused.filter(|ip| self.refuses || self.unplugged.contains(ip))).collect(),
            unplugged: self.unplugged.clone(),
            finished: finished.map(|(ip, _)| ip).collect(),
            probed: probed.collect(),
            checked: checked.collect(),
            tasks: self.task_checks.clone(),
            ..RouterStatus::default()
        }
    }

    /// Acts on the assignments and returns the statuses to report.
    fn work(&mut self, now: Timestamp) -> Vec<(TaskId, TaskStatus)> {
        let mut statuses = Vec::new();
        for (id, task) in &self.tasks {
            let mut labels = task.service_labels.values();
            let is_out_of_reach = labels.any(|it| it.ends_with("ready=/never"));
            let is_slow = self.slow_image == Some(task.spec.container.image.as_str());
            let state = self.states.get(id).copied().unwrap_or(TaskState::Assigned);
            if state.is_terminal() {
                continue;
            }
            let next = match task.desired {
                DesiredState::Ready | DesiredState::Running | DesiredState::Complete
                    if self.missing_image == Some(task.spec.container.image.as_str()) =>
                {
                    TaskState::Rejected
                }
                DesiredState::Ready => TaskState::Ready,
                DesiredState::Running
                    if state == TaskState::Running
                        && task.spec.container.image.starts_with("exits") =>
                {
                    TaskState::Complete
                }
                DesiredState::Running if is_out_of_reach || self.is_unhealthy || is_slow => {
                    TaskState::Starting
                }
                DesiredState::Running if self.fails => TaskState::Failed,
                DesiredState::Running => TaskState::Running,
                DesiredState::Complete if task.spec.container.image == "endless" => {
                    TaskState::Running
                }
                DesiredState::Complete if state == TaskState::Running => TaskState::Complete,
                DesiredState::Complete => TaskState::Running,
                DesiredState::Shutdown | DesiredState::Remove => TaskState::Shutdown,
            };
            if next > state {
                let mut status = TaskStatus::new(next, now, next.name());
                if is_slow && next == TaskState::Starting {
                    status.container = Some(Default::default());
                }
                if next == TaskState::Starting && is_out_of_reach {
                    (status.unready, status.error) = (true, "/never answers 404".into());
                }
                statuses.push((id.clone(), status));
            }
        }
        for (id, status) in &statuses {
            self.states.insert(id.clone(), status.state);
        }
        statuses
    }
}

struct Harness {
    /// The outcomes of probes do not reach the leader.
    probes_hang: bool,
    store: Store,
    leader: Leader,
    feed: crate::feed::Feed,
    now: Timestamp,
    ids: CountingIds,
    agents: BTreeMap<NodeId, Agent>,
    queue: Vec<(ProposalToken, Proposal)>,
    replies: BTreeMap<RequestToken, Result<Written, ControlError>>,
    wake: Option<Timestamp>,
    last_request: u64,
    last_session: u64,
    secrets_and_configs_may_follow: bool,
    /// The absence limit that nodes report when they connect.
    absence_limit: Option<Duration>,
    /// The hosts whose kernel responds to probes.
    answering: BTreeSet<NodeId>,
    /// The hosts whose supervisor responds to probes.
    supervised: BTreeSet<NodeId>,
    /// The presence port that nodes report when they connect.
    presence_port: Option<u16>,
    /// The address that sessions come from.
    addr: &'static str,
    /// The nodes that run this version. The others run the previous one.
    upgraded: BTreeSet<NodeId>,
    /// The nodes that cannot encrypt.
    without_tunnel_key: BTreeSet<NodeId>,
    /// The last [`Output::RoutersFollow`].
    routers_follow: u64,
}

fn cluster() -> Cluster {
    Cluster {
        trust: Default::default(),
        id: "c".into(),
        meta: Meta::default(),
        spec: ClusterSpec::default(),
        ca: RootCa {
            cert_pem: String::new(),
            key_pem: String::new(),
        },
        users: Default::default(),
        backups: Default::default(),
        volume_backups: Default::default(),
        receivers: Vec::new(),
        reboots: Default::default(),
        encryption: Default::default(),
        routing: Default::default(),
        worker_token: JoinSecret("w".into()),
        manager_token: JoinSecret("m".into()),
        tokens: Vec::new(),
    }
}

fn description(id: &str) -> NodeDescription {
    NodeDescription {
        hostname: format!("host-{id}"),
        resources: Resources {
            nano_cpus: 64_000_000_000,
            memory_bytes: 1 << 40,
        },
        ..NodeDescription::default()
    }
}

pub(crate) fn node(id: &str) -> Node {
    Node {
        certificate: None,
        copies: Default::default(),
        id: id.into(),
        meta: Meta::default(),
        spec: NodeSpec::default(),
        role: Role::Worker,
        description: Some(description(id)),
        status: NodeStatus::default(),
        manager: None,
    }
}

fn spec(name: &str, mode: Mode) -> ServiceSpec {
    ServiceSpec {
        name: name.into(),
        task: Arc::new(TaskSpec {
            container: ContainerSpec {
                image: "image:1".into(),
                ..ContainerSpec::default()
            },
            ..TaskSpec::default()
        }),
        mode,
        ..ServiceSpec::default()
    }
}

fn replicated(name: &str, replicas: u64) -> ServiceSpec {
    let replicas = Some(replicas);
    spec(name, Mode::Replicated { replicas })
}

/// A copy of `spec` with a modified task template.
fn changed(spec: &ServiceSpec, change: impl FnOnce(&mut TaskSpec)) -> ServiceSpec {
    let mut task = spec.task.as_ref().clone();
    change(&mut task);
    ServiceSpec {
        task: Arc::new(task),
        ..spec.clone()
    }
}

fn with_secret(spec: &ServiceSpec, id: &SecretOrConfigId, name: &str) -> ServiceSpec {
    changed(spec, |task| {
        task.container.secrets.push(SecretRef {
            id: id.clone(),
            name: name.into(),
            file: FileTarget {
                name: name.into(),
                uid: "0".into(),
                gid: "0".into(),
                mode: 0o444,
            },
        });
    })
}

fn secret_or_config_spec(name: &str, bytes: usize) -> Arc<SecretOrConfigSpec> {
    Arc::new(SecretOrConfigSpec {
        name: name.into(),
        data: SecretOrConfigData(vec![7; bytes].into()),
        ..SecretOrConfigSpec::default()
    })
}

impl Harness {
    /// A converged cluster with these nodes ready.
    fn new(nodes: &[&str]) -> Harness {
        Harness::with(nodes.iter().map(|id| node(id)).collect())
    }

    fn with(nodes: Vec<Node>) -> Harness {
        let mut harness = Harness {
            store: Store::new(),
            leader: Leader::new(Limits::default()),
            feed: Default::default(),
            now: Timestamp(1_000_000_000_000),
            ids: CountingIds::default(),
            agents: BTreeMap::new(),
            queue: Vec::new(),
            replies: BTreeMap::new(),
            wake: None,
            last_request: 0,
            last_session: 0,
            secrets_and_configs_may_follow: false,
            probes_hang: false,
            absence_limit: None,
            answering: BTreeSet::new(),
            supervised: BTreeSet::new(),
            presence_port: None,
            addr: "127.0.0.1",
            upgraded: BTreeSet::new(),
            without_tunnel_key: BTreeSet::new(),
            routers_follow: 0,
        };
        let mut changes = vec![
            Change::CreateCluster(Box::new(cluster())),
            Change::RaiseFormat {
                format: Release::OLDEST_IN_SWARM.format(),
            },
        ];
        let ids: Vec<NodeId> = nodes.iter().map(|node| node.id.clone()).collect();
        changes.extend(nodes.into_iter().map(|n| Change::CreateNode(Box::new(n))));
        harness.write(changes);
        harness.step(Input::BecameLeader);
        for id in ids {
            harness.connect(&id);
        }
        harness.settle();
        harness
    }

    /// Lets the store apply the next entries as those of an earlier release's log.
    fn replay_as(&mut self, release: Release) {
        let mut snapshot = self.store.snapshot();
        snapshot.format = release.format();
        self.store = Store::restore(snapshot);
    }

    /// Ends that, as a leader of this release does.
    fn raise_to_floor(&mut self) {
        let format = Release::OLDEST_IN_SWARM.format();
        self.write(vec![Change::RaiseFormat { format }]);
    }

    /// Gives a node the record that it had under a release below the floor.
    fn store_as_old(&mut self, id: &str) {
        let description = Box::new(NodeDescription {
            engine_version: Release::V0_6.version(),
            features: Release::V0_6.features(),
            ..description(id)
        });
        let id = id.into();
        self.write(vec![Change::SetNodeDescription { id, description }]);
    }

    /// Commits changes as if another manager or an earlier leader had proposed them.
    fn write(&mut self, changes: Vec<Change>) {
        let committed = self.apply(changes);
        self.step(committed);
    }

    /// Like `write`, but returns the input instead of passing it to the leader.
    fn apply(&mut self, changes: Vec<Change>) -> Input {
        let index = self.store.index() + 1;
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes,
        };
        let applied = self.store.apply(index, &[proposal]);
        assert_eq!(applied.outcomes, [Ok(())]);
        Input::Committed {
            index,
            outcomes: Vec::new(),
            events: applied.events,
        }
    }

    fn step(&mut self, input: Input) {
        let mut answers = Vec::new();
        match &input {
            Input::BecameLeader => self.feed = Default::default(),
            Input::SessionOpened { session, .. } => self.feed.open(*session, Default::default()),
            _ => {}
        }
        let (now, ids) = (self.now, &mut self.ids);
        for output in self.leader.step(now, input, &self.store, ids) {
            match output {
                Output::Propose { token, proposal } => self.queue.push((token, proposal)),
                Output::Reply { token, result } => {
                    let old = self.replies.insert(token, result);
                    assert!(old.is_none(), "answered twice");
                }
                Output::Assign {
                    node,
                    session,
                    assignments,
                } => {
                    let agent = self.agents.get_mut(&node).expect("a node with an agent");
                    if agent.session == Some(session) && !agent.silent {
                        agent.assign(assignments, self.secrets_and_configs_may_follow);
                    }
                }
                Output::Reported { .. } => {}
                Output::Inform(update) => {
                    self.feed.update(update);
                    for (node, agent) in &mut self.agents {
                        if let Some(session) = agent.session.filter(|_| !agent.silent)
                            && let Some(got) = self.feed.read(session)
                        {
                            agent.apply_facts(got.to_facts());
                            let (node, index) = (node.clone(), got.index);
                            answers.extend((!agent.stuck).then_some(Input::Follows {
                                node,
                                session,
                                index,
                            }));
                        }
                    }
                }
                Output::Route {
                    node,
                    session,
                    update,
                } => {
                    let agent = self.agents.get_mut(&node).expect("a node with an agent");
                    if agent.session == Some(session) && !agent.silent {
                        agent.apply_routing(update);
                        let status = Some(agent.router_status()).filter(|_| !agent.stuck);
                        answers.extend(status.map(|status| Input::RouterStatus {
                            node,
                            session,
                            status,
                        }));
                    }
                }
                Output::RoutersFollow(index) => self.routers_follow = index,
                Output::CloseSession { node, session } | Output::Left { node, session } => {
                    let agent = self.agents.get_mut(&node).expect("a node with an agent");
                    if agent.session == Some(session) {
                        agent.session = None;
                    }
                }
                Output::ProbeHost { node, kind, .. } => {
                    let responding = match kind {
                        ProbeKind::Kernel => &self.answering,
                        ProbeKind::Presence(_) => &self.supervised,
                    };
                    let outcome = match responding.contains(&node) {
                        true => Input::HostAnswers { node, kind },
                        false => Input::ProbeFailed { node, kind },
                    };
                    answers.extend(Some(outcome).filter(|_| !self.probes_hang));
                }
                Output::CheckRouter(check) => {
                    let routing = &self.store.cluster().unwrap().routing;
                    let holder = routing.address(check.address).unwrap().holder.as_ref();
                    let fails = self.agents[holder.unwrap()].check_fails;
                    let answer = fails.unwrap_or(crate::RouterAnswer::Given);
                    answers.push(Input::RouterChecked(check, answer));
                }
                Output::WakeAt(at) => self.wake = Some(at),
            }
        }
        answers.into_iter().for_each(|answer| self.step(answer));
    }

    fn connect(&mut self, id: &NodeId) {
        self.connect_holding(id, None);
    }

    fn connect_holding(&mut self, id: &NodeId, held: Option<HeldAssignments>) {
        self.last_session += 1;
        let session = SessionId(self.last_session);
        let agent = self.agents.entry(id.clone()).or_default();
        agent.session = Some(session);
        let mut description = description(id.as_str());
        if self.upgraded.contains(id) {
            description.features = Release::CURRENT.features();
            description.tunnel_key = (!self.without_tunnel_key.contains(id)).then_some([1; 32]);
        }
        self.step(Input::SessionOpened {
            node: id.clone(),
            session,
            description,
            addr: self.addr.into(),
            absence_limit: self.absence_limit,
            presence_port: self.presence_port,
            held,
        });
    }

    /// Commits the pending proposals as one entry. Returns whether there were any.
    fn commit(&mut self) -> bool {
        let queue = std::mem::take(&mut self.queue);
        if queue.is_empty() {
            return false;
        }
        let index = self.store.index() + 1;
        let (tokens, proposals): (Vec<_>, Vec<_>) = queue.into_iter().unzip();
        let applied = self.store.apply(index, &proposals);
        self.step(Input::Committed {
            index,
            outcomes: tokens.into_iter().zip(applied.outcomes).collect(),
            events: applied.events,
        });
        true
    }

    /// Lets the agents act on their assignments. Returns whether they did anything.
    fn work(&mut self) -> bool {
        let mut worked = false;
        let ids: Vec<NodeId> = self.agents.keys().cloned().collect();
        for id in ids {
            let now = self.now;
            let agent = self.agents.get_mut(&id).expect("it exists");
            let Some(session) = agent.session.filter(|_| !agent.silent) else {
                continue;
            };
            let updates = agent.work(now);
            if updates.is_empty() {
                continue;
            }
            agent.sequence += 1;
            let sequence = agent.sequence;
            worked = true;
            self.step(Input::Report {
                node: id,
                session,
                sequence,
                updates,
            });
        }
        worked
    }

    /// Runs until nothing changes, without advancing the time.
    fn settle(&mut self) {
        for _ in 0..MAX_SETTLE_PASSES {
            let committed = self.commit();
            if !(self.work() || committed) {
                return;
            }
        }
        panic!("the cluster does not converge");
    }

    /// Advances the time in steps of half a second, with heartbeats from the connected agents.
    fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let beat = self.now + Duration::from_millis(500);
            self.now = self
                .wake
                .filter(|at| *at > self.now)
                .map_or(beat, |at| at.min(beat))
                .min(end);
            let connected = self.agents.iter().filter(|(_, agent)| !agent.silent);
            let connected = connected.filter_map(|(id, agent)| Some((id.clone(), agent.session?)));
            let connected: Vec<_> = connected.collect();
            for (node, session) in connected {
                self.step(Input::Heartbeat { node, session });
            }
            self.step(Input::Tick);
            self.settle();
        }
    }

    fn send(&mut self, write: Write) -> RequestToken {
        self.send_accepting(&[], write)
    }

    fn send_accepting(&mut self, risks: &[Risk], write: Write) -> RequestToken {
        let mut actor = model::Actor::root();
        actor.accepted = risks.iter().map(|it| it.name().into()).collect();
        self.last_request += 1;
        let number = self.last_request;
        let token = RequestToken(number);
        let request = WriteRequest {
            id: RequestId(number.into()),
            actor: actor.into(),
            write,
            retry_after: None,
        };
        self.step(Input::Request { token, request });
        token
    }

    fn execute(&mut self, write: Write) -> Result<Written, ControlError> {
        self.execute_accepting(&[], write)
    }

    fn execute_accepting(&mut self, risks: &[Risk], write: Write) -> Result<Written, ControlError> {
        let token = self.send_accepting(risks, write);
        while !self.replies.contains_key(&token) {
            assert!(self.commit(), "the request is not answered");
        }
        self.replies.remove(&token).expect("a reply")
    }

    fn create(&mut self, spec: ServiceSpec) -> ServiceId {
        match self.execute(Write::CreateService(Arc::new(spec))) {
            Ok(Written::Service(id)) => id,
            other => panic!("{other:?}"),
        }
    }

    fn secret(&mut self, name: &str, bytes: usize) -> SecretOrConfigId {
        let spec = secret_or_config_spec(name, bytes);
        let kind = SecretOrConfigKind::Secret;
        match self.execute(Write::CreateSecretOrConfig { kind, spec }) {
            Ok(Written::SecretOrConfig(id)) => id,
            other => panic!("{other:?}"),
        }
    }

    fn service(&self, id: &ServiceId) -> &Arc<Service> {
        self.store.service(id).expect("it exists")
    }

    fn update(&mut self, id: &ServiceId, spec: ServiceSpec) -> Result<Written, ControlError> {
        let write = Write::UpdateService {
            id: id.clone(),
            version: self.service(id).meta.version,
            spec: Arc::new(spec),
        };
        self.execute(write)
    }

    fn session(&self, node: &str) -> SessionId {
        self.agents[node].session.expect("a session")
    }

    fn state(&self, id: &str) -> NodeState {
        let node = self.store.node(&NodeId::from(id));
        node.expect("it exists").status.state
    }

    /// Running tasks of a service on each node.
    fn spread(&self, service: &ServiceId) -> BTreeMap<String, usize> {
        let mut spread = BTreeMap::new();
        for task in self.store.tasks_of_service(service) {
            if task.is_wanted()
                && task.status.state == TaskState::Running
                && let Some(node) = task.placed_on()
            {
                *spread.entry(node.to_string()).or_default() += 1;
            }
        }
        spread
    }

    fn running(&self, service: &ServiceId) -> BTreeSet<TaskId> {
        let tasks = self.store.tasks_of_service(service);
        let running = tasks.filter(|t| t.is_wanted() && t.status.state == TaskState::Running);
        running.map(|t| t.id.clone()).collect()
    }
}
