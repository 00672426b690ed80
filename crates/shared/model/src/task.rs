//! Tasks. A task is one attempt to run one replica on one node, and its state only moves forward.

use crate::container::ContainerSpec;
use crate::image::ImagePin;
use crate::network::{Attachment, OWN_PORTS, Port, PublishMode};
use crate::{Driver, Labels, Meta, NodeId, ServiceId, TaskId, Timestamp};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The template of a task. Shared by all tasks of one spec version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TaskSpec {
    /// The container.
    pub container: ContainerSpec,
    /// Limits and reservations as sent.
    pub resources: Option<ResourceRequirements>,
    /// Restart policy as sent; defaults when absent.
    pub restart: Option<RestartPolicy>,
    /// Placement as sent.
    pub placement: Option<Placement>,
    /// Networks in the order sent: the host's own, or those of the cluster by id.
    pub networks: Vec<NetworkAttachment>,
    /// Log driver as sent; the host's default when absent.
    pub log_driver: Option<Driver>,
    /// Counter of `service update --force`: changing it makes the spec unequal, and so replaces all tasks.
    pub force_update: u64,
    /// Runtime as sent: empty or `container`.
    pub runtime: String,
    /// The stack whose volumes alone the task may mount, which its node checks. Written by the leader when a deployer
    /// changes a template that has named volumes.
    pub volumes_of: Option<String>,
    /// Set if the image was built or loaded on a manager. Written by the API.
    pub image_pin: Option<ImagePin>,
}

/// A network that tasks are attached to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct NetworkAttachment {
    /// Id or name, as the client sent it.
    pub target: String,
    /// Extra names of the service on that network.
    pub aliases: Vec<String>,
    /// Docker's `DriverOpts` as sent. They have no effect.
    pub driver_options: Labels,
}

/// Name of the predefined network that means the host's own.
pub const HOST_NETWORK: &str = "host";
/// Id under which it is offered to services: fixed, since it is the same in every cluster.
pub const HOST_NETWORK_ID: &str = "hostnetwork00000000000000";

/// The name of the predefined network that only provides outbound connectivity, which every container has.
pub const BRIDGE_NETWORK: &str = "bridge";
/// The bridge network's ID, fixed like that of the host network.
pub const BRIDGE_NETWORK_ID: &str = "bridgenetwork000000000000";

/// The status message of a task that waits for a node. Docker's text.
pub const PENDING_MESSAGE: &str = "pending task scheduling";

/// The id of a predefined network that services can have, by its name or id.
pub fn predefined_network(target: &str) -> Option<&'static str> {
    match target {
        HOST_NETWORK | HOST_NETWORK_ID => Some(HOST_NETWORK_ID),
        BRIDGE_NETWORK | BRIDGE_NETWORK_ID => Some(BRIDGE_NETWORK_ID),
        _ => None,
    }
}

/// Whether this is the name or the id of the host's own network.
pub fn is_host_network(target: &str) -> bool {
    target == HOST_NETWORK || target == HOST_NETWORK_ID
}

/// Limits, which the node's kernel enforces, and reservations, which the scheduler accounts for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ResourceRequirements {
    /// As sent.
    pub limits: Option<Limits>,
    /// As sent.
    pub swap: Swap,
    /// As sent.
    pub reservations: Option<Resources>,
    /// Generic resources to reserve, as sent. Only [devices](crate::device) can be requested by name.
    pub generic: Vec<GenericResource>,
}

/// How a container may use swap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Swap {
    /// Bytes in addition to the memory limit; -1 is unlimited. The default is as much as the memory limit.
    pub bytes: Option<i64>,
    /// From 0 to 100. The default, or -1, is the host's.
    pub swappiness: Option<i64>,
}

/// A user-defined resource, such as a GPU. A node advertises it, and a task requests it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GenericResource {
    /// Its kind, such as `gpu`.
    pub kind: String,
    /// How many, or which one.
    pub value: GenericValue,
}

/// How many of a kind, or which one of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum GenericValue {
    /// A count of interchangeable units.
    Discrete(i64),
    /// One named unit.
    Named(String),
}

/// What a container may use at most; 0 is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Limits {
    /// Billionths of a CPU.
    pub nano_cpus: i64,
    /// Bytes.
    pub memory_bytes: i64,
    /// Processes and threads.
    pub pids: i64,
}

