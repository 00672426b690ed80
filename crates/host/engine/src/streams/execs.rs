//! The table of execs. It is in memory only: the next daemon gets the started execs from the supervisor.

use super::{StreamError, TerminalSize, Wanted};
use crate::container::Container;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::watch;

/// Finished execs that can still be inspected. Clients do that immediately. This covers a few seconds at a host's
/// maximum exec rate and takes a few MiB.
const MAX_CLOSED: usize = 4096;
/// Bytes of arguments that the supervisor keeps for the next daemon's `inspect`: a command, but not a whole script.
const MAX_NOTED: usize = 1024;

/// What an exec runs, and how.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ExecConfig {
    /// The command and its arguments.
    pub args: Vec<String>,
    /// `NAME=value` on top of the container's variables; a name alone unsets one.
    #[serde(skip)]
    pub env: Vec<String>,
    /// The working directory; the container's when empty.
    #[serde(skip)]
    pub working_dir: String,
    /// The user; the container's when empty.
    pub user: String,
    /// With all capabilities.
    pub privileged: bool,
    /// With a terminal.
    pub tty: bool,
    /// The terminal's size, unless the start specifies another.
    #[serde(skip)]
    pub size: TerminalSize,
    /// The streams that its client gets.
    pub wanted: Wanted,
    /// Such as `ctrl-a,d`; empty for the default.
    pub detach_keys: String,
}

impl ExecConfig {
    /// Serializes the part that the next daemon needs.
    pub(super) fn note(&self) -> String {
        let mut noted = self.clone();
        let mut bytes = 0;
        noted.args.retain(|arg| {
            bytes += arg.len() + 1;
            bytes <= MAX_NOTED
        });
        serde_json::to_string(&noted).unwrap_or_default()
    }
}

/// An exec's life cycle phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecPhase {
    /// Never started.
    Created,
    /// The start request to the supervisor is in progress.
    Starting,
    /// The process is running.
    Running {
        /// The process ID, as this daemon sees it.
        pid: i32,
    },
    /// The process exited, or could not be executed.
    Ended {
        /// Its former process ID, or 0.
        pid: i32,
        /// Exit code.
        exit_code: i32,
    },
}

impl ExecPhase {
    pub(super) fn has_ended(&self) -> bool {
        matches!(self, ExecPhase::Ended { .. })
    }
}

/// An exec at one moment.
#[derive(Clone)]
pub struct ExecView {
    /// Id of its container.
    pub container: String,
    /// What it runs.
    pub config: ExecConfig,
    /// Its current phase.
    pub phase: ExecPhase,
}

pub(super) struct Exec {
    pub(super) id: String,
    pub(super) container: String,
    pub(super) config: ExecConfig,
    pub(super) phase: watch::Sender<ExecPhase>,
    /// Held by its client.
    pub(super) lease: Arc<tokio::sync::Mutex<()>>,
}

/// All execs. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Execs(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    by_id: HashMap<String, Arc<Exec>>,
    /// Container and id of those that run or may still be started.
    open: BTreeSet<(String, String)>,
    /// The others, the oldest first.
    closed: VecDeque<String>,
}

impl Execs {
    fn table(&self) -> MutexGuard<'_, Table> {
        isolation::lock(&self.0)
    }

    /// Adds an exec. It stays open until it exits or the container's current run does.
    pub(super) fn add(
        &self,
        id: String,
        container: &Container,
        config: ExecConfig,
        phase: ExecPhase,
    ) -> Arc<Exec> {
        let key = (container.id.clone(), id.clone());
        let (phase, mut phases) = watch::channel(phase);
        let exec = Arc::new(Exec {
            id,
            container: container.id.clone(),
            config,
            phase,
            lease: Arc::default(),
        });
        let mut table = self.table();
        table.by_id.insert(exec.id.clone(), Arc::clone(&exec));
        table.open.insert(key.clone());
        let (execs, mut states) = (self.clone(), container.state.subscribe());
        let run = states.borrow().run;
        isolation::plain::spawn(async move {
            tokio::select! {
                _ = phases.wait_for(ExecPhase::has_ended) => {}
                _ = states.wait_for(|state| !state.is_in(run)) => {}
            }
            execs.close(key);
        });
        exec
    }

    fn close(&self, key: (String, String)) {
        let mut table = self.table();
        table.open.remove(&key);
        table.closed.push_back(key.1);
        if table.closed.len() > MAX_CLOSED
            && let Some(oldest) = table.closed.pop_front()
        {
            table.by_id.remove(&oldest);
        }
    }

    pub(super) fn get(&self, id: &str) -> Result<Arc<Exec>, StreamError> {
        let exec = self.table().by_id.get(id).cloned();
        exec.ok_or_else(|| StreamError::NoSuchExec(id.into()))
    }

    pub(super) fn open_in(&self, container: &str) -> Vec<String> {
        let table = self.table();
        let from = table.open.range((container.to_owned(), String::new())..);
        let ids = from.take_while(|(of, _)| of == container);
        let execs = ids.filter_map(|(_, id)| table.by_id.get(id));
        execs
            .filter(|exec| !exec.phase.borrow().has_ended())
            .map(|exec| exec.id.clone())
            .collect()
    }
}
