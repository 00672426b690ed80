//! A log reader. It opens subscriptions on nodes, including for future tasks, and merges their lines. Existing lines
//! are ordered by time.
//!
//! An unavailable node is retried when it reconnects: for a limited time without `follow`, and indefinitely with it.
//! The new subscription starts after the last line of each task. The kept logs of removed tasks are never waited for,
//! and never reported as missing. The [copy](super::copies) of a log is read only if the original cannot be.

use super::broker::{FromNode, LogBroker};
use super::order::Order;
use super::progress::Progress;
use crate::clock::wall;
use crate::machine::EventBatch;
use futures_util::future::OptionFuture;
use model::logs::{KeptLog, LogMessage, LogOptions, LogSelector, LogStream};
use model::{NodeId, NodeState, ServiceId, Task, TaskId, TaskState, TaskStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::{Changed, Event};
use tokio::sync::{OwnedSemaphorePermit, broadcast, mpsc};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

/// The interval for detecting lost subscriptions and retrying unavailable nodes.
const CHECK_PERIOD: Duration = Duration::from_secs(1);
/// Time for a node to open its stream.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// With `follow`, how long a silent node may hold back the lines of other nodes.
const ORDER_TIMEOUT: Duration = Duration::from_secs(1);
/// Without `follow`, how long to wait for an unavailable node that is not down. Its daemon may be restarting.
const RETRY_FOR: Duration = Duration::from_secs(4);

/// Docker's warning about missing logs.
const INCOMPLETE: &str =
    "warning: incomplete log stream. some logs could not be retrieved for the following reasons: ";

type Tasks = BTreeMap<TaskId, ServiceId>;

/// An open subscription on a node.
struct NodeSubscription {
    node: NodeId,
    tasks: Tasks,
    /// If it reads copies, the node of their tasks.
    origin: Option<NodeId>,
    /// The deadline for the node to start sending.
    until: Instant,
    /// The time of the request, or of the node's last message.
    heard: Instant,
}

/// The tasks of an unavailable node.
struct Missing {
    tasks: Tasks,
    since: Instant,
    /// Whether a following client was notified.
    notified: bool,
}

pub(super) struct Reader {
    broker: Arc<LogBroker>,
    selector: LogSelector,
    options: LogOptions,
    /// The node for whose copy the lines are read. It gets neither its own, nor copies, nor notices.
    keeper: Option<NodeId>,
    /// Cloned into each subscription.
    inbox: mpsc::Sender<FromNode>,
    lines: mpsc::Sender<Result<LogMessage, String>>,
    open: BTreeMap<u64, NodeSubscription>,
    missing: BTreeMap<NodeId, Missing>,
    asked: BTreeSet<TaskId>,
    /// The tasks whose copies were requested.
    copied: BTreeSet<TaskId>,
    /// The kept logs that were requested, until their first line is forwarded.
    unsent: BTreeMap<TaskId, KeptLog>,
    progress: Progress,
    order: Order<OwnedSemaphorePermit>,
    /// Whether the initial subscriptions are being opened.
    begins: bool,
    notices: Vec<String>,
    /// Only with `follow`, and while the client reads: unread events keep removed objects in memory.
    events: Option<broadcast::Receiver<Arc<EventBatch>>>,
}

/// The client has stopped reading.
struct ClientGone;

impl Reader {
    pub(super) fn new(
        broker: Arc<LogBroker>,
        selector: LogSelector,
        options: LogOptions,
        keeper: Option<NodeId>,
        inbox: mpsc::Sender<FromNode>,
        lines: mpsc::Sender<Result<LogMessage, String>>,
    ) -> Reader {
        Reader {
            broker,
            selector,
            options,
            keeper,
            inbox,
            lines,
            open: BTreeMap::new(),
            missing: BTreeMap::new(),
            asked: BTreeSet::new(),
            copied: BTreeSet::new(),
            unsent: BTreeMap::new(),
            progress: Progress::default(),
            order: Order::default(),
            begins: true,
            notices: Vec::new(),
            events: None,
        }
    }

    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<FromNode>) {
        self.subscribe();
        self.begins = false;
        let mut check = interval(CHECK_PERIOD);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.has_more() {
            if self.options.follow && self.events.is_none() {
                self.subscribe();
            }
            let events = OptionFuture::from(self.events.as_mut().map(broadcast::Receiver::recv));
            let step = tokio::select! {
                message = inbox.recv() => match message {
                    Some(message) => {
                        self.take(message);
                        Ok(())
                    }
                    None => Err(ClientGone),
                },
                Some(batch) = events => {
                    self.follow_new_tasks(batch);
                    Ok(())
                }
                _ = check.tick() => self.check().await,
                () = self.lines.closed() => Err(ClientGone),
            };
            if step.is_err() || self.forward().await.is_err() {
                break;
            }
        }
        self.events = None;
        for subscription in self.open.keys() {
            self.broker.unsubscribe(*subscription);
        }
        if !self.notices.is_empty() {
            let notice = format!("{INCOMPLETE}{}", self.notices.join(", "));
            // The client may have disconnected.
            let _ = self.lines.send(Err(notice)).await;
        }
    }

    fn subscribe(&mut self) {
        // Before reading the state, so that no task is missed in between.
        self.events = self.options.follow.then(|| self.broker.machine.events());
        self.ask_all();
    }

    async fn send(&mut self, line: LogMessage) -> Result<(), ClientGone> {
        let mut sending = std::pin::pin!(self.lines.send(Ok(line)));
        if let Ok(sent) = timeout(CHECK_PERIOD, &mut sending).await {
            return sent.map_err(|_| ClientGone);
        }
        self.events = None;
        sending.await.map_err(|_| ClientGone)
    }

    /// Whether more lines may come. With `follow`, that includes future tasks and the containers of named tasks.
    fn has_more(&self) -> bool {
        let is_to_come = |id: &TaskId| {
            let view = self.broker.machine.view();
            !self.asked.contains(id) && view.task(id).is_some_and(|task| task.may_run())
        };
        let waits =
            || !self.selector.services.is_empty() || self.selector.tasks.iter().any(is_to_come);
        !self.open.is_empty() || !self.missing.is_empty() || (self.options.follow && waits())
    }

    fn selects(&self, task: &Task) -> bool {
        self.selector.services.contains(&task.service) || self.selector.tasks.contains(&task.id)
    }

    /// Requests the logs of all currently selected tasks.
    fn ask_all(&mut self) {
        let tasks: Vec<Arc<Task>> = {
            let view = self.broker.machine.view();
            let services = self.selector.services.iter();
            let of_services = services.flat_map(|id| view.tasks_of_service(id));
            let named = self.selector.tasks.iter().filter_map(|id| view.task(id));
            of_services.chain(named).cloned().collect()
        };
        self.ask_kept();
        let named = self
            .selector
            .tasks
            .iter()
            .filter(|id| !self.asked.contains(*id));
        let unknown = named.filter(|id| !tasks.iter().any(|task| task.id == **id));
        let unknown: Vec<_> = unknown.map(|id| format!("task {id} not found")).collect();
        unknown.into_iter().for_each(|notice| self.note(notice));
        let (ready, waiting): (Vec<_>, Vec<_>) = tasks.into_iter().partition(|t| has_logs(t));
        if !self.options.follow {
            let unplaced = waiting.iter();
            let unplaced = unplaced.filter(|t| t.placed_on().is_none() && t.is_wanted());
            for task in unplaced {
                self.note(format!("task {} has not been scheduled", task.id));
            }
        }
        self.ask(&ready);
    }

    /// Requests the kept logs of the selected tasks that are no longer in the state, once per task.
    fn ask_kept(&mut self) {
        let LogSelector { services, tasks } = &self.selector;
        let found = {
            let view = self.broker.machine.view();
            self.broker.kept.to_read(&|log: &KeptLog| {
                (services.contains(&log.service) || tasks.contains(&log.task))
                    && !self.asked.contains(&log.task)
                    && view.task(&log.task).is_none()
            })
        };
        let (originals, mut copies): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|it| it.1.origin.is_none());
        let mut by_node: BTreeMap<NodeId, Tasks> = BTreeMap::new();
        for (node, log) in originals {
            if self.asked.insert(log.task.clone()) {
                self.note_unsent(&log);
                by_node
                    .entry(node)
                    .or_default()
                    .insert(log.task, log.service);
            }
        }
        for (node, tasks) in by_node {
            self.ask_node(&node, tasks);
        }
        // A node that answers has deleted the log on purpose, or is about to list it.
        let is_away = |node: &NodeId| self.broker.sessions.of_node(node).is_none();
        copies.retain(|(_, log)| !self.asked.contains(&log.task) && log.origin.iter().all(is_away));
        self.ask_copies(copies);
    }

    fn note_unsent(&mut self, log: &KeptLog) {
        if self.keeper.is_none() {
            self.unsent.insert(log.task.clone(), log.clone());
        }
    }

    /// Requests the copies of the logs of these tasks, whose node is unavailable.
    fn ask_copies_of(&mut self, tasks: &Tasks) {
        let is_wanted = |log: &KeptLog| log.origin.is_some() && tasks.contains_key(&log.task);
        self.ask_copies(self.broker.kept.to_read(&is_wanted));
    }

    /// Requests copies from the nodes that have them, once per task.
    fn ask_copies(&mut self, mut copies: Vec<(NodeId, KeptLog)>) {
        if self.keeper.is_some() {
            return;
        }
        // A former standby has a copy that has ended earlier.
        copies.sort_by_key(|it| std::cmp::Reverse(it.1.removed_at));
        let mut by_nodes: BTreeMap<(NodeId, Option<NodeId>), Tasks> = BTreeMap::new();
        for (node, log) in copies {
            if self.copied.insert(log.task.clone()) {
                self.note_unsent(&log);
                let tasks = by_nodes.entry((node, log.origin)).or_default();
                tasks.insert(log.task, log.service);
            }
        }
        for ((node, origin), tasks) in by_nodes {
            self.subscribe_on(&node, tasks, origin);
        }
    }

    fn note(&mut self, notice: String) {
        if !self.notices.contains(&notice) {
            self.notices.push(notice);
        }
    }

    /// Requests the logs of these tasks from their nodes, once per task.
    fn ask(&mut self, tasks: &[Arc<Task>]) {
        let removed: BTreeSet<&NodeId> = {
            let view = self.broker.machine.view();
            let nodes = tasks.iter().filter_map(|task| task.placed_on());
            nodes.filter(|node| view.node(node).is_none()).collect()
        };
        let mut by_node: BTreeMap<&NodeId, Tasks> = BTreeMap::new();
        let mut orphans = Tasks::new();
        for task in tasks {
            let Some(node) = task.placed_on() else {
                continue;
            };
            // Its logs were removed with its node, which needs no notice.
            if task.status.state == TaskState::Orphaned && removed.contains(node) {
                orphans.insert(task.id.clone(), task.service.clone());
                continue;
            }
            if self.asked.insert(task.id.clone()) {
                let of_node = by_node.entry(node).or_default();
                of_node.insert(task.id.clone(), task.service.clone());
            }
        }
        for (node, tasks) in by_node {
            self.ask_node(node, tasks);
        }
        if !orphans.is_empty() {
            self.ask_copies_of(&orphans);
        }
    }

    fn ask_node(&mut self, node: &NodeId, tasks: Tasks) {
        if self.keeper.as_ref() != Some(node) {
            self.subscribe_on(node, tasks, None);
        }
    }

    /// Subscribes on one node. Tasks that have already shown lines resume after them.
    fn subscribe_on(&mut self, node: &NodeId, tasks: Tasks, origin: Option<NodeId>) {
        let (begun, new): (Tasks, Tasks) = tasks
            .into_iter()
            .partition(|(task, _)| self.progress.of(task).is_some());
        for tasks in [new, begun] {
            if tasks.is_empty() {
                continue;
            }
            // With `follow`, existing lines are ordered, but later subscriptions must not hold back other nodes.
            let is_past = self.begins || !self.options.follow;
            let follow = self.options.follow && origin.is_none();
            let options = LogOptions {
                follow,
                mark: follow && is_past,
                ..self.progress.resume(&self.options, tasks.keys())
            };
            let inbox = self.inbox.clone();
            let asked = self.broker.subscribe(node, tasks.clone(), &options, inbox);
            match asked {
                Some(subscription) => {
                    self.order.open(subscription, is_past);
                    let now = Instant::now();
                    let asked = NodeSubscription {
                        node: node.clone(),
                        tasks,
                        origin: origin.clone(),
                        until: now + BEGIN_TIMEOUT,
                        heard: now,
                    };
                    self.open.insert(subscription, asked);
                }
                None => self.lose(node, tasks, origin.is_some()),
            }
        }
    }

    /// Handles a subscription that has not brought all its lines.
    fn lose(&mut self, node: &NodeId, tasks: Tasks, has_copies: bool) {
        match has_copies {
            true => self.note(format!(
                "{} has not sent its copies of logs",
                self.name(node)
            )),
            false => self.miss(node, tasks),
        }
    }

    /// The host name of a node, or its ID once it is removed.
    fn name(&self, node: &NodeId) -> String {
        let view = self.broker.machine.view();
        format!(
            "node {}",
            view.node(node).map_or(node.as_str(), |it| it.hostname())
        )
    }

    /// Records that these tasks are waiting for an unavailable node.
    fn miss(&mut self, node: &NodeId, mut tasks: Tasks) {
        self.forget_removed(&mut tasks);
        if tasks.is_empty() {
            return;
        }
        if self.is_down(node) {
            self.ask_copies_of(&tasks);
        }
        let missing = self.missing.entry(node.clone()).or_insert_with(|| Missing {
            tasks: Tasks::new(),
            since: Instant::now(),
            notified: false,
        });
        missing.tasks.extend(tasks);
    }

    /// Forwards the lines that no older line can precede.
    async fn forward(&mut self) -> Result<(), ClientGone> {
        // Without `follow`, all lines are ordered, including those of a node that is about to reconnect.
        while self.options.follow || self.missing.is_empty() {
            let Some(line) = self.order.pop() else {
                break;
            };
            if let Some(log) = self.unsent.remove(&line.task) {
                self.broker.kept.note_sent(line.node.clone(), log);
            }
            self.send(line).await?;
        }
        Ok(())
    }

    fn take(&mut self, message: FromNode) {
        match message {
            FromNode::Lines(subscription, mut lines, room) => {
                if let Some(asked) = self.open.get_mut(&subscription) {
                    asked.heard = Instant::now();
                    if let Some(origin) = &asked.origin {
                        lines.iter_mut().for_each(|it| it.node.clone_from(origin));
                    }
                }
                lines.retain(|line| self.progress.is_new(line));
                self.order.push(subscription, lines, room);
            }
            FromNode::Mark(subscription) => self.order.release(subscription),
            FromNode::Notice(notice) => self.note(notice),
            FromNode::Ended(subscription, broken) => {
                self.broker.forget(subscription);
                self.order.close(subscription);
                let Some(asked) = self.open.remove(&subscription) else {
                    return;
                };
                if let Some(reason) = &broken {
                    tracing::debug!(node = %asked.node, %reason, "a node's log stream was interrupted");
                }
                // With `follow`, a node's stream never ends normally.
                if broken.is_some() || (self.options.follow && asked.origin.is_none()) {
                    self.lose(&asked.node, asked.tasks, asked.origin.is_some());
                }
            }
        }
    }

    /// Subscribes to tasks that have started since the last batch.
    fn follow_new_tasks(&mut self, batch: Result<Arc<EventBatch>, broadcast::error::RecvError>) {
        match batch {
            Ok(batch) => {
                let tasks: Vec<Arc<Task>> = batch
                    .events
                    .iter()
                    .filter_map(|event| match event {
                        Event::Task(Changed { new: Some(new), .. }) => Some(Arc::clone(new)),
                        _ => None,
                    })
                    .filter(|task| self.selects(task) && has_logs(task))
                    .collect();
                self.ask(&tasks);
            }
            // Some events were missed, so read all tasks from the state.
            Err(_) => self.ask_all(),
        }
    }

    /// Detects nodes that were lost before they started sending, and retries those that may be back.
    async fn check(&mut self) -> Result<(), ClientGone> {
        let now = Instant::now();
        let lost = self.open.iter();
        let lost = lost.filter(|(id, asked)| self.broker.is_lost(**id, now >= asked.until));
        let lost: Vec<u64> = lost.map(|(id, _)| *id).collect();
        for subscription in lost {
            if let Some(asked) = self.open.remove(&subscription) {
                self.broker.unsubscribe(subscription);
                self.order.close(subscription);
                self.lose(&asked.node, asked.tasks, asked.origin.is_some());
            }
        }
        let follows = self.options.follow;
        let is_silent = |asked: &NodeSubscription| follows && now >= asked.heard + ORDER_TIMEOUT;
        for (subscription, _) in self.open.iter().filter(|(_, asked)| is_silent(asked)) {
            self.order.release(*subscription);
        }
        for (node, mut missing) in std::mem::take(&mut self.missing) {
            self.forget_removed(&mut missing.tasks);
            if missing.tasks.is_empty() {
                continue;
            }
            if self.broker.sessions.of_node(&node).is_some() {
                self.ask_node(&node, missing.tasks);
                continue;
            }
            let is_lost = self.is_down(&node) || now.duration_since(missing.since) >= RETRY_FOR;
            if is_lost {
                self.ask_copies_of(&missing.tasks);
            }
            let mut lacking = missing.tasks.clone();
            lacking.retain(|id, _| !self.copied.contains(id));
            let has_copies = lacking.len() < missing.tasks.len();
            let outlook = match (has_copies, follows) {
                (true, _) => {
                    "come from a standby's copies, which lack the last seconds and older lines"
                }
                (false, true) => "will be shown when it is back",
                (false, false) => "that have ended or were replaced are missing",
            };
            if follows {
                self.report_missing(&node, &mut missing, outlook).await?;
            } else if is_lost {
                // A task that has written nothing has no copy.
                if has_copies || (self.options.stderr && self.are_all_former(&lacking)) {
                    self.report_missing(&node, &mut missing, outlook).await?;
                } else {
                    self.note(format!("{} is not available", self.name(&node)));
                }
                continue;
            }
            self.missing.insert(node, missing);
        }
        if follows {
            self.ask_kept();
        }
        Ok(())
    }

    /// Stops waiting for deleted tasks. With `follow`, they are requested again once their node lists their logs.
    fn forget_removed(&mut self, tasks: &mut Tasks) {
        let view = self.broker.machine.view();
        tasks.retain(|id, _| {
            let exists = view.task(id).is_some();
            if !exists {
                self.asked.remove(id);
            }
            exists
        });
    }

    /// Whether these tasks only belong to the history of their services, so that the answer is of use without them.
    fn are_all_former(&self, tasks: &Tasks) -> bool {
        let view = self.broker.machine.view();
        let is_current = |task: &Arc<Task>| task.is_wanted() && !task.status.state.is_terminal();
        (tasks.keys())
            .all(|id| !self.selector.tasks.contains(id) && !view.task(id).is_some_and(is_current))
    }

    fn is_down(&self, node: &NodeId) -> bool {
        let view = self.broker.machine.view();
        view.node(node)
            .is_none_or(|n| n.status.state == NodeState::Down)
    }

    /// Reports an unavailable node once, as a log line. A notice would end the stream for Docker clients, and fail the command.
    async fn report_missing(
        &mut self,
        node: &NodeId,
        missing: &mut Missing,
        outlook: &str,
    ) -> Result<(), ClientGone> {
        let Some((task, service)) = missing.tasks.first_key_value() else {
            return Ok(());
        };
        if missing.notified || !self.options.stderr || self.keeper.is_some() {
            return Ok(());
        }
        missing.notified = true;
        let text = format!(
            "[starling] {} is not available: the logs of {} task(s) on it {outlook}\n",
            self.name(node),
            missing.tasks.len()
        );
        let line = LogMessage {
            task: task.clone(),
            service: service.clone(),
            node: node.clone(),
            stream: LogStream::Stderr,
            time: wall(),
            data: text.into_bytes(),
        };
        self.send(line).await
    }
}

/// Whether a task has or had a container, and so may have logs.
fn has_logs(task: &Task) -> bool {
    task.placed_on().is_some() && had_container(&task.status)
}

/// The state alone is not enough. A container whose health check has not passed yet is STARTING, and a task that was
/// stopped or rejected before it had a container wrote nothing.
fn had_container(status: &TaskStatus) -> bool {
    status.had_process() || status.state == TaskState::Running
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Timestamp;
    use model::task::ContainerStatus;

    #[test]
    fn a_task_with_a_container_has_logs() {
        for state in TaskState::ALL {
            let mut status = TaskStatus::new(state, Timestamp(0), "");
            let runs = state == TaskState::Running;
            assert_eq!(had_container(&status), runs, "{state:?}");
            // Containers that are not healthy yet, were killed before that, or were on a lost node all have logs.
            status.container = Some(ContainerStatus::default());
            assert!(had_container(&status), "{state:?}");
        }
    }
}
