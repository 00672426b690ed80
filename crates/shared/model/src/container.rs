//! Docker's `ContainerSpec`, stored as the client sent it.
//!
//! `None` and an explicit default differ on purpose: a spec is returned as it was sent, and the comparison that
//! triggers a restart is structural.

use crate::secret_or_config::{ConfigRef, SecretEnv, SecretRef};
use crate::{Driver, Labels};
use std::time::Duration;

/// The container label that asks for a monitor socket. Its value is the socket's path. It is a label so that every
/// client can set it, and sends it back in an update.
pub const MONITOR_SOCKET_LABEL: &str = "starling.monitor-socket";

/// The configuration of a service's containers. Written by the API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ContainerSpec {
    /// Image reference as the client pinned it, such as `nginx:1@sha256:…`.
    pub image: String,
    /// Labels of the container.
    pub labels: Labels,
    /// Overrides the image's entrypoint when not empty.
    pub command: Vec<String>,
    /// Overrides the image's command when not empty.
    pub args: Vec<String>,
    /// The container's host name; the short container ID when empty.
    pub hostname: String,
    /// Environment as `NAME=value` or `NAME`.
    pub env: Vec<String>,
    /// Working directory; the image's when empty.
    pub dir: String,
    /// `user`, `uid`, `user:group` or `uid:gid`; the image's when empty.
    pub user: String,
    /// Supplementary groups.
    pub groups: Vec<String>,
    /// The signal that stops the process; the image's or SIGTERM when empty.
    pub stop_signal: String,
    /// Time between the stop signal and SIGKILL; 10 s when absent.
    pub stop_grace_period: Option<Duration>,
    /// How long requests in flight may take to finish before the stop signal, once the task receives no new
    /// connections. When absent, that is 30 s while another task serves, and otherwise 2 s.
    pub drain_period: Option<Duration>,
    /// The root file system is read-only.
    pub read_only: bool,
    /// Mounts in the order given.
    pub mounts: Vec<Mount>,
    /// Docker's CLI always sends `false`; `true` asks for an init process.
    pub init: Option<bool>,
    /// Standard input, output and error are a terminal.
    pub tty: bool,
    /// Standard input stays open; nothing writes to it in a service.
    pub open_stdin: bool,
    /// The health check; the image's when absent.
    pub healthcheck: Option<Healthcheck>,
    /// Secrets as files, in the order sent.
    pub secrets: Vec<SecretRef>,
    /// Configs as files, in the order sent.
    pub configs: Vec<ConfigRef>,
    /// Secrets as environment variables. A Starling extension.
    pub secret_env: Vec<SecretEnv>,
    /// Host devices. A Starling extension, refused if the node's policy does not allow it.
    pub devices: Vec<Device>,
    /// Privileged mode. A Starling extension, refused if the node's policy does not allow it.
    pub privileged: bool,
    /// The path in the container of an API socket with the monitor's rights, from [`MONITOR_SOCKET_LABEL`].
    pub monitor_socket: Option<String>,
    /// Extra lines of `/etc/hosts`, as `address name [alias…]`.
    pub hosts: Vec<String>,
    /// DNS settings; the CLI always sends an empty one.
    pub dns: Option<DnsConfig>,
    /// Isolation technology; only the default one exists on Linux.
    pub isolation: String,
    /// Kernel parameters of the container's namespaces.
    pub sysctls: Labels,
    /// Capabilities added to Docker's default set.
    pub cap_add: Vec<String>,
    /// Capabilities dropped from Docker's default set.
    pub cap_drop: Vec<String>,
    /// Resource limits of the process.
    pub ulimits: Vec<Ulimit>,
    /// Adjustment of the kernel's out-of-memory score, -1000 to 1000.
    pub oom_score_adj: i64,
    /// Security options.
    pub privileges: Option<Privileges>,
}

/// A mount of a container.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Mount {
    /// What is mounted.
    pub kind: MountKind,
    /// Path on the host for a bind, name for a volume; empty for tmpfs.
    pub source: String,
    /// The absolute path in the container.
    pub target: String,
    /// Whether the mount is read-only.
    pub read_only: bool,
    /// Stored and returned; it has no meaning on Linux.
    pub consistency: String,
}

/// Kinds of mount with their options.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MountKind {
    /// A path of the host.
    Bind(Option<BindOptions>),
    /// A named volume on the host. Without a source, an anonymous volume that lives as long as the task.
    Volume(Option<VolumeOptions>),
    /// A file system in memory.
    Tmpfs(Option<TmpfsOptions>),
}

