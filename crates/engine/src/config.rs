//! What an engine is given, and what a container is asked to be.

mod mount;

use crate::networks::{NetworkDefaults, NetworkingConfig};
pub use mount::{ImageMount, MountConfig, MountKind, MountOrigin, ReadOnlyRecursion, VolumeMount};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Time between the stop signal and SIGKILL when nothing else is asked, as in Docker.
pub const DEFAULT_STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Docker's variable that makes the engine ask no registry for an image that is there.
pub const PREFER_OFFLINE_VARIABLE: &str = "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE";

/// Settings of an engine.
#[derive(Clone, Debug)]
pub struct EngineConfig {
    /// Where containers' files are: `containers/<id>`, `rootfs/<id>`, `trash`. One file system.
    pub data_root: PathBuf,
    /// Directory on a tmpfs for the supervisor's socket and records.
    pub exec_root: PathBuf,
    /// Executable that contains the supervisor; usually this program.
    pub supervisor_binary: PathBuf,
    /// As dockerd's `--cgroup-parent`: containers are in `<cgroup_parent>/<id>`.
    pub cgroup_parent: String,
    /// Use an image that is there without asking its registry.
    pub prefer_offline_images: bool,
    /// How long containers of services run on without a daemon, before they are stopped here and run elsewhere.
    pub absence_limit: Duration,
    /// What containers get where nobody says otherwise.
    pub defaults: ContainerDefaults,
    /// The default bridge, and where subnets come from.
    pub networks: NetworkDefaults,
}

/// What containers get where nobody says otherwise: the daemon's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerDefaults {
    /// Who their users are on the host, if not the host's own.
    pub remap: Option<sandbox::IdRange>,
    /// Rotation of logs.
    pub log: LogConfig,
    /// Limits for containers that have none of that name.
    pub ulimits: Vec<UlimitConfig>,
    /// No program gains privileges by exec, in no container.
    pub no_new_privileges: bool,
    /// Run a small init process where the container does not say whether it wants one.
    pub init: bool,
    /// Time between the stop signal and SIGKILL.
    pub stop_timeout: Option<Duration>,
    /// Resolver settings, each kind where the container has none.
    pub dns: DnsConfig,
}

impl ContainerDefaults {
    /// Fills the gaps of what is asked for: limits by their names, resolver settings by their kinds.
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
    /// Whether the environment asks for [`EngineConfig::prefer_offline_images`].
    pub fn prefers_offline_images() -> bool {
        std::env::var(PREFER_OFFLINE_VARIABLE).is_ok_and(|value| value == "1")
    }
}

fn was_managed() -> bool {
    true
}

