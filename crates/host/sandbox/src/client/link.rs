//! One connection to one supervisor, on tokio.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{OwnedRwLockReadGuard, mpsc, oneshot};

use super::Started;
use super::error::{ClientError, StartError, start_error, unexpected};
use crate::identity::FileIdentity;
use crate::protocol::{
    self, FrameError, HEADER, Refusal, Reply, Request, RequestFrame, ServerFrame,
};
use crate::spec::ContainerSpec;
use crate::state::{ContainerState, Event, ExecResult};

/// The capacity of the request queue. Callers wait when it is full.
const WRITE_QUEUE: usize = 64;

type ReplySender = oneshot::Sender<Result<Reply, Refusal>>;

/// The waiting callers by request number, or `None` once the connection is lost.
pub(super) type Waiting<T> = Arc<Mutex<Option<HashMap<u64, T>>>>;
type Pending = Waiting<ReplySender>;
pub(super) type Execs = Waiting<oneshot::Sender<ExecResult>>;

/// A connection to a supervisor; clones share it. It is closed when the last one is dropped.
#[derive(Clone, Debug)]
pub(super) struct Link {
    requests: mpsc::Sender<Vec<u8>>,
    pending: Pending,
    /// The exec processes whose exit is awaited.
    pub(super) execs: Execs,
    next_seq: Arc<AtomicU64>,
    pub(super) hello: Hello,
}

/// The contents of a supervisor's first message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hello {
    /// The supervisor's process ID, in its own PID namespace.
    pub(super) pid: i32,
    /// The newest protocol version that both sides support.
    pub(super) protocol: u32,
    pub(super) level: u32,
    /// The supervisor's executable. `None` if it could not tell.
    pub(super) program: Option<FileIdentity>,
}

pub(super) type Events = mpsc::UnboundedReceiver<Event>;

impl Link {
    pub(super) async fn list(&self) -> Result<Vec<ContainerState>, ClientError> {
        match self.request(Request::List).await? {
            Ok(Reply::Containers(list)) => Ok(list),
            other => Err(unexpected(other)),
        }
    }

    pub(super) async fn start(
        &self,
        spec: ContainerSpec,
        guard: Option<OwnedRwLockReadGuard<()>>,
    ) -> Result<Started, StartError> {
        let request = Request::Start(Box::new(spec));
        let reply = self.request_as(self.next_seq(), request, guard).await;
        match reply.map_err(StartError::Client)? {
            Ok(Reply::Started {
                pid,
                start_time,
                started_at,
            }) => Ok(Started {
                pid,
                start_time,
                started_at,
            }),
            Err(refusal) => Err(start_error(refusal)),
            other => Err(StartError::Client(unexpected(other))),
        }
    }

    /// Sends a request whose only successful reply is `Done`.
    pub(super) async fn done(&self, request: Request) -> Result<(), ClientError> {
        match self.request(request).await? {
            Ok(Reply::Done) => Ok(()),
            other => Err(unexpected(other)),
        }
    }

    pub(super) async fn request(
        &self,
        request: Request,
    ) -> Result<Result<Reply, Refusal>, ClientError> {
        self.request_as(self.next_seq(), request, None).await
    }

    pub(super) fn next_seq(&self) -> u64 {
        self.next_seq.fetch_add(1, Ordering::Relaxed)
    }

    /// Drops the guard once later requests cannot overtake this one.
    pub(super) async fn request_as(
        &self,
        seq: u64,
        request: Request,
        guard: Option<OwnedRwLockReadGuard<()>>,
    ) -> Result<Result<Reply, Refusal>, ClientError> {
        let frame = protocol::encode(&RequestFrame { seq, request })
            .map_err(|error| ClientError::Unsendable(error.to_string()))?;
        let (sender, receiver) = oneshot::channel();
        self.expect_reply(seq, sender)?;
        // Removes the pending entry even if the caller cancels.
        let _entry = PendingEntry {
            pending: &self.pending,
            seq,
        };
        self.requests
            .send(frame)
            .await
            .map_err(|_| ClientError::Lost)?;
        drop(guard);
        receiver.await.map_err(|_| ClientError::Lost)
    }
}

