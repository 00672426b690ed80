//! Routes log lines from nodes to readers.

use super::copies::Keepers;
use super::reader::Reader;
use super::{KeptLogs, LogStream};
use crate::dispatcher::Sessions;
use crate::machine::Machine;
use leader::SessionId;
use model::logs::{LogMessage, LogOptions, LogSelector};
use model::{NodeId, ServiceId, TaskId, Timestamp};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use wire::pb::dispatcher::to_agent::Message;
use wire::pb::dispatcher::{LogFrame, LogFrames, LogsStart, LogsStop};

/// The capacity of a reader's inbox, in messages.
const BACKLOG: usize = 16;
/// The number of messages from one node that may wait for other nodes' lines or for the client. Beyond that, flow
/// control blocks the node's stream.
const BACKLOG_PER_NODE: usize = 4;
/// The number of lines buffered for the reader's client.
const LINE_BUFFER: usize = 256;

/// A message from a node for one subscription.
pub(super) enum FromNode {
    /// Lines of a subscription, with a permit to release once they are forwarded.
    Lines(u64, Vec<LogMessage>, OwnedSemaphorePermit),
    /// All lines that existed when the subscription started have been sent.
    Mark(u64),
    /// The reason some lines are missing.
    Notice(String),
    /// The stream has ended, with the reason if it was interrupted.
    Ended(u64, Option<String>),
}

/// The subscriptions of this manager.
pub(crate) struct LogBroker {
    pub(super) machine: Arc<Machine>,
    pub(super) sessions: Arc<Sessions>,
    pub(crate) kept: Arc<KeptLogs>,
    pub(super) keepers: watch::Sender<Keepers>,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    last: u64,
    open: BTreeMap<u64, Subscription>,
}

struct Subscription {
    node: NodeId,
    session: SessionId,
    /// Whether the node has opened its stream. From then on, the stream itself signals its end.
    began: bool,
    services: BTreeMap<TaskId, ServiceId>,
    reader: mpsc::Sender<FromNode>,
    room: Arc<Semaphore>,
}

