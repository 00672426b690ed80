//! Starts a run.
//!
//! Runs are numbered from 1. The start is handled here and the exit in `end.rs`, both under the container's `busy`
//! lock. So an exit is never seen before its start, nor the next start before the exit is fully handled.

use crate::container::{Container, run_to_completion};
use crate::engine::Engine;
use crate::error::{FindError, StartError};
use crate::events::ContainerAction;
use crate::health;
use crate::record::{ContainerView, Phase};
use crate::spec;
use crate::volumes;
use futures_util::future::BoxFuture;
use sandbox::Started;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Marks a container as starting until it is dropped.
struct Starting<'a>(&'a Container);

impl Starting<'_> {
    fn of(container: &Container) -> Starting<'_> {
        container.is_starting.send_replace(true);
        Starting(container)
    }
}

impl Drop for Starting<'_> {
    fn drop(&mut self) {
        self.0.is_starting.send_replace(false);
    }
}

impl Engine {
    /// Starts a container, even one that has run before, and returns once its command has been executed. Succeeds if it
    /// is already up. Runs to completion even if the caller is cancelled.
    ///
    /// # Errors
    /// When the command cannot be executed, or the supervisor is unreachable.
    pub fn start<'a>(
        &'a self,
        reference: &'a str,
    ) -> BoxFuture<'a, Result<ContainerView, StartError>> {
        Box::pin(async move {
            let engine = self.clone();
            let container = self.0.find(reference)?;
            run_to_completion(async move {
                let _busy = container.busy.lock().await;
                engine.start_manually(&container).await?;
                Ok(container.view())
            })
            .await
        })
    }

    /// The caller holds `busy`.
    pub(crate) async fn start_manually(
        &self,
        container: &Arc<Container>,
    ) -> Result<(), StartError> {
        let ContainerView { record, state } = container.view();
        match state.phase {
            Phase::Removed => return Err(FindError::NotFound(record.id.clone()).into()),
            _ if state.dead || container.pending().removal => return Err(StartError::Removing),
            _ if state.paused => return Err(StartError::Paused),
            _ if state.is_up() => return Ok(()),
            Phase::Exited if record.config.managed => {
                return Err(StartError::AlreadyRan(record.id.clone()));
            }
            _ => {}
        }
        let _timer = metrics::RECORDED.container_actions.time("start");
        container.pending().restart_delay = None;
        container.state.send_modify(|state| state.restart_count = 0);
        let result = self.run(container).await;
        match result {
            Ok(()) => container.write_for_policy().await,
            Err(_) => self.remove_if_automatic(container).await,
        }
        result
    }

    /// Starts the next run of a stopped container. The caller holds `busy`.
    pub(crate) async fn run(&self, container: &Arc<Container>) -> Result<(), StartError> {
        let _starting = Starting::of(container);
        let result = self.launch(container).await;
        if let Err(error) = &result {
            self.release(container).await;
            container.state.send_modify(|state| {
                state.failed_starts += 1;
                state.exit_code = error.exit_code();
                state.error = notation::error::with_causes(error);
            });
            container.write_later();
        } else if container.has_volumes() {
            self.volumes_started(container, false).await;
        }
        result
    }

    /// Acquires the resources for a run. Call [`Engine::release`] afterwards, even if this fails.
    async fn acquire(&self, container: &Arc<Container>) -> Result<spec::Sources, StartError> {
        let sources = self.mount_unless_interrupted(container).await?;
        self.prepare_uploads(container).await?;
        Ok(sources)
    }

    /// Releases what [`Engine::acquire`] acquired, in this daemon or an earlier one, before the exit is reported.
    pub(crate) async fn release(&self, container: &Arc<Container>) {
        self.leave_networks(&container.id).await;
        if container.has_volumes() {
            self.volumes_started(container, true).await;
        }
    }

    async fn launch(&self, container: &Arc<Container>) -> Result<(), StartError> {
        // Before the gates, so that snapshots do not wait with it.
        self.await_leases(container).await?;
        let _gates = self.pass_gates_unless_interrupted(container).await?;
        let rejoined = crate::networks::set_on_host_network(container, true).await;
        rejoined.map_err(StartError::Network)?;
        // As an error, a panic lets the caller release the networks and volumes.
        let spec = isolation::catch_async(self.next_spec(container)).await;
        let spec = spec.map_err(|panicked| StartError::Failed {
            message: panicked.to_string(),
            exit_code: crate::record::EXIT_NOT_STARTED,
        })??;
        self.hand_over(container, spec).await
    }

    /// Starts the container through the supervisor. The caller holds `busy`.
    pub(crate) async fn hand_over(
        &self,
        container: &Arc<Container>,
        mut spec: sandbox::ContainerSpec,
    ) -> Result<(), StartError> {
        let _queue = self.pass_review(container, &mut spec).await?;
        let (leases, order) = self.leases_of(container).await?;
        spec.leases = leases;
        // A process must not run unknown to the engine. The next daemon would learn of it from the supervisor.
        let _launching = isolation::critical();
        let run = spec.run;
        match self.start_unless_interrupted(container, spec, order).await {
            Ok(started) => {
                self.now_running(container, run, started);
                Ok(())
            }
            Err(sandbox::StartError::Client(error)) => Err(StartError::Supervisor(error)),
            Err(sandbox::StartError::NoLease(why)) => Err(StartError::NoLease(why)),
            // The reply to an earlier start was lost.
            Err(sandbox::StartError::AlreadyExists(_)) => self.already_there(container, run).await,
            Err(error) => Err(StartError::Failed {
                message: error.to_string(),
                exit_code: error.exit_code(),
            }),
        }
    }

    async fn next_spec(
        &self,
        container: &Arc<Container>,
    ) -> Result<sandbox::ContainerSpec, StartError> {
        if container.record().config.injects && container.injected().is_none() {
            return Err(StartError::NotInjected(container.id.clone()));
        }
        let lower = self.lower(container)?;
        let sources = self.acquire(container).await?;
        self.spec_on(container, lower, &sources).await
    }

    /// Builds the next run's spec on these layers and joins its networks. Call [`Engine::release`] afterwards, even if
    /// this fails.
    pub(crate) async fn spec_on(
        &self,
        container: &Container,
        lower: Vec<std::path::PathBuf>,
        sources: &spec::Sources,
    ) -> Result<sandbox::ContainerSpec, StartError> {
        let record = &container.record();
        let spec = spec::build(
            record,
            &self.0.paths,
            lower,
            sources,
            container.injected().unwrap_or_default(),
        );
        let mut spec = spec.map_err(|error| StartError::Failed {
            message: error.to_string(),
            exit_code: crate::record::EXIT_NOT_STARTED,
        })?;
        // Tasks and build steps have not been checked yet, and the host may since have booted without a controller.
        let mut config = record.config.clone();
        let warnings = config.discard_unsupported();
        if !warnings.is_empty() || config != record.config {
            tracing::warn!(container = record.id, "{}", warnings.join(" "));
            spec.resources = config.resources.limits();
        }
        spec.run = container.state.borrow().run + 1;
        spec.cgroup_parent = self.cgroup_parent(&record.config).into();
        self.locate_shared(&mut spec.namespaces)?;
        spec.stop = crate::supervise::stop_rule(record);
        self.0.volumes.check_binds(record)?;
        self.add_cdi_devices(record, &mut spec).await?;
        let joined = self.join_networks(record, &mut spec).await;
        joined.map_err(StartError::Network)?;
        spec.volatile = record.config.auto_remove;
        self.remap_run(&record.config, sources, &mut spec)?;
        Ok(spec)
    }

    /// Mounts the container's volumes and returns their host paths by target.
    pub(crate) async fn mount_volumes(
        &self,
        container: &Container,
    ) -> Result<spec::Sources, StartError> {
        if !container.has_volumes() {
            return Ok(spec::Sources::new());
        }
        let engine = self.clone();
        let record = container.record();
        let work = move || {
            let store = &engine.0.volumes;
            let volumes = volumes::of(&record.config).enumerate();
            let writable = record.config.mounts.iter().filter(|it| !it.read_only);
            let writable = BTreeSet::from_iter(writable.map(|it| it.target.as_path()));
            let mounted = volumes.map(|(number, (target, volume))| {
                let writes = writable.contains(target);
                let source = store.mount(volume, &record.id, number, (target.into(), writes))?;
                Ok((target.to_owned(), source))
            });
            let images = engine.mount_images(&record)?.into_iter().map(Ok);
            mounted
                .chain(images)
                .collect::<Result<spec::Sources, crate::VolumeError>>()
        };
        let mounted = isolation::spawn_blocking(work).await;
        let mounted = mounted.unwrap_or_else(|e| Err(crate::VolumeError::Invalid(e.to_string())));
        // A later start may have succeeded while an interrupted one waited here.
        if mounted.is_err() && container.phase() != Phase::Running {
            self.volumes_started(container, true).await;
        }
        Ok(mounted?)
    }

    /// Releases the temporary mounts of a start and, if the run has `ended`, the volumes' devices.
    pub(crate) async fn volumes_started(&self, container: &Container, ended: bool) {
        let engine = self.clone();
        let id = container.id.clone();
        let names = container.volume_names();
        let work = move || {
            engine.0.volumes.started(&id);
            if ended {
                engine.0.volumes.unmount(names, &id);
            }
        };
        if let Err(error) = isolation::spawn_blocking(work).await {
            tracing::error!(%error, "volumes may stay mounted");
        }
    }

    pub(crate) fn lower(
        &self,
        container: &Container,
    ) -> Result<Vec<std::path::PathBuf>, StartError> {
        if let Some(layers) = &container.layers {
            return Ok(layers.lower.clone());
        }
        let Some(layers) = &container.record().layers else {
            return Ok(Vec::new());
        };
        let held = self.0.images.hold_layers(layers);
        held.map(|held| held.lower.clone())
            .map_err(|source| StartError::Layers {
                id: container.id.clone(),
                source,
            })
    }

    async fn already_there(&self, container: &Arc<Container>, run: u64) -> Result<(), StartError> {
        let list = self.0.supervisor().list().await;
        let list = list.map_err(StartError::Supervisor)?;
        if let Some(held) = list.iter().find(|held| held.id == container.id) {
            crate::supervise::take(self, container, held).await;
        }
        match container.state.borrow().run >= run {
            true => Ok(()),
            false => Err(StartError::Supervisor(sandbox::ClientError::Lost)),
        }
    }

    /// Records that the supervisor has started this run, which may already be known.
    pub(crate) fn now_running(&self, container: &Arc<Container>, run: u64, started: Started) {
        let begins = container
            .state
            .send_if_modified(|state| state.begin(run, started.pid, started.started_at));
        container.forget_injected();
        health::watch(self, container);
        crate::oom::watch(self, container);
        if !begins {
            return;
        }
        self.0.emit(container, ContainerAction::Start);
        // No need to wait: after a crash the supervisor reports what is running.
        if !container.record().config.auto_remove {
            container.write_later();
        }
    }
}
