//! Sends task output to the leader for its log subscriptions.

mod copies;
pub(crate) mod kept;
mod ordered;

use crate::executor::{Executor, LogFrame};
use crate::session::client;
use crate::uplink::Uplink;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use model::TaskId;
use model::logs::LogOptions;
use ordered::{Frames, Ordered};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use wire::pb::dispatcher::{self as pb, LogsStart};

/// Lines in one message; at 16 KiB a line it is 1 MiB.
const FRAMES_PER_MESSAGE: usize = 64;
/// Queued messages per subscription. Beyond that, a slow reader blocks the reading of the log files.
const MESSAGE_QUEUE: usize = 4;
/// Capacity of the queue of tasks added to a subscription.
const ADD_QUEUE: usize = 1024;

/// The subscriptions of one session. They are cancelled when it closes.
pub(crate) struct Subscriptions {
    uplink: Uplink,
    executor: Arc<dyn Executor>,
    running: BTreeMap<u64, Subscription>,
    copying: Option<JoinHandle<()>>,
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.copying.iter().for_each(JoinHandle::abort);
    }
}

struct Subscription {
    add: mpsc::Sender<TaskId>,
    work: JoinHandle<()>,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.work.abort();
    }
}

impl Subscriptions {
    pub(crate) fn new(uplink: Uplink, executor: Arc<dyn Executor>) -> Subscriptions {
        Subscriptions {
            uplink,
            executor,
            running: BTreeMap::new(),
            copying: None,
        }
    }

    /// Begins to copy the logs that the leader has chosen for this node.
    pub(crate) fn copy(&mut self) {
        self.copying.iter().for_each(JoinHandle::abort);
        let work = copies::fetch(self.uplink.clone(), Arc::clone(&self.executor));
        self.copying = Some(isolation::plain::spawn(work));
    }

    /// Starts a subscription, or adds tasks to one that is following.
    pub(crate) fn start(&mut self, start: LogsStart) {
        self.running.retain(|_, known| !known.work.is_finished());
        let tasks = start.tasks.into_iter().map(TaskId::from);
        if let Some(known) = self.running.get(&start.subscription) {
            for task in tasks {
                if let Err(error) = known.add.try_send(task) {
                    tracing::warn!(%error, "skipping the logs of a task");
                }
            }
            return;
        }
        let options: LogOptions = start.options.unwrap_or_default().into();
        let (add, added) = mpsc::channel(ADD_QUEUE);
        let work = publish(
            self.uplink.clone(),
            Arc::clone(&self.executor),
            start.subscription,
            tasks.collect(),
            options,
            added,
        );
        let work = isolation::plain::spawn(work);
        self.running
            .insert(start.subscription, Subscription { add, work });
    }

    pub(crate) fn stop(&mut self, subscription: u64) {
        self.running.remove(&subscription);
    }
}

async fn publish(
    uplink: Uplink,
    executor: Arc<dyn Executor>,
    subscription: u64,
    tasks: Vec<TaskId>,
    options: LogOptions,
    added: mpsc::Receiver<TaskId>,
) {
    let channel = match uplink.channel().await {
        Ok(channel) => channel,
        Err(error) => {
            tracing::warn!(subscription, %error, "no connection for logs");
            return;
        }
    };
    let (messages, outbound) = mpsc::channel(MESSAGE_QUEUE);
    let read = async move {
        let first = pb::LogFrames {
            subscription,
            frames: vec![],
        };
        // A failed send means that the call has ended.
        if messages.send(first).await.is_ok() {
            read(executor, subscription, tasks, options, added, messages).await;
        }
    };
    let mut client = client(channel);
    let call = client.publish_logs(ReceiverStream::new(outbound));
    // When the manager ends the call, the queue is dropped, which stops the reader.
    let (result, ()) = tokio::join!(call, read);
    if let Err(status) = result {
        tracing::debug!(subscription, error = status.message(), "log stream ended");
    }
}

async fn read(
    executor: Arc<dyn Executor>,
    subscription: u64,
    tasks: Vec<TaskId>,
    options: LogOptions,
    mut added: mpsc::Receiver<TaskId>,
    messages: mpsc::Sender<pb::LogFrames>,
) {
    let marks = options.follow && options.mark;
    let mut streams = Ordered::new(marks);
    for task in tasks {
        let mut log = open(Arc::clone(&executor), task, options.clone());
        // A task without a container yet is not waited for.
        let opened = (&mut log).now_or_never();
        let is_there = opened.is_some();
        let frames = opened.unwrap_or_else(|| log.flatten_stream().boxed());
        if options.follow && !(marks && is_there) {
            streams.push_live(frames);
        } else {
            streams.push(frames);
        }
    }
    while options.follow || !streams.is_empty() {
        let first = tokio::select! {
            frame = streams.next(), if !streams.is_empty() => frame,
            task = added.recv(), if options.follow => match task {
                Some(task) => {
                    let log = open(Arc::clone(&executor), task, options.clone());
                    streams.push_live(log.flatten_stream().boxed());
                    continue;
                }
                None => return,
            },
            () = messages.closed() => return,
        };
        // All current streams have ended. When following, more tasks may be added.
        let Some(first) = first else { continue };
        let mut frames = vec![first];
        while frames.len() < FRAMES_PER_MESSAGE {
            match streams.next().now_or_never() {
                Some(Some(frame)) => frames.push(frame),
                _ => break,
            }
        }
        let message = pb::LogFrames {
            subscription,
            frames,
        };
        if messages.send(message).await.is_err() {
            return;
        }
    }
}

/// Opens a task's log. A failure becomes an error frame.
fn open(
    executor: Arc<dyn Executor>,
    task: TaskId,
    options: LogOptions,
) -> BoxFuture<'static, Frames> {
    let lines = async move {
        match executor.logs(&task, &options).await {
            Ok(lines) => lines.map(move |line| frame(&task, line)).boxed(),
            Err(error) => {
                let frame = wire::logs::frame_error(&task, &error.message);
                futures_util::stream::iter([frame]).boxed()
            }
        }
    };
    lines.boxed()
}

fn frame(task: &TaskId, line: LogFrame) -> pb::LogFrame {
    wire::logs::frame(task, line.stream, line.time, line.data)
}
