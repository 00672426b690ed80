//! The engine and its index of all containers.

use crate::clock;
use crate::config::{ContainerDefaults, EngineConfig};
pub(crate) use crate::container::Container;
use crate::error::{FindError, OpenError};
use crate::events::{self, ContainerAction, ContainerEvent};
use crate::files;
use crate::networks::Networks;
use crate::paths::Paths;
use crate::record::load::{Loaded, load};
use crate::record::{ContainerRecord, ContainerView, EXIT_UNKNOWN, Phase, State};
use crate::step::is_step;
use crate::supervise;
use crate::volumes;
use futures_util::future::LocalBoxFuture;
use images::{ContainerUse, ImageId, Images};
use sandbox::{Supervisor, SupervisorConfig};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use tokio::sync::{Notify, broadcast, watch};

/// This host's containers. Cheap to clone; all clones are one engine.
#[derive(Clone)]
pub struct Engine(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) config: EngineConfig,
    pub(crate) paths: Paths,
    pub(crate) images: Images,
    pub(crate) logs: crate::logs::Watches,
    /// Default settings for new containers.
    defaults: RwLock<ContainerDefaults>,
    /// Containers whose record cannot be read. Their resources are left untouched.
    pub(crate) unreadable: BTreeSet<String>,
    /// Replaced when the supervisor was lost.
    pub(crate) supervisor: RwLock<Supervisor>,
    /// The presence port's listener, which is handed to each supervisor.
    pub(crate) presence: Mutex<Option<Arc<TcpListener>>>,
    /// Listeners that each supervisor keeps for the next daemon.
    pub(crate) listeners: isolation::Mutex<BTreeMap<String, OwnedFd>>,
    index: Mutex<Index>,
    pub(crate) events: broadcast::Sender<ContainerEvent>,
    /// A receiver subscribed since the engine was opened, kept for the first caller.
    first_listener: Mutex<Option<broadcast::Receiver<ContainerEvent>>>,
    pub(crate) volumes: volumes::Store,
    pub(crate) gates: crate::output_commit::Gates,
    pub(crate) pauses: volumes::Pauses,
    pub(crate) leases: volumes::lease::Leases,
    pub(crate) networks: Networks,
    /// Set when the daemon is shutting down. Restart policies are then left to the next daemon.
    pub(crate) closing: AtomicBool,
    /// Notified when the trash is not empty.
    pub(crate) trash: Arc<Notify>,
    pub(crate) execs: crate::streams::Execs,
    pub(crate) removed: crate::removed::Removed,
    pub(crate) kills: crate::usage::Kills,
}

#[derive(Default)]
struct Index {
    by_id: BTreeMap<String, Arc<Container>>,
    /// IDs by name, including containers that are being created.
    by_name: BTreeMap<String, String>,
}

impl Index {
    fn insert(&mut self, container: Arc<Container>) {
        let record = container.record();
        let name = record.config.name.clone();
        self.by_name.insert(name, record.id.clone());
        self.by_id.insert(record.id.clone(), container);
    }

    /// The containers that use each volume.
    fn volume_users(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut users: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (id, container) in &self.by_id {
            for name in container.volume_names() {
                users.entry(name).or_default().insert(id.clone());
            }
        }
        users
    }

    /// The container with this name, or the one that `CONTAINER/ALIAS` links to.
    fn named(&self, name: &str) -> Option<&Arc<Container>> {
        let own = |name: &str| self.by_id.get(self.by_name.get(name)?);
        let Some((parent, alias)) = name.split_once('/') else {
            return own(name);
        };
        let parent = own(parent)?.record();
        let mut links = parent.config.networking.links.iter();
        own(&links.find(|(_, known)| known == alias)?.0)
    }

    fn remove(&mut self, record: &ContainerRecord) {
        self.by_id.remove(&record.id);
        self.by_name.remove(&record.config.name);
    }
}

/// A name reserved for a container that is being created. Dropping this releases the name.
pub(crate) struct Reservation<'a> {
    inner: &'a Inner,
    name: Option<String>,
}

