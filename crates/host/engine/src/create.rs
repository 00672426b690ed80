//! Creates a container: everything except its processes.

use crate::clock;
use crate::config::{ContainerConfig, MountKind};
use crate::engine::{Container, Engine};
use crate::error::CreateError;
use crate::events::ContainerAction;
use crate::files;
use crate::host;
use crate::inject::Injected;
use crate::limits;
use crate::merge::{cleaned, merge};
use crate::paths::Paths;
use crate::record::{ContainerRecord, State, file};
use crate::spec;
use crate::volumes;
use futures_util::future::BoxFuture;
use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Random bytes of an id.
const ID_BYTES: usize = 32;
/// The file that scripts check to detect that they run in a container.
pub(crate) const IN_CONTAINER: &str = ".dockerenv";

/// The base of a container: an image, or the layers produced by a build step.
pub(crate) struct Base {
    pub(crate) id: String,
    pub(crate) config: images::ImageConfig,
    pub(crate) hold: images::LayerHold,
}

impl Engine {
    /// Creates a container from a local image and returns its ID. On return, the container survives a crash. Runs to
    /// completion even if the caller is cancelled.
    ///
    /// # Errors
    /// When the request cannot be fulfilled. Nothing is left behind.
    pub async fn create(&self, config: ContainerConfig) -> Result<String, CreateError> {
        self.create_with(config, Injected::default()).await
    }

