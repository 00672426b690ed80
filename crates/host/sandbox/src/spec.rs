//! The daemon's request for one fully resolved container (no image, no cluster). It is sent as JSON over the
//! supervisor's socket. Unknown fields are ignored, so that an older supervisor that outlived an upgrade still
//! understands a newer daemon.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::container::{self, capabilities};
use crate::stopping::StopRule;
use crate::streams::TerminalSize;

/// Docker's default size of `/dev/shm`: 64 MiB.
pub const DEFAULT_SHM_SIZE: u64 = 64 << 20;
/// The default size in bytes at which a log file is rotated: 10 MiB.
pub const DEFAULT_LOG_MAX_SIZE: u64 = 10 << 20;
/// The default number of log files to keep, including the current one.
pub const DEFAULT_LOG_MAX_FILES: u32 = 3;
/// The maximum output kept from an exec process: 1 MiB. Docker keeps 4096 bytes from a health check. This limit leaves
/// room for other uses and bounds the supervisor's memory.
pub const MAX_EXEC_OUTPUT: usize = 1 << 20;

/// One container to run.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The container's ID: 64 hexadecimal digits. It is also the name of its cgroups.
    pub id: String,
    /// The run number, starting at 1. A later run replaces one that has exited.
    pub run: u64,
    /// The root filesystem.
    pub rootfs: Rootfs,
    /// The command and its arguments. The command is looked up in the container's `PATH`.
    pub args: Vec<String>,
    /// `NAME=value`; `PATH`, `HOSTNAME` and `HOME` are added when absent, as Docker does.
    pub env: Vec<String>,
    /// Working directory inside the container; created when absent; "" is `/`.
    pub cwd: String,
    /// Docker's syntax: "", `uid`, `uid:gid`, `name`, `name:group`; resolved by the container's
    /// own `/etc/passwd` and `/etc/group`.
    pub user: String,
    /// Host name, set in the container's own UTS namespace.
    pub hostname: String,
    /// Host file that is bind mounted onto `/etc/hosts`.
    #[serde(default)]
    pub hosts_file: Option<PathBuf>,
    /// Host file that is bind mounted onto `/etc/hostname`.
    #[serde(default)]
    pub hostname_file: Option<PathBuf>,
    /// Host file that is bind mounted onto `/etc/resolv.conf`.
    #[serde(default)]
    pub resolv_file: Option<PathBuf>,
    /// The network namespace.
    pub network: Network,
    /// The other namespaces.
    #[serde(default)]
    pub namespaces: Namespaces,
    /// Domain name, set in the container's own UTS namespace.
    #[serde(default)]
    pub domain_name: String,
    /// Device cgroup rules, which allow access without creating nodes: `c 13:* rwm`.
    #[serde(default)]
    pub device_rules: Vec<String>,
    /// Overrides [`crate::MASKED_PATHS`].
    #[serde(default)]
    pub masked_paths: Option<Vec<String>>,
    /// Overrides [`crate::READONLY_PATHS`].
    #[serde(default)]
    pub readonly_paths: Option<Vec<String>>,
    /// Bind and tmpfs mounts. Parents are mounted first, regardless of their order here.
    #[serde(default)]
    pub mounts: Vec<Mount>,
    /// All volumes that it writes to, since any of them may get a lease later.
    #[serde(default)]
    pub leases: Vec<crate::VolumeLease>,
    /// The gate that it is behind, if it takes part in [output commit](crate::gate).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<Gate>,
    /// Whether the root (not the mounts on it) is read-only.
    #[serde(default)]
    pub readonly_root: bool,
    /// Whether writes to the root need not survive a power loss. Otherwise the container's exit waits until the kernel
    /// has synced the entire underlying filesystem.
    #[serde(default)]
    pub volatile: bool,
    /// Whether PID 1 is a small init that starts the command, forwards signals and reaps orphans (Docker's `--init`).
    /// The init comes from the supervisor, not from the image.
    #[serde(default)]
    pub init: bool,
    /// Whether standard input, output and error are a terminal from the container's own devpts, which is also at
    /// `/dev/console`. Its output is logged as `stdout`.
    #[serde(default)]
    pub tty: bool,
    /// The terminal's initial size.
    #[serde(default)]
    pub terminal_size: TerminalSize,
    /// Whether standard input comes from attached clients. Otherwise it is `/dev/null`.
    #[serde(default)]
    pub open_stdin: bool,
    /// Supplementary groups, by number or by name in the container's own `/etc/group`.
    #[serde(default)]
    pub groups: Vec<String>,
    /// Devices of the host.
    #[serde(default)]
    pub devices: Vec<Device>,
    /// Programs of the host that run before the container changes to its root.
    #[serde(default)]
    pub hooks: Option<Hooks>,
    /// Restrictions of bind mounts, by target.
    #[serde(default)]
    pub mount_restrictions: BTreeMap<PathBuf, Vec<MountRestriction>>,
    /// Privileged mode: all capabilities of the host's root, all devices, writable `/sys` and cgroups, no masked
    /// paths, and no seccomp filter except a custom one.
    #[serde(default)]
    pub privileged: bool,
    /// The user namespace mapping, if any.
    #[serde(default)]
    pub remap: Option<crate::Remap>,
    /// The AppArmor profile. If AppArmor is not active, only `unconfined` is accepted.
    #[serde(default)]
    pub apparmor_profile: Option<String>,
    /// Files that the container gets in memory: secrets and configs.
    #[serde(default)]
    pub files: Vec<InjectedFile>,
    /// Files and directories that it gets in memory, and that its user owns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trees: Vec<InjectedTree>,
    /// Directories that are created if they are missing, in this order. Its user gets those that are root's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub user_directories: Vec<PathBuf>,
    /// Sets the no_new_privs bit: no set-uid program raises privileges.
    #[serde(default)]
    pub no_new_privileges: bool,
    /// Capabilities added to Docker's default ones; with or without `CAP_`; "ALL".
    #[serde(default)]
    pub cap_add: Vec<String>,
    /// Capabilities removed from Docker's default ones; with or without `CAP_`; "ALL".
    #[serde(default)]
    pub cap_drop: Vec<String>,
    /// `(name, value)` with dots in the name; only sysctls of the container's own namespaces.
    #[serde(default)]
    pub sysctls: Vec<(String, String)>,
    /// The process's resource limits. Those not listed are inherited from the supervisor.
    #[serde(default)]
    pub rlimits: Vec<Rlimit>,
    /// -1000 to 1000; 0 when absent.
    #[serde(default)]
    pub oom_score_adj: Option<i32>,
    /// The size of `/dev/shm` in bytes. With 0, it is not mounted.
    #[serde(default = "default_shm_size")]
    pub shm_size: u64,
    /// The seccomp filter.
    #[serde(default)]
    pub seccomp: Seccomp,
    /// Cgroup limits.
    #[serde(default)]
    pub resources: Resources,
    /// Like dockerd's `--cgroup-parent` with the cgroupfs driver, for example `/docker`. The container's cgroup is
    /// `<cgroup_parent>/<id>`.
    pub cgroup_parent: String,
    /// Where standard output and error go.
    pub log: LogFile,
    /// How the supervisor stops the container when no daemon does.
    #[serde(default)]
    pub stop: StopRule,
}

