//! Engine and container configuration.

mod mount;

use crate::networks::{NetworkDefaults, NetworkingConfig};
pub use mount::{ImageMount, MountConfig, MountKind, MountOrigin, ReadOnlyRecursion, VolumeMount};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Default time between the stop signal and SIGKILL, as in Docker.
pub const DEFAULT_STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Docker's environment variable that makes the engine use a local image without contacting its registry.
pub const PREFER_OFFLINE_VARIABLE: &str = "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE";

/// Settings of an engine.
#[derive(Clone, Debug)]
pub struct EngineConfig {
    /// The directory of containers' files: `containers/<id>`, `rootfs/<id>`, `trash`. Must be one file system.
    pub data_root: PathBuf,
    /// Directory on a tmpfs for the supervisor's socket and records.
    pub exec_root: PathBuf,
    /// The executable that contains the supervisor; usually the current one.
    pub supervisor_binary: PathBuf,
    /// As dockerd's `--cgroup-parent`: containers are in `<cgroup_parent>/<id>`.
    pub cgroup_parent: String,
    /// Use a local image without contacting its registry.
    pub prefer_offline_images: bool,
    /// How long service containers keep running without a daemon before they are stopped and rescheduled.
    pub absence_limit: Duration,
    /// Default settings for containers.
    pub defaults: ContainerDefaults,
    /// The default bridge, and where subnets come from.
    pub networks: NetworkDefaults,
}

/// The daemon's default settings for containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerDefaults {
    /// The host ID range that container users are mapped to, if they are remapped.
    pub remap: Option<sandbox::IdRange>,
    /// Rotation of logs.
    pub log: LogConfig,
    /// Ulimits for containers that do not set one of the same name.
    pub ulimits: Vec<UlimitConfig>,
    /// Sets no-new-privileges for every container.
    pub no_new_privileges: bool,
    /// Run a small init process unless the container specifies otherwise.
    pub init: bool,
    /// Time between the stop signal and SIGKILL.
    pub stop_timeout: Option<Duration>,
    /// Resolver settings. Each field applies if the container leaves it empty.
    pub dns: DnsConfig,
    /// Where CDI devices are described.
    pub cdi: crate::cdi::Settings,
}

impl ContainerDefaults {
    /// Applies the defaults to `config`: ulimits by name, resolver settings by field.
    pub fn fill(&self, config: &mut ContainerConfig) {
        config.no_new_privileges |= self.no_new_privileges;
        config.stop_timeout = config.stop_timeout.or(self.stop_timeout);
        for limit in &self.ulimits {
            if config.ulimits.iter().all(|own| own.name != limit.name) {
                config.ulimits.push(limit.clone());
            }
        }
        for (own, of_host) in [
            (&mut config.dns.nameservers, &self.dns.nameservers),
            (&mut config.dns.search, &self.dns.search),
            (&mut config.dns.options, &self.dns.options),
        ] {
            if own.is_empty() {
                own.clone_from(of_host);
            }
        }
    }
}

impl EngineConfig {
    /// Whether the environment enables [`EngineConfig::prefer_offline_images`].
    pub fn prefers_offline_images() -> bool {
        std::env::var(PREFER_OFFLINE_VARIABLE).is_ok_and(|value| value == "1")
    }
}

fn was_managed() -> bool {
    true
}

