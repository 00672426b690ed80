//! One container in memory: its record, its state, and their persistence.

use crate::inject::Injected;
use crate::paths::Paths;
use crate::record::file::{self, RecordFile};
use crate::record::{ContainerRecord, ContainerView, Phase, State};
use crate::volumes;
use images::LayerHold;
pub(crate) use isolation::run_to_completion;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use std::time::Duration;
use tokio::sync::watch;

/// One container.
pub(crate) struct Container {
    pub(crate) id: String,
    record: RwLock<Arc<ContainerRecord>>,
    /// Held from reading the record until the updated record replaces it.
    changing: Arc<tokio::sync::Mutex<()>>,
    pub(crate) state: watch::Sender<State>,
    /// The file that stores the record and the state.
    file: RecordFile,
    /// Held during life cycle transitions, but never while waiting for the container to exit.
    pub(crate) busy: tokio::sync::Mutex<()>,
    /// Interrupts a start that holds `busy`. The start watches it during the steps that can hang.
    pub(crate) interrupt: watch::Sender<()>,
    /// Held during a commit, so that one commit does not unpause the container during another.
    pub(crate) committing: tokio::sync::Mutex<()>,
    /// Keeps the layers of its root.
    pub(crate) layers: Option<LayerHold>,
    /// Keeps the layers of its mounted images.
    pub(crate) mounted_layers: Vec<LayerHold>,
    /// Secrets and configs, kept until it starts. `None` if they have not arrived yet.
    pub(crate) injected: Mutex<Option<Injected>>,
    /// The files of its volumes that uploads hide, once it runs and they have been read.
    pub(crate) hidden: std::sync::OnceLock<Vec<String>>,
    /// The last run that has a health monitor.
    pub(crate) monitored: AtomicU64,
    /// See [`Engine::probe_early`](crate::Engine::probe_early).
    pub(crate) probes_early: AtomicBool,
    /// See [`Engine::running_probe`](crate::Engine::running_probe).
    pub(crate) probe_process: watch::Sender<crate::health::ProbeProcess>,
    /// The last run whose OOM kills are watched.
    pub(crate) oom_watched: AtomicU64,
    /// The state at the last exit. A slow watcher of `state` may miss it because of the next run.
    pub(crate) ends: watch::Sender<State>,
    /// The number of snapshots that have paused it.
    pub(crate) timed_freezes: watch::Sender<usize>,
    /// The last run that was paused for lack of a lease, and when.
    pub(crate) fencing: watch::Sender<(u64, sandbox::Fencing)>,
    /// Whether a [`ClientGuard`](crate::streams::ClientGuard) exists.
    pub(crate) is_held: watch::Sender<bool>,
    /// Whether a start is in progress.
    pub(crate) is_starting: watch::Sender<bool>,
    pending: Mutex<Pending>,
}

/// A container's operations in progress. None of this needs to survive a daemon restart.
#[derive(Default)]
pub(crate) struct Pending {
    /// Whether a stop is waiting for this run to exit.
    pub(crate) stop: bool,
    /// Whether a removal is in progress.
    pub(crate) removal: bool,
    /// Manual restarts in progress. The exit that they cause does not trigger auto-removal.
    pub(crate) restarts: usize,
    /// Counts the stops and kills that were asked for. One during a snapshot cancels the start after it.
    pub(crate) wanted_stops: u64,
    /// The run that a snapshot stopped, if the start afterwards failed.
    pub(crate) failed_after_snapshot: Option<u64>,
    /// The last delay applied by its restart policy.
    pub(crate) restart_delay: Option<Duration>,
    /// The number of the newest scheduled restart. Older ones are obsolete.
    pub(crate) plan: u64,
    /// The run whose exit the supervisor still holds.
    pub(crate) unacknowledged: Option<u64>,
}

