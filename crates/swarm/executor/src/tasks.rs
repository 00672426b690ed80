//! Task containers: creates a container from an assignment and manages its lifecycle by task ID.

use crate::image::{ImageRequest, OtherNodes, Pulls};
use crate::{
    KeptLogs, NodeContext, SecretsAndConfigs, TASK_ID_LABEL, container_config, outcome,
    secrets_and_configs,
};
use agent::worker::{Exit, Health};
use agent::{ExecError, ProgressFn};
use engine::logs::LogLine;
use engine::{
    ContainerView, CreateError, Engine, FindError, LogError, Phase, RemoveError, StartError,
    StopError,
};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use model::TaskId;
use model::assignment::AssignedTask;
use model::container::Mount;
use model::logs::{KeptLog, LogOptions};
use model::service::RegistryAuth;
use model::task::{ContainerStatus, TaskStatus};
use notation::mounts::MIGRATED_LABEL;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::{OwnedMutexGuard, watch};

/// The containers of this host's tasks. Cheap to clone; there is one per engine.
#[derive(Clone, Debug)]
pub struct Tasks {
    engine: Engine,
    /// Container IDs by task. A user may have removed some of the containers.
    index: watch::Sender<BTreeMap<TaskId, String>>,
    locks: Arc<Locks>,
    pulls: Arc<Pulls>,
    kept_logs: KeptLogs,
    /// See [`Tasks::hurry`].
    has_hurry: watch::Sender<bool>,
}

fn failure(permanent: bool, error: &dyn std::error::Error) -> ExecError {
    let message = notation::error::with_causes(error);
    ExecError { message, permanent }
}

pub(crate) fn not_created(error: CreateError) -> ExecError {
    failure(error.is_permanent(), &error)
}

/// A task's container, as found when the daemon starts.
#[derive(Clone, Debug)]
pub struct TaskContainer {
    /// The task.
    pub task: TaskId,
    /// Its container.
    pub container: ContainerView,
}

/// One lock per task that is being prepared, stopped or removed.
#[derive(Debug, Default)]
struct Locks(Mutex<BTreeMap<TaskId, Arc<tokio::sync::Mutex<()>>>>);

impl Locks {
    async fn lock(&self, task: &TaskId) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = isolation::lock(&self.0);
            // Drop the locks that are neither held nor awaited.
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(locks.entry(task.clone()).or_default())
        };
        lock.lock_owned().await
    }

    /// Waits for the operations that are currently in progress to finish.
    async fn settle(&self) {
        let held: Vec<_> = {
            let locks = isolation::lock(&self.0);
            locks.values().cloned().collect()
        };
        for lock in held {
            drop(lock.lock().await);
        }
    }
}

/// Parses a service's registry credentials. The error never includes them.
pub(crate) fn auth(auth: Option<&RegistryAuth>) -> Result<Option<images::Auth>, ExecError> {
    let Some(auth) = auth.filter(|auth| !auth.0.is_empty()) else {
        return Ok(None);
    };
    images::Auth::from_header(&auth.0).map_err(|why| ExecError {
        message: format!("the service's registry credentials cannot be read: {why}"),
        permanent: true,
    })
}

impl Tasks {
    /// Finds the task containers in an engine. The label alone is not enough, because any user can set it.
    pub fn new(engine: Engine) -> Tasks {
        let of_task = |view: ContainerView| {
            let config = &view.record.config;
            let task = config
                .labels
                .get(TASK_ID_LABEL)
                .filter(|_| config.managed)?;
            Some((task.as_str().into(), view.record.id.clone()))
        };
        let index = engine.list().into_iter().filter_map(of_task).collect();
        Tasks {
            kept_logs: KeptLogs::open(engine.clone()),
            engine,
            index: watch::Sender::new(index),
            locks: Arc::default(),
            pulls: Arc::default(),
            has_hurry: watch::Sender::new(false),
        }
    }

    /// The engine that runs the containers.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The logs of the tasks that were removed.
    pub fn kept_logs(&self) -> &KeptLogs {
        &self.kept_logs
    }