/// An amount of CPU and memory, available or requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resources {
    /// Billionths of a CPU.
    pub nano_cpus: i64,
    /// Bytes.
    pub memory_bytes: i64,
}

/// When a task that ended is replaced.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RestartPolicy {
    /// Which exits cause a restart.
    pub condition: RestartCondition,
    /// Pause before the replacement starts; [`RestartPolicy::DEFAULT_DELAY`] when absent.
    pub delay: Option<Duration>,
    /// The maximum restarts of one slot within `window`; 0 is unlimited.
    pub max_attempts: u64,
    /// The period in which restarts are counted; zero is unlimited.
    pub window: Duration,
}

impl RestartPolicy {
    /// Docker's default pause before a restart.
    pub const DEFAULT_DELAY: Duration = Duration::from_secs(5);
    /// The delay, or the default.
    pub fn delay(&self) -> Duration {
        self.delay.unwrap_or(Self::DEFAULT_DELAY)
    }
}

impl Default for RestartPolicy {
    fn default() -> Self {
        RestartPolicy {
            condition: RestartCondition::Any,
            delay: None,
            max_attempts: 0,
            window: Duration::ZERO,
        }
    }
}

/// Which exits of a task cause a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum RestartCondition {
    /// Never.
    None,
    /// Only a failure.
    OnFailure,
    /// Every exit.
    #[default]
    Any,
}

/// Where tasks may run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Placement {
    /// Expressions as sent, such as `node.labels.disk==ssd`; all must hold.
    pub constraints: Vec<String>,
    /// Labels over whose values tasks spread, outer to inner: `node.labels.…` or `engine.labels.…`. Others are ignored.
    pub preferences: Vec<String>,
    /// The maximum tasks of the service on one node; 0 is unlimited.
    pub max_replicas: u64,
    /// Platforms that the image runs on; empty is any.
    pub platforms: Vec<Platform>,
}

/// A machine type, in Docker's or uname's naming.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Platform {
    /// `amd64`, `x86_64`, `arm64`, `aarch64`, …; empty is any.
    pub architecture: String,
    /// `linux`; empty is any.
    pub os: String,
}

impl Platform {
    /// Whether an image for this platform runs on a machine that reports `has`. Empty fields match anything.
    pub fn runs_on(&self, has: &Platform) -> bool {
        let same = |wanted: &str, has: &str| wanted.is_empty() || wanted == has;
        same(&self.os, &has.os)
            && same(
                image_architecture(&self.architecture),
                image_architecture(&has.architecture),
            )
    }
}