impl Container {
    pub(crate) fn new(
        record: ContainerRecord,
        state: State,
        layers: Option<LayerHold>,
        paths: &Paths,
    ) -> Self {
        Container {
            file: RecordFile::new(&paths.container(&record.id)),
            id: record.id.clone(),
            record: RwLock::new(Arc::new(record)),
            changing: Arc::default(),
            state: watch::Sender::new(state),
            busy: tokio::sync::Mutex::new(()),
            interrupt: watch::Sender::default(),
            committing: tokio::sync::Mutex::new(()),
            layers,
            mounted_layers: Vec::new(),
            injected: Mutex::new(None),
            hidden: std::sync::OnceLock::new(),
            monitored: AtomicU64::new(0),
            probes_early: AtomicBool::new(false),
            probe_process: watch::Sender::default(),
            oom_watched: AtomicU64::new(0),
            ends: watch::Sender::default(),
            timed_freezes: watch::Sender::default(),
            fencing: watch::Sender::default(),
            is_held: watch::Sender::default(),
            is_starting: watch::Sender::default(),
            pending: Mutex::default(),
        }
    }

    pub(crate) fn pending(&self) -> MutexGuard<'_, Pending> {
        isolation::lock(&self.pending)
    }

    /// The current record.
    pub(crate) fn record(&self) -> Arc<ContainerRecord> {
        Arc::clone(&isolation::read_lock(&self.record))
    }

    /// Updates the record. The change becomes visible only after it is on disk, and never if the write fails.
    pub(crate) async fn change(
        self: &Arc<Self>,
        edit: impl FnOnce(&mut ContainerRecord),
    ) -> Result<(), String> {
        let changing = Arc::clone(&self.changing).lock_owned().await;
        let mut record = ContainerRecord::clone(&self.record());
        edit(&mut record);
        let container = Arc::clone(self);
        isolation::plain::blocking::<_, io::Error>(move || {
            let _changing = changing;
            let turn = container.file.turn();
            let line = file::line(&record, &container.state.borrow());
            turn.add(&line, true)?;
            *isolation::write_lock(&container.record) = Arc::new(record);
            Ok(())
        })
        .await
        .map_err(|error| error.to_string())
    }

    /// Keeps its secrets and configs in memory until it starts.
    pub(crate) fn inject(&self, injected: Injected) {
        let mut guard = isolation::lock(&self.injected);
        *guard = Some(injected);
    }

    /// Its secrets and configs: kept here only until it runs.
    pub(crate) fn injected(&self) -> Option<Injected> {
        isolation::lock(&self.injected).clone()
    }

    /// Drops the secrets and configs once the container is running or will never run.
    pub(crate) fn forget_injected(&self) {
        let mut guard = isolation::lock(&self.injected);
        *guard = None;
    }

    /// Names of its volumes.
    pub(crate) fn volume_names(&self) -> impl Iterator<Item = String> + use<> {
        let names: Vec<String> = volumes::of(&self.record().config)
            .map(|(_, volume)| volume.name.clone())
            .collect();
        names.into_iter()
    }

    /// Whether it has volumes or mounted images.
    pub(crate) fn has_volumes(&self) -> bool {
        let config = &self.record().config;
        volumes::of(config).next().is_some() || volumes::image::of(config).next().is_some()
    }

    pub(crate) fn view(&self) -> ContainerView {
        let mut state = self.state.borrow().clone();
        state.lacks_lease = self.lacks_lease(&state);
        ContainerView {
            record: self.record(),
            state,
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        self.state.borrow().phase
    }

    /// Persists the record and the state. Returns when they are on disk.
    pub(crate) async fn write(self: &Arc<Self>) -> Result<(), String> {
        let container = Arc::clone(self);
        let written = isolation::plain::blocking(move || container.add(true)).await;
        written.map_err(|error| error.to_string())
    }

    /// Persists in the background, for changes that can be recovered after a crash.
    pub(crate) fn write_later(self: &Arc<Self>) {
        let container = Arc::clone(self);
        isolation::plain::spawn_blocking(move || match container.add(false) {
            // It was removed meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                let id = &container.id;
                tracing::error!(container = id, %error, "cannot persist a change to this container");
            }
            Ok(()) => {}
        });
    }

    fn add(&self, durably: bool) -> io::Result<()> {
        if crate::step::is_step(&self.id) {
            return Ok(());
        }
        let turn = self.file.turn();
        let line = file::line(&self.record(), &self.state.borrow());
        turn.add(&line, durably)
    }
}
