//! A container's persisted record and state.

pub(crate) mod file;
pub(crate) mod load;
mod released;

use crate::config::ContainerConfig;
use crate::health::{Health, Probe};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;

/// Docker's exit code for a container whose exit was not observed.
pub const EXIT_UNKNOWN: i32 = 255;
/// Docker's exit code for a start that failed for a reason other than its command.
pub(crate) const EXIT_NOT_STARTED: i32 = 128;

/// A container's identity and configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ContainerRecord {
    /// 64 hexadecimal digits.
    pub id: String,
    /// The creation time in nanoseconds since 1970.
    pub created_at: u64,
    /// The requested configuration.
    pub config: ContainerConfig,
    /// Id of the image, `sha256:…`.
    pub image_id: String,
    /// The digest by which its root's layers are held; see `images::LayerHold`.
    pub layers: Option<images::Digest>,
    /// The effective process, with the image's defaults applied.
    pub process: Process,
    /// The current log file.
    pub log_path: PathBuf,
}

/// What runs in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// Entrypoint in effect; empty when there is none.
    pub entrypoint: Vec<String>,
    /// Command in effect, the entrypoint's arguments if there is one.
    pub command: Vec<String>,
    /// Environment in effect.
    pub env: Vec<String>,
    /// The variables set by the user and the image, without the engine's additions. Absent in records of 0.1.0.
    #[serde(default)]
    pub declared_env: Option<Vec<String>>,
    /// Working directory in effect.
    pub working_dir: String,
    /// User in effect.
    pub user: String,
    /// Host name in effect.
    pub hostname: String,
    /// Number of the stop signal.
    pub stop_signal: i32,
    /// Labels in effect, the image's included.
    pub labels: std::collections::BTreeMap<String, String>,
    /// Health check in effect; none when there is nothing to check.
    #[serde(default)]
    pub probe: Option<Probe>,
}

impl Process {
    /// The command and its arguments.
    pub fn args(&self) -> Vec<String> {
        [self.entrypoint.as_slice(), self.command.as_slice()].concat()
    }
}

/// A container's life cycle state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// Phase.
    pub phase: Phase,
    /// How often the container was started: the number of the current or last run.
    #[serde(default)]
    pub run: u64,
    /// Process id of its init, as this daemon sees it; 0 unless it runs.
    pub pid: i32,
    /// When its command was executed, in nanoseconds since 1970; 0 before.
    pub started_at: u64,
    /// When it exited, in nanoseconds since 1970; 0 before.
    pub finished_at: u64,
    /// The exit code of the last run or of a failed start.
    pub exit_code: i32,
    /// The kernel has killed a process of this run for lack of memory.
    pub oom_killed: bool,
    /// How many such kills were seen while it ran.
    #[serde(default)]
    pub oom_kills: u64,
    /// When the last of them was seen, in nanoseconds since 1970.
    #[serde(default)]
    pub oom_at: u64,
    /// Whether it exited for another reason than such a kill.
    #[serde(default)]
    pub outlived_oom: bool,
    /// Why it exited or did not start, if the cause was not the process itself.
    pub error: String,
    /// Its health as last seen; none without a health check, or before it runs.
    #[serde(default)]
    pub health: Option<Health>,
    /// A user has paused its processes. Only while it runs.
    #[serde(default)]
    pub paused: bool,
    /// Whether the supervisor has paused it, because a volume's lease has expired. It is set only in a view.
    #[serde(skip)]
    pub lacks_lease: bool,
    /// Whether it has exited and its restart policy is about to start it again.
    #[serde(default)]
    pub restarting: bool,
    /// Restarts by its restart policy since the last manual start.
    #[serde(default)]
    pub restart_count: u64,
    /// Whether this run was stopped manually, which suspends the restart policy.
    #[serde(default)]
    pub stopped_by_hand: bool,
    /// Failed starts since this daemon started. It lets a waiter detect that no run is coming.
    #[serde(skip)]
    pub failed_starts: u64,
    /// Whether its auto-removal failed. The next daemon tries again.
    #[serde(skip)]
    pub dead: bool,
}

/// Why a writer is paused, and what ends that.
pub(crate) const NO_LEASE: &str = "the lease of a volume that it writes to has expired, so a standby may take over: it resumes when this host reaches the leader or all standbys again";

impl State {
    /// Whether this run is in progress.
    pub fn is_in(&self, run: u64) -> bool {
        self.phase == Phase::Running && self.run == run
    }

    /// Records the start of a run. Does nothing unless the run is newer than all known ones.
    pub(crate) fn begin(&mut self, run: u64, pid: i32, started_at: u64) -> bool {
        let begins = run > self.run && self.phase != Phase::Removed;
        if begins {
            *self = State {
                phase: Phase::Running,
                run,
                pid,
                started_at,
                finished_at: self.finished_at,
                restart_count: self.restart_count,
                failed_starts: self.failed_starts,
                ..State::default()
            };
        }
        begins
    }

    /// Records the exit of the current run.
    pub(crate) fn end(&mut self, exit: &sandbox::Exit) {
        self.phase = Phase::Exited;
        self.pid = 0;
        self.paused = false;
        self.finished_at = exit.finished_at.max(1);
        self.exit_code = exit.exit_code;
        self.error.clone_from(&exit.error);
    }

    /// Whether it exited because the kernel killed a process for lack of memory.
    pub fn ended_by_oom(&self) -> bool {
        self.oom_killed && !self.outlived_oom
    }

    /// Whether Docker's API shows it as paused.
    pub fn is_shown_as_paused(&self) -> bool {
        self.paused || self.lacks_lease
    }

    /// Why it is paused without a user's request, did not start, or exited through no fault of its own.
    pub fn reason(&self) -> &str {
        if self.lacks_lease {
            NO_LEASE
        } else {
            &self.error
        }
    }

    /// The state's name in Docker's API.
    pub fn name(&self) -> &'static str {
        match self.phase {
            _ if self.dead => "dead",
            Phase::Running if self.is_shown_as_paused() => "paused",
            Phase::Exited if self.restarting => "restarting",
            phase => phase.name(),
        }
    }

    /// Whether Docker counts it as running, which includes paused and restarting.
    pub fn is_up(&self) -> bool {
        self.phase == Phase::Running || self.restarting
    }
}

/// Phases of a container's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Created but never started.
    #[default]
    Created,
    /// Running.
    Running,
    /// Exited.
    Exited,
    /// Removed. Lookups no longer find it, but waiters are notified.
    Removed,
}

impl Phase {
    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Created => "created",
            Phase::Running => "running",
            Phase::Exited => "exited",
            Phase::Removed => "removing",
        }
    }
}

/// A container at one moment.
#[derive(Clone, Debug)]
pub struct ContainerView {
    /// The container's record.
    pub record: Arc<ContainerRecord>,
    /// The container's state.
    pub state: State,
}