/// What the supervisor needs to put a container with [`Network::Joined`] behind a gate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gate {
    /// The file with its stack's marks.
    pub marks: PathBuf,
    /// The client's descriptor of the socket that gets the container's packets. It stays open until the start is answered.
    pub queue: i32,
}

fn default_shm_size() -> u64 {
    DEFAULT_SHM_SIZE
}

/// A root file system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rootfs {
    /// An overlay of read-only layers and one writable layer. All directories must exist, and `upper` and `work` must
    /// be on one filesystem. Without a lower layer, `upper` alone is the root.
    Overlay {
        /// Read-only layers, the top one first.
        lower: Vec<PathBuf>,
        /// The writable layer.
        upper: PathBuf,
        /// The overlay's work directory.
        work: PathBuf,
        /// Where it is mounted, in the container's own mount namespace only.
        merged: PathBuf,
    },
}

/// A network namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Network {
    /// The host's namespace.
    Host,
    /// A new namespace in which only the loopback device is up.
    Loopback,
    /// An externally managed namespace that is mounted on this file.
    Joined(PathBuf),
}

/// A container's namespaces other than the mount, network and user namespaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Namespaces {
    /// The PID namespace.
    pub pid: Namespace,
    /// The IPC namespace: shared memory including `/dev/shm`, semaphores and message queues.
    pub ipc: Namespace,
    /// The UTS namespace, which holds the hostname.
    pub uts: Namespace,
    /// Whether the container uses the host's cgroup namespace.
    pub host_cgroup: bool,
}