impl LogBroker {
    pub(crate) fn new(
        machine: Arc<Machine>,
        sessions: Arc<Sessions>,
        kept: Arc<KeptLogs>,
    ) -> LogBroker {
        LogBroker {
            machine,
            sessions,
            kept,
            keepers: watch::Sender::default(),
            inner: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        isolation::lock(&self.inner)
    }

    /// Streams the logs of the selected tasks until all logs end or the stream is dropped.
    pub(crate) fn read(self: &Arc<Self>, selector: LogSelector, options: LogOptions) -> LogStream {
        self.open_reader(selector, options, None)
    }

    /// Streams the lines of a service that `keeper` is to copy: those that other nodes have themselves.
    pub(super) fn read_for(
        self: &Arc<Self>,
        keeper: &NodeId,
        service: &ServiceId,
        options: LogOptions,
    ) -> LogStream {
        let (services, tasks) = (vec![service.clone()], Vec::new());
        self.open_reader(
            LogSelector { services, tasks },
            options,
            Some(keeper.clone()),
        )
    }

    fn open_reader(
        self: &Arc<Self>,
        selector: LogSelector,
        options: LogOptions,
        keeper: Option<NodeId>,
    ) -> LogStream {
        let (lines, receiver) = mpsc::channel(LINE_BUFFER);
        let (reader, inbox) = mpsc::channel(BACKLOG);
        let reader = Reader::new(Arc::clone(self), selector, options, keeper, reader, lines);
        isolation::plain::spawn(reader.run(inbox));
        Box::pin(ReceiverStream::new(receiver))
    }

    /// Requests the logs of some of a node's tasks. Returns `None` if the node has no session.
    pub(super) fn subscribe(
        &self,
        node: &NodeId,
        services: BTreeMap<TaskId, ServiceId>,
        options: &LogOptions,
        reader: mpsc::Sender<FromNode>,
    ) -> Option<u64> {
        let session = self.sessions.of_node(node)?;
        let (subscription, tasks) = {
            let mut inner = self.lock();
            inner.last += 1;
            let id = inner.last;
            let tasks = services.keys().map(ToString::to_string).collect();
            inner.open.insert(
                id,
                Subscription {
                    node: node.clone(),
                    session,
                    began: false,
                    services,
                    reader,
                    room: Arc::new(Semaphore::new(BACKLOG_PER_NODE)),
                },
            );
            (id, tasks)
        };
        let start = Message::LogsStart(LogsStart {
            subscription,
            tasks,
            options: Some(options.into()),
        });
        if self.sessions.send(session, start) {
            return Some(subscription);
        }
        self.lock().open.remove(&subscription);
        None
    }

    /// Cancels a subscription.
    pub(super) fn unsubscribe(&self, subscription: u64) {
        let removed = self.lock().open.remove(&subscription);
        if let Some(removed) = removed {
            let stop = Message::LogsStop(LogsStop { subscription });
            self.sessions.send(removed.session, stop);
        }
    }

    /// Removes a subscription that ended by itself.
    pub(super) fn forget(&self, subscription: u64) {
        self.lock().open.remove(&subscription);
    }

    /// Whether a subscription will deliver nothing more: the node did not start sending in time, or its session has
    /// changed. An agent closes its streams with the session, and a dead host closes nothing.
    pub(super) fn is_lost(&self, subscription: u64, overdue: bool) -> bool {
        let inner = self.lock();
        let open = inner.open.get(&subscription);
        open.is_none_or(|open| {
            let has_session = self.sessions.of_node(&open.node) == Some(open.session);
            !has_session || (overdue && !open.began)
        })
    }

    /// Receives a node's log stream.
    pub(crate) async fn publish(
        &self,
        node: &NodeId,
        mut frames: Streaming<LogFrames>,
    ) -> Result<(), Status> {
        let Some(first) = frames.message().await? else {
            return Err(Status::invalid_argument(
                "the first message must name the subscription",
            ));
        };
        let subscription = first.subscription;
        let (services, reader, room) = {
            let mut inner = self.lock();
            let open = inner.open.get_mut(&subscription);
            let Some(open) = open.filter(|s| s.node == *node) else {
                // The reader has stopped meanwhile.
                return Ok(());
            };
            open.began = true;
            let room = Arc::clone(&open.room);
            (open.services.clone(), open.reader.clone(), room)
        };
        let gone = |_| Status::cancelled("the log reader has stopped");
        let (mut next, mut broken) = (Some(first), None);
        while let Some(batch) = next {
            let room = Arc::clone(&room).acquire_owned().await;
            let room = room.map_err(|_| Status::cancelled("the log reader has stopped"))?;
            if !self.lock().open.contains_key(&subscription) {
                // The reader has abandoned this stream, and may get the same lines from another one.
                return Ok(());
            }
            let marked = batch.frames.iter().any(wire::logs::is_mark);
            let (lines, notices) = sort(node, &services, batch.frames);
            if !lines.is_empty() {
                let lines = FromNode::Lines(subscription, lines, room);
                reader.send(lines).await.map_err(gone)?;
            }
            if marked {
                let mark = FromNode::Mark(subscription);
                reader.send(mark).await.map_err(gone)?;
            }
            for notice in notices {
                reader.send(FromNode::Notice(notice)).await.map_err(gone)?;
            }
            next = match frames.message().await {
                Ok(next) => next,
                Err(error) => {
                    broken = Some(error.message().to_owned());
                    None
                }
            };
        }
        let ended = FromNode::Ended(subscription, broken);
        reader.send(ended).await.map_err(gone)
    }
}

/// Splits frames into lines and errors. Drops the frames of tasks that were not requested.
fn sort(
    node: &NodeId,
    services: &BTreeMap<TaskId, ServiceId>,
    frames: Vec<LogFrame>,
) -> (Vec<LogMessage>, Vec<String>) {
    let (mut lines, mut notices) = (Vec::new(), Vec::new());
    for frame in frames {
        let task = TaskId::from(frame.task.as_str());
        let Some(service) = services.get(&task) else {
            continue;
        };
        if !frame.error.is_empty() {
            notices.push(format!("task {task}: {}", frame.error));
            continue;
        }
        match wire::logs::frame_stream(&frame) {
            Ok(stream) => lines.push(LogMessage {
                service: service.clone(),
                node: node.clone(),
                stream,
                time: Timestamp(frame.time),
                data: frame.data.into(),
                task,
            }),
            Err(error) => notices.push(format!("task {task}: {error}")),
        }
    }
    (lines, notices)
}
