//! One container in memory: its record and its state, and how both get to the disk.

use crate::inject::Injected;
use crate::paths::Paths;
use crate::record::file::{self, RecordFile};
use crate::record::{ContainerRecord, ContainerView, Phase, State};
use crate::volumes;
use images::LayerHold;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;
use tokio::sync::watch;

/// One container.
pub(crate) struct Container {
    pub(crate) id: String,
    record: RwLock<Arc<ContainerRecord>>,
    /// Held from reading the record until its successor is in its place.
    changing: Arc<tokio::sync::Mutex<()>>,
    pub(crate) state: watch::Sender<State>,
    /// Where both are written down.
    file: RecordFile,
    /// Held by whoever changes where it is in its life, and never while its end is waited for.
    pub(crate) busy: tokio::sync::Mutex<()>,
    /// Makes a start fail that holds `busy`; it listens during the steps that can hang.
    pub(crate) interrupt: watch::Sender<()>,
    /// Held during a commit: the end of one must not end the pause of another.
    pub(crate) committing: tokio::sync::Mutex<()>,
    /// Keeps the layers of its root.
    pub(crate) layers: Option<LayerHold>,
    /// Keeps those of the images that are mounted in it.
    pub(crate) mounted_layers: Vec<LayerHold>,
    /// Secrets and configs until it starts; none when they have yet to come.
    pub(crate) injected: Mutex<Option<Injected>>,
    /// The last run whose health somebody looks after.
    pub(crate) monitored: AtomicU64,
    /// Its state at its last end. In `state` the next run may hide that from whoever is slow.
    pub(crate) ends: watch::Sender<State>,
    pending: Mutex<Pending>,
}

/// What is under way with a container. The next daemon needs none of it.
#[derive(Default)]
pub(crate) struct Pending {
    /// A stop waits for the end of this run.
    pub(crate) stop: bool,
    /// Somebody removes it.
    pub(crate) removal: bool,
    /// Restarts by hand: the end that they cause does not remove it.
    pub(crate) restarts: usize,
    /// The last pause that its restart policy made.
    pub(crate) restart_delay: Option<Duration>,
    /// Number of the newest plan to restart it; older ones are void.
    pub(crate) plan: u64,
    /// The run whose end the supervisor still holds.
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
            monitored: AtomicU64::new(0),
            ends: watch::Sender::default(),
            pending: Mutex::default(),
        }
    }

    pub(crate) fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What it is now.
    pub(crate) fn record(&self) -> Arc<ContainerRecord> {
        Arc::clone(&self.record.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Changes its record. Nobody sees the change before it is on disk, and nobody at all if it does not get there.
    pub(crate) async fn change(
        self: &Arc<Self>,
        edit: impl FnOnce(&mut ContainerRecord),
    ) -> Result<(), String> {
        let changing = Arc::clone(&self.changing).lock_owned().await;
        let mut record = ContainerRecord::clone(&self.record());
        edit(&mut record);
        let container = Arc::clone(self);
        blocking(move || {
            let _changing = changing;
            let turn = container.file.turn();
            let line = file::line(&record, &container.state.borrow());
            turn.add(&line, true)?;
            let place = container.record.write();
            *place.unwrap_or_else(PoisonError::into_inner) = Arc::new(record);
            Ok(())
        })
        .await
    }

    /// Keeps its secrets and configs in memory until it starts.
    pub(crate) fn inject(&self, injected: Injected) {
        let mut place = self.injected.lock().unwrap_or_else(PoisonError::into_inner);
        *place = Some(injected);
    }

    /// Its secrets and configs: kept here only until it runs.
    pub(crate) fn injected(&self) -> Option<Injected> {
        let place = self.injected.lock();
        place.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// It runs, or will never run: nobody needs them any more.
    pub(crate) fn forget_injected(&self) {
        let mut place = self.injected.lock().unwrap_or_else(PoisonError::into_inner);
        *place = None;
    }

    /// Names of its volumes.
    pub(crate) fn volume_names(&self) -> impl Iterator<Item = String> + use<> {
        let names: Vec<String> = volumes::of(&self.record().config)
            .map(|(_, volume)| volume.name.clone())
            .collect();
        names.into_iter()
    }

    /// Mounted images count, too.
    pub(crate) fn has_volumes(&self) -> bool {
        let config = &self.record().config;
        volumes::of(config).next().is_some() || volumes::image::of(config).next().is_some()
    }

    pub(crate) fn view(&self) -> ContainerView {
        ContainerView {
            record: self.record(),
            state: self.state.borrow().clone(),
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        self.state.borrow().phase
    }

    /// Writes it down as it is now; returns when it is on disk.
    pub(crate) async fn write(self: &Arc<Self>) -> Result<(), String> {
        let container = Arc::clone(self);
        blocking(move || container.add(true)).await
    }

    /// Writes it down some time soon: for what is found out again after a crash.
    pub(crate) fn write_later(self: &Arc<Self>) {
        let container = Arc::clone(self);
        tokio::task::spawn_blocking(move || match container.add(false) {
            // It was removed meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                let id = &container.id;
                tracing::error!(container = id, %error, "a change of this container is not written down");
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

/// Work with files, on a thread that may wait.
pub(crate) async fn blocking(
    work: impl FnOnce() -> io::Result<()> + Send + 'static,
) -> Result<(), String> {
    let done = tokio::task::spawn_blocking(work).await;
    let done = done.unwrap_or_else(|error| Err(io::Error::other(error)));
    done.map_err(|error| error.to_string())
}

/// Work that goes on when whoever asked for it goes away.
pub(crate) async fn carried_through<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    match tokio::spawn(work)
        .await
        .map_err(|error| error.try_into_panic())
    {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime ends, and the caller with it.
        Err(Err(_)) => std::future::pending().await,
    }
}