/// The owner of a namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Namespace {
    /// The container's own.
    #[default]
    Own,
    /// The host's.
    Host,
    /// That of a running container, possibly under another supervisor.
    Of {
        /// That container's ID.
        id: String,
        /// The PID of its first process.
        pid: i32,
    },
}

/// A mount on the container's root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mount {
    /// A host directory or file.
    Bind {
        /// Absolute path on the host; must exist.
        source: PathBuf,
        /// The absolute path in the container. Symlinks are resolved inside the container's root. If it is missing, it
        /// is created as a directory or an empty file to match the source.
        target: PathBuf,
        /// Whether the mount is read-only. For a recursive bind, `readonly_recursive` controls the submounts.
        #[serde(default)]
        readonly: bool,
        /// What `readonly` means for the mounts below the source.
        #[serde(default)]
        readonly_recursive: ReadOnlyRecursion,
        /// Whether mounts below the source are included (Docker's default).
        #[serde(default = "yes")]
        recursive: bool,
        /// How later mounts propagate between host and container.
        #[serde(default)]
        propagation: Propagation,
    },
    /// A file system in memory.
    Tmpfs {
        /// Absolute path in the container; created when absent.
        target: PathBuf,
        /// Limit in bytes; the kernel's default is half the memory.
        #[serde(default)]
        size: Option<u64>,
        /// Mode of its root directory; 0o1777 when absent.
        #[serde(default)]
        mode: Option<u32>,
        /// Mount options as in Docker's `--tmpfs`: `ro`, `rw`, `exec`, `noexec`, `suid`, `nosuid`,
        /// `dev`, `nodev`, `uid=`, `gid=`, `nr_inodes=`, `size=`, `mode=`. Without any it is
        /// `nosuid,nodev,noexec`.
        #[serde(default)]
        options: Vec<String>,
    },
}

fn yes() -> bool {
    true
}

impl Mount {
    /// Path in the container.
    pub fn target(&self) -> &std::path::Path {
        match self {
            Mount::Bind { target, .. } | Mount::Tmpfs { target, .. } => target,
        }
    }
}

/// Mount propagation, as in mount_namespaces(7). The variants with `r` also apply to submounts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Propagation {
    /// Neither direction.
    Private,
    /// Neither direction, for the whole tree (Docker's default).
    #[default]
    Rprivate,
    /// From the host into the container.
    Slave,
    /// From the host into the container, for the whole tree.
    Rslave,
    /// Like `Rslave`, but a source whose mount does not propagate is accepted, and stays private.
    RslaveIfShared,
    /// Both directions.
    Shared,
    /// Both directions, for the whole tree.
    Rshared,
}

/// What a read-only bind means for the mounts below its source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadOnlyRecursion {
    /// They become read-only where the kernel can do that (Docker's default).
    #[default]
    IfPossible,
    /// They stay as they are (Docker's `ReadOnlyNonRecursive`).
    Off,
    /// They become read-only, or the container does not start (Docker's `ReadOnlyForceRecursive`).
    Force,
}