impl Link {
    /// Wraps a connection whose hello has been read.
    pub(super) fn new(
        hello: Hello,
        reader: BufReader<OwnedReadHalf>,
        writer: OwnedWriteHalf,
    ) -> (Link, Events) {
        let pending: Pending = Arc::new(Mutex::new(Some(HashMap::new())));
        let execs: Execs = Arc::new(Mutex::new(Some(HashMap::new())));
        let (events, event_receiver) = mpsc::unbounded_channel();
        let (requests, request_receiver) = mpsc::channel(WRITE_QUEUE);
        isolation::plain::spawn(read_frames(reader, pending.clone(), execs.clone(), events));
        isolation::plain::spawn(write_frames(writer, request_receiver));
        let link = Link {
            requests,
            pending,
            execs,
            next_seq: Arc::new(AtomicU64::new(1)),
            hello,
        };
        (link, event_receiver)
    }

    /// Sends a request from a context that cannot wait, and ignores the reply.
    pub(super) fn send_and_forget(&self, request: Request) {
        let seq = self.next_seq();
        let Ok(frame) = protocol::encode(&RequestFrame { seq, request }) else {
            return;
        };
        let Err(refused) = self.requests.try_send(frame) else {
            return;
        };
        // The queue is full, or the connection is closed.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let requests = self.requests.clone();
            runtime.spawn(isolation::plain::boxed(async move {
                requests.send(refused.into_inner()).await
            }));
        }
    }

    fn expect_reply(&self, seq: u64, sender: ReplySender) -> Result<(), ClientError> {
        let mut pending = lock(&self.pending);
        let pending = pending.as_mut().ok_or(ClientError::Lost)?;
        pending.insert(seq, sender);
        Ok(())
    }
}

struct PendingEntry<'a> {
    pending: &'a Pending,
    seq: u64,
}

impl Drop for PendingEntry<'_> {
    fn drop(&mut self) {
        if let Some(pending) = lock(self.pending).as_mut() {
            pending.remove(&self.seq);
        }
    }
}

pub(super) fn lock<T>(waiting: &Waiting<T>) -> std::sync::MutexGuard<'_, Option<HashMap<u64, T>>> {
    isolation::lock(waiting)
}

#[derive(Debug, Error)]
pub(super) enum ReadError {
    #[error("it closed the connection or reading failed: {0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
}

pub(super) async fn read_frame(
    reader: &mut BufReader<OwnedReadHalf>,
) -> Result<ServerFrame, ReadError> {
    let mut header = [0; HEADER];
    reader.read_exact(&mut header).await?;
    let mut body = vec![0; protocol::body_length(header)?];
    reader.read_exact(&mut body).await?;
    Ok(serde_json::from_slice(&body).map_err(FrameError::Json)?)
}

/// Runs until the connection closes.
async fn read_frames(
    mut reader: BufReader<OwnedReadHalf>,
    pending: Pending,
    execs: Execs,
    events: mpsc::UnboundedSender<Event>,
) {
    loop {
        match read_frame(&mut reader).await {
            Ok(ServerFrame::Reply { seq, result }) => {
                let waiting = lock(&pending).as_mut().and_then(|p| p.remove(&seq));
                if let Some(waiting) = waiting {
                    // The caller may have cancelled.
                    let _ = waiting.send(result);
                }
            }
            Ok(ServerFrame::Exited { id, exit }) => {
                // The daemon may have stopped listening to events.
                let _ = events.send(Event::Exited { id, exit });
            }
            Ok(ServerFrame::ExecEnded { exec, result }) => {
                let waiting = lock(&execs).as_mut().and_then(|e| e.remove(&exec));
                if let Some(waiting) = waiting {
                    // The caller may have cancelled.
                    let _ = waiting.send(result);
                }
            }
            Ok(ServerFrame::Fencing { id, run, fencing }) => {
                let _ = events.send(Event::Fencing { id, run, fencing });
            }
            Ok(ServerFrame::Hello { .. }) => {}
            Err(error) => {
                tracing::debug!(%error, "the connection to the supervisor ended");
                break;
            }
        }
    }
    lock(&pending).take();
    lock(&execs).take();
    let _ = events.send(Event::SupervisorLost);
}

/// Runs until the last [`Supervisor`] is dropped or writing fails (which the reader notices).
async fn write_frames(mut writer: OwnedWriteHalf, mut requests: mpsc::Receiver<Vec<u8>>) {
    while let Some(frame) = requests.recv().await {
        if let Err(error) = writer.write_all(&frame).await {
            tracing::debug!(%error, "a request cannot be written to the supervisor");
            break;
        }
    }
}