/// What a container is asked to be, before its image has filled the gaps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerConfig {
    /// Unique on this host, without a leading slash.
    pub name: String,
    /// Something above the engine leads its life: it runs once, and is stopped when no daemon is there for too long, since
    /// another one takes its place. So it is with all whose record does not say.
    #[serde(default = "was_managed")]
    pub managed: bool,
    /// Reference of the image as it was asked for.
    pub image: String,
    /// Replaces the image's entrypoint, and with it its command, when not empty.
    pub entrypoint: Vec<String>,
    /// Replaces the image's command when not empty.
    pub command: Vec<String>,
    /// `NAME=value`; `NAME` alone takes the variable away.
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
    /// Time for clients that wait for an answer before the stop signal. Whoever knows them keeps to it.
    pub drain_period: Option<Duration>,
    /// Which network.
    pub network: NetworkMode,
    /// Its networks, ports and links.
    pub networking: NetworkingConfig,
    /// Bind mounts, volumes and tmpfs. In a record, volumes without a name have got one, and the image's are there.
    pub mounts: Vec<MountConfig>,
    /// The root file system is read-only.
    pub read_only: bool,
    /// No program gains privileges by exec.
    pub no_new_privileges: bool,
    /// Added to Docker's default capabilities.
    pub cap_add: Vec<String>,
    /// Taken from Docker's default capabilities.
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
    /// A small init process runs the program and reaps what it leaves.
    pub init: bool,
    /// Standard input, output and error are a terminal.
    pub tty: bool,
    /// Standard input stays open.
    pub open_stdin: bool,
    /// How its health is found out; the image's where it says nothing.
    pub healthcheck: Option<HealthConfig>,
    /// Devices of the host.
    pub devices: Vec<DeviceConfig>,
    /// All rights on the host.
    pub privileged: bool,
    /// System call filter.
    pub seccomp: SeccompConfig,
    /// AppArmor profile; the engine's when absent.
    pub apparmor: Option<String>,
    /// SELinux label that was asked for. It is ignored, as by a Docker without `selinux-enabled`.
    pub selinux: Option<String>,
    /// What happens when it ends.
    pub restart: RestartPolicy,
    /// It is removed when it ends, with its anonymous volumes.
    pub auto_remove: bool,
    /// Standard input is closed when the first client that was attached to it has gone.
    pub stdin_once: bool,
    /// Its maker means to attach to standard input.
    pub attach_stdin: bool,
    /// Its maker means to attach to standard output.
    pub attach_stdout: bool,
    /// Its maker means to attach to standard error.
    pub attach_stderr: bool,
    /// Rows and columns of its terminal at the start.
    pub console_size: Option<(u16, u16)>,
    /// The domain of its host name.
    pub domain_name: String,
    /// Runs a health check that is one line; the image's when empty.
    pub shell: Vec<String>,
    /// It has the host's users, even where the daemon remaps them.
    pub host_userns: bool,
    /// Whose processes it sees.
    pub pid: NamespaceMode,
    /// Whose shared memory, semaphores and message queues it has.
    pub ipc: IpcMode,
    /// Whose host name it has.
    pub uts: NamespaceMode,
    /// It sees control groups by the host's names for them.
    pub host_cgroupns: bool,
    /// Its control group is below this one; the engine's when empty.
    pub cgroup_parent: String,
    /// Bytes of `/dev/shm`; [`crate::SHM_SIZE`] when absent.
    pub shm_size: Option<u64>,
    /// Devices that it may use beside those that it is given: `c 13:* rwm`.
    pub device_rules: Vec<String>,
    /// Paths that are hidden from it; Docker's when absent.
    pub masked_paths: Option<Vec<String>>,
    /// Paths that it cannot write; Docker's when absent.
    pub readonly_paths: Option<Vec<String>>,
    /// Containers whose mounts it gets, too: `name[:ro|rw]`.
    pub volumes_from: Vec<String>,
    /// The words of `--security-opt` that the fields above follow from, to be shown again.
    pub security_options: Vec<String>,
    /// Notes of its maker, which images do not inherit.
    pub annotations: BTreeMap<String, String>,
    /// Where its maker has written its id.
    pub id_file: String,
    /// It is given files or variables whose content is not written down: see [`crate::Injected`].
    pub injects: bool,
}

/// Whether a container that has ended is started again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartPolicy {
    /// Never.
    #[default]
    No,
    /// Yes; after a stop by hand, when the daemon starts.
    Always,
    /// Yes, but not after a stop by hand.
    UnlessStopped,
    /// When its exit code is not 0.
    OnFailure {
        /// So many times at most; 0 is no limit.
        max: u64,
    },
}

/// Whose namespace of one kind a container is in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamespaceMode {
    /// Its own.
    #[default]
    Private,
    /// The host's.
    Host,
    /// That of this container; in a record, by its id.
    Container(String),
}

/// Whose IPC namespace and `/dev/shm` a container has.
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
    /// Those of this container; in a record, by its id.
    Container(String),
}

/// A health check as it is asked for, in Docker's terms. Zero means the image's, or Docker's default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HealthConfig {
    /// `["NONE"]`, `["CMD", …]`, `["CMD-SHELL", "…"]`; empty is the image's.
    pub test: Vec<String>,
    /// Between two probes.
    pub interval: Duration,
    /// After which a probe has failed.
    pub timeout: Duration,
    /// Failures in it do not count until the first success.
    pub start_period: Duration,
    /// Between two probes during the start period.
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

/// Networks that a container can have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NetworkMode {
    /// The host's own.
    Host,
    /// A namespace of its own with the loopback device only.
    #[default]
    Loopback,
    /// A namespace of its own on the networks of [`ContainerConfig::networking`]; with the first one as it was asked for.
    Connected(String),
    /// That of this other container.
    Container(String),
    /// A namespace that somebody else makes before each start.
    Joined {
        /// The file on which it is mounted.
        namespace: PathBuf,
        /// The networks with names that lead there; none when it only reaches the outside.
        networks: Vec<JoinedNetwork>,
    },
}

/// A container's place on a network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedNetwork {
    /// The network's id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The container's addresses there, with the lengths of their subnets.
    pub addresses: Vec<(IpAddr, u8)>,
    /// It carries only what comes to published ports: the container's host name does not mean these addresses.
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
    /// The finer ones.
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
