//! A fixture that describes nodes and services as short texts.

use crate::{Context, Decision, Limits, Scheduler, reconcile};
use model::cluster::{JoinSecret, RootCa};
use model::container::{Mount, MountKind};
use model::feature::Release;
use model::network::{Port, Protocol, PublishMode};
use model::node::{Availability, NodeDescription, NodeSpec, NodeState, NodeStatus};
use model::service::{EndpointSpec, Mode, ServiceSpec};
use model::task::{
    GenericResource, GenericValue, Placement, Platform, ResourceRequirements, Resources, TaskSpec,
};
use model::{
    Change, Claim, ClaimState, Cluster, ClusterSpec, DesiredState, Labels, Meta, NewTask, Node,
    Proposal, Role, TaskState, TaskStatus, Timestamp,
};
use std::sync::Arc;
use store::{Dirty, Store};

pub(super) struct Fixture {
    pub(super) store: Store,
    pub(super) now: Timestamp,
}

fn platform(text: &str) -> Platform {
    let (os, architecture) = text.split_once('/').expect("os/architecture");
    Platform {
        os: os.into(),
        architecture: architecture.into(),
    }
}

fn generic(kind: &str, value: GenericValue) -> GenericResource {
    GenericResource {
        kind: kind.into(),
        value,
    }
}

/// `n1 cpu=4 mem=100 gpu=a,b fpga=2 disk=ssd engine.x=y drain down`: `gpu` has names, `fpga` a number, and other
/// names with a value are labels.
pub(super) fn node(line: &str) -> Node {
    let mut words = line.split_whitespace();
    let mut node = Node {
        certificate: None,
        copies: Default::default(),
        id: words.next().expect("an id").into(),
        meta: Meta::default(),
        spec: NodeSpec::default(),
        role: Role::Worker,
        description: None,
        status: NodeStatus {
            state: NodeState::Ready,
            ..Default::default()
        },
        manager: None,
    };
    let mut description = NodeDescription {
        platform: platform("linux/x86_64"),
        features: Release::CURRENT.features(),
        ..Default::default()
    };
    let mut labels = Labels::new();
    for word in words {
        match word.split_once('=') {
            Some(("cpu", n)) => description.resources.nano_cpus = n.parse().expect("cpu"),
            Some(("mem", n)) => description.resources.memory_bytes = n.parse().expect("mem"),
            Some(("platform", text)) => description.platform = platform(text),
            Some(("host", name)) => description.hostname = name.into(),
            Some(("fpga", n)) => {
                let number = GenericValue::Discrete(n.parse().expect("fpga"));
                description.generic.push(generic("fpga", number));
            }
            // CDI devices, which also have their positions as names.
            Some(("cards", names)) => {
                for (index, name) in names.split(',').enumerate() {
                    let value = GenericValue::Named(name.into());
                    description.generic.push(generic("a.test/gpu", value));
                    description.device_aliases.push(model::device::DeviceAlias {
                        kind: "a.test/gpu".into(),
                        name: index.to_string(),
                        devices: vec![name.into()],
                    });
                }
            }
            Some(("gpu", names)) => {
                let names = names.split(',').map(|n| GenericValue::Named(n.into()));
                let gpus = names.map(|name| generic("gpu", name));
                description.generic.extend(gpus);
            }
            Some((label, value)) if label.starts_with("engine.") => {
                let label = label.trim_start_matches("engine.");
                let labels = &mut description.engine_labels;
                labels.insert(label.into(), value.into());
            }
            Some((label, value)) => {
                labels.insert(label.into(), value.into());
            }
            None if word == "old" => description.features = Release::V0_6.features(),
            None if word == "full" => description.disk_nearly_full = true,
            None if word == "drain" => node.spec.availability = Availability::Drain,
            None if word == "manager" => node.role = Role::Manager,
            None if word == "trusting" => description.allows_privileged = true,
            None if word == "pause" => node.spec.availability = Availability::Pause,
            None if word == "down" => node.status.state = NodeState::Down,
            None if word == "unknown" => node.status.state = NodeState::Unknown,
            None => panic!("{word}?"),
        }
    }
    node.spec.labels = labels;
    node.description = Some(description);
    node
}

/// `port=80` gives each task that host-mode port.
fn endpoint(text: &str) -> Option<EndpointSpec> {
    let ports = text.split_whitespace().filter_map(|word| {
        let published = word.strip_prefix("port=")?.parse().expect("port");
        Some(Port {
            name: String::new(),
            protocol: Protocol::Tcp,
            target: 80,
            published,
            mode: PublishMode::Host,
            address: None,
        })
    });
    let ports: Vec<Port> = ports.collect();
    (!ports.is_empty()).then_some(EndpointSpec { mode: None, ports })
}

