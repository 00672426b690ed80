//! One simulated host: what the real agent needs of its surroundings.

use crate::orders;
use agent::worker::{Existing, Exit, Health, JournalRecord, JournalWrite, SecretsAndConfigs};
use agent::{AgentConfig, AgentHandle, ConnectError, ExecError, LogFrame, ProgressFn, Started};
use anyhow::Result;
use async_trait::async_trait;
use futures_util::stream::BoxStream;
use model::assignment::AssignedTask;
use model::logs::LogOptions;
use model::network::{Fact, FactKey, Facts};
use model::task::{ContainerStatus, Platform, Resources};
use model::{NodeDescription, TaskId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tonic::transport::Channel;

/// The daemon's default.
const ABSENCE_LIMIT: Duration = Duration::from_secs(60);
/// A large server, so that the reservations of any size fit.
const RESOURCES: Resources = Resources {
    nano_cpus: 64_000_000_000,
    memory_bytes: 256 << 30,
};
const ZONES: usize = 3;
/// All hosts receive their network facts, and one in so many decodes and keeps them. Real hosts have their own processors.
const READING_EVERY: usize = 100;

/// A host whose containers start at once, and run until they are stopped.
pub(crate) struct Host {
    number: usize,
    presence_port: u16,
    connector: manager::Connector,
    /// The index of the newest facts, and all facts.
    facts: Mutex<Option<(u64, BTreeMap<FactKey, Fact>)>>,
    follows: watch::Sender<u64>,
    /// The sessions that it has opened.
    pub(crate) sessions: AtomicUsize,
    /// The messages with facts that it has got.
    pub(crate) informed: AtomicUsize,
    pub(crate) prepared: AtomicUsize,
    pub(crate) started: AtomicUsize,
    pub(crate) stopped: AtomicUsize,
}

impl Host {
    /// Joins the swarm and starts the agent.
    pub(crate) async fn join(
        number: usize,
        presence_port: u16,
        manager: &str,
        token: &str,
    ) -> Result<(Arc<Host>, AgentHandle)> {
        let (identity, managers) = node::swarm::enroll(manager, token).await?;
        let credentials = Arc::new(pki::Credentials::new(identity.clone())?);
        let host = Arc::new(Host {
            number,
            presence_port,
            connector: manager::Connector::new(credentials),
            facts: Mutex::default(),
            follows: watch::Sender::new(0),
            sessions: AtomicUsize::new(0),
            informed: AtomicUsize::new(0),
            prepared: AtomicUsize::new(0),
            started: AtomicUsize::new(0),
            stopped: AtomicUsize::new(0),
        });
        let agent = agent::run(AgentConfig {
            node: identity.node().clone(),
            epoch: 0,
            managers: managers.clone(),
            connector: host.clone(),
            executor: host.clone(),
            journal: host.clone(),
        });
        let agent = agent.await?;
        tokio::spawn(orders::follow(host.connector.clone(), agent.status()));
        // Every node has a second connection, on which it waits for a rotation of the CA.
        let connector = host.connector.clone();
        tokio::spawn(async move {
            node::swarm::until_outdated(&identity, &connector, || managers.clone()).await;
        });
        Ok((host, agent))
    }
}

#[async_trait]
impl agent::Connector for Host {
    async fn connect(&self, addr: &str) -> Result<Channel, ConnectError> {
        Ok(self.connector.session_channel(addr).await?)
    }

    fn note_window(&self, window: Duration) {
        self.connector.note_window(window);
    }

    fn note_session(&self, session: Option<(String, Channel)>) {
        self.sessions.fetch_add(session.iter().len(), Relaxed);
        self.connector.note_session(session);
    }

    fn answer_tunnel(&self, _: &str, _: u64) {}
}

/// The agent never restarts, so nothing would read the journal.
impl agent::Journal for Host {
    fn load(&self) -> std::io::Result<Vec<JournalRecord>> {
        Ok(Vec::new())
    }

    fn write(&self, _: &[JournalWrite]) -> std::io::Result<()> {
        Ok(())
    }
}

#[async_trait]
impl agent::Executor for Host {
    fn describe(&self) -> NodeDescription {
        let zone = ("zone".into(), (self.number % ZONES).to_string());
        NodeDescription {
            hostname: format!("{}{}", crate::fleet::NAME_PREFIX, self.number),
            platform: Platform {
                architecture: "x86_64".into(),
                os: "linux".into(),
            },
            resources: RESOURCES,
            engine_version: env!("CARGO_PKG_VERSION").into(),
            engine_labels: [zone].into_iter().collect(),
            features: model::feature::Release::OLDEST_IN_SWARM.features(),
            ..NodeDescription::default()
        }
    }

    fn absence_limit(&self) -> Option<Duration> {
        Some(ABSENCE_LIMIT)
    }

    fn presence_port(&self) -> Option<u16> {
        Some(self.presence_port)
    }

    fn inform(&self, facts: Facts) {
        let mut known = self.facts.lock().unwrap_or_else(PoisonError::into_inner);
        let (index, known) = known.get_or_insert_default();
        *index = facts.index;
        facts.update(known);
        self.informed.fetch_add(1, Relaxed);
        self.follows.send_replace(*index);
    }

    fn reads_facts(&self) -> bool {
        self.number.is_multiple_of(READING_EVERY)
    }

    fn facts(&self) -> Option<Facts> {
        let known = self.facts.lock().unwrap_or_else(PoisonError::into_inner);
        known.as_ref().map(|(index, known)| Facts {
            index: *index,
            complete: true,
            put: known.values().cloned().collect(),
            removed: Vec::new(),
        })
    }

    fn follows(&self) -> Option<watch::Receiver<u64>> {
        Some(self.follows.subscribe())
    }

    async fn prepare(
        &self,
        _: &AssignedTask,
        _: &SecretsAndConfigs,
        _: &ProgressFn,
    ) -> Result<(), ExecError> {
        self.prepared.fetch_add(1, Relaxed);
        Ok(())
    }

    async fn start(&self, task: &TaskId) -> Result<Started, ExecError> {
        let earlier = self.started.fetch_add(1, Relaxed);
        let container = ContainerStatus {
            id: format!("{:0>64}", task.as_str()),
            pid: 1000 + i64::try_from(earlier).unwrap_or(0),
            exit_code: 0,
            details: None,
        };
        let checked = false;
        Ok(Started { container, checked })
    }

    fn health(&self, _: &TaskId) -> Option<BoxStream<'static, Health>> {
        None
    }

    async fn wait(&self, _: &TaskId) -> Result<Exit, ExecError> {
        std::future::pending().await
    }

    async fn stop(&self, _: &TaskId) -> Result<(), ExecError> {
        self.stopped.fetch_add(1, Relaxed);
        Ok(())
    }

    async fn remove(&self, _: &TaskId) -> Result<(), ExecError> {
        Ok(())
    }

    async fn existing(&self) -> Vec<(TaskId, Existing)> {
        Vec::new()
    }

    async fn logs(
        &self,
        _: &TaskId,
        _: &LogOptions,
    ) -> Result<BoxStream<'static, LogFrame>, ExecError> {
        Err(ExecError::permanent("a simulated host has no logs"))
    }
}