/// A device of the host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// A device node on the host, or a directory whose nodes are all added.
    pub host: PathBuf,
    /// Absolute path in the container.
    pub container: PathBuf,
    /// A subset of `rwm`: read, write, mknod.
    pub permissions: String,
    /// What does not come from the host's node.
    #[serde(default)]
    pub settings: NodeSettings,
}

/// Settings of a device node that replace those of the host's node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSettings {
    /// Whether it is a block device, and its major and minor number. With these, the host needs no node.
    pub identity: Option<(bool, u32, u32)>,
    /// Permissions, for example 0o666.
    pub mode: Option<u32>,
    /// Owner.
    pub uid: Option<u32>,
    /// Group.
    pub gid: Option<u32>,
    /// Whether an absent owner or group is that of the container's user, unless that is 0.
    #[serde(default)]
    pub for_user: bool,
}

/// What the files of a mount cannot do, as in mount(8).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountRestriction {
    /// `nosuid`.
    NoSuid,
    /// `nodev`.
    NoDev,
    /// `noexec`.
    NoExec,
}

/// The `createContainer` hooks of the OCI runtime specification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hooks {
    /// The directory whose `config.json` tells the hooks where the root is mounted.
    pub bundle: PathBuf,
    /// The programs, in order.
    pub programs: Vec<Hook>,
}

/// One program of the host. It runs as root in the container's namespaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    /// Absolute path on the host.
    pub path: PathBuf,
    /// The arguments, starting with the program's name.
    pub args: Vec<String>,
    /// Its whole environment: `NAME=value`.
    pub env: Vec<String>,
    /// The seconds after which it is killed and the start fails.
    pub timeout: u32,
}

/// A file whose content is in the request. It is stored only in memory and mounted read-only.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InjectedFile {
    /// Absolute path in the container; created when absent, with its parents.
    pub target: PathBuf,
    /// Owner.
    #[serde(default)]
    pub uid: u32,
    /// Group.
    #[serde(default)]
    pub gid: u32,
    /// Permissions, for example 0o444.
    pub mode: u32,
    /// Content; base64 in JSON.
    #[serde(with = "crate::base64_bytes")]
    pub data: Vec<u8>,
}

/// Omits the content, which may be a secret.
impl std::fmt::Debug for InjectedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let InjectedFile {
            target,
            uid,
            gid,
            mode,
            data,
        } = self;
        let (target, length) = (target.display(), data.len());
        write!(
            f,
            "InjectedFile({target} {uid}:{gid} {mode:o}, {length} bytes)"
        )
    }
}

/// A file, or a directory with all below it. It is stored only in memory, and its content cannot be changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InjectedTree {
    /// Absolute path in the container; created when absent, with its parents.
    pub target: PathBuf,
    /// The first has an empty path and is not a link. Each other one comes after its directory.
    pub entries: Vec<TreeEntry>,
    /// Whether owners and modes may be changed, as far as the kernel allows that. Otherwise it is mounted read-only.
    #[serde(default)]
    pub accepts_chown: bool,
    /// The user and the group that own it, unless the container's user could then not read it.
    #[serde(default)]
    pub owner: Option<(u32, u32)>,
}

impl InjectedTree {
    /// The permissions, if it is an empty file that is only created, and not mounted.
    pub fn writable_file(&self) -> Option<u32> {
        let first = self
            .entries
            .first()
            .filter(|it| it.kind == EntryKind::File)?;
        (first.mode & notation::mounts::WRITABLE_FILE != 0).then_some(first.mode & 0o777)
    }
}

/// A part of an [`InjectedTree`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeEntry {
    /// Relative to the tree's target.
    pub path: PathBuf,
    /// Its type.
    pub kind: EntryKind,
    /// Permissions.
    pub mode: u32,
    /// A file's content, or what a link points to; base64 in JSON.
    #[serde(with = "crate::base64_bytes")]
    pub data: Vec<u8>,
}