/// `mem=50 gpu=1 constraint=node.labels.disk==ssd prefer=node.labels.zone max=1 platform=linux/amd64 privileged=1`.
/// `writes=data#` and `reads=data` mount volumes, with `#` for the slot.
pub(super) fn task_spec(text: &str) -> TaskSpec {
    let mut spec = TaskSpec::default();
    let mut asked = Resources::default();
    let mut placement = Placement::default();
    let mut asked_generic = Vec::new();
    let mut swap = model::task::Swap::default();
    for word in text.split_whitespace() {
        match word.split_once('=').expect("name=value") {
            ("cpu", n) => asked.nano_cpus = n.parse().expect("cpu"),
            ("mem", n) => asked.memory_bytes = n.parse().expect("mem"),
            ("swap", n) => swap.bytes = n.parse().ok(),
            ("constraint", text) => placement.constraints.push(text.into()),
            ("max", n) => placement.max_replicas = n.parse().expect("max"),
            ("prefer", text) => placement.preferences.push(text.into()),
            (mode @ ("writes" | "reads"), name) => spec.container.mounts.push(Mount {
                kind: MountKind::Volume(None),
                source: name.replace('#', "{{.Task.Slot}}"),
                target: format!("/{name}"),
                read_only: mode == "reads",
                consistency: String::new(),
            }),
            ("privileged", _) => spec.container.privileged = true,
            ("monitor", path) => spec.container.monitor_socket = Some(path.into()),
            ("card", name) => {
                asked_generic.push(generic("a.test/gpu", GenericValue::Named(name.into())))
            }
            ("cards", n) => {
                let number = GenericValue::Discrete(n.parse().expect("cards"));
                asked_generic.push(generic("a.test/gpu", number));
            }
            (kind @ ("gpu" | "fpga"), n) => {
                let number = GenericValue::Discrete(n.parse().expect(kind));
                asked_generic.push(generic(kind, number));
            }
            ("platform", text) => placement.platforms.push(platform(text)),
            // The port belongs to the service, not to its task template.
            ("port", _) => {}
            _ => panic!("{word}?"),
        }
    }
    spec.placement = Some(placement);
    spec.resources = Some(ResourceRequirements {
        swap,
        limits: None,
        reservations: Some(asked),
        generic: asked_generic,
    });
    spec
}

impl Fixture {
    pub(super) fn new(nodes: &str) -> Fixture {
        let mut fixture = Fixture {
            store: Store::new(),
            now: Timestamp(1_000_000_000_000),
        };
        let nodes = nodes.lines().map(str::trim).filter(|l| !l.is_empty());
        fixture.apply(
            nodes
                .map(|line| Change::CreateNode(Box::new(node(line))))
                .collect(),
        );
        fixture
    }

    /// As `new`, in a cluster with volume claims.
    pub(super) fn with_claims(nodes: &str) -> Fixture {
        let mut fixture = Fixture::new(nodes);
        fixture.apply(vec![Change::CreateCluster(Box::new(Cluster {
            id: "c".into(),
            meta: Meta::default(),
            spec: ClusterSpec {
                volume_claims: true,
                ..ClusterSpec::default()
            },
            ca: RootCa {
                cert_pem: String::new(),
                key_pem: String::new(),
            },
            users: Default::default(),
            trust: Default::default(),
            backups: Default::default(),
            volume_backups: Default::default(),
            receivers: Vec::new(),
            reboots: Default::default(),
            encryption: Default::default(),
            routing: Default::default(),
            worker_token: JoinSecret(String::new()),
            manager_token: JoinSecret(String::new()),
            tokens: Vec::new(),
        }))]);
        fixture
    }

    pub(super) fn claim(&mut self, volume: &str, node: &str) {
        let node = self.store.node(&node.into()).expect("node");
        let claim = Claim::with_mark(volume.into(), "m".into(), "", node, ClaimState::Marked);
        self.apply(vec![Change::CreateClaim(Box::new(claim))]);
    }

    pub(super) fn desire(&mut self, task: &str, desired: DesiredState) {
        self.apply(vec![Change::SetDesired {
            id: task.into(),
            desired,
        }]);
    }

    pub(super) fn set_state(&mut self, task: &str, state: TaskState) {
        self.apply(vec![self.state(task, state)]);
    }

    /// Updates a service with its current spec after `edit`.
    pub(super) fn update(&mut self, name: &str, edit: impl FnOnce(&mut ServiceSpec)) {
        let service = self.store.service(&name.into()).expect("service");
        let mut spec = service.spec.clone();
        edit(Arc::make_mut(&mut spec));
        self.apply(vec![Change::UpdateService {
            id: name.into(),
            if_version: service.meta.version,
            spec,
            cause: model::service::RevisionCause::Update,
            status: None,
        }]);
    }