/// The name that images use for an architecture; nodes use uname's.
fn image_architecture(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

impl TaskSpec {
    /// Whether it requests the host network, by name or ID.
    pub fn uses_host_network(&self) -> bool {
        self.networks.iter().any(|n| is_host_network(&n.target))
    }
    /// The IDs of the user-defined networks that it joins, in order.
    pub fn joined_networks(&self) -> impl Iterator<Item = &str> {
        let targets = self.networks.iter().map(|network| network.target.as_str());
        targets.filter(|target| predefined_network(target).is_none())
    }
    /// The restart policy with defaults filled in.
    pub fn restart_policy(&self) -> RestartPolicy {
        self.restart.clone().unwrap_or_default()
    }
    /// The CPU and memory that the scheduler must reserve.
    pub fn reservations(&self) -> Resources {
        self.resources
            .as_ref()
            .and_then(|r| r.reservations)
            .unwrap_or_default()
    }
    /// The generic resources that the scheduler must reserve.
    pub fn generic_reservations(&self) -> &[GenericResource] {
        self.resources.as_ref().map_or(&[], |r| &r.generic)
    }
    /// The use of swap that the kernel must enforce.
    pub fn swap(&self) -> Swap {
        self.resources.as_ref().map(|r| r.swap).unwrap_or_default()
    }
    /// The limits that the kernel must enforce.
    pub fn limits(&self) -> Limits {
        self.resources
            .as_ref()
            .and_then(|r| r.limits)
            .unwrap_or_default()
    }
}

/// Observed states in lifecycle order, with swarmkit's numbers. A task never returns to an earlier state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u16)]
pub enum TaskState {
    /// Created by the orchestrator.
    New = 0,
    /// The allocator is done; the scheduler may act.
    Pending = 64,
    /// Has a node.
    Assigned = 192,
    /// The agent has received it.
    Accepted = 256,
    /// The image, the root file system and other resources are being prepared.
    Preparing = 320,
    /// Prepared, and waiting to be started.
    Ready = 384,
    /// Is being started.
    Starting = 448,
    /// Runs.
    Running = 512,
    /// Exited by itself with exit code 0.
    Complete = 576,
    /// Was stopped because it should not run any more.
    Shutdown = 640,
    /// Exited with an error.
    Failed = 704,
    /// Could not be started on its node.
    Rejected = 768,
    /// Its node was removed or permanently lost.
    Orphaned = 832,
}

impl TaskState {
    /// All states in order.
    pub const ALL: [TaskState; 13] = [
        TaskState::New,
        TaskState::Pending,
        TaskState::Assigned,
        TaskState::Accepted,
        TaskState::Preparing,
        TaskState::Ready,
        TaskState::Starting,
        TaskState::Running,
        TaskState::Complete,
        TaskState::Shutdown,
        TaskState::Failed,
        TaskState::Rejected,
        TaskState::Orphaned,
    ];

    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            TaskState::New => "new",
            TaskState::Pending => "pending",
            TaskState::Assigned => "assigned",
            TaskState::Accepted => "accepted",
            TaskState::Preparing => "preparing",
            TaskState::Ready => "ready",
            TaskState::Starting => "starting",
            TaskState::Running => "running",
            TaskState::Complete => "complete",
            TaskState::Shutdown => "shutdown",
            TaskState::Failed => "failed",
            TaskState::Rejected => "rejected",
            TaskState::Orphaned => "orphaned",
        }
    }
    /// Whether the task has ended: it has no running process and never will.
    pub fn is_terminal(self) -> bool {
        self > TaskState::Running
    }
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The state that the manager wants a task to reach. It also only moves forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DesiredState {
    /// Be prepared and wait: a replacement whose turn has not come.
    Ready,
    /// Run.
    Running,
    /// Run to completion: a job.
    Complete,
    /// Be stopped, kept as history.
    Shutdown,
    /// Be stopped and deleted.
    Remove,
}

impl DesiredState {
    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            DesiredState::Ready => "ready",
            DesiredState::Running => "running",
            DesiredState::Complete => "complete",
            DesiredState::Shutdown => "shutdown",
            DesiredState::Remove => "remove",
        }
    }
}

/// A task in the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// Written once at creation.
    pub id: TaskId,
    /// Written by the store.
    pub meta: Meta,
    /// Written once at creation.
    pub service: ServiceId,
    /// The replica that it fills, from 1; 0 for a task of a global service, whose slot is its node. Written once
    /// at creation.
    pub slot: u64,
    /// The service's template when the task was created.
    pub spec: Arc<TaskSpec>,
    /// The service's `spec_version` when the task was created.
    pub spec_version: u64,
    /// The service's name when the task was created (services cannot be renamed).
    pub service_name: Arc<str>,
    /// Labels of the service when the task was created: Docker filters tasks by them.
    pub service_labels: Arc<Labels>,
    /// Endpoint mode when the task was created: a change of it replaces the task.
    pub endpoint: Option<crate::service::EndpointSpec>,
    /// Written once: by the orchestrator at creation for a task of a global service, else by the scheduler with
    /// ASSIGNED. Before ASSIGNED it only names the node that the task must run on.
    pub node: Option<NodeId>,
    /// The node's generic resources that are reserved for this task. Written by the scheduler with ASSIGNED.
    pub generic: Vec<GenericResource>,
    /// The job run that it belongs to; absent for other services. Written once at creation.
    pub job_iteration: Option<u64>,
    /// Set if it must be replaced although it matches its spec. Written by the API and the rebalancer.
    pub replace: Option<ReplaceReason>,
    /// Written by the orchestrator.
    pub desired: DesiredState,
    /// Not to be started before this time, even when it is ready: the restart delay. Written by the orchestrator at
    /// creation.
    pub start_after: Option<Timestamp>,
    /// Restarts of this slot under this spec version before this task, newest last and bounded; what
    /// `max_attempts` and back-off count. Written by the orchestrator at creation.
    pub restarts: Vec<Timestamp>,
    /// NEW to PENDING by the allocator, to ASSIGNED by the scheduler, above by the agent's reports.
    pub status: TaskStatus,
    /// When the store first saw it RUNNING (leader's clock). Written by the store with the status.
    pub running_at: Option<Timestamp>,
    /// How long it took from STARTING to RUNNING, which includes its checks. Written by the store with `running_at`.
    pub start_time: Option<Duration>,
    /// The updater has counted this task's end as a failure of the update. Written by the orchestrator.
    pub failure_counted: bool,
    /// When its service's stop delay began for it (leader's clock); cleared when the delay ends. Written by the
    /// orchestrator.
    pub stop_delayed_at: Option<Timestamp>,
    /// Its network attachments. Written by the allocator with PENDING.
    pub attachments: Vec<Attachment>,
    /// The task that keeps running until this one is prepared. This one starts only after that one has exited, so on
    /// the same node they share ports and reservations. Written by the orchestrator at creation.
    pub predecessor: Option<TaskId>,
}

