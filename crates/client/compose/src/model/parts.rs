//! The component types of a service.

use super::*;
use crate::schema::*;

/// The state that a dependency must reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// The dependency is running.
    #[default]
    Started,
    /// The dependency's health check passes.
    Healthy,
    /// The dependency has exited with code 0.
    Completed,
}

impl Condition {
    /// The spelling used in files and labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Started => "service_started",
            Self::Healthy => "service_healthy",
            Self::Completed => "service_completed_successfully",
        }
    }
}

/// When a container that has exited is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// Never.
    No,
    /// Always.
    Always,
    /// Always, unless it was stopped manually.
    UnlessStopped,
    /// After a failure, up to this many times; 0 means unlimited.
    OnFailure(u64),
}

/// When an image is pulled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullPolicy {
    /// When the host lacks it.
    Missing,
    /// Each time.
    Always,
    /// Never.
    Never,
    /// The image is always built instead.
    Build,
    /// When the last pull is at least this many nanoseconds old.
    Every(i64),
}

/// A line of `/etc/hosts`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtraHost {
    /// The name.
    pub host: String,
    /// The address without brackets, or `host-gateway`.
    pub address: String,
}

impl Mount {
    /// Whether `bind` is given for more than the SELinux label of a volume.
    pub(crate) fn has_bind_options(&self) -> bool {
        let bind = &self.bind;
        match self.r#type == "volume" && !bind.selinux.is_empty() {
            true => !(bind.propagation.is_empty() && bind.recursive.is_empty()),
            false => *bind != BindOptions::default(),
        }
    }
}

record! {
    /// One entry of `depends_on`.
    Dependency { condition: Condition = Always, restart: bool, required: bool = Always }

    /// A published port.
    Port {
        name: String,
        /// Never empty.
        mode: String = OneOf(&["ingress", "host"]),
        host_ip: String,
        target: u16 = Always,
        /// A port. A range or an empty string selects any free port.
        published: String,
        /// Never empty.
        protocol: String = OneOf(&["tcp", "udp", "sctp"]),
        app_protocol: String,
    }

    /// One entry of a service's `volumes`.
    Mount {
        /// Never empty.
        r#type: String = OneOf(&["bind", "volume", "tmpfs", "image", "npipe", "cluster"]),
        /// An absolute path, the key of a volume in the project, or an image. An anonymous volume has none.
        source: String,
        target: String = Always,
        read_only: bool,
        consistency: String,
        bind: BindOptions,
        volume: VolumeOptions,
        tmpfs: TmpfsOptions,
        image: ImageOptions,
    }

    /// The options of a `bind` mount.
    BindOptions {
        selinux: String = OneOf(&["z", "Z"]),
        propagation: String = OneOf(PROPAGATIONS),
        /// Outside of stacks, true by default for the short form and when `bind` is given.
        create_host_path: bool = Always,
        recursive: String = OneOf(&["enabled", "disabled", "writable", "readonly"]),
    }

    /// The options of a `volume` mount.
    VolumeOptions { labels: Texts, nocopy: bool, subpath: String }

    /// The options of a `tmpfs` mount.
    TmpfsOptions { size: i64 = Size, mode: Option<u32> = Mode }

    /// The options of an `image` mount.
    ImageOptions { subpath: String }

    /// A secret or a config in a container.
    FileUse {
        /// Its key in the project.
        source: String = Always,
        /// As written: empty, a name or a path.
        target: String,
        uid: String,
        gid: String,
        mode: Option<u32> = Mode,
    }

    /// A service's settings on one network.
    Attachment {
        aliases: Vec<String>,
        driver_opts: Texts,
        gw_priority: i64,
        interface_name: String,
        ipv4_address: String,
        ipv6_address: String,
        link_local_ips: Vec<String>,
        mac_address: String,
        priority: i64,
    }

    /// A health check.
    Healthcheck {
        /// Empty, or starts with `CMD`, `CMD-SHELL` or `NONE`.
        test: Vec<String>,
        timeout: i64 = Time,
        interval: i64 = Time,
        retries: u64,
        start_period: i64 = Time,
        start_interval: i64 = Time,
        disable: bool,
    }

    /// The log driver and its options.
    Logging { driver: String, options: Texts }

    /// A resource limit of a process; -1 means unlimited.
    Ulimit { soft: i64 = Always, hard: i64 = Always }

    /// A host device, or a CDI device name. No field is empty.
    Device { source: String = Always, target: String, permissions: String }

    /// Devices that a driver chooses.
    DeviceRequest {
        capabilities: Vec<String>,
        driver: String,
        /// -1 means all devices, which is the default unless `device_ids` is given.
        count: i64,
        device_ids: Vec<String>,
        options: Texts,
    }

    /// Block I/O weights and limits.
    Blkio {
        weight: u16,
        weight_device: Vec<DeviceWeight>,
        device_read_bps: Vec<DeviceRate>,
        device_read_iops: Vec<DeviceRate>,
        device_write_bps: Vec<DeviceRate>,
        device_write_iops: Vec<DeviceRate>,
    }

    /// The I/O weight on one device.
    DeviceWeight { path: String = Always, weight: u16 }

    /// The I/O limit on one device.
    DeviceRate { path: String = Always, rate: i64 = Size }

    /// A command that runs in the service's container.
    Hook {
        command: Vec<String> = Always,
        user: String,
        privileged: bool,
        working_dir: String,
        environment: Variables,
    }

    /// A container that must exit with code 0 before the service starts.
    InitContainer {
        /// Defaults to the service's image.
        image: String,
        command: Vec<String>,
        user: String,
        privileged: bool,
        working_dir: String,
        environment: Variables,
        per_replica: bool,
    }

    /// The settings of `compose watch`.
    Develop { watch: Vec<Watch> }

    /// The action to take when files change.
    Watch {
        /// Absolute.
        path: String = Always,
        /// Never empty.
        action: String = OneOf(&["rebuild", "restart", "sync", "sync+restart", "sync+exec"]),
        target: String,
        exec: Option<Hook>,
        include: Vec<String>,
        ignore: Vec<String>,
        initial_sync: bool,
    }

    /// A Windows service account.
    CredentialSpec { config: String, file: String, registry: String }

    /// An external command that provides the service instead of containers.
    Provider { r#type: String = Always, options: BTreeMap<String, serde_json::Value> }

    /// The variables that pass a language model to a service.
    ModelUse { endpoint_var: String, model_var: String }
}

/// The mount propagation modes of a bind mount.
pub(crate) const PROPAGATIONS: &[&str] = &[
    "private", "rprivate", "shared", "rshared", "slave", "rslave",
];