    /// Pulls the image and creates a task's container, unless it already exists. The future may be dropped: a pull is
    /// then cancelled, but a container that is being created is completed, and [`Tasks::stop`] and [`Tasks::remove`]
    /// find it.
    ///
    /// # Errors
    /// Errors use Docker's message where there is one.
    ///
    /// A container created by an earlier daemon gets its secrets and configs again, as they were only in memory.
    pub fn prepare<'a>(
        &'a self,
        task: &'a AssignedTask,
        node: &'a NodeContext,
        secrets_and_configs: &'a SecretsAndConfigs,
        nodes: &'a dyn OtherNodes,
        say: &'a ProgressFn,
    ) -> BoxFuture<'a, Result<(), ExecError>> {
        Box::pin(async move {
            let mut config =
                container_config(task, node, &self.engine.defaults()).map_err(not_created)?;
            let volumes = crate::stack_volumes::label(&task.spec, &mut config);
            let check_volumes = || crate::stack_volumes::check(&self.engine, &task.spec, &volumes);
            let stamps = crate::stamps::Stamps::of(task, &config);
            let mut injected =
                secrets_and_configs::prepare(task, node, secrets_and_configs, &config.env)
                    .await
                    .map_err(not_created)?;
            crate::protected::adapt(&self.engine, task, &mut config, &mut injected);
            if let Some(view) = self.find(&task.id) {
                self.engine.inject(&view.record.id, injected);
                self.choose_probes(task);
                stamps.apply(&self.engine).await?;
                // The host may have restarted since, and lost a volume.
                crate::claims::secure(&self.engine, &config, &task.claims).await?;
                return check_volumes();
            }
            let request = ImageRequest {
                reference: &config.image,
                auth: auth(task.registry_auth.as_ref())?,
                nodes,
                requester: (&task.service, &task.spec),
            };
            let image = self.pulls.get(&self.engine, request, say).await;
            let image = image.map_err(|error| failure(true, &error))?.to_string();
            // Checked before anything is written to the volumes, and again once the container keeps them from being replaced.
            check_volumes()?;
            crate::stack_volumes::check_no_twin(&self.engine, &task.service_name, &config)?;
            stamps.apply(&self.engine).await?;
            crate::claims::secure(&self.engine, &config, &task.claims).await?;
            if let Some(stack) = model::stack::of(&task.service_labels).filter(|_| task.is_gated) {
                self.engine.put_behind_gate(&mut config, stack).await;
            }
            let guard = self.locks.lock(&task.id).await;
            let (tasks, id) = (self.clone(), task.id.clone());
            let work = async move {
                let _guard = guard;
                let container = tasks.engine.create_from(image, config, injected).await?;
                tasks
                    .index
                    .send_modify(|index| drop(index.insert(id, container)));
                Ok(())
            };
            match isolation::run_to_completion(work).await {
                Ok(()) => {}
                Err(CreateError::NameInUse { .. }) if self.find(&task.id).is_some() => {}
                Err(error) => return Err(not_created(error)),
            }
            self.choose_probes(task);
            stamps.apply(&self.engine).await?;
            check_volumes()
        })
    }

    /// Turns on early probes, except for new data: a probe could meet the temporary server that initializes a database.
    fn choose_probes(&self, task: &AssignedTask) {
        let is_migrated = |mount: &Mount| {
            let found = self.engine.volume(&mount.source);
            found.is_ok_and(|it| it.volume.labels.contains_key(MIGRATED_LABEL))
        };
        let Some(ContainerView { record, .. }) = self.find(&task.id) else {
            return;
        };
        let has_new_volume =
            record.config.mounts.iter().any(
                |it| matches!(&it.kind, engine::MountKind::Volume(volume) if volume.anonymous),
            );
        if !has_new_volume && (!task.initializes || task.spec.written_data().all(is_migrated)) {
            self.engine.probe_early(&record.id);
        }
    }

    /// Starts a task's container.
    ///
    /// # Errors
    /// Fails if the container does not exist or its command cannot be executed.
    pub fn start<'a>(
        &'a self,
        task: &'a TaskId,
    ) -> BoxFuture<'a, Result<ContainerStatus, ExecError>> {
        Box::pin(async move {
            let id = self.container_id(task)?;
            crate::devices::until_free(&self.engine, &id).await?;
            match self.engine.start(&id).await {
                Ok(view) => Ok(outcome::status(&view)),
                Err(error) => {
                    let permanent =
                        !matches!(error, StartError::Supervisor(_) | StartError::NoLease(_));
                    let ExecError { message, .. } = failure(permanent, &error);
                    Err(ExecError {
                        message: format!("{}: {message}", TaskStatus::START_FAILED),
                        permanent,
                    })
                }
            }
        })
    }

    /// Waits for a task's container to exit and returns its exit status.
    ///
    /// # Errors
    /// Fails if the container does not exist or is removed before it has run.
    pub async fn wait(&self, task: &TaskId) -> Result<Exit, ExecError> {
        let id = self.container_id(task)?;
        let state = self.engine.wait(&id).await;
        state
            .map(|state| outcome::exit(&state))
            .map_err(|error| failure(true, &error))
    }

    /// Stops a task's container within its grace period. Succeeds if the container is missing or not running.
    ///
    /// # Errors
    /// Fails if its processes do not exit. A retry may succeed.
    pub fn stop<'a>(&'a self, task: &'a TaskId) -> BoxFuture<'a, Result<(), ExecError>> {
        Box::pin(async move {
            let _guard = self.locks.lock(task).await;
            let Some(view) = self.find(task) else {
                return Ok(());
            };
            match crate::stopping::stop(&self.engine, &view, self.has_hurry.subscribe()).await {
                Ok(()) | Err(StopError::Find(_)) => Ok(()),
                Err(error) => Err(failure(false, &error)),
            }
        })
    }

    /// Gives no task more than its plain grace period, until [`Tasks::remove_all`] has ended. The leader replaces the
    /// tasks of a node that leaves or shuts down after that time.
    pub fn hurry(&self) {
        self.has_hurry.send_replace(true);
    }

    /// Removes a task's container with its root filesystem, and keeps the end of its log. Succeeds if the container is missing.
    ///
    /// # Errors
    /// Fails if the container is running and cannot be killed. A retry may succeed.
    pub fn remove<'a>(&'a self, task: &'a TaskId) -> BoxFuture<'a, Result<(), ExecError>> {
        Box::pin(async move {
            let _guard = self.locks.lock(task).await;
            let Some(id) = self.index.borrow().get(task).cloned() else {
                return Ok(());
            };
            self.kept_logs.keep(task, &id).await;
            match self.engine.remove(&id, true).await {
                Ok(()) | Err(RemoveError::Find(_)) => {
                    self.index.send_modify(|index| drop(index.remove(task)));
                    Ok(())
                }
                Err(error) => Err(failure(false, &error)),
            }
        })
    }

    /// Streams health updates until the task's container stops. `None` if there is no container or health check.
    pub fn health(&self, task: &TaskId) -> Option<BoxStream<'static, Health>> {
        let record = self.find(task)?.record;
        let probe = record.process.probe.clone()?;
        Some(outcome::health_updates(
            probe,
            self.engine.follow(&record.id).ok()?,
        ))
    }

    /// The session of the task's health probe, if one is running.
    pub async fn running_probe(&self, task: &TaskId) -> Option<i32> {
        let id = self.index.borrow().get(task).cloned()?;
        self.engine.running_probe(&id).await
    }

    /// All task containers.
    pub fn containers(&self) -> Vec<TaskContainer> {
        let index = self.index.borrow().clone();
        let found = |(task, id): (TaskId, String)| {
            let container = self.engine.inspect(&id).ok()?;
            Some(TaskContainer { task, container })
        };
        index.into_iter().filter_map(found).collect()
    }

    /// The container of a task.
    pub fn find(&self, task: &TaskId) -> Option<ContainerView> {
        let id = self.index.borrow().get(task).cloned()?;
        self.engine.inspect(&id).ok()
    }

    fn container_id(&self, task: &TaskId) -> Result<String, ExecError> {
        let view = self.find(task).ok_or_else(|| {
            let error = FindError::NotFound(task.to_string());
            failure(true, &error)
        })?;
        Ok(view.record.id.clone())
    }

    /// Streams a task's log lines. In follow mode, waits for the container to be created. A task whose container
    /// was removed has the lines of its kept log, and none after `container prune`.
    ///
    /// # Errors
    /// Fails if the log cannot be read.
    pub async fn logs(
        &self,
        task: &TaskId,
        options: &LogOptions,
    ) -> Result<BoxStream<'static, LogLine>, LogError> {
        let is_kept = |log: &KeptLog| log.task == *task;
        if options.follow && !self.kept_logs.subscribe().borrow().iter().any(is_kept) {
            // `self` holds the sender, so the channel stays open.
            drop(
                self.index
                    .subscribe()
                    .wait_for(|index| index.contains_key(task))
                    .await,
            );
        }
        let id = self.index.borrow().get(task).cloned();
        match id.map(|id| self.engine.logs(&id, options)) {
            None | Some(Err(LogError::Find(FindError::NotFound(_)))) => {
                let kept = self.kept_logs.read(task, options);
                Ok(kept.unwrap_or_else(|| Box::pin(futures_util::stream::empty())))
            }
            Some(lines) => lines,
        }
    }

    /// Removes all task containers and kept logs when this node leaves the swarm. Call it only after task preparation
    /// has stopped. Failures are logged.
    pub fn remove_all(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.hurry();
            self.locks.settle().await;
            let removals = self.containers().into_iter().map(|found| async move {
                let task = found.task;
                if matches!(found.container.state.phase, Phase::Running)
                    && let Err(error) = self.stop(&task).await
                {
                    tracing::warn!(%task, %error, "the task's container did not stop in time");
                }
                if let Err(error) = self.remove(&task).await {
                    tracing::error!(%task, %error, "cannot remove the task's container");
                }
            });
            futures_util::future::join_all(removals).await;
            self.kept_logs.clear().await;
            self.has_hurry.send_replace(false);
        })
    }
}
