//! Which nodes keep logs of removed tasks, and copies of logs. Each node lists them in its session, and the leader has the lists only in
//! memory. So a node that is down or older is never asked for them.

use crate::dispatcher::Sessions;
use leader::SessionId;
use model::control::FoundTask;
use model::logs::KeptLog;
use model::{DesiredState, NodeId, ServiceSpec, Task, TaskState, TaskStatus};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use store::Store;

/// The logs that all nodes together may list. Each takes about 150 bytes, and a search reads all of them.
const MAX_LISTED: usize = 100_000;
/// How long a removed task is found after the first line of its kept log was sent to a client. Docker's client looks
/// the task up when it prints that line, and fails without it.
const READ_FOR: Duration = Duration::from_secs(600);
/// The logs that are remembered for that: those of a service on 200 nodes.
const MAX_READ: usize = 10_000;

/// The kept logs of all nodes that have a session.
#[derive(Default)]
pub(crate) struct KeptLogs(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    listed: BTreeMap<NodeId, (SessionId, Vec<KeptLog>)>,
    /// The logs of which lines were sent, oldest first.
    read: VecDeque<(Instant, NodeId, KeptLog)>,
}

impl Inner {
    fn all(&self) -> impl Iterator<Item = (&NodeId, &KeptLog)> {
        let lists = self.listed.iter();
        lists.flat_map(|(node, (_, logs))| logs.iter().map(move |log| (node, log)))
    }
}

impl KeptLogs {
    /// How many logs each node may list.
    pub(crate) fn limit(view: &Store) -> usize {
        (MAX_LISTED / view.nodes().len().max(1)).clamp(1, KeptLog::MAX_PER_NODE)
    }

    /// Replaces a node's list.
    pub(crate) fn set(&self, sessions: &Sessions, node: NodeId, logs: Vec<KeptLog>) {
        // Locked first, so that a session that is closed meanwhile is forgotten afterwards.
        let mut inner = isolation::lock(&self.0);
        if let Some(session) = sessions.of_node(&node) {
            inner.listed.insert(node, (session, logs));
        }
    }

    /// Drops the list of a session that has been closed.
    pub(crate) fn forget(&self, node: &NodeId, session: SessionId) {
        let listed = &mut isolation::lock(&self.0).listed;
        if listed.get(node).is_some_and(|(of, _)| *of == session) {
            listed.remove(node);
        }
    }

    /// The logs that a reader wants, with their nodes.
    pub(super) fn to_read(&self, wants: &dyn Fn(&KeptLog) -> bool) -> Vec<(NodeId, KeptLog)> {
        let inner = isolation::lock(&self.0);
        let found = inner.all().filter(|(_, log)| wants(log));
        Vec::from_iter(found.map(|(node, log)| (node.clone(), log.clone())))
    }

    /// Records that a client gets lines of this log, and so may look its task up.
    pub(super) fn note_sent(&self, node: NodeId, log: KeptLog) {
        let mut inner = isolation::lock(&self.0);
        if inner.read.len() == MAX_READ {
            inner.read.pop_front();
        }
        inner.read.push_back((Instant::now(), node, log));
    }

    /// Describes the one removed task whose ID begins with `prefix` and whose lines were sent recently, or which has
    /// failed a deploy. Others are not found, because clients wait for that after a removal.
    pub(crate) fn task(&self, view: &Store, prefix: &str) -> Option<FoundTask> {
        if prefix.is_empty() {
            return None;
        }
        self.recently_read(view, prefix)
            .or_else(|| self.returned(view, prefix))
    }

    fn recently_read(&self, view: &Store, prefix: &str) -> Option<FoundTask> {
        let inner = isolation::lock(&self.0);
        let read = inner.read.iter().filter(|it| it.0.elapsed() < READ_FOR);
        let known = read.map(|(_, node, log)| (node, log));
        let mut found = known.filter(|(_, log)| log.task.as_str().starts_with(prefix));
        let (node, log) = found.next()?;
        if found.any(|(_, other)| other.task != log.task) {
            return None;
        }
        Some(describe(node, log, &view.service(&log.service)?.spec))
    }

    /// The name of a service that the return has removed also stands for its last such task.
    fn returned(&self, view: &Store, reference: &str) -> Option<FoundTask> {
        let named = super::returned::failed_tasks(view).filter(|(task, spec)| {
            task.as_str().starts_with(reference)
                || (spec.name == reference && view.service_by_name(reference).is_none())
        });
        let (task, spec) = named.last()?;
        let inner = isolation::lock(&self.0);
        let (node, log) = inner.all().find(|(_, log)| log.task == *task)?;
        let mut found = describe(log.origin.as_ref().unwrap_or(node), log, spec);
        // It tells whether the log is that of a terminal.
        Arc::make_mut(&mut found.task).spec = Arc::clone(&spec.task);
        Some(found)
    }
}

/// The task has the labels of its service, which decide who may see it.
fn describe(node: &NodeId, log: &KeptLog, service: &ServiceSpec) -> FoundTask {
    let message = "removed; only its log is kept";
    let status = TaskStatus::new(TaskState::Shutdown, log.removed_at, message);
    let task = Task {
        slot: log.slot,
        service_name: service.name.as_str().into(),
        service_labels: Arc::new(service.labels.to_map()),
        node: Some(node.clone()),
        // The run is not known, but clients number the slots of a job differently.
        job_iteration: service.mode.is_job().then_some(0),
        desired: DesiredState::Remove,
        ..Task::new(log.task.clone(), log.service.clone(), status)
    };
    FoundTask {
        task: Arc::new(task),
        up_to_date: false,
        is_on_trial: false,
        reason: None,
    }
}
