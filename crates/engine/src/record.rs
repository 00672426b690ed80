//! A container as it is written down and shown.

pub(crate) mod file;
pub(crate) mod load;
mod released;

use crate::config::ContainerConfig;
use crate::health::{Health, Probe};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;

/// Docker's exit code of a container whose end nobody saw.
pub const EXIT_UNKNOWN: i32 = 255;
/// Docker's exit code of a start that failed for another reason than its program.
pub(crate) const EXIT_NOT_STARTED: i32 = 128;

/// What a container is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ContainerRecord {
    /// 64 hexadecimal digits.
    pub id: String,
    /// When it was made, nanoseconds since 1970.
    pub created_at: u64,
    /// As it was asked for.
    pub config: ContainerConfig,
    /// Id of the image, `sha256:…`.
    pub image_id: String,
    /// What the layers of its root are held by, see `images::LayerHold`.
    pub layers: Option<images::Digest>,
    /// What really runs, after the image has filled the gaps.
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
    /// What of it the user and the image have said, without the engine's additions; absent in records of 0.1.0.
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
    /// Program and arguments.
    pub fn args(&self) -> Vec<String> {
        [self.entrypoint.as_slice(), self.command.as_slice()].concat()
    }
}

/// Where a container is in its life.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// Phase.
    pub phase: Phase,
    /// How often its program was started: the number of the present or last run.
    #[serde(default)]
    pub run: u64,
    /// Process id of its init, as this daemon sees it; 0 unless it runs.
    pub pid: i32,
    /// When its program was executed, nanoseconds since 1970; 0 before.
    pub started_at: u64,
    /// When it ended, nanoseconds since 1970; 0 before.
    pub finished_at: u64,
    /// Exit code once it ended, or of a failed start.
    pub exit_code: i32,
    /// The kernel killed it for lack of memory.
    pub oom_killed: bool,
    /// Why it ended or did not start, when it was not the program's own doing.
    pub error: String,
    /// Its health as last seen; none without a health check, or before it runs.
    #[serde(default)]
    pub health: Option<Health>,
    /// Its processes are frozen. Only while it runs.
    #[serde(default)]
    pub paused: bool,
    /// It has ended, and its restart policy is about to start it again.
    #[serde(default)]
    pub restarting: bool,
    /// Starts by its restart policy since the last one by hand.
    #[serde(default)]
    pub restart_count: u64,
    /// Somebody has asked for the end of this run: its restart policy rests.
    #[serde(default)]
    pub stopped_by_hand: bool,
    /// Starts that have failed since this daemon began: who waits for a run sees by it that none comes.
    #[serde(skip)]
    pub failed_starts: u64,
    /// It should have removed itself, and could not. The next daemon tries again.
    #[serde(skip)]
    pub dead: bool,
}

impl State {
    /// Whether this run is going on.
    pub fn is_in(&self, run: u64) -> bool {
        self.phase == Phase::Running && self.run == run
    }

    /// A run has begun. Nothing changes unless it is later than all that are known.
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

    /// The present run has ended.
    pub(crate) fn end(&mut self, exit: &sandbox::Exit) {
        self.phase = Phase::Exited;
        self.pid = 0;
        self.paused = false;
        self.finished_at = exit.finished_at.max(1);
        self.exit_code = exit.exit_code;
        self.oom_killed = exit.oom_killed;
        self.error.clone_from(&exit.error);
    }

    /// The word for it in Docker's API.
    pub fn name(&self) -> &'static str {
        match self.phase {
            _ if self.dead => "dead",
            Phase::Running if self.paused => "paused",
            Phase::Exited if self.restarting => "restarting",
            phase => phase.name(),
        }
    }

    /// What Docker calls running: paused and restarting, too.
    pub fn is_up(&self) -> bool {
        self.phase == Phase::Running || self.restarting
    }
}

/// Phases of a container's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Made, never started.
    #[default]
    Created,
    /// Runs.
    Running,
    /// Ended.
    Exited,
    /// Removed; nobody finds it any more, but who waits for it is told.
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
    /// What it is.
    pub record: Arc<ContainerRecord>,
    /// Where it is in its life.
    pub state: State,
}
