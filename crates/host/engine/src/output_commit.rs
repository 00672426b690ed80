//! The daemon's part in [output commit](sandbox::gate): it puts containers behind their stack's gate, decides whether their
//! writers get early answers, and makes its own answers about them wait.
//!
//! ```text
//! <exec root>/gates/<key of the gate's name>   the marks, while a member runs or a mark is unconfirmed
//! ```

mod exits;
mod review;

use crate::config::{ContainerConfig, NetworkMode};
use crate::container::Container;
use crate::engine::Engine;
use crate::error::{FindError, StartError};
use isolation::lock;
use sandbox::gate::{Marks, poll_pause};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use volume_fs::volume_key;

/// How long a request waits for a confirmation before it fails. Unlisting a silent standby takes a few seconds.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long the result of a probe waits for its output, and a daemon that stops for the last early answers.
const BRIEF: Duration = Duration::from_secs(1);
/// Replaces output that is not confirmed in time.
const WITHHELD: &str =
    "[starling] the output is left out, because the stack's writes have not reached its standby";

/// The gates of this host.
pub(crate) struct Gates {
    directory: PathBuf,
    /// By the names of their files. It changes only under the lock of `review`.
    open: Mutex<BTreeMap<String, Arc<Marks>>>,
    review: Mutex<review::State>,
    /// The last result of the review for each volume with `sync=write`.
    wait_reasons: Mutex<BTreeMap<String, String>>,
    lacks_kernel: AtomicBool,
}

impl Gates {
    pub(crate) fn open(exec_root: &Path) -> Gates {
        let directory = exec_root.join("gates");
        let files = std::fs::read_dir(&directory)
            .into_iter()
            .flatten()
            .flatten();
        // A file that is missed here is opened as soon as one of its members is found.
        let open = files.filter_map(|it| {
            Some((
                it.file_name().into_string().ok()?,
                Arc::new(Marks::open(&it.path()).ok()?),
            ))
        });
        Gates {
            open: Mutex::new(open.collect()),
            directory,
            review: Mutex::default(),
            wait_reasons: Mutex::default(),
            lacks_kernel: AtomicBool::new(false),
        }
    }

    fn all(&self) -> Vec<Arc<Marks>> {
        lock(&self.open).values().cloned().collect()
    }
}

/// A stack's name may have any characters.
fn file_name(config: &ContainerConfig) -> Option<String> {
    Some(format!("{:016x}", volume_key(config.gate.as_ref()?)))
}

/// The gates at which an answer about one container waits.
#[derive(Clone)]
pub struct OutputGate {
    engine: Engine,
    container: Arc<Container>,
}

impl OutputGate {
    /// That of the container, and those of its volumes.
    fn marks(&self) -> Vec<Arc<Marks>> {
        let open = lock(&self.engine.0.gates.open).clone();
        if open.is_empty() {
            return Vec::new();
        }
        let record = self.container.record();
        let others = exits::joined(&record.config)
            .into_iter()
            .filter_map(|id| self.engine.0.find(id).ok());
        let own = Vec::from_iter(
            others
                .map(|it| it.record())
                .chain([Arc::clone(&record)])
                .filter_map(|it| file_name(&it.config)),
        );
        let keys = Vec::from_iter(self.container.volume_names().map(|it| volume_key(&it)));
        let concerns = |(name, marks): &(String, Arc<Marks>)| {
            own.contains(name) || keys.iter().any(|it| marks.volume(*it).is_some())
        };
        open.into_iter().filter(concerns).map(|it| it.1).collect()
    }

    /// Whether anything can ever wait here.
    pub fn is_member(&self) -> bool {
        self.container.record().config.gate.is_some()
    }

    /// Waits until what was read from the container so far may be passed on.
    ///
    /// # Errors
    /// When the standbys have not confirmed the writes before it in time, or never will.
    pub async fn confirm(&self) -> io::Result<()> {
        let marks = self.marks();
        let all = futures_util::future::try_join_all(marks.iter().map(|it| it.confirm()));
        tokio::time::timeout(PATIENCE, all)
            .await
            .map_err(|_| unconfirmed())?
            .map(drop)
    }

    /// As [`OutputGate::confirm`], but blocks.
    pub(crate) fn confirm_blocking(&self) -> io::Result<()> {
        let until = Instant::now() + PATIENCE;
        let is_confirmed = self.marks().iter().all(|it| it.confirm_until(until));
        is_confirmed.then_some(()).ok_or_else(unconfirmed)
    }

    /// Returns the output of a command whose result cannot wait for long, or else a note.
    pub(crate) async fn screen(&self, output: String) -> String {
        match output.is_empty()
            || matches!(
                tokio::time::timeout(BRIEF, self.confirm()).await,
                Ok(Ok(()))
            ) {
            true => output,
            false => WITHHELD.into(),
        }
    }
}