    /// [`Engine::create`] with secrets and configs, which are kept in memory until the container starts.
    ///
    /// # Errors
    /// When the request cannot be fulfilled. Nothing is left behind.
    pub fn create_with(
        &self,
        config: ContainerConfig,
        injected: Injected,
    ) -> BoxFuture<'_, Result<String, CreateError>> {
        Box::pin(async move {
            self.create_from(config.image.clone(), config, injected)
                .await
        })
    }

    /// [`Engine::create_with`] from `image`, whichever image the name in `config` refers to on this host.
    ///
    /// # Errors
    /// When the request cannot be fulfilled. Nothing is left behind.
    pub fn create_from(
        &self,
        image: String,
        mut config: ContainerConfig,
        injected: Injected,
    ) -> BoxFuture<'_, Result<String, CreateError>> {
        Box::pin(async move {
            let _timer = metrics::RECORDED.container_actions.time("create");
            let engine = self.clone();
            config.injects = !injected.is_empty();
            isolation::run_to_completion(async move { engine.make(&image, config, injected).await })
                .await
        })
    }

    async fn make(
        &self,
        image: &str,
        config: ContainerConfig,
        injected: Injected,
    ) -> Result<String, CreateError> {
        let images = &self.0.images;
        let image = images.rootfs(&images.inspect(image)?.id)?;
        let base = Base {
            id: image.id.to_string(),
            config: image.config,
            hold: image.hold,
        };
        self.make_on(base, config, injected).await
    }

    pub(crate) async fn make_on(
        &self,
        rootfs: Base,
        mut config: ContainerConfig,
        injected: Injected,
    ) -> Result<String, CreateError> {
        let inner = &*self.0;
        let id = new_id().map_err(|source| CreateError::Files {
            path: "/dev/urandom".into(),
            source,
        })?;
        self.complete(&mut config, &rootfs.config)?;
        let mounted_layers = volumes::image::hold(&config, &inner.images)?;
        let process = merge(&id, &config, &rootfs.config, &host::hostname())?;
        check(&config)?;
        self.find_data_root_binds(&mut config).await?;
        let name = config.name.clone();
        let reservation = inner
            .reserve(&name, &id)
            .map_err(|id| CreateError::NameInUse { name, id })?;
        let record = ContainerRecord {
            log_path: inner.paths.log(&id),
            id,
            created_at: clock::now(),
            config,
            image_id: rootfs.id,
            layers: rootfs.hold.chain_id.clone(),
            process,
        };
        check_start(&record, &inner.paths, self.remap(&record.config))?;
        let mut container =
            Container::new(record, State::default(), Some(rootfs.hold), &inner.paths);
        container.mounted_layers = mounted_layers;
        container.inject(injected);
        let engine = self.clone();
        let stored =
            isolation::spawn_blocking(move || engine.store(&container).map(|()| container));
        let container = stored
            .await
            .map_err(|error| CreateError::Record(error.to_string()))??;
        let id = container.id.clone();
        let container = Arc::new(container);
        self.manage_log(&container);
        inner.insert(Arc::clone(&container));
        reservation.keep();
        inner.emit(&container, ContainerAction::Create);
        Ok(id)
    }

    async fn find_data_root_binds(&self, config: &mut ContainerConfig) -> Result<(), CreateError> {
        let mut binds = config.mounts.clone();
        binds.retain(|mount| matches!(mount.kind, MountKind::Bind { .. }));
        if binds.is_empty() {
            return Ok(());
        }
        let data_root = self.0.config.data_root.clone();
        let volumes = self.0.paths.volumes();
        let find = move || {
            (
                crate::propagation::data_root_binds(&binds, &data_root),
                crate::propagation::bound_volumes(&binds, &volumes),
            )
        };
        let found = isolation::plain::spawn_blocking(find).await;
        (config.data_root_binds, config.bound_volumes) =
            found.map_err(|error| CreateError::Record(error.to_string()))?;
        for warning in config.propagation_warnings() {
            tracing::warn!(container = config.name, "{warning}");
        }
        Ok(())
    }

    /// Completes `config` from the daemon's settings, other containers and images.
    pub(crate) fn complete(
        &self,
        config: &mut ContainerConfig,
        image: &images::ImageConfig,
    ) -> Result<(), CreateError> {
        let log = self.defaults().log.with(config.log.asked());
        config.log = log.map_err(CreateError::Invalid)?;
        if config.stop_signal.is_empty() {
            config.stop_signal = image.stop_signal.clone().unwrap_or_default();
        }
        if let Some(path) = sandbox::slice_path(&config.cgroup_parent) {
            config.cgroup_parent = path;
        }
        clean_targets(config);
        self.prepare_networks(config, image.exposed_ports.iter())?;
        self.resolve_shared(config)?;
        volumes::image::resolve(config, &self.0.images)?;
        volumes::resolve(config, image.volumes.iter(), new_id).map_err(|source| {
            CreateError::Files {
                path: "/dev/urandom".into(),
                source,
            }
        })?;
        if self.defaults().remap.is_none() {
            config.serve_tracked_volumes();
        }
        Ok(())
    }

    /// Creates the container's files, volumes and record, or none of them. Blocks.
    fn store(&self, container: &Container) -> Result<(), CreateError> {
        let (paths, record) = (&self.0.paths, container.record());
        sources(&record.config)?;
        let stored = directories(paths, &record)
            .and_then(|()| self.make_volumes(container))
            .and_then(|()| {
                persist(paths, &record).map_err(|error| CreateError::Record(error.to_string()))
            });
        if stored.is_err() {
            self.0
                .volumes
                .release(container.volume_names(), &record.id, true);
            self.discard(&record.id);
        }
        stored
    }

    /// Claims the container's volumes, creating and populating them as needed.
    fn make_volumes(&self, container: &Container) -> Result<(), CreateError> {
        let (store, record) = (&self.0.volumes, container.record());
        let lower = container
            .layers
            .as_ref()
            .map_or(&[][..], |layers| &layers.lower[..]);
        for (target, volume) in volumes::of(&record.config) {
            let claim = store.claim(volume, &record.id)?;
            // The executor does this for a task, whose stack it knows.
            if !record.config.managed {
                store.note_use(&volume.name, "")?;
            }
            if !volume.no_copy {
                store.fill(&claim, &volume.subpath, lower, target)?;
            }
        }
        for name in record.config.bound_volumes.values() {
            store.note_use(name, "")?;
        }
        Ok(())
    }
}

/// Writes the container's record, after which it survives a crash.
fn persist(paths: &Paths, record: &ContainerRecord) -> io::Result<()> {
    let (directory, root) = (paths.container(&record.id), paths.rootfs(&record.id));
    let line = file::line(record, &State::default());
    if record.config.auto_remove {
        // Keep it marked as unfinished: after a power loss its remains are removed, as they would be anyway.
        return file::write_new(&directory.join(file::NAME), &line).map(drop);
    }
    file::create(&directory, &root, &line)?;
    paths.sync()?;
    paths.finished(&record.id)
}

pub(crate) fn new_id() -> io::Result<String> {
    let mut bytes = [0; ID_BYTES];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(notation::text::hex(&bytes))
}

/// Normalizes mount targets as Docker does: `/a/../b` is `/b`.
fn clean_targets(config: &mut ContainerConfig) {
    for mount in &mut config.mounts {
        if let Some(target) = mount.target.to_str() {
            mount.target = cleaned(target).into();
        }
    }
}

