//! A test fixture: a store with shorthands for common changes.

use crate::{Applied, Dirty, Store};
use model::backup::Recovery;
use model::cluster::{JoinSecret, RootCa};
use model::node::{Availability, NodeDescription, NodeSpec, NodeState, NodeStatus};
use model::service::{Mode, RevisionCause, Service, ServiceSpec};
use model::task::{ResourceRequirements, Resources, TaskSpec};
use model::{
    Change, Cluster, ClusterSpec, DesiredState, Meta, NewTask, Node, Proposal, Refusal, Role, Task,
    TaskState, TaskStatus, Timestamp,
};
use std::sync::Arc;

pub(crate) struct Fixture {
    pub(crate) store: Store,
    pub(crate) last: Applied,
}

pub(crate) fn spec(name: &str) -> Arc<ServiceSpec> {
    Arc::new(ServiceSpec {
        name: name.into(),
        task: Arc::new(TaskSpec::default()),
        mode: Mode::Replicated { replicas: Some(3) },
        ..Default::default()
    })
}

/// A service whose tasks reserve `memory` bytes.
pub(crate) fn heavy(name: &str, memory: i64) -> Arc<ServiceSpec> {
    let reservations = Some(Resources {
        nano_cpus: 0,
        memory_bytes: memory,
    });
    let resources = Some(ResourceRequirements {
        reservations,
        ..Default::default()
    });
    Arc::new(ServiceSpec {
        task: Arc::new(TaskSpec {
            resources,
            ..Default::default()
        }),
        ..ServiceSpec::clone(&spec(name))
    })
}

pub(crate) fn node(id: &str) -> Node {
    Node {
        certificate: None,
        copies: Default::default(),
        id: id.into(),
        meta: Meta::default(),
        spec: NodeSpec::default(),
        role: Role::Worker,
        description: Some(NodeDescription {
            hostname: format!("host-{id}"),
            resources: Resources {
                nano_cpus: 4_000_000_000,
                memory_bytes: 1000,
            },
            ..Default::default()
        }),
        status: NodeStatus {
            state: NodeState::Ready,
            ..Default::default()
        },
        manager: None,
    }
}

pub(crate) fn status(state: TaskState) -> TaskStatus {
    TaskStatus::new(state, Timestamp(1), state.name())
}

pub(crate) fn new_task(id: &str, service: &str, spec_version: u64) -> NewTask {
    NewTask {
        id: id.into(),
        service: service.into(),
        spec_version,
        slot: 1,
        node: None,
        desired: DesiredState::Running,
        start_after: None,
        restarts: vec![],
    }
}

pub(crate) fn assign(id: &str, node: &str) -> Change {
    Change::AssignTask {
        id: id.into(),
        node: node.into(),
        generic: vec![],
        status: status(TaskState::Assigned),
    }
}

pub(crate) fn set_state(id: &str, state: TaskState) -> Change {
    Change::SetTaskStatus {
        id: id.into(),
        status: status(state),
    }
}

pub(crate) fn set_desired(id: &str, desired: DesiredState) -> Change {
    Change::SetDesired {
        id: id.into(),
        desired,
    }
}

impl Fixture {
    /// Service `s` (spec version 1), nodes `n1` and `n2`.
    pub(crate) fn new() -> Fixture {
        Fixture::with(spec("web"))
    }

    pub(crate) fn with(spec: Arc<ServiceSpec>) -> Fixture {
        let mut fixture = Fixture {
            store: Store::new(),
            last: Applied::default(),
        };
        fixture.must_apply([Change::CreateService {
            id: "s".into(),
            spec,
        }]);
        fixture.must_apply([
            Change::CreateNode(Box::new(node("n1"))),
            Change::CreateNode(Box::new(node("n2"))),
        ]);
        fixture
    }

    /// Applies one entry with one proposal. Its index is also its time in seconds.
    pub(crate) fn apply(&mut self, changes: impl Into<Vec<Change>>) -> Result<(), Refusal> {
        self.propose(None, changes)
    }

    pub(crate) fn propose(
        &mut self,
        request: Option<u128>,
        changes: impl Into<Vec<Change>>,
    ) -> Result<(), Refusal> {
        let index = self.store.index() + 1;
        let proposal = Proposal {
            request: request.map(model::change::RequestId),
            at: seconds(index),
            changes: changes.into(),
        };
        self.last = self.store.apply(index, &[proposal]);
        self.last.outcomes[0].clone()
    }