fn unconfirmed() -> io::Error {
    io::Error::other(
        "the stack's last writes have not reached its standby: see 'starling swarm doctor'",
    )
}

impl Engine {
    /// Makes a new container a member of the gate with this name, unless it has an open exit or the kernel cannot gate it.
    /// Whoever makes its network namespace must then pass on [`Engine::marks_path`].
    pub async fn put_behind_gate(&self, config: &mut ContainerConfig, name: &str) {
        let is_possible = network::gate::is_possible().await;
        self.0.gates.lacks_kernel.store(!is_possible, Relaxed);
        let judged = config.clone();
        let exit =
            isolation::spawn_blocking(move || exits::open_exit(&judged, exits::is_regular_file))
                .await;
        config.gate = (is_possible && matches!(exit, Ok(None))).then(|| name.to_owned());
    }

    /// The file with the marks of a member's gate.
    pub fn marks_path(&self, config: &ContainerConfig) -> Option<PathBuf> {
        Some(self.0.gates.directory.join(file_name(config)?))
    }

    /// For a volume with `sync=write`, why its writers wait for the standbys, or an empty text.
    pub fn wait_reason(&self, volume: &str) -> Option<String> {
        lock(&self.0.gates.wait_reasons).get(volume).cloned()
    }

    /// See [`OutputGate`].
    ///
    /// # Errors
    /// When there is no such container.
    pub fn output_gate(&self, reference: &str) -> Result<OutputGate, FindError> {
        Ok(self.gate_of(&self.0.find(reference)?))
    }

    pub(crate) fn gate_of(&self, container: &Arc<Container>) -> OutputGate {
        OutputGate {
            engine: self.clone(),
            container: Arc::clone(container),
        }
    }

    /// Lets the gates take account of a container whose volumes are mounted, before it starts. If it can see a stack's writes
    /// without being behind its gate, this waits until all early answers are confirmed. Returns a member's queue, which must stay
    /// open until the supervisor has answered.
    pub(crate) async fn pass_review(
        &self,
        container: &Arc<Container>,
        spec: &mut sandbox::ContainerSpec,
    ) -> Result<Option<OwnedFd>, StartError> {
        let (config, gate) = (&container.record().config, self.gate_of(container));
        if !gate.is_member() && gate.marks().is_empty() {
            return Ok(None);
        }
        let (began, mut is_admitted) = (Instant::now(), false);
        let is_open = |it: &Arc<Marks>| {
            !it.is_ready() && it.volumes().any(|it| it.unconfirmed_answer().is_some())
        };
        loop {
            if !is_admitted {
                let (engine, container) = (self.clone(), Arc::clone(container));
                let admitted =
                    isolation::blocking::<_, io::Error>(move || engine.admit(&container));
                is_admitted = admitted.await.map_err(not_started)?;
            }
            if is_admitted && !gate.marks().iter().any(is_open) {
                break;
            }
            if began.elapsed() > PATIENCE {
                return Err(not_started(unconfirmed()));
            }
            tokio::time::sleep(poll_pause(began.elapsed())).await;
        }
        let (Some(marks), NetworkMode::Joined { namespace, .. }) =
            (self.marks_path(config), &config.network)
        else {
            return Ok(None);
        };
        let queue = network::gate::open_queue(namespace)
            .await
            .map_err(not_started)?;
        spec.gate = Some(sandbox::spec::Gate {
            marks,
            queue: queue.as_raw_fd(),
        });
        Ok(Some(queue))
    }

    /// Makes writers wait again, on this host and on the primaries of its standbys, and waits briefly for the last early
    /// answers. Call it before the streams end, so that no stack falls silent. It lasts until [`Engine::suspend_streams`]. This
    /// blocks.
    pub fn end_early_answers(&self) {
        let gates = &self.0.gates;
        let mut state = lock(&gates.review);
        state.is_stopping = true;
        gates.all().iter().for_each(|it| it.allow(false));
        drop(state);
        let until = Instant::now() + BRIEF;
        self.0.volumes.leave_streams();
        for marks in gates.all() {
            marks.confirm_until(until);
        }
    }

    /// Lets the orders of another membership allow early answers again.
    pub(crate) fn forget_gate_orders(&self) {
        let mut state = lock(&self.0.gates.review);
        state.permitted.clear();
        state.is_stopping = false;
    }
}

fn not_started(error: io::Error) -> StartError {
    StartError::Failed {
        message: format!("cannot pass its stack's gate: {error}"),
        exit_code: crate::record::EXIT_NOT_STARTED,
    }
}
