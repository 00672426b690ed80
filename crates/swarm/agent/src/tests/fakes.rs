//! An executor and a journal in memory.

use super::dispatcher::PlainConnector;
use crate::worker::{Existing, Exit, Health, JournalRecord, JournalWrite, SecretsAndConfigs};
use crate::{
    AgentConfig, AgentHandle, ExecError, Executor, Journal, LogFrame, ProgressFn, Started,
};
use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use model::assignment::AssignedTask;
use model::doctor::{Examination, Symptoms};
use model::logs::{LogOptions, LogStream};
use model::routing::{RouterStatus, RoutingUpdate};
use model::task::ContainerStatus;
use model::{DesiredState, NodeDescription, TaskId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

pub(super) fn task(id: &str, desired: DesiredState) -> AssignedTask {
    AssignedTask {
        id: id.into(),
        service: "service1".into(),
        service_name: "web".into(),
        service_labels: Arc::default(),
        slot: 1,
        spec: Arc::default(),
        desired,
        generic: vec![],
        registry_auth: None,
        attachments: Vec::new(),
        ports: Vec::new(),
        claims: Vec::new(),
        default_log_driver: None,
        stamp: String::new(),
        initializes: false,
        is_closed: false,
        is_gated: false,
        awaited: Default::default(),
    }
}

#[derive(Default)]
pub(super) struct Host {
    /// Running containers, with their exit code once they ended.
    pub(super) containers: Mutex<BTreeMap<TaskId, watch::Sender<Option<i64>>>>,
    /// The executor's calls, in order.
    pub(super) calls: Mutex<Vec<String>>,
    /// Preparations of these tasks never finish.
    pub(super) stuck: Mutex<BTreeSet<TaskId>>,
    /// Starts of these tasks never finish.
    pub(super) stuck_starts: Mutex<BTreeSet<TaskId>>,
    /// These tasks never become reachable.
    pub(super) unreachable: Mutex<BTreeSet<TaskId>>,
    /// The networks of these tasks are not ready.
    pub(super) without_networks: watch::Sender<BTreeSet<TaskId>>,
    /// The images of these tasks cannot be pulled.
    pub(super) without_image: Mutex<BTreeSet<TaskId>>,
    /// The health check results of these tasks.
    pub(super) health: Mutex<BTreeMap<TaskId, watch::Sender<Health>>>,
    /// The updates of routes, in order.
    pub(super) routed: Mutex<Vec<RoutingUpdate>>,
    pub(super) router: watch::Sender<RouterStatus>,
    pub(super) starting: AtomicUsize,
    pub(super) most_starting: AtomicUsize,
}

impl Host {
    fn call(&self, what: &str, task: &TaskId) {
        self.calls.lock().unwrap().push(format!("{what} {task}"));
    }

    pub(super) fn called(&self, what: &str) -> bool {
        self.calls.lock().unwrap().iter().any(|call| call == what)
    }

    /// Adds a running container.
    pub(super) fn add_running(&self, task: &str) {
        let mut containers = self.containers.lock().unwrap();
        containers.insert(task.into(), watch::Sender::new(None));
    }

    pub(super) fn exit(&self, task: &str, code: i64) {
        self.containers.lock().unwrap()[task].send_replace(Some(code));
    }

    pub(super) fn running(&self) -> Vec<String> {
        let containers = self.containers.lock().unwrap();
        let running = containers
            .iter()
            .filter(|(_, exit)| exit.borrow().is_none());
        running.map(|(id, _)| id.to_string()).collect()
    }
}

fn container(task: &TaskId) -> ContainerStatus {
    ContainerStatus {
        id: format!("c-{task}"),
        pid: 1,
        exit_code: 0,
        details: None,
    }
}

#[async_trait]
impl Executor for Host {
    fn describe(&self) -> NodeDescription {
        NodeDescription {
            hostname: "box".into(),
            ..NodeDescription::default()
        }
    }

    fn route(&self, update: RoutingUpdate) {
        self.routed.lock().unwrap().push(update);
    }

    fn router_status(&self) -> Option<watch::Receiver<RouterStatus>> {
        Some(self.router.subscribe())
    }

    async fn examine(&self, examination: Examination) -> Option<Symptoms> {
        Some(Symptoms {
            clock: Timestamp(5),
            tunnels: Err("there is no network".into()),
            encrypted: None,
            connections: Vec::new(),
            resolvers: examination.hosts.len(),
            silent_resolvers: Vec::new(),
            decrypted: Default::default(),
            problems: None,
        })
    }

    async fn prepare(
        &self,
        task: &AssignedTask,
        secrets_and_configs: &SecretsAndConfigs,
        progress: &ProgressFn,
    ) -> Result<(), ExecError> {
        self.call("prepare", &task.id);
        assert_ne!(task.id.as_str(), "panics-in-prepare");
        for id in secrets_and_configs.keys() {
            self.call("give", &id.as_str().into());
        }
        if self.stuck.lock().unwrap().contains(&task.id) {
            progress("pulling image web:9".into());
            std::future::pending::<()>().await;
        }
        if self.without_image.lock().unwrap().contains(&task.id) {
            return Err(ExecError::permanent("No such image: web\x1b[2K\r:9"));
        }
        Ok(())
    }

    async fn networks_ready(&self, task: &TaskId, progress: &ProgressFn) {
        let mut lacking = self.without_networks.subscribe();
        if lacking.borrow().contains(task) {
            progress("waiting for its networks".into());
            lacking.wait_for(|all| !all.contains(task)).await.unwrap();
        }
    }

    async fn start(&self, task: &TaskId) -> Result<Started, ExecError> {
        self.call("start", task);
        assert_ne!(task.as_str(), "panics-in-start");
        if self.stuck_starts.lock().unwrap().contains(task) {
            std::future::pending::<()>().await;
        }
        let now = self.starting.fetch_add(1, Ordering::SeqCst) + 1;
        self.most_starting.fetch_max(now, Ordering::SeqCst);
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        self.starting.fetch_sub(1, Ordering::SeqCst);
        self.add_running(task.as_str());
        Ok(Started {
            container: container(task),
            checked: self.health.lock().unwrap().contains_key(task),
        })
    }

    async fn reachable(&self, task: &TaskId) -> bool {
        if self.unreachable.lock().unwrap().contains(task) {
            std::future::pending::<()>().await;
        }
        true
    }

    fn health(&self, task: &TaskId) -> Option<BoxStream<'static, Health>> {
        let changes = self.health.lock().unwrap().get(task)?.subscribe();
        Some(tokio_stream::wrappers::WatchStream::new(changes).boxed())
    }

    async fn wait(&self, task: &TaskId) -> Result<Exit, ExecError> {
        let mut exit = self.containers.lock().unwrap()[task].subscribe();
        let code = exit.wait_for(Option::is_some).await;
        let code = code
            .map_err(|_| ExecError::permanent("removed"))?
            .unwrap_or(0);
        Ok(Exit {
            code,
            at: Timestamp(5),
            ..Exit::default()
        })
    }

    async fn stop(&self, task: &TaskId) -> Result<(), ExecError> {
        self.call("stop", task);
        if let Some(exit) = self.containers.lock().unwrap().get(task) {
            exit.send_if_modified(|exit| exit.is_none() && exit.replace(143).is_none());
        }
        Ok(())
    }

    async fn remove(&self, task: &TaskId) -> Result<(), ExecError> {
        self.call("remove", task);
        self.containers.lock().unwrap().remove(task);
        Ok(())
    }

    async fn existing(&self) -> Vec<(TaskId, Existing)> {
        let containers = self.containers.lock().unwrap();
        let all = containers.iter().map(|(id, exit)| {
            let existing = match *exit.borrow() {
                None => Existing::Running(container(id)),
                Some(code) => {
                    let exit = Exit {
                        code,
                        ..Exit::default()
                    };
                    Existing::Exited(container(id), exit)
                }
            };
            (id.clone(), existing)
        });
        all.collect()
    }

    async fn logs(
        &self,
        task: &TaskId,
        options: &LogOptions,
    ) -> Result<BoxStream<'static, LogFrame>, ExecError> {
        if task.as_str() == "nobody" {
            return Err(ExecError::permanent("No such container: nobody"));
        }
        let frame = |text: String| LogFrame {
            stream: LogStream::Stderr,
            time: Timestamp(9),
            data: text.into_bytes(),
        };
        let lines = (0..3).map(|n| format!("{task} {n}\n"));
        let lines: Vec<LogFrame> = lines.map(frame).collect();
        let lines = futures_util::stream::iter(lines);
        if options.follow {
            return Ok(lines.chain(futures_util::stream::pending()).boxed());
        }
        Ok(lines.boxed())
    }
}

