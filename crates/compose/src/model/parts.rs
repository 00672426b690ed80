//! What a service is made of.

use super::*;
use crate::schema::*;

/// What another service must have reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// It runs.
    #[default]
    Started,
    /// Its health check passes.
    Healthy,
    /// It has ended with 0.
    Completed,
}

impl Condition {
    /// As files and labels have it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Started => "service_started",
            Self::Healthy => "service_healthy",
            Self::Completed => "service_completed_successfully",
        }
    }
}

/// When a container that has ended is started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// Never.
    No,
    /// Always.
    Always,
    /// Always, but for one that was stopped by hand.
    UnlessStopped,
    /// After a failure, so many times; 0 is without end.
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
    /// It is built instead, each time.
    Build,
    /// When the last pull is so many nanoseconds ago.
    Every(i64),
}

/// A line of `/etc/hosts`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExtraHost {
    /// The name.
    pub host: String,
    /// Without brackets; or `host-gateway`.
    pub address: String,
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
        /// A port; or a range or nothing, for any free one.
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

    /// Of a mount of the type `bind`.
    BindOptions {
        selinux: String = OneOf(&["z", "Z"]),
        propagation: String = OneOf(PROPAGATIONS),
        /// Outside of stacks it is set by the short form, and by a `bind` that does not say otherwise.
        create_host_path: bool = Always,
        recursive: String = OneOf(&["enabled", "disabled", "writable", "readonly"]),
    }

    /// Of a mount of the type `volume`.
    VolumeOptions { labels: Texts, nocopy: bool, subpath: String }

    /// Of a mount of the type `tmpfs`.
    TmpfsOptions { size: i64 = Size, mode: Option<u32> = Mode }

    /// Of a mount of the type `image`.
    ImageOptions { subpath: String }

    /// A secret or a config in a container.
    FileUse {
        /// Its key in the project.
        source: String = Always,
        /// As written: nothing, a name or a path.
        target: String,
        uid: String,
        gid: String,
        mode: Option<u32> = Mode,
    }

    /// A service on a network.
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
        /// Empty, or it begins with `CMD`, `CMD-SHELL` or `NONE`.
        test: Vec<String>,
        timeout: i64 = Time,
        interval: i64 = Time,
        retries: u64,
        start_period: i64 = Time,
        start_interval: i64 = Time,
        disable: bool,
    }

    /// Where logs go.
    Logging { driver: String, options: Texts }

    /// A limit of a process; -1 is none.
    Ulimit { soft: i64 = Always, hard: i64 = Always }

    /// A device of the host, or the name of one by CDI. No field is empty.
    Device { source: String = Always, target: String, permissions: String }

    /// Devices that a driver chooses.
    DeviceRequest {
        capabilities: Vec<String>,
        driver: String,
        /// -1 is all, which it is unless it or `device_ids` is given.
        count: i64,
        device_ids: Vec<String>,
        options: Texts,
    }

    /// Shares and limits of disks.
    Blkio {
        weight: u16,
        weight_device: Vec<DeviceWeight>,
        device_read_bps: Vec<DeviceRate>,
        device_read_iops: Vec<DeviceRate>,
        device_write_bps: Vec<DeviceRate>,
        device_write_iops: Vec<DeviceRate>,
    }

    /// A share of one disk.
    DeviceWeight { path: String = Always, weight: u16 }

    /// A limit of one disk.
    DeviceRate { path: String = Always, rate: i64 = Size }

    /// A command that runs in the service's container.
    Hook {
        command: Vec<String> = Always,
        user: String,
        privileged: bool,
        working_dir: String,
        environment: Variables,
    }

    /// A container that must end with 0 before the service starts.
    InitContainer {
        /// Without one, the service's.
        image: String,
        command: Vec<String>,
        user: String,
        privileged: bool,
        working_dir: String,
        environment: Variables,
        per_replica: bool,
    }

    /// What `compose watch` does.
    Develop { watch: Vec<Watch> }

    /// What follows when files change.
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

    /// An account of Windows.
    CredentialSpec { config: String, file: String, registry: String }

    /// A program that stands in for containers.
    Provider { r#type: String = Always, options: BTreeMap<String, serde_json::Value> }

    /// How a service is told of a language model.
    ModelUse { endpoint_var: String, model_var: String }
}

/// How mounts below a bind are passed on.
pub(crate) const PROPAGATIONS: &[&str] = &[
    "private", "rprivate", "shared", "rshared", "slave", "rslave",
];