/// Options of a bind mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct BindOptions {
    /// Mount propagation: `rprivate` when empty.
    pub propagation: String,
    /// Do not bind the mounts below the source.
    pub non_recursive: bool,
    /// Create the source directory when it is missing.
    pub create_mountpoint: bool,
    /// Read-only applies to the mount itself, not to its submounts.
    pub read_only_non_recursive: bool,
    /// Refuse to start when the mounts below cannot be made read-only.
    pub read_only_force_recursive: bool,
}

/// Options of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct VolumeOptions {
    /// Do not copy the image's content at the target into an empty volume.
    pub no_copy: bool,
    /// The labels to create the volume with.
    pub labels: Labels,
    /// The driver and options to create the volume with; `local` when absent.
    pub driver: Option<Driver>,
    /// Mount only this directory of the volume.
    pub subpath: String,
}

/// Options of a tmpfs mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TmpfsOptions {
    /// Largest size in bytes; 0 is the kernel's default.
    pub size_bytes: i64,
    /// Permission bits of its root; 0 means 01777.
    pub mode: u32,
    /// Mount options, each a name or a name and a value.
    pub options: Vec<Vec<String>>,
}

/// A container's health check. Zero durations and retries mean the image's value or the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Healthcheck {
    /// `["NONE"]`, `["CMD", …]`, `["CMD-SHELL", "…"]`; empty inherits the image's.
    pub test: Vec<String>,
    /// The time between probes; [`Healthcheck::DEFAULT_INTERVAL`] when zero.
    pub interval: Duration,
    /// The time after which a probe fails; [`Healthcheck::DEFAULT_TIMEOUT`] when zero.
    pub timeout: Duration,
    /// Failures during this period do not count until the first success.
    pub start_period: Duration,
    /// The time between probes during the start period; [`Healthcheck::DEFAULT_START_INTERVAL`] when zero.
    pub start_interval: Duration,
    /// Failures in a row that make it unhealthy; [`Healthcheck::DEFAULT_RETRIES`] when zero.
    pub retries: u64,
}

impl Healthcheck {
    /// Docker's default.
    pub const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);
    /// Docker's default.
    pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
    /// Docker's default.
    pub const DEFAULT_START_INTERVAL: Duration = Duration::from_secs(5);
    /// Docker's default.
    pub const DEFAULT_RETRIES: u64 = 3;
    /// Docker's minimum for all of these durations. A shorter one is a mistake in the unit.
    pub const MIN_DURATION: Duration = Duration::from_millis(1);
}

/// A device of the host in a container.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Device {
    /// Path on the host.
    pub host_path: String,
    /// Path in the container.
    pub container_path: String,
    /// Some of `r`, `w`, `m`.
    pub permissions: String,
}

/// Resolver settings of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DnsConfig {
    /// Addresses of name servers.
    pub nameservers: Vec<String>,
    /// Search domains.
    pub search: Vec<String>,
    /// Resolver options.
    pub options: Vec<String>,
}

/// One resource limit.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Ulimit {
    /// Name without the prefix: `nofile`.
    pub name: String,
    /// Soft limit; -1 is unlimited.
    pub soft: i64,
    /// Hard limit; -1 is unlimited.
    pub hard: i64,
}

/// The security options that services support. Absent ones use the engine's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Privileges {
    /// The process and its children can gain no privileges by exec.
    pub no_new_privileges: bool,
    /// SELinux context.
    pub selinux: Option<SelinuxContext>,
    /// System call filter.
    pub seccomp: Option<SeccompOption>,
    /// AppArmor profile.
    pub apparmor: Option<AppArmorMode>,
}

/// An SELinux context; empty parts are the engine's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SelinuxContext {
    /// Disables SELinux separation.
    pub disable: bool,
    /// User part.
    pub user: String,
    /// Role part.
    pub role: String,
    /// Type part.
    pub kind: String,
    /// Level part.
    pub level: String,
}

/// The seccomp profile to use.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SeccompOption {
    /// The engine's default profile.
    Default,
    /// No filter.
    Unconfined,
    /// This profile, in Docker's JSON format.
    Custom(Vec<u8>),
}

/// The AppArmor profile to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AppArmorMode {
    /// The engine's default profile.
    Default,
    /// No profile.
    Disabled,
}