/// A journal that can be made to fail.
#[derive(Default)]
pub(super) struct FakeJournal {
    pub(super) rows: Mutex<BTreeMap<Vec<u8>, Vec<u8>>>,
    pub(super) failures: AtomicUsize,
    pub(super) writes: AtomicUsize,
}

impl Journal for FakeJournal {
    fn load(&self) -> io::Result<Vec<JournalRecord>> {
        let rows = self.rows.lock().unwrap();
        let records = rows
            .iter()
            .map(|(key, value)| crate::decode_row(key, value));
        records.collect::<Result<_, _>>().map_err(io::Error::other)
    }

    fn write(&self, writes: &[JournalWrite]) -> io::Result<()> {
        let fails = self.failures.load(Ordering::SeqCst);
        if fails > 0 {
            self.failures.store(fails - 1, Ordering::SeqCst);
            return Err(io::Error::other("disk full"));
        }
        self.writes.fetch_add(1, Ordering::SeqCst);
        let mut rows = self.rows.lock().unwrap();
        for write in writes {
            match write {
                JournalWrite::Put(record) => {
                    let (key, value) = crate::encode_record(record);
                    rows.insert(key, value);
                }
                JournalWrite::Delete(task) => {
                    rows.remove(&crate::task_key(task));
                }
            }
        }
        Ok(())
    }
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) host: Arc<Host>,
    pub(super) journal: Arc<FakeJournal>,
}

impl Node {
    pub(super) async fn start(&self, managers: &[&str]) -> AgentHandle {
        let config = AgentConfig {
            epoch: 0,
            node: "node1".into(),
            managers: managers.iter().map(|addr| (*addr).to_owned()).collect(),
            connector: Arc::new(PlainConnector),
            executor: Arc::clone(&self.host) as Arc<dyn Executor>,
            journal: Arc::clone(&self.journal) as Arc<dyn Journal>,
        };
        crate::run(config).await.expect("the agent starts")
    }
}