/// Derives a port in [`OWN_PORTS`] from a task ID. The ports of one task are adjacent.
fn chosen_port(task: &str, number: usize) -> u16 {
    let count = OWN_PORTS.len();
    let ids = task.bytes();
    let sum = ids.fold(number, |sum, byte| (sum * 31 + usize::from(byte)) % count);
    let from_start = (sum + number) % count;
    OWN_PORTS.start() + from_start as u16
}

impl Task {
    /// A task with an empty spec that should run, and has no node and no past.
    pub fn new(id: TaskId, service: ServiceId, status: TaskStatus) -> Task {
        Task {
            id,
            meta: Meta::default(),
            service,
            slot: 0,
            spec: Arc::default(),
            spec_version: 0,
            service_name: "".into(),
            service_labels: Arc::default(),
            endpoint: None,
            node: None,
            generic: Vec::new(),
            job_iteration: None,
            replace: None,
            desired: DesiredState::Running,
            start_after: None,
            restarts: Vec::new(),
            status,
            running_at: None,
            start_time: None,
            failure_counted: false,
            stop_delayed_at: None,
            attachments: Vec::new(),
            predecessor: None,
        }
    }

    /// Docker's name of a task: `service.slot.id`, with the node for the slot in a global service.
    pub fn name(&self) -> String {
        format!("{}.{}.{}", self.service_name, self.slot_key(), self.id)
    }
    /// The task's host-mode ports. Ports that the spec leaves open are derived from the task ID, so every caller gets
    /// the same ones, and the next task gets different ones if they are in use.
    pub fn own_ports(&self) -> impl Iterator<Item = Port> {
        let ports = self.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let own = ports.filter(|port| port.mode == PublishMode::Host);
        own.enumerate().map(|(number, port)| {
            let published = match port.published {
                0 => chosen_port(self.id.as_str(), number),
                published => published,
            };
            Port {
                published,
                ..port.clone()
            }
        })
    }
    /// The task's slot. Tasks with the same key replace one another.
    pub fn slot_key(&self) -> SlotKey {
        match &self.node {
            Some(node) if self.slot == 0 => SlotKey::Node(node.clone()),
            _ => SlotKey::Replica(self.slot),
        }
    }
    /// Whether the manager still wants it to run.
    pub fn is_wanted(&self) -> bool {
        self.desired <= DesiredState::Complete
    }
    /// Whether it is no longer wanted, but its node is to keep it running for now.
    pub fn is_stop_delayed(&self) -> bool {
        self.stop_delayed_at.is_some() && self.may_run()
    }
    /// Whether routers could not reach it within [`Route::ready_timeout`](crate::route::Route::ready_timeout), or it has
    /// not [listened](crate::listening) in time. Its process stays, since it may only be slow.
    pub fn is_out_of_reach(&self) -> bool {
        self.status.state == TaskState::Starting && self.status.unready
    }
    /// Whether it waits because no address or no node was found for it. Its error says why.
    pub fn is_refused(&self) -> bool {
        self.status.state < TaskState::Assigned && !self.status.error.is_empty()
    }
    /// Whether it has, or may yet have, a process on its node.
    pub fn may_run(&self) -> bool {
        !self.status.state.is_terminal()
    }
    /// Whether its reservations count on its node: it is assigned and has not ended.
    pub fn holds_resources(&self) -> bool {
        self.status.state >= TaskState::Assigned && !self.status.state.is_terminal()
    }
    /// The node that it is assigned to; absent before ASSIGNED, even if the task is bound to one node. A bound task
    /// that ended before it was assigned also counts as placed: it is terminal, and its node has nothing to stop.
    pub fn placed_on(&self) -> Option<&NodeId> {
        let placed = self.status.state >= TaskState::Assigned;
        self.node.as_ref().filter(|_| placed)
    }
}

