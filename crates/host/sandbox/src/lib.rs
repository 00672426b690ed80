//! One container: namespaces, cgroups, mounts, seccomp, capabilities; and the supervisor.
//!
//! Two halves that share only [`spec`], [`state`] and the wire format:
//!
//! * the **supervisor** ([`supervisor_main`]): a small, single-threaded process per host, parent of
//!   all containers. It clones them, writes their log files, reaps them and outlives the daemon;
//! * the **client** ([`client::Supervisor`]): what the daemon uses, on tokio, to drive it.
//!
//! A client that does not read slows down only the process that it is attached to, never the supervisor. Its stream has
//! its own socket. Only an empty chunk closes the process's input, so the input stays open if the daemon dies.

pub mod activity;
mod base64_bytes;
mod cgroup;
pub mod client;
mod container;
mod ending;
pub mod extents;
pub mod gate;
mod heap;
pub mod helper;
mod identity;
mod kernel;
mod lease;
mod logfile;
mod memory;
mod orphans;
mod procfs;
mod protocol;
mod record;
mod remap;
pub mod resolver;
mod seccomp;
pub mod spec;
pub mod state;
mod stopping;
mod storage;
pub mod streams;
mod supervisor;
mod supervisor_dirs;
mod sys;
pub mod systemd;
pub mod tcp;
pub mod tuning;
mod unprivileged;
mod unread;

const _: () = assert!(
    !rooted::IS_PORTABLE,
    "the daemon needs openat2: build it without the feature platform/portable"
);

pub use cgroup::support::Support;
pub use cgroup::{
    OomWatch, change_limits, cpu_bandwidth, leave_root_cgroup, meter, slice_path, totals,
};
pub use client::{
    ClientError, ConnectError, ExecError, ExecHandle, StartError, Started, Supervisor,
    SupervisorConfig, TimedFreeze, unsupported_containers,
};
pub use container::apparmor::Confinement;
pub use container::filesystems::{MASKED_PATHS, READONLY_PATHS};
pub use container::view::{Owners, View, volatile_overlay};
pub use heap::{return_freed_memory, trim_heap};
pub use kernel::{acts_old, takes_single_layers};
pub use lease::{Fencing, VolumeLease, boot_time};
pub use memory::available_memory;
pub use orphans::{OrphanError, kill_orphans};
pub use remap::{IdRange, Remap};
pub use seccomp::profile_text;
pub use spec::{ContainerSpec, ExecSpec};
pub use state::{ContainerState, Event, ExecResult, Exit, FreezeEnd, Status};
pub use stopping::{ABSENCE_LIMIT, STOPPED_WITH_HOST, STOPPED_WITHOUT_DAEMON, StopRule};
pub use storage::overlay_obstacle;
pub use supervisor::supervisor_main;
pub use supervisor_dirs::SHUTDOWN_MARK;
pub use sys::make_read_only;
pub use unprivileged::drop_privileges;
pub use unread::all_read;
