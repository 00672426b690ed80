//! This host's containers: life cycle, logs.
//!
//! [`Engine`] keeps containers under the data root, each with a record file, and runs them through the supervisor
//! (crate `sandbox`). It knows nothing of services or clusters; support for service tasks is in the crate `executor`.
//!
//! # On disk
//! ```text
//! <data root>/containers/<id>/   record, hostname, hosts, resolv.conf, <id>-json.log[.1, .2]
//! <data root>/rootfs/<id>/       upper, work and merged of the overlay, a copy of the record
//! <data root>/mount-points/      the lowest layer of every container
//! <data root>/volumes/<name>/    volume.json, _data
//! <data root>/incoming/         copies of volumes that are moving to this host
//! <data root>/networks/          <id>.json for each network of this host
//! <data root>/mounts/            parts of volumes while a container is being started
//! <data root>/imports/           archives that are being unpacked for volumes
//! <data root>/snapshots/         copies of volumes while they are exported, backed up or sent to standbys
//! <data root>/standbys/          standby copies of other hosts' volumes
//! <data root>/trash/             what is being deleted
//! ```
//! The record is on disk before a container can start, and before the supervisor forgets its end. Nothing is deleted
//! because a record is missing or damaged: see `record/load.rs`.
//!
//! # After a restart
//! After a daemon restart, the supervisor's containers are adopted. After a supervisor restart, the new one kills the
//! old one's containers and reports them as exited. After a reboot, containers that were running have exit code 255.
//!
//! # Invariants
//!
//! Each container has one authoritative record file. At startup, only data marked as unfinished or removed is deleted.
//! Nothing is deleted because something else is missing or unreadable. sled holds only the agent's journal, which is
//! safe to lose.
//!
//! Runs are numbered, so the exit of an earlier run never ends a later one. A run starts and ends under its container's
//! lock, and no code holds that lock while it waits for an exit. Addresses and ports are released before the exit is
//! reported; veth pairs are removed in the background.
//!
//! Either a container or its successor has the names and ports, never both. When one of them exits, the other one
//! serves.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

pub mod cdi;
mod clock;
mod config;
mod container;
pub mod contents;
mod create;
mod dirs;
mod end;
mod engine;
mod error;
mod events;
mod files;
mod group_sync;
mod health;
pub mod host;
mod inject;
mod interrupt;
mod limits;
mod listeners;
pub mod logs;
mod merge;
pub mod networks;
mod old_processes;
mod oom;
mod output_commit;
mod paths;
mod propagation;
mod record;
mod remap;
mod remove;
mod removed;
mod rename;
mod resources;
mod restart;
mod sharing;
pub mod signal;
mod spec;
mod start;
pub mod step;
mod stop;
pub mod streams;
mod supervise;
mod unsupported;
mod update;
mod uploads;
pub mod usage;
mod volumes;

pub use config::{
    ContainerConfig, ContainerDefaults, DEFAULT_STOP_TIMEOUT, DeviceConfig, DnsConfig,
    EngineConfig, HealthConfig, JoinedNetwork, LogConfig, MountConfig, MountKind, NetworkMode,
    PREFER_OFFLINE_VARIABLE, ReadOnlyRecursion, ResourceConfig, SeccompConfig, UlimitConfig,
    VolumeMount,
};
pub use config::{ImageMount, IpcMode, MountOrigin, NamespaceMode, RestartPolicy};
pub use dirs::ContainerDirs;
pub use end::WaitCondition;
pub use engine::Engine;
pub use error::{
    CreateError, FindError, LogError, OpenError, PauseError, RemoveError, RestartError, StartError,
    StopError, VolumeError,
};
pub use events::{ContainerAction, ContainerEvent};
pub use health::{Health, HealthStatus, PROBE_FAILED, Probe, ProbeResult};
pub use inject::{Injected, InjectedFile, InjectedVariable, MountPoints};
pub use limits::{check as check_ulimits, lower as lower_ulimits};
pub use networks::{ClusterNetworks, LeaseRequest, NetworkError};
pub use output_commit::OutputGate;
pub use record::{ContainerRecord, ContainerView, EXIT_UNKNOWN, Phase, Process, State};
pub use remove::RemoveOptions;
pub use rename::RenameError;
pub use sandbox::spec::DEFAULT_SHM_SIZE as SHM_SIZE;
pub use sandbox::tcp::round_trip;
pub use sandbox::tuning::{DiskLimit, DiskRate, Tuning};
pub use sandbox::{MASKED_PATHS, READONLY_PATHS, Support, boot_time};
pub use stop::StopOptions;
pub use unsupported::{ProcessError, check_processes};
pub use update::UpdateError;
pub use volumes::lease::Lease;
pub use volumes::{
    ANONYMOUS_LABEL, LOCAL_DRIVER, Pruned, Volume, VolumeEvent, VolumeMark, VolumeRequest,
    VolumeView,
};
pub use volumes::{
    DiskWatches, ReadBack, ReadBackStep, RoundOptions, StandbyCopy, StandbySnapshot, StandbySource,
};
pub use volumes::{
    IncomingCopy, MoveSource, PreparedSnapshot, RestoreTest, Snapshot, Stored, Transfer, Urgency,
};