/// The type of a [`TreeEntry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Link,
}

/// Omits the content, which may be a secret.
impl std::fmt::Debug for TreeEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}({})", self.kind, self.path.display())
    }
}

/// A command to run in a running container: a health check or `docker exec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecSpec {
    /// The command and its arguments. The command is looked up in the container's `PATH`.
    pub args: Vec<String>,
    /// `NAME=value` entries that extend or override the container's environment.
    #[serde(default)]
    pub env: Vec<String>,
    /// Working directory; "" is the container's.
    #[serde(default)]
    pub cwd: String,
    /// As [`ContainerSpec::user`]; "" is the container's.
    #[serde(default)]
    pub user: String,
    /// A terminal of the container's devpts as standard input, output and error.
    #[serde(default)]
    pub tty: bool,
    /// The terminal's initial size.
    #[serde(default)]
    pub terminal_size: TerminalSize,
    /// As [`ContainerSpec::open_stdin`].
    #[serde(default)]
    pub open_stdin: bool,
    /// Grants all capabilities of the host's root. All other settings stay those of the container.
    #[serde(default)]
    pub privileged: bool,
    /// The number of leading bytes of combined standard output and error to keep, at most [`MAX_EXEC_OUTPUT`]. The
    /// rest is read and discarded.
    #[serde(default)]
    pub max_output: usize,
}

impl ExecSpec {
    /// Runs the validation that the supervisor performs before an exec.
    ///
    /// # Errors
    /// Returns a message for the user if the spec is invalid.
    pub fn check(&self) -> Result<(), String> {
        container::exec::validate(self)
    }
}

/// One resource limit, as in setrlimit(2).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rlimit {
    /// Docker's name: `nofile`, `nproc`, `core`, `memlock`, ...
    pub name: String,
    /// Soft limit; `u64::MAX` is unlimited.
    pub soft: u64,
    /// Hard limit; `u64::MAX` is unlimited.
    pub hard: u64,
}

/// Which system calls the container may make.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Seccomp {
    /// Docker's default allow-list for the native architecture; nothing when privileged.
    #[default]
    Default,
    /// No filter.
    Unconfined,
    /// A profile in Docker's JSON format; its rules for the native architecture.
    Custom(String),
}

/// Cgroup limits; `None` is unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    /// CPU time per second, in billionths of a CPU (1_500_000_000 is one and a half CPUs).
    #[serde(default)]
    pub nano_cpus: Option<u64>,
    /// Memory in bytes. Swap is limited to the same amount where the kernel accounts for it.
    #[serde(default)]
    pub memory_bytes: Option<u64>,
    /// Number of processes and threads.
    #[serde(default)]
    pub pids_limit: Option<u64>,
    /// The advanced limits.
    #[serde(default)]
    pub tuning: crate::tuning::Tuning,
}

/// Where standard output and error go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogFile {
    /// Docker's json-file format. A full file is renamed to `path.1`, that one to `path.2`, and so
    /// on.
    JsonFile {
        /// The current file; its directory exists.
        path: PathBuf,
        /// Bytes at which the file is rotated.
        #[serde(default = "default_max_size")]
        max_size: u64,
        /// Files that are kept, the current one included; at least 1.
        #[serde(default = "default_max_files")]
        max_files: u32,
        /// Attributes written into each entry, for log collectors.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        attrs: BTreeMap<String, String>,
    },
}

fn default_max_size() -> u64 {
    DEFAULT_LOG_MAX_SIZE
}

fn default_max_files() -> u32 {
    DEFAULT_LOG_MAX_FILES
}

impl LogFile {
    /// A json-file with Docker-like rotation at 10 MiB, three files.
    pub fn json_file(path: impl Into<PathBuf>) -> LogFile {
        LogFile::JsonFile {
            path: path.into(),
            max_size: DEFAULT_LOG_MAX_SIZE,
            max_files: DEFAULT_LOG_MAX_FILES,
            attrs: [].into(),
        }
    }