/// A container's requested configuration, before its image's defaults are applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerConfig {
    /// Unique on this host, without a leading slash.
    pub name: String,
    /// Whether a layer above the engine manages its life cycle. Such a container runs once, and is stopped if the
    /// daemon is down for too long, since it is then replaced. True for records that lack the field.
    #[serde(default = "was_managed")]
    pub managed: bool,
    /// The image reference as requested.
    pub image: String,
    /// Replaces the image's entrypoint, and with it its command, when not empty.
    pub entrypoint: Vec<String>,
    /// Replaces the image's command when not empty.
    pub command: Vec<String>,
    /// `NAME=value`; `NAME` alone unsets the variable.
    pub env: Vec<String>,
    /// Working directory; the image's when empty.
    pub working_dir: String,
    /// `user`, `uid`, `user:group` or `uid:gid`; the image's when empty.
    pub user: String,
    /// Host name inside; the short id, or the host's name on its network, when empty.
    pub hostname: String,
    /// Labels; the image's are added where a name is missing.
    pub labels: BTreeMap<String, String>,
    /// By name or number; the image's, or SIGTERM, when empty.
    pub stop_signal: String,
    /// Time between the stop signal and SIGKILL; [`DEFAULT_STOP_TIMEOUT`] when absent.
    pub stop_timeout: Option<Duration>,
    /// Time for pending client requests to finish before the stop signal. The layer that tracks clients enforces it.
    pub drain_period: Option<Duration>,
    /// The network mode.
    pub network: NetworkMode,
    /// Its networks, ports and links.
    pub networking: NetworkingConfig,
    /// Bind mounts, volumes and tmpfs. In a record, anonymous volumes have names and the image's volumes are included.
    pub mounts: Vec<MountConfig>,
    /// The targets of the binds whose source contains the data root or lies within it. The engine sets this at creation.
    pub data_root_binds: BTreeSet<PathBuf>,
    /// By target, the volumes into whose directories the sources of bind mounts led at its creation, also through links.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bound_volumes: BTreeMap<PathBuf, String>,
    /// The root file system is read-only.
    pub read_only: bool,
    /// Prevents processes from gaining privileges through exec.
    pub no_new_privileges: bool,
    /// Added to Docker's default capabilities.
    pub cap_add: Vec<String>,
    /// Dropped from Docker's default capabilities.
    pub cap_drop: Vec<String>,
    /// Kernel parameters of the container's own namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// Resource limits of the process.
    pub ulimits: Vec<UlimitConfig>,
    /// -1000 to 1000; inherited when absent.
    pub oom_score_adj: Option<i32>,
    /// Cgroup limits.
    pub resources: ResourceConfig,
    /// Lines for `/etc/hosts`: `address name [alias…]`.
    pub extra_hosts: Vec<String>,
    /// Resolver settings; the host's where empty.
    pub dns: DnsConfig,
    /// Rotation of the log.
    pub log: LogConfig,
    /// Supplementary groups, by name or number.
    pub groups: Vec<String>,
    /// Run the command under a small init process that reaps orphaned processes.
    pub init: bool,
    /// Standard input, output and error are a terminal.
    pub tty: bool,
    /// Standard input stays open.
    pub open_stdin: bool,
    /// The health check. Unset fields come from the image.
    pub healthcheck: Option<HealthConfig>,
    /// Devices of the host.
    pub devices: Vec<DeviceConfig>,
    /// GPUs and other CDI devices. They are looked up at each start.
    pub device_requests: Vec<crate::cdi::DeviceRequest>,
    /// `--runtime nvidia`: without requests, the variable `NVIDIA_VISIBLE_DEVICES` selects the GPUs.
    pub nvidia_runtime: bool,
    /// Grants full privileges on the host.
    pub privileged: bool,
    /// System call filter.
    pub seccomp: SeccompConfig,
    /// AppArmor profile; the engine's when absent. It applies to each run that starts while AppArmor is active.
    pub apparmor: Option<String>,
    /// The requested SELinux label. It is ignored, as in Docker without `selinux-enabled`.
    pub selinux: Option<String>,
    /// The restart policy.
    pub restart: RestartPolicy,
    /// Remove the container and its anonymous volumes when it exits.
    pub auto_remove: bool,
    /// Close standard input when the first attached client disconnects.
    pub stdin_once: bool,
    /// Whether the creating client intends to attach to standard input.
    pub attach_stdin: bool,
    /// Whether the creating client intends to attach to standard output.
    pub attach_stdout: bool,
    /// Whether the creating client intends to attach to standard error.
    pub attach_stderr: bool,
    /// Rows and columns of its terminal at the start.
    pub console_size: Option<(u16, u16)>,
    /// The domain of its host name.
    pub domain_name: String,
    /// The shell for shell-form health checks; the image's when empty.
    pub shell: Vec<String>,
    /// Use the host's user namespace, even if the daemon remaps users.
    pub host_userns: bool,
    /// The PID namespace.
    pub pid: NamespaceMode,
    /// The IPC namespace: shared memory, semaphores and message queues.
    pub ipc: IpcMode,
    /// The UTS namespace, which holds the host name.
    pub uts: NamespaceMode,
    /// Use the host's cgroup namespace.
    pub host_cgroupns: bool,
    /// The parent cgroup; the engine's when empty. The name of a systemd slice becomes its path at creation.
    pub cgroup_parent: String,
    /// Bytes of `/dev/shm`; [`crate::SHM_SIZE`] when absent.
    pub shm_size: Option<u64>,
    /// Device cgroup rules in addition to those for `devices`: `c 13:* rwm`.
    pub device_rules: Vec<String>,
    /// Paths that are hidden from it; Docker's when absent.
    pub masked_paths: Option<Vec<String>>,
    /// Paths that it cannot write; Docker's when absent.
    pub readonly_paths: Option<Vec<String>>,
    /// Containers whose mounts it inherits: `name[:ro|rw]`.
    pub volumes_from: Vec<String>,
    /// The original `--security-opt` values from which the fields above are derived, kept for display.
    pub security_options: Vec<String>,
    /// Fields of the API's request as they were sent, by name. They are kept for display, and the engine ignores them.
    pub verbatim: BTreeMap<String, serde_json::Value>,
    /// The client's annotations, which images do not inherit.
    pub annotations: BTreeMap<String, String>,
    /// The file to which the client wrote the container's ID.
    pub id_file: String,
    /// Whether it receives files or variables whose content is not persisted: see [`crate::Injected`].
    pub injects: bool,
    /// The name of the gate that it is behind: see [`crate::Engine::put_behind_gate`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gate: Option<String>,
}