impl Reservation<'_> {
    /// Keeps the reserved name and releases the container's old name.
    pub(crate) fn replace(mut self, old: &str) {
        self.name = Some(old.into());
    }

    pub(crate) fn keep(mut self) {
        self.name = None;
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        if let Some(name) = &self.name {
            self.inner.index().by_name.remove(name);
        }
    }
}

impl Inner {
    fn index(&self) -> MutexGuard<'_, Index> {
        isolation::lock(&self.index)
    }

    pub(crate) fn supervisor(&self) -> Supervisor {
        isolation::read_lock(&self.supervisor).clone()
    }

    /// Reserves a name, or returns the ID of the container that has it.
    pub(crate) fn reserve(&self, name: &str, id: &str) -> Result<Reservation<'_>, String> {
        let mut index = self.index();
        if let Some(owner) = index.by_name.get(name) {
            return Err(owner.clone());
        }
        index.by_name.insert(name.into(), id.into());
        self.removed.forget_name(name);
        Ok(Reservation {
            inner: self,
            name: Some(name.into()),
        })
    }

    pub(crate) fn insert(&self, container: Arc<Container>) {
        self.index().insert(container);
    }

    pub(crate) fn forget(&self, record: &ContainerRecord) {
        self.index().remove(record);
    }

    pub(crate) fn get(&self, id: &str) -> Option<Arc<Container>> {
        self.index().by_id.get(id).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Container>> {
        self.index().by_id.values().cloned().collect()
    }

    /// Finds a container as Docker does: by ID, then by name, then by unique ID prefix.
    pub(crate) fn find(&self, reference: &str) -> Result<Arc<Container>, FindError> {
        let index = self.index();
        let name = reference.strip_prefix('/').unwrap_or(reference);
        if let Some(container) = index.by_id.get(reference).or_else(|| index.named(name)) {
            return Ok(Arc::clone(container));
        }
        if reference.is_empty() {
            return Err(FindError::NotFound(reference.into()));
        }
        let not_found = || {
            let mut unreadable = self.unreadable.iter();
            match unreadable.find(|id| id.starts_with(reference)) {
                Some(id) => FindError::Unreadable(id.clone()),
                None => FindError::NotFound(reference.into()),
            }
        };
        let mut matches = index
            .by_id
            .range(reference.to_owned()..)
            .take_while(|(id, _)| id.starts_with(reference));
        let (_, first) = matches.next().ok_or_else(not_found)?;
        match matches.count() {
            0 => Ok(Arc::clone(first)),
            more => Err(FindError::Ambiguous {
                prefix: reference.into(),
                count: more + 1,
            }),
        }
    }

    pub(crate) fn emit(&self, container: &Container, action: ContainerAction) {
        if is_step(&container.id) {
            return;
        }
        // There may be no subscribers.
        let _ = self.events.send(ContainerEvent {
            container: container.record(),
            action,
            time: clock::now(),
        });
    }
}

impl Engine {
    /// The host's supervisor. It is replaced when it is lost.
    pub fn supervisor(&self) -> Supervisor {
        self.0.supervisor()
    }