    #[track_caller]
    pub(super) fn apply(&mut self, changes: Vec<Change>) {
        let index = self.store.index() + 1;
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes,
        };
        let applied = self.store.apply(index, &[proposal]);
        assert_eq!(applied.outcomes, [Ok(())]);
    }

    /// A service whose tasks wait for nodes; its tasks are called `<name><slot>`.
    pub(super) fn service(&mut self, name: &str, spec: &str, slots: std::ops::RangeInclusive<u64>) {
        let spec = ServiceSpec {
            name: name.into(),
            endpoint: endpoint(spec),
            task: Arc::new(task_spec(spec)),
            ..Default::default()
        };
        self.apply(vec![Change::CreateService {
            id: name.into(),
            spec: Arc::new(spec),
        }]);
        self.tasks(name, slots);
    }

    /// A service with one task for each node; its tasks are called `<name>-<node>`.
    pub(super) fn global(&mut self, name: &str, spec: &str) {
        let spec = ServiceSpec {
            name: name.into(),
            endpoint: endpoint(spec),
            task: Arc::new(task_spec(spec)),
            mode: Mode::Global,
            ..Default::default()
        };
        self.apply(vec![Change::CreateService {
            id: name.into(),
            spec: Arc::new(spec),
        }]);
        let version = self.store.index();
        let nodes: Vec<_> = self.store.nodes().map(|n| n.id.clone()).collect();
        let tasks = nodes.into_iter().flat_map(|node| {
            let id = format!("{name}-{node}");
            let pending = self.state(&id, TaskState::Pending);
            let create = Change::CreateTask(NewTask {
                id: id.into(),
                service: name.into(),
                spec_version: version,
                slot: 0,
                node: Some(node),
                desired: DesiredState::Running,
                start_after: None,
                restarts: vec![],
            });
            [create, pending]
        });
        self.apply(tasks.collect());
    }

    /// Adds tasks to a service.
    pub(super) fn tasks(&mut self, name: &str, slots: std::ops::RangeInclusive<u64>) {
        let service = self.store.service(&name.into()).expect("service").clone();
        let mut changes = Vec::new();
        for slot in slots {
            let id = format!("{name}{slot}");
            changes.push(Change::CreateTask(NewTask {
                id: id.as_str().into(),
                service: service.id.clone(),
                spec_version: service.spec_version,
                slot,
                node: None,
                desired: DesiredState::Running,
                start_after: None,
                restarts: vec![],
            }));
            changes.push(self.state(&id, TaskState::Pending));
        }
        self.apply(changes);
    }

    pub(super) fn state(&self, task: &str, state: TaskState) -> Change {
        Change::SetTaskStatus {
            id: task.into(),
            status: TaskStatus::new(state, self.now, state.name()),
        }
    }

    pub(super) fn set_node(&mut self, line: &str) {
        let node = node(line);
        let if_version = self.store.node(&node.id).expect("node").meta.version;
        self.apply(vec![
            Change::UpdateNodeSpec {
                id: node.id.clone(),
                if_version,
                spec: node.spec,
            },
            Change::SetNodeDescription {
                id: node.id.clone(),
                description: Box::new(node.description.expect("a description")),
            },
            Change::SetNodeRole {
                id: node.id.clone(),
                role: node.role,
            },
            Change::SetNodeStatus {
                id: node.id,
                status: node.status,
            },
        ]);
    }

    pub(super) fn decide(&self, dirty: &Dirty, limits: Limits) -> Decision {
        let mut ctx = Context {
            now: self.now,
            limits: &limits,
        };
        reconcile(&mut ctx, &self.store, dirty)
    }

    /// The decision of a scheduler that keeps its caches.
    pub(super) fn decide_with(&self, scheduler: &mut Scheduler) -> Vec<Change> {
        let limits = Limits::default();
        let mut ctx = Context {
            now: self.now,
            limits: &limits,
        };
        let decision = scheduler.reconcile(&mut ctx, &self.store, &Dirty::everything());
        decision.changes
    }

    /// Schedules all pending tasks and applies the result, which the store must accept.
    #[track_caller]
    pub(super) fn schedule(&mut self) -> usize {
        let decision = self.decide(&Dirty::everything(), Limits::default());
        let count = decision.changes.len();
        self.apply(decision.changes);
        count
    }

    /// One line per task of a service, with its node or the reason why it has none.
    pub(super) fn show(&self, service: &str) -> String {
        let lines = self.store.tasks_of_service(&service.into()).map(|task| {
            let place = task
                .placed_on()
                .map_or(task.status.error.as_str(), |n| n.as_str());
            let given = task.generic.iter().map(|g| match &g.value {
                GenericValue::Named(name) => format!(" {name}"),
                GenericValue::Discrete(n) => format!(" {n}"),
            });
            let given: String = given.collect();
            format!("{}: {place}{given}", task.slot_key())
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    /// Schedules all pending tasks, and checks the placement of `service` against `expected`.
    #[track_caller]
    pub(super) fn check(&mut self, service: &str, expected: &str) {
        self.schedule();
        let lines = expected.lines().map(str::trim).filter(|l| !l.is_empty());
        assert_eq!(self.show(service), lines.collect::<Vec<_>>().join("\n"));
    }
}