/// Whether a container is restarted after it exits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartPolicy {
    /// Never.
    #[default]
    No,
    /// Always. After a manual stop, only when the daemon starts.
    Always,
    /// Always, except after a manual stop.
    UnlessStopped,
    /// When its exit code is not 0.
    OnFailure {
        /// The maximum number of restarts; 0 is unlimited.
        max: u64,
    },
}

/// Which namespace of a given kind a container uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamespaceMode {
    /// Its own.
    #[default]
    Private,
    /// The host's.
    Host,
    /// Another container's. A record stores that container's ID.
    Container(String),
}

/// Which IPC namespace and `/dev/shm` a container uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum IpcMode {
    /// Its own.
    #[default]
    Private,
    /// Its own, which others may join.
    Shareable,
    /// Its own, without `/dev/shm`.
    None,
    /// The host's.
    Host,
    /// Another container's. A record stores that container's ID.
    Container(String),
}

/// A requested health check, in Docker's terms. Zero means the image's value, or Docker's default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HealthConfig {
    /// `["NONE"]`, `["CMD", …]`, `["CMD-SHELL", "…"]`; empty is the image's.
    pub test: Vec<String>,
    /// Time between two probes.
    pub interval: Duration,
    /// Time after which a probe fails.
    pub timeout: Duration,
    /// Initial period in which failures do not count until the first success.
    pub start_period: Duration,
    /// Time between two probes during the start period.
    pub start_interval: Duration,
    /// Failures in a row that make it unhealthy.
    pub retries: u64,
}

/// A device of the host in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceConfig {
    /// Path on the host.
    pub host: PathBuf,
    /// Path inside.
    pub container: PathBuf,
    /// Some of `r`, `w`, `m`.
    pub permissions: String,
}

/// Which system calls a container may make.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeccompConfig {
    /// Docker's default ones.
    #[default]
    Default,
    /// All.
    Unconfined,
    /// What this profile allows, in Docker's JSON format.
    Custom(String),
}

/// A container's network mode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NetworkMode {
    /// The host's own.
    Host,
    /// A namespace of its own with the loopback device only.
    #[default]
    Loopback,
    /// Its own namespace, attached to the networks of [`ContainerConfig::networking`]. Holds the first as requested.
    Connected(String),
    /// The namespace of another container.
    Container(String),
    /// A namespace that is created outside the engine before each start.
    Joined {
        /// The file on which it is mounted.
        namespace: PathBuf,
        /// The named networks attached to it. Empty if it only has external connectivity.
        networks: Vec<JoinedNetwork>,
    },
}

/// A container's endpoint on a network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedNetwork {
    /// The network's id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The container's addresses on the network, with their prefix lengths.
    pub addresses: Vec<(IpAddr, u8)>,
    /// Whether it carries only published-port traffic. The container's host name does not resolve to these addresses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ingress: bool,
}

/// One resource limit; -1 is unlimited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UlimitConfig {
    /// Docker's name: `nofile`.
    pub name: String,
    /// Soft limit.
    pub soft: i64,
    /// Hard limit.
    pub hard: i64,
}

/// Cgroup limits; 0 is unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceConfig {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    /// Bytes.
    pub memory_bytes: u64,
    /// Processes and threads.
    pub pids: u64,
    /// Whether an update has set `pids`, so that 0 was asked for. It is kept for display.
    #[serde(default)]
    pub pids_updated: bool,
    /// The less common cgroup settings.
    #[serde(default)]
    pub tuning: sandbox::tuning::Tuning,
}

/// Resolver settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsConfig {
    /// Addresses of name servers.
    pub nameservers: Vec<String>,
    /// Search domains.
    pub search: Vec<String>,
    /// Options.
    pub options: Vec<String>,
}

/// Where a container's output goes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogConfig {
    /// Docker's name of the driver; empty when none was named.
    pub driver: String,
    /// The driver's options.
    pub options: BTreeMap<String, String>,
    /// Bytes at which the file is rotated.
    pub max_size: u64,
    /// Files that are kept, the current one included.
    pub max_files: u32,
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            driver: String::new(),
            options: BTreeMap::new(),
            max_size: sandbox::spec::DEFAULT_LOG_MAX_SIZE,
            max_files: sandbox::spec::DEFAULT_LOG_MAX_FILES,
        }
    }
}