    /// The current file.
    pub fn path(&self) -> &std::path::Path {
        match self {
            LogFile::JsonFile { path, .. } => path,
        }
    }
}

/// Omits the environment and the files, which may contain secrets.
impl std::fmt::Debug for ContainerSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ContainerSpec")
            .field("id", &self.id)
            .field("args", &self.args)
            .finish_non_exhaustive()
    }
}

impl ContainerSpec {
    /// Whether the container may use only Docker's default devices.
    pub(crate) fn has_usual_devices(&self) -> bool {
        self.devices.is_empty() && self.device_rules.is_empty() && !self.privileged
    }

    /// A container with Docker's defaults: no limits, default capabilities and seccomp, loopback
    /// only.
    pub fn new(
        id: impl Into<String>,
        rootfs: Rootfs,
        args: Vec<String>,
        cgroup_parent: impl Into<String>,
        log: LogFile,
    ) -> Self {
        let id = id.into();
        ContainerSpec {
            hostname: id.chars().take(12).collect(),
            id,
            run: crate::state::first_run(),
            rootfs,
            args,
            env: Vec::new(),
            cwd: String::new(),
            user: String::new(),
            hosts_file: None,
            hostname_file: None,
            resolv_file: None,
            network: Network::Loopback,
            namespaces: Namespaces::default(),
            domain_name: String::new(),
            device_rules: Vec::new(),
            masked_paths: None,
            readonly_paths: None,
            mounts: Vec::new(),
            leases: Vec::new(),
            gate: None,
            readonly_root: false,
            volatile: false,
            init: false,
            tty: false,
            terminal_size: TerminalSize::default(),
            open_stdin: false,
            groups: Vec::new(),
            devices: Vec::new(),
            hooks: None,
            mount_restrictions: BTreeMap::new(),
            privileged: false,
            remap: None,
            apparmor_profile: None,
            files: Vec::new(),
            trees: Vec::new(),
            user_directories: Vec::new(),
            no_new_privileges: false,
            cap_add: Vec::new(),
            cap_drop: Vec::new(),
            sysctls: Vec::new(),
            rlimits: Vec::new(),
            oom_score_adj: None,
            shm_size: DEFAULT_SHM_SIZE,
            seccomp: Seccomp::Default,
            resources: Resources::default(),
            cgroup_parent: cgroup_parent.into(),
            log,
            stop: StopRule::default(),
        }
    }

    /// Runs the supervisor's validation, assuming that the caller has the same capabilities. It rejects invalid names,
    /// numbers and paths, and features that this kernel lacks.
    ///
    /// # Errors
    /// Returns a message for the user if the spec is invalid.
    pub fn check(&self) -> Result<(), String> {
        let available = capabilities::available()
            .map_err(|error| format!("cannot read this process's capabilities: {error}"))?;
        container::validate(self, available).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_printed() {
        let rootfs = Rootfs::Overlay {
            lower: vec![],
            upper: "/u".into(),
            work: "/w".into(),
            merged: "/m".into(),
        };
        let log = LogFile::JsonFile {
            path: "/log".into(),
            max_size: 1,
            max_files: 1,
            attrs: [].into(),
        };
        let mut spec = ContainerSpec::new("c1", rootfs, vec!["sh".into()], "", log);
        spec.env = vec!["PASSWORD=hunter2".into()];
        spec.files = vec![InjectedFile {
            target: "/run/secrets/a".into(),
            uid: 0,
            gid: 0,
            mode: 0o400,
            data: b"hunter2".to_vec(),
        }];
        let printed = format!("{spec:?} {spec:#?} {:?}", spec.files);
        assert!(printed.contains("c1"), "{printed}");
        assert!(!printed.contains("hunter2"), "{printed}");
        assert!(
            !printed.contains(&format!("{:?}", b"hunter2")[1..]),
            "{printed}"
        );
    }
}
