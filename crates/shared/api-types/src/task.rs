//! Tasks, and the template from which a service creates them.

use crate::container::{HealthConfig, Ulimit};
use crate::macros::go_json;
use crate::mount::Mount;
use crate::network::{NetworkAttachment, NetworkAttachmentConfig};
use crate::service::PortConfig;
use crate::swarm::Platform;
use crate::{Driver, StringMap, Timestamp, Version};

go_json! {
    /// A task, as returned by `GET /tasks/{id}`.
    pub struct Task {
        id: String = "ID",
        version: Version = "Version",
        created_at: Timestamp = "CreatedAt",
        updated_at: Timestamp = "UpdatedAt",
        name: String = "Name" omitempty,
        labels: StringMap = "Labels",
        spec: TaskSpec = "Spec",
        service_id: String = "ServiceID" omitempty,
        slot: i64 = "Slot" omitempty,
        node_id: String = "NodeID" omitempty,
        status: TaskStatus = "Status",
        /// The state that the task should reach, in lowercase.
        desired_state: String = "DesiredState" omitempty,
        networks_attachments: Vec<NetworkAttachment> = "NetworksAttachments" omitempty,
        generic_resources: Vec<GenericResource> = "GenericResources" omitempty,
        job_iteration: Option<Version> = "JobIteration" omitempty,
        /// Docker prints `null` here when there are none.
        volumes: Option<Vec<VolumeAttachment>> = "Volumes",
    }

    /// The status of a task.
    pub struct TaskStatus {
        timestamp: Timestamp = "Timestamp",
        state: String = "State" omitempty,
        message: String = "Message" omitempty,
        err: String = "Err" omitempty,
        /// Starling's addition: why the task waits, a [`notation::reason::Reason`]. Read [`TaskStatus::waits_for`].
        reason: String = "Reason" omitempty,
        /// Starling's addition: whether the task runs but fails its health check, and so gets no new connections.
        unready: bool = "Unready" omitempty,
        container_status: Option<ContainerStatus> = "ContainerStatus" omitempty,
        port_status: PortStatus = "PortStatus",
    }

    /// The container of a task.
    pub struct ContainerStatus {
        container_id: String = "ContainerID",
        pid: i64 = "PID",
        exit_code: i64 = "ExitCode",
    }

    /// The host ports assigned to a task.
    pub struct PortStatus {
        ports: Vec<PortConfig> = "Ports" omitempty,
    }

    /// A cluster volume in use by a task.
    pub struct VolumeAttachment {
        id: String = "ID" omitempty,
        source: String = "Source" omitempty,
        target: String = "Target" omitempty,
    }

    /// The template of a service's tasks.
    pub struct TaskSpec {
        container_spec: Option<ContainerSpec> = "ContainerSpec" omitempty,
        plugin_spec: Option<PluginSpec> = "PluginSpec" omitempty,
        network_attachment_spec: Option<NetworkAttachmentSpec> = "NetworkAttachmentSpec" omitempty,
        resources: Option<ResourceRequirements> = "Resources" omitempty,
        restart_policy: Option<RestartPolicy> = "RestartPolicy" omitempty,
        placement: Option<Placement> = "Placement" omitempty,
        networks: Vec<NetworkAttachmentConfig> = "Networks" omitempty,
        log_driver: Option<Driver> = "LogDriver" omitempty,
        /// Only compared: changing the number makes every task of the service out of date.
        force_update: u64 = "ForceUpdate",
        /// `container` (also when empty), `plugin` or `attachment`.
        runtime: String = "Runtime" omitempty,
    }

    /// The spec of a task's container.
    pub struct ContainerSpec {
        image: String = "Image" omitempty,
        labels: StringMap = "Labels" omitempty,
        /// Replaces the image's entrypoint.
        command: Vec<String> = "Command" omitempty,
        /// Replaces the image's command.
        args: Vec<String> = "Args" omitempty,
        hostname: String = "Hostname" omitempty,
        env: Vec<String> = "Env" omitempty,
        dir: String = "Dir" omitempty,
        user: String = "User" omitempty,
        groups: Vec<String> = "Groups" omitempty,
        privileges: Option<Privileges> = "Privileges" omitempty,
        init: Option<bool> = "Init" omitempty,
        stop_signal: String = "StopSignal" omitempty,
        tty: bool = "TTY" omitempty,
        open_stdin: bool = "OpenStdin" omitempty,
        read_only: bool = "ReadOnly" omitempty,
        mounts: Vec<Mount> = "Mounts" omitempty,
        /// Nanoseconds.
        stop_grace_period: Option<i64> = "StopGracePeriod" omitempty,
        healthcheck: Option<HealthConfig> = "Healthcheck" omitempty,
        /// Lines of /etc/hosts: `IP name [alias...]`.
        hosts: Vec<String> = "Hosts" omitempty,
        dns_config: Option<DnsConfig> = "DNSConfig" omitempty,
        secrets: Vec<SecretReference> = "Secrets" omitempty,
        configs: Vec<ConfigReference> = "Configs" omitempty,
        isolation: String = "Isolation" omitempty,
        sysctls: StringMap = "Sysctls" omitempty,
        capability_add: Vec<String> = "CapabilityAdd" omitempty,
        capability_drop: Vec<String> = "CapabilityDrop" omitempty,
        ulimits: Vec<Ulimit> = "Ulimits" omitempty,
        oom_score_adj: i64 = "OomScoreAdj" omitempty,
    }

    /// Lines of /etc/resolv.conf.
    pub struct DnsConfig {
        nameservers: Vec<String> = "Nameservers" omitempty,
        search: Vec<String> = "Search" omitempty,
        options: Vec<String> = "Options" omitempty,
    }

    /// Security options of a container. Docker prints the first two as `null` when they are not set.
    pub struct Privileges {
        credential_spec: Option<CredentialSpec> = "CredentialSpec",
        se_linux_context: Option<SeLinuxContext> = "SELinuxContext",
        seccomp: Option<SeccompOpts> = "Seccomp" omitempty,
        app_armor: Option<AppArmorOpts> = "AppArmor" omitempty,
        no_new_privileges: bool = "NoNewPrivileges",
    }

    /// A Windows credential.
    pub struct CredentialSpec {
        config: String = "Config",
        file: String = "File",
        registry: String = "Registry",
    }

    /// SELinux labels.
    pub struct SeLinuxContext {
        disable: bool = "Disable",
        user: String = "User",
        role: String = "Role",
        kind: String = "Type",
        level: String = "Level",
    }

    /// Which seccomp filter to use.
    pub struct SeccompOpts {
        mode: String = "Mode" omitempty,
        /// Base64.
        profile: String = "Profile" omitempty,
    }

    /// Which AppArmor profile to use.
    pub struct AppArmorOpts {
        mode: String = "Mode" omitempty,
    }

    /// A secret in a container.
    pub struct SecretReference {
        file: Option<FileTarget> = "File",
        secret_id: String = "SecretID",
        secret_name: String = "SecretName",
    }

    /// A config in a container.
    pub struct ConfigReference {
        file: Option<FileTarget> = "File" omitempty,
        runtime: Option<ConfigRuntimeTarget> = "Runtime" omitempty,
        config_id: String = "ConfigID",
        config_name: String = "ConfigName",
    }

    /// The file that a secret or a config is mounted as.
    pub struct FileTarget {
        name: String = "Name",
        uid: String = "UID",
        gid: String = "GID",
        mode: u32 = "Mode",
    }

    /// Marks a config that is used by the runtime only.
    pub struct ConfigRuntimeTarget {}

    /// The spec of a plugin service.
    pub struct PluginSpec {
        name: String = "Name" omitempty,
        remote: String = "Remote" omitempty,
        privileges: Vec<PluginPrivilege> = "Privileges" omitempty,
        disabled: bool = "Disabled" omitempty,
        env: Vec<String> = "Env" omitempty,
    }

    /// A privilege that a plugin requests.
    pub struct PluginPrivilege {
        name: String = "Name" omitempty,
        description: String = "Description" omitempty,
        value: Vec<String> = "Value" omitempty,
    }

    /// Internal in Docker: a standalone container on an attachable network.
    pub struct NetworkAttachmentSpec {
        container_id: String = "ContainerID",
    }

    /// The resource limits and reservations of a task.
    pub struct ResourceRequirements {
        limits: Option<Limit> = "Limits" omitempty,
        reservations: Option<Resources> = "Reservations" omitempty,
        /// Swap in addition to the memory limit; -1 is unlimited.
        swap_bytes: Option<i64> = "SwapBytes" omitempty,
        /// From 0 to 100; -1 is the host's.
        memory_swappiness: Option<i64> = "MemorySwappiness" omitempty,
    }

    /// The resource limits of a task.
    pub struct Limit {
        nano_cpus: i64 = "NanoCPUs" omitempty,
        memory_bytes: i64 = "MemoryBytes" omitempty,
        pids: i64 = "Pids" omitempty,
    }

    /// The resources that a node has or that a task reserves.
    pub struct Resources {
        nano_cpus: i64 = "NanoCPUs" omitempty,
        memory_bytes: i64 = "MemoryBytes" omitempty,
        generic_resources: Vec<GenericResource> = "GenericResources" omitempty,
    }

    /// A user-defined resource. One of the two fields is set.
    pub struct GenericResource {
        named: Option<NamedGenericResource> = "NamedResourceSpec" omitempty,
        discrete: Option<DiscreteGenericResource> = "DiscreteResourceSpec" omitempty,
    }

    /// A single named resource, such as a GPU.
    pub struct NamedGenericResource {
        kind: String = "Kind" omitempty,
        value: String = "Value" omitempty,
    }

    /// A countable resource.
    pub struct DiscreteGenericResource {
        kind: String = "Kind" omitempty,
        value: i64 = "Value" omitempty,
    }

    /// When a task that has exited is replaced.
    pub struct RestartPolicy {
        /// `none`, `on-failure` or `any`.
        condition: String = "Condition" omitempty,
        /// Nanoseconds.
        delay: Option<i64> = "Delay" omitempty,
        max_attempts: Option<u64> = "MaxAttempts" omitempty,
        /// Nanoseconds.
        window: Option<i64> = "Window" omitempty,
    }

    /// On which nodes tasks may run.
    pub struct Placement {
        constraints: Vec<String> = "Constraints" omitempty,
        preferences: Vec<PlacementPreference> = "Preferences" omitempty,
        max_replicas: u64 = "MaxReplicas" omitempty,
        platforms: Vec<Platform> = "Platforms" omitempty,
    }

    /// How tasks spread over nodes.
    pub struct PlacementPreference {
        spread: Option<SpreadOver> = "Spread",
    }

    /// Spread evenly over the values of a label.
    pub struct SpreadOver {
        spread_descriptor: String = "SpreadDescriptor",
    }
}

/// Returns whether a task's state is terminal.
pub fn ended(state: &str) -> bool {
    matches!(
        state,
        "complete" | "shutdown" | "failed" | "rejected" | "remove" | "orphaned"
    )
}