/// Rejects now what the supervisor would reject at start, so that the task is rejected, as in Docker.
pub(crate) fn check_start(
    record: &ContainerRecord,
    paths: &Paths,
    remap: Option<sandbox::Remap>,
) -> Result<(), CreateError> {
    // Volumes' host paths are resolved at start and do not matter here.
    let somewhere = record
        .config
        .mounts
        .iter()
        .map(|mount| (mount.target.clone(), PathBuf::from("/")));
    let injected = Injected::default();
    let spec = spec::build(record, paths, Vec::new(), &somewhere.collect(), injected)?;
    sandbox::ContainerSpec { remap, ..spec }
        .check()
        .map_err(CreateError::Invalid)
}

/// Validates the configuration without side effects.
pub(crate) fn check(config: &ContainerConfig) -> Result<(), CreateError> {
    limits::check(&config.ulimits).map_err(CreateError::Invalid)?;
    // A spec that a manager accepted for the cluster is not checked again against one host's rules.
    if !config.managed {
        crate::rename::check_name(&config.name)?;
        config.resources.check().map_err(CreateError::Invalid)?;
    }
    if config
        .cgroup_parent
        .split('/')
        .any(|part| part == "." || part == "..")
    {
        let text = format!(
            "invalid cgroup parent {:?}: write it without . and ..",
            config.cgroup_parent
        );
        return Err(CreateError::Invalid(text));
    }
    let mut targets = BTreeSet::new();
    for mount in &config.mounts {
        if !targets.insert(&mount.target) {
            let text = format!("Duplicate mount point: {}", mount.target.display());
            return Err(CreateError::Invalid(text));
        }
        let kind = mount.kind.name();
        if !mount.target.is_absolute() || mount.target == Path::new("/") {
            let target = mount.target.display();
            let text = format!(
                "invalid mount config for type \"{kind}\": invalid mount path: '{target}' must be absolute and not '/'"
            );
            return Err(CreateError::Invalid(text));
        }
    }
    Ok(())
}

/// Checks that the sources of bind mounts exist, or creates them if requested.
fn sources(config: &ContainerConfig) -> Result<(), CreateError> {
    for mount in &config.mounts {
        let MountKind::Bind {
            source,
            create_source,
            ..
        } = &mount.kind
        else {
            continue;
        };
        let invalid = |why: String| {
            CreateError::Invalid(format!("invalid mount config for type \"bind\": {why}"))
        };
        let shown = source.display();
        if !source.is_absolute() {
            let text = format!("invalid mount path: '{shown}' mount path must be absolute");
            return Err(invalid(text));
        }
        match source.try_exists() {
            Ok(true) => {}
            Ok(false) if *create_source => files::make_directories(source)
                .map_err(|error| invalid(format!("cannot create {shown}: {error}")))?,
            Ok(false) => {
                return Err(invalid(format!("bind source path does not exist: {shown}")));
            }
            Err(error) => return Err(invalid(format!("cannot access {shown}: {error}"))),
        }
    }
    Ok(())
}

pub(crate) fn directories(paths: &Paths, record: &ContainerRecord) -> Result<(), CreateError> {
    // Omit the ID from the path: a retry has another ID and should produce the same error.
    let files_error = |path: &Path| {
        let whole = path.ancestors().find(|part| part.ends_with(&record.id));
        let path = whole.and_then(Path::parent).unwrap_or(path).to_owned();
        move |source| CreateError::Files { path, source }
    };
    let (dir, root) = (paths.container(&record.id), paths.rootfs(&record.id));
    let (private, public) = (files::PRIVATE, files::PUBLIC);
    let make = |path: PathBuf, mode| files::make_directory(&path, mode).map_err(files_error(&path));
    paths.begin(&record.id).map_err(files_error(&dir))?;
    // Created beside the other files and then moved, because ext4 compares all block groups for each directory that it
    // spreads (`Paths::spread`).
    let nested = dir.join("rootfs");
    make(nested.clone(), private)?;
    std::fs::rename(&nested, &root).or_else(|_| make(root.clone(), private))?;
    for name in ["upper", "work", "merged"] {
        make(root.join(name), public)?;
    }
    if !crate::step::is_step(&record.id) {
        let mark = root.join("upper").join(IN_CONTAINER);
        std::fs::write(&mark, "").map_err(files_error(&mark))?;
        files::set_mode(&mark, public).map_err(files_error(&mark))?;
    }
    let written = files::write(&dir, &record.config, &record.process.hostname);
    written.map_err(files_error(&dir))
}