    #[track_caller]
    pub(crate) fn must_apply(&mut self, changes: impl Into<Vec<Change>>) {
        assert_eq!(self.apply(changes), Ok(()));
    }

    /// Checks that the changes are refused with a message that contains `text`, and have no effect.
    #[track_caller]
    pub(crate) fn assert_refused(&mut self, changes: impl Into<Vec<Change>>, text: &str) {
        let before = self.store.clone();
        let refusal = self.apply(changes).expect_err(text).to_string();
        assert!(refusal.contains(text), "{refusal:?} instead of {text:?}");
        assert_eq!(self.last.events, []);
        assert_eq!(self.store.tables, before.tables);
        self.store.index = before.index;
        assert_eq!(self.store.snapshot(), before.snapshot());
    }

    pub(crate) fn service(&self) -> &Arc<Service> {
        self.store.service(&"s".into()).expect("the service exists")
    }

    /// Updates the service `s` with its current spec after `edit`.
    #[track_caller]
    pub(crate) fn update(&mut self, cause: RevisionCause, edit: impl FnOnce(&mut ServiceSpec)) {
        let mut spec = self.service().spec.clone();
        edit(Arc::make_mut(&mut spec));
        self.must_apply([Change::UpdateService {
            id: "s".into(),
            if_version: self.service().meta.version,
            spec,
            cause,
            status: None,
        }]);
    }

    /// Creates the cluster with volume claims. If `is_restored`, it came from a backup and waits for `n1` and `n2`.
    pub(crate) fn in_cluster(mut self, format: u32, is_restored: bool) -> Fixture {
        let Change::CreateCluster(mut cluster) = cluster() else {
            unreachable!("it creates the cluster")
        };
        cluster.spec.volume_claims = true;
        cluster.backups.recovery = is_restored.then(|| Recovery {
            unheard: ["n1".into(), "n2".into()].into(),
            awaited: ["n1".into(), "n2".into()].into(),
            ..Recovery::default()
        });
        self.must_apply([
            Change::CreateCluster(cluster),
            Change::RaiseFormat { format },
        ]);
        self
    }

    /// Creates a pending task of the service `s` in a slot.
    #[track_caller]
    pub(crate) fn pending_in(&mut self, id: &str, slot: u64, desired: DesiredState) {
        let task = NewTask {
            slot,
            desired,
            ..new_task(id, "s", self.service().spec_version)
        };
        self.must_apply([Change::CreateTask(task), set_state(id, TaskState::Pending)]);
    }

    /// What the last entry marks for the loops.
    pub(crate) fn dirty(&self) -> Dirty {
        let mut dirty = Dirty::default();
        self.last.events.iter().for_each(|event| dirty.note(event));
        dirty
    }

    pub(crate) fn task(&self, id: &str) -> &Arc<Task> {
        self.store.task(&id.into()).expect("the task exists")
    }

    /// A task in slot 1 of `s` that waits for a node.
    #[track_caller]
    pub(crate) fn pending(&mut self, id: &str) {
        self.pending_in(id, 1, DesiredState::Running);
    }

    /// A task that runs on `node`.
    #[track_caller]
    pub(crate) fn running(&mut self, id: &str, node: &str) {
        self.pending(id);
        self.must_apply([assign(id, node)]);
        self.must_apply([set_state(id, TaskState::Running)]);
    }

    #[track_caller]
    pub(crate) fn change_node(&mut self, id: &str, availability: Availability, state: NodeState) {
        let node = self.store.node(&id.into()).expect("node").clone();
        self.must_apply([
            Change::UpdateNodeSpec {
                id: id.into(),
                if_version: node.meta.version,
                spec: NodeSpec {
                    availability,
                    ..node.spec.clone()
                },
            },
            Change::SetNodeStatus {
                id: id.into(),
                status: NodeStatus {
                    state,
                    ..node.status.clone()
                },
            },
        ]);
    }
}

/// The change that creates the cluster.
pub(crate) fn cluster() -> Change {
    Change::CreateCluster(Box::new(Cluster {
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
        tokens: vec![],
    }))
}

pub(crate) fn seconds(seconds: u64) -> Timestamp {
    Timestamp(i64::try_from(seconds).expect("small") * 1_000_000_000)
}
