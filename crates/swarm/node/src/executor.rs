//! The agent's executor, built on tasks and their networks, and the agent's journal.

use crate::Swarm;
use crate::host::Host;
use crate::image_copies::Copies;
use crate::networks::Networks;
use crate::problems;
use crate::table::Table;
use agent::worker::{Existing, Exit, Health, JournalRecord, JournalWrite, SecretsAndConfigs};
use agent::{ExecError, Executor, Journal, LogFrame, ProgressFn, Started};
use async_impl::async_impl;
use engine::host;
use executor::outcome::existing;
use executor::{NodeContext, StartChecks, Tasks};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use model::assignment::AssignedTask;
use model::doctor::{Examination, Problem, Symptoms};
use model::logs::{KeptLog, LogOptions};
use model::network::Facts;
use model::reboot::{HostStatus, Order};
use model::routing::{RouterStatus, RoutingUpdate};
use model::start::{Answers, Question};
use model::usage::HostUsage;
use model::{NodeDescription, NodeId, ServiceId, TaskId};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Runs tasks of one membership.
pub(crate) struct EngineExecutor {
    tasks: Tasks,
    host: Arc<dyn Host>,
    swarm: Swarm,
    node: NodeId,
    networks: Networks,
    copies: Copies,
    presence_port: Option<u16>,
    rebooter: crate::reboot::Rebooter,
    start_checks: StartChecks,
}

impl EngineExecutor {
    pub(crate) fn new(
        tasks: Tasks,
        host: Arc<dyn Host>,
        swarm: Swarm,
        node: NodeId,
        networks: Networks,
        copies: Copies,
        presence_port: Option<u16>,
    ) -> EngineExecutor {
        networks.lead_probes_to_their_tasks(tasks.clone());
        EngineExecutor {
            tasks,
            host,
            swarm,
            node,
            networks,
            copies,
            presence_port,
            rebooter: Default::default(),
            start_checks: Default::default(),
        }
    }

    /// For a task without networks.
    fn context(&self) -> NodeContext {
        let config = self.host.settings();
        NodeContext {
            id: self.node.clone(),
            hostname: host::hostname(),
            platform: host::platform(),
            allows_privileged: config.allow_privileged_services,
            monitor_socket: crate::monitor::socket_path(&config.exec_root),
            namespaces: self.networks.dir().to_owned(),
            networks: Default::default(),
            ingress: None,
        }
    }
}

#[async_impl]
impl Executor for EngineExecutor {
    fn describe(&self) -> NodeDescription {
        NodeDescription {
            unlock_fingerprint: self.swarm.unlock_key_fingerprint().unwrap_or_default(),
            is_locked: self.swarm.is_locked(),
            tunnel_key: self.networks.tunnel_key(),
            data_path: self.networks.data_path(),
            ..self.host.describe()
        }
    }

    fn disk_nearly_full(&self) -> Option<watch::Receiver<bool>> {
        Some(self.host.disk_space().subscribe())
    }

    async fn usage(&self) -> Option<HostUsage> {
        let (engine, root) = (self.tasks.engine().clone(), self.host.settings().data_root);
        let measure = move || {
            let disk = nix::sys::statvfs::statvfs(&root).ok();
            let bytes = |blocks: fn(&nix::sys::statvfs::Statvfs) -> u64| {
                disk.as_ref()
                    .map_or(0, |it| blocks(it).saturating_mul(it.fragment_size()))
            };
            HostUsage {
                disk_total: bytes(|it| it.blocks()),
                disk_available: bytes(|it| it.blocks_available()),
                ..engine.memory_usage(executor::SERVICE_ID_LABEL, executor::SERVICE_NAME_LABEL)
            }
        };
        isolation::plain::spawn_blocking(measure).await.ok()
    }

    fn reboot(&self, order: Option<Order>) -> HostStatus {
        let settings = self.host.settings();
        HostStatus {
            unlocks_itself: settings.unlocks_itself,
            has_address: self.host.routing().has_address(),
            ..self.rebooter.answer(settings.reboot_command, order)
        }
    }

    fn absence_limit(&self) -> Option<Duration> {
        Some(self.tasks.engine().absence_limit())
    }

    fn presence_port(&self) -> Option<u16> {
        self.presence_port
    }

    fn inform(&self, facts: Facts) {
        self.networks.inform(facts);
    }

    fn facts(&self) -> Option<Facts> {
        self.networks.facts()
    }

    fn follows(&self) -> Option<watch::Receiver<u64>> {
        Some(self.networks.follows())
    }

    fn route(&self, update: RoutingUpdate) {
        self.host.routing().route(update);
    }

    fn router_status(&self) -> Option<watch::Receiver<RouterStatus>> {
        Some(self.host.routing().status())
    }

    async fn examine(&self, examination: Examination) -> Option<Symptoms> {
        let (symptoms, problems) =
            tokio::join!(self.networks.examine(&examination), self.problems());
        Some(Symptoms {
            problems,
            ..symptoms
        })
    }

    async fn can_start(&self, questions: Vec<Question>) -> Option<Answers> {
        let (all, own_disk) = tokio::join!(
            self.start_checks
                .answer(self.tasks.engine(), self.context(), questions),
            crate::backup_disk::problem(&self.swarm, Some(&self.node))
        );
        Some(Answers {
            all,
            keeps_own_backups: own_disk.is_some(),
        })
    }

    async fn problems(&self) -> Option<Vec<Problem>> {
        Some(problems::of_host(&*self.host, self.tasks.engine(), &self.swarm).await)
    }

