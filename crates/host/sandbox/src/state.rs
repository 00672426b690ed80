//! The container states and exits that the supervisor reports.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The run number under supervisors that do not number runs.
pub(crate) fn first_run() -> u64 {
    1
}

/// One container as the supervisor knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerState {
    /// The container's ID.
    pub id: String,
    /// The run number.
    #[serde(default = "first_run")]
    pub run: u64,
    /// Whether it is paused.
    #[serde(default)]
    pub frozen: bool,
    /// The process ID of its init, in the supervisor's PID namespace, or 0 during setup.
    pub pid: i32,
    /// The start time of that process in clock ticks since boot (field 22 of `/proc/PID/stat`). Together with the PID,
    /// it identifies a process uniquely.
    pub start_time: u64,
    /// The lifecycle status.
    pub status: Status,
    /// When its command was executed, in nanoseconds since 1970.
    pub started_at: u64,
    /// Its current log file.
    pub log_path: PathBuf,
    /// Its cgroup below each hierarchy's root: `<cgroup_parent>/<id>`.
    pub cgroup: String,
}

/// The lifecycle status of a container that the supervisor holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// It is being set up, and the `start` has no reply yet. The requesting client may have disconnected.
    Starting,
    /// Its command is running.
    Running,
    /// It has exited, and the exit has not been acknowledged.
    Exited(Exit),
}

/// How a container exited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The number of the run that exited.
    #[serde(default = "first_run")]
    pub run: u64,
    /// The main process's exit status, or 128 plus the signal that killed it.
    pub exit_code: i32,
    /// Whether the OOM killer killed one of its processes.
    pub oom_killed: bool,
    /// When it exited, in nanoseconds since 1970.
    pub finished_at: u64,
    /// The reason if the process did not exit on its own. Otherwise empty.
    pub error: String,
}

/// How an exec process exited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecResult {
    /// The process's exit status, or 128 plus the signal that killed it.
    pub exit_code: i32,
    /// The first bytes of its standard output and error together, in the order of writing; base64 in
    /// JSON.
    #[serde(with = "crate::base64_bytes")]
    pub output: Vec<u8>,
    /// Whether the output exceeded the requested limit.
    pub truncated: bool,
}

/// Why the containers of a [`TimedFreeze`](crate::TimedFreeze) were thawed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FreezeEnd {
    /// The client asked for it.
    Released,
    /// The time was up.
    Deadline,
    /// One of them was stopped or killed.
    Stopped,
}

/// An event from the supervisor. `Exited` is repeated on each new connection until it is acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A started container has exited, and all its output is in the log file.
    Exited {
        /// The container's ID.
        id: String,
        /// How it exited.
        exit: Exit,
    },
    /// A container was frozen because a lease has expired, or has its leases again. Repeated on each new connection.
    Fencing {
        /// The container's ID.
        id: String,
        /// The run number.
        run: u64,
        /// Its new state.
        fencing: crate::Fencing,
    },
    /// The connection is lost. This is the last event: reconnect, or start a new supervisor.
    SupervisorLost,
}