/// Identifies a slot within a service. Replicas sort before nodes, so the order is total.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SlotKey {
    /// A number, from 1.
    Replica(u64),
    /// A node: services that run one task on each.
    Node(NodeId),
}

impl fmt::Display for SlotKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SlotKey::Replica(slot) => slot.fmt(f),
            SlotKey::Node(node) => node.fmt(f),
        }
    }
}

/// Why a task is to be replaced though nothing is wrong with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplaceReason {
    /// `service restart --task`.
    Restart,
    /// Another node is better suited: `service rebalance`, or automatic rebalancing.
    Rebalance,
}

/// The last observed status of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskStatus {
    /// The observed state.
    pub state: TaskState,
    /// When the state was reached, by the clock of the node that observed it.
    pub timestamp: Timestamp,
    /// When the leader recorded it. Windows and delays count from then.
    pub applied_at: Timestamp,
    /// What is being done, for the user.
    pub message: String,
    /// Why it does not run, for the user; empty when nothing is wrong.
    pub error: String,
    /// The container, once there is one.
    pub container: Option<ContainerStatus>,
    /// Whether it runs but fails its health check, and so gets no new connections; see [`crate::route::UNREADY`]. For a task
    /// that is starting, see [`Task::is_out_of_reach`].
    pub unready: bool,
}

impl TaskStatus {
    /// How the error begins if the container exists but its command could not be executed. The text is Docker's.
    pub const START_FAILED: &str = "starting container failed";

    /// Whether the task's container has been started.
    pub fn had_process(&self) -> bool {
        self.container.is_some() && !notation::reason::released::is_start_failure(&self.error)
    }

    /// A status with nothing but a state and a message.
    pub fn new(state: TaskState, at: Timestamp, message: &str) -> TaskStatus {
        TaskStatus {
            state,
            timestamp: at,
            applied_at: at,
            message: message.into(),
            error: String::new(),
            container: None,
            unready: false,
        }
    }
}

/// The container of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerStatus {
    /// 64 hexadecimal digits.
    pub id: String,
    /// Process id on the node; 0 when it does not run.
    pub pid: i64,
    /// The exit code, once it has exited.
    pub exit_code: i64,
    /// Absent until the container has started, and if its node or a manager is older than 0.8.0.
    pub details: Option<ContainerDetails>,
}

/// What only a task's node knows of it, because it depends on the image or on the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerDetails {
    /// The TCP ports at which others reach it, in ascending order.
    pub ports: Vec<u16>,
    /// The one among several `ports` at which its node has seen the most clients.
    pub busiest_port: Option<u16>,
    /// Whether it is starting, and only has yet to [listen](crate::listening). Its peers must find it meanwhile.
    pub awaits_ports: bool,
    /// The time between the regular probes of its health check, if it has one.
    pub probe_interval: Option<Duration>,
    /// Whether it can write to a volume, including one that its image declares.
    pub has_writable_volume: bool,
    /// How many of those volumes are anonymous.
    pub anonymous_volumes: u32,
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_container_that_could_not_start_had_no_process() {
        let mut status = TaskStatus::new(TaskState::Failed, Timestamp(1), "");
        assert!(!status.had_process());
        status.container = Some(ContainerStatus::default());
        assert!(status.had_process());
        status.error = format!("{}: exec: not found", TaskStatus::START_FAILED);
        assert!(!status.had_process());
    }

    #[test]
    fn unspecified_ports_are_derived_from_the_task_id() {
        let ports = |task: &str| [0, 1, 2].map(|number| chosen_port(task, number));
        let mut seen = BTreeSet::new();
        for task in 0..200 {
            let task = format!("{task:025}");
            let chosen = ports(&task);
            assert_eq!(chosen, ports(&task));
            assert!(chosen.iter().all(|port| OWN_PORTS.contains(port)));
            assert_eq!(BTreeSet::from(chosen).len(), 3, "{chosen:?}");
            seen.insert(chosen[0]);
        }
        assert!(seen.len() > 150, "{}", seen.len());
    }
}