    async fn prepare(
        &self,
        task: &AssignedTask,
        secrets_and_configs: &SecretsAndConfigs,
        say: &ProgressFn,
    ) -> Result<(), ExecError> {
        let config = self.host.settings();
        let context = NodeContext {
            networks: self.networks.names(&task.attachments),
            ingress: self.networks.facts_view().ingress_among(&task.attachments),
            ..self.context()
        };
        self.networks.note(task, &config.nameservers);
        self.tasks
            .prepare(
                task,
                &context,
                secrets_and_configs,
                &self.copies.fetcher,
                say,
            )
            .await?;
        if let Some(id) = task.spec.pinned_id() {
            self.copies.made(id, say).await;
        }
        Ok(())
    }

    async fn networks_ready(&self, task: &TaskId, say: &ProgressFn) {
        self.networks.ready(task, say).await;
        self.tasks.await_client(task).await;
    }

    async fn start(&self, task: &TaskId) -> Result<Started, ExecError> {
        self.tasks.check_client(task)?;
        let gate = (self.tasks.find(task))
            .and_then(|it| self.tasks.engine().marks_path(&it.record.config));
        self.networks.attach(task, gate).await?;
        let container = self.tasks.start(task).await?;
        let view = self.tasks.find(task);
        let checked = view.is_some_and(|view| view.record.process.probe.is_some());
        Ok(Started { container, checked })
    }

    fn unstarted(&self, task: &TaskId) -> Option<model::task::ContainerStatus> {
        let view = self.tasks.find(task)?;
        (view.state.failed_starts > 0).then(|| executor::outcome::status(&view))
    }

    async fn reachable(&self, task: &TaskId) -> bool {
        // Report an immediate exit without waiting for the ports.
        tokio::select! {
            () = self.networks.reachable(task) => true,
            _ = self.tasks.wait(task) => false,
        }
    }

    async fn reach(&self, task: &TaskId, route: &model::route::Route) -> Result<(), String> {
        self.networks.reach(task, route).await
    }

    async fn sockets(&self, task: &TaskId) -> Result<Option<Box<dyn agent::Sockets>>, String> {
        self.networks.sockets(task).await
    }

    fn has_serving_peer(&self, task: &TaskId) -> bool {
        self.networks.has_serving_peer(task)
    }

    fn health(&self, task: &TaskId) -> Option<BoxStream<'static, Health>> {
        self.tasks.health(task)
    }

    async fn wait(&self, task: &TaskId) -> Result<Exit, ExecError> {
        let ended = self.tasks.supervise(task).await;
        // Leave before reporting the exit, after which another task may get its addresses and ports.
        self.networks.leave(task).await;
        ended
    }

    async fn stop(&self, task: &TaskId) -> Result<(), ExecError> {
        let view = self.tasks.find(task);
        let health = view.as_ref().and_then(|view| view.state.health.as_ref());
        // The requests of an unhealthy task may never end.
        let is_unhealthy = health.is_some_and(|it| it.status == engine::HealthStatus::Unhealthy);
        let is_urgent = || is_unhealthy || self.host.routing().is_leaving();
        let drain_period = view.and_then(|view| view.record.config.drain_period);
        self.networks.at_rest(task, drain_period, is_urgent).await;
        self.tasks.stop(task).await?;
        self.networks.leave(task).await;
        Ok(())
    }

    async fn remove(&self, task: &TaskId) -> Result<(), ExecError> {
        self.tasks.remove(task).await?;
        self.networks.forget(task).await;
        Ok(())
    }

    async fn existing(&self) -> Vec<(TaskId, Existing)> {
        let found = self.tasks.containers().into_iter();
        let found = found.filter_map(|c| Some((c.task, existing(&c.container)?)));
        let found: Vec<_> = found.collect();
        // Some containers exited while no daemon was running.
        for (task, container) in &found {
            if matches!(container, Existing::Exited(..)) {
                self.networks.leave(task).await;
            }
        }
        found
    }

    async fn logs(
        &self,
        task: &TaskId,
        options: &LogOptions,
    ) -> Result<BoxStream<'static, LogFrame>, ExecError> {
        let lines = self
            .tasks
            .logs(task, options)
            .await
            .map_err(|e| ExecError::permanent(e.to_string()))?;
        let frame = |line: engine::logs::LogLine| LogFrame {
            stream: line.stream,
            time: line.time,
            data: line.data,
        };
        Ok(lines.map(frame).boxed())
    }

    fn kept_logs(&self) -> Option<watch::Receiver<Vec<KeptLog>>> {
        Some(self.tasks.kept_logs().subscribe())
    }

    async fn extend_copy(&self, log: KeptLog, lines: Vec<LogFrame>) {
        let line = |LogFrame { stream, time, data }| engine::logs::LogLine { stream, time, data };
        let lines = lines.into_iter().map(line).collect();
        self.tasks.kept_logs().extend_copy(log, lines).await;
    }

    async fn forget_logs(&self, services: Vec<ServiceId>) {
        self.tasks.kept_logs().forget(services).await;
    }
}

/// The agent's journal as a table.
pub(crate) struct TableJournal(pub(crate) Table);

impl Journal for TableJournal {
    fn load(&self) -> io::Result<Vec<JournalRecord>> {
        let mut records = Vec::new();
        for (key, value) in self.0.scan() {
            match agent::decode_row(&key, &value) {
                Ok(record) => records.push(record),
                Err(error) => {
                    tracing::error!(%error, "skipping an invalid record in the agent's journal")
                }
            }
        }
        Ok(records)
    }

    fn write(&self, writes: &[JournalWrite]) -> io::Result<()> {
        for write in writes {
            match write {
                JournalWrite::Put(record) => {
                    let (key, value) = agent::encode_record(record);
                    self.0.put(&key, &value);
                }
                JournalWrite::Delete(task) => self.0.delete(&agent::task_key(task)),
            }
        }
        self.0.flush()
    }
}