    /// Opens the engine: loads the containers, finds or starts the supervisor, and adopts running containers. Run
    /// [`Images::gc`] only afterwards.
    ///
    /// # Errors
    /// When the directories or the supervisor cannot be used.
    pub fn open(
        config: EngineConfig,
        images: Images,
    ) -> LocalBoxFuture<'static, Result<Engine, OpenError>> {
        Box::pin(async move {
            let paths = Paths::new(&config.data_root);
            for path in paths.all() {
                files::make_directories(path).map_err(|source| OpenError::Directory {
                    path: path.to_owned(),
                    source,
                })?;
            }
            // It may be a link or a mount that the host's accounts reach without passing the data root.
            if let Err(error) = files::set_mode(&paths.volumes(), files::PRIVATE) {
                tracing::warn!(%error, "cannot keep the host's other accounts out of the directory of volumes");
            }
            paths.spread();
            // A full disk must not keep the daemon from starting.
            if let Err(error) = paths.make_mount_points() {
                tracing::warn!(%error, "cannot create the shared mount points: each container creates its own");
            }
            let loaded = load(&paths, &config.data_root).map_err(OpenError::Containers)?;
            let index = index(&loaded, &images, &paths);
            let servers = volumes::Servers::new(&config.exec_root);
            let volumes = volumes::Store::open(&paths, index.volume_users(), &loaded, servers);
            let volumes = volumes.map_err(OpenError::Volumes)?;
            for id in &loaded.gone {
                if let Err(error) = paths.discard(id) {
                    tracing::warn!(container = id, %error, "the files of a removed container stay until the next start");
                }
            }
            let networks = Networks::open(&config).await?;
            let mut at = SupervisorConfig::new(&config.exec_root, &config.supervisor_binary);
            at.absence_limit = config.absence_limit;
            let (supervisor, reports) = Supervisor::connect_or_start(&at).await?;
            let (events, first_listener) = broadcast::channel(events::QUEUE);
            let engine = Engine(Arc::new(Inner {
                defaults: RwLock::new(config.defaults.clone()),
                gates: crate::output_commit::Gates::open(&config.exec_root),
                config,
                paths,
                images,
                logs: crate::logs::Watches::new(),
                unreadable: loaded.unreadable,
                supervisor: RwLock::new(supervisor),
                presence: Mutex::default(),
                listeners: isolation::Mutex::default(),
                index: Mutex::new(index),
                events,
                first_listener: Mutex::new(Some(first_listener)),
                volumes,
                pauses: volumes::Pauses::default(),
                leases: volumes::lease::Leases::default(),
                networks,
                closing: AtomicBool::new(false),
                trash: Arc::new(Notify::new()),
                execs: crate::streams::Execs::default(),
                removed: crate::removed::Removed::default(),
                kills: crate::usage::Kills::default(),
            }));
            // This must precede the auto-removal of containers that exited while the daemon was down.
            for container in engine.0.all() {
                engine.manage_log(&container);
            }
            supervise::adopt(&engine).await?;
            for container in engine.0.all() {
                engine.end_commit(&container).await;
            }
            engine.end_lost_runs().await?;
            engine.resume().await;
            engine.start_after_snapshots();
            let tidied = engine.clone();
            isolation::plain::spawn_blocking(move || tidied.0.volumes.tidy());
            isolation::plain::spawn(supervise::run(Arc::downgrade(&engine.0), at, reports));
            isolation::plain::spawn(crate::remove::empty_trash(
                Arc::downgrade(&engine.0),
                engine.0.paths.clone(),
                engine.0.removed.clone(),
                Arc::clone(&engine.0.trash),
            ));
            Ok(engine)
        })
    }

    /// Marks containers as exited that have run although their record does not show it, because of a power loss or a
    /// damaged record. They must not be started as if they were new. Containers that the supervisor is still starting
    /// are not lost: a repeated start request returns the result.
    async fn end_lost_runs(&self) -> Result<(), sandbox::ClientError> {
        let held = self.0.supervisor().list().await?;
        let held: BTreeSet<&str> = held.iter().map(|state| state.id.as_str()).collect();
        self.tidy_networks(&held).await;
        for container in self.0.all() {
            let id = &container.id;
            if held.contains(id.as_str()) {
                continue;
            }
            let ended = container.state.send_if_modified(|state| {
                let lost = state.phase == Phase::Created
                    && state.error.is_empty()
                    && self.0.paths.was_mounted(id);
                if lost {
                    let now = clock::now();
                    *state = State {
                        phase: Phase::Exited,
                        run: state.run.max(1),
                        started_at: now,
                        finished_at: now,
                        exit_code: EXIT_UNKNOWN,
                        error: "it has run, but nothing is known of its end".into(),
                        ..State::default()
                    };
                }
                lost
            });
            if ended {
                container.write_later();
            }
        }
        Ok(())
    }

    /// IDs of containers whose record cannot be read. Their resources are left untouched.
    pub fn unreadable(&self) -> &BTreeSet<String> {
        &self.0.unreadable
    }

    /// Sets the defaults for containers created from now on.
    pub fn set_defaults(&self, defaults: ContainerDefaults) {
        *isolation::write_lock(&self.0.defaults) = defaults;
    }

    /// The configuration that the engine was opened with.
    pub fn config(&self) -> &EngineConfig {
        &self.0.config
    }

    /// Restores the in-memory secrets and configs of a container that an earlier daemon created but did not start.
    pub fn inject(&self, id: &str, injected: crate::Injected) {
        if let Some(container) = self.0.get(id).filter(|c| c.phase() == Phase::Created) {
            container.inject(injected);
        }
    }

    /// The current defaults for new containers.
    pub fn defaults(&self) -> ContainerDefaults {
        isolation::read_lock(&self.0.defaults).clone()
    }

    /// The image store that it uses.
    pub fn images(&self) -> &Images {
        &self.0.images
    }

    /// All containers except build steps, ordered by ID.
    pub fn list(&self) -> Vec<ContainerView> {
        let all = self.0.all();
        let shown = all.iter().filter(|container| !is_step(&container.id));
        shown.map(|container| container.view()).collect()
    }

    /// Finds a container by ID, name or ID prefix.
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn inspect(&self, reference: &str) -> Result<ContainerView, FindError> {
        self.0.find(reference).map(|container| container.view())
    }

    /// The state of a container from now on, until its phase is [`Phase::Removed`]. A slow reader sees only the newest.
    ///
    /// # Errors
    /// When there is no such container.
    pub fn follow(&self, reference: &str) -> Result<watch::Receiver<State>, FindError> {
        Ok(self.0.find(reference)?.state.subscribe())
    }

    /// The containers that use an image, for [`Images::remove`].
    pub fn users_of(&self, image: &ImageId) -> Vec<ContainerUse> {
        let all = self.0.all();
        let uses = all.iter().filter(|container| {
            let record = container.record();
            let mut mounted = volumes::image::of(&record.config);
            record.image_id == image.as_str() || mounted.any(|(_, it)| it.id == image.as_str())
        });
        uses.map(|container| ContainerUse {
            id: container.id.clone(),
            running: container.state.borrow().is_up(),
        })
        .collect()
    }

    /// Like [`Engine::events`], but the first caller also gets the events since the engine was opened: exits that no
    /// daemon observed, and the restarts that follow them.
    pub fn events_since_open(&self) -> broadcast::Receiver<ContainerEvent> {
        let mut first = isolation::lock(&self.0.first_listener);
        first.take().unwrap_or_else(|| self.events())
    }

    /// Subscribes to container events.
    pub fn events(&self) -> broadcast::Receiver<ContainerEvent> {
        self.0.events.subscribe()
    }
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("data_root", &self.0.config.data_root)
            .finish_non_exhaustive()
    }
}

fn index(loaded: &Loaded, images: &Images, paths: &Paths) -> Index {
    let mut index = Index::default();
    if !loaded.unreadable.is_empty() {
        images.keep_everything();
    }
    for (record, state) in loaded.containers.iter().cloned() {
        let layers = record.layers.as_ref().and_then(|layers| {
            images
                .hold_layers(layers)
                .inspect_err(|error| {
                    tracing::warn!(
                        container = record.id, %error,
                        "a layer of a container cannot be read: no layers are deleted until the daemon starts without that container"
                    );
                    images.keep_everything();
                })
                .ok()
        });
        let mounted =
            volumes::image::hold(&record.config, images).inspect_err(|_| images.keep_everything());
        let mut container = Container::new(record, state, layers, paths);
        container.mounted_layers = mounted.unwrap_or_default();
        index.insert(Arc::new(container));
    }
    index
}
