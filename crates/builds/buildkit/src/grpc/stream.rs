//! Messages in the bodies of requests and responses.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use http::{HeaderMap, Response};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use crate::proto::BytesMessage;

/// The size limit of a message in bytes, as in BuildKit.
const MAX_MESSAGE: usize = 16 << 20;
/// The size of the prefix before each message: a compression flag and the length.
const PREFIX: usize = 5;
/// The number of batches queued for the connection. A few keep it busy.
const QUEUE: usize = 8;
/// The batch size, in bytes, that justifies a separate write.
const BATCH: usize = 128 << 10;

pub(super) fn broken() -> Status {
    Status::unavailable("the connection between client and daemon was closed")
}

/// Messages that are sent in one write.
#[derive(Default)]
pub struct Batch(Vec<u8>);

impl Batch {
    /// Adds a message.
    pub fn push(&mut self, message: &impl Message) {
        self.0.push(0);
        self.0
            .extend_from_slice(&(message.encoded_len() as u32).to_be_bytes());
        // Encoding into a vector cannot fail.
        let _ = message.encode(&mut self.0);
    }

    /// Whether the batch is large enough to send.
    pub fn is_full(&self) -> bool {
        self.0.len() >= BATCH
    }

    fn take(&mut self) -> Option<Frame<Bytes>> {
        (!self.0.is_empty()).then(|| Frame::data(std::mem::take(&mut self.0).into()))
    }
}

/// The sending half of a call.
#[derive(Clone)]
pub struct Output(mpsc::Sender<Option<Frame<Bytes>>>);

/// The body that an [`Output`] fills.
pub struct Outgoing {
    /// `None` marks a clean end.
    frames: mpsc::Receiver<Option<Frame<Bytes>>>,
    /// The task that handles the call. It is aborted when the call ends.
    pub(super) task: Option<AbortOnDropHandle<()>>,
}

pub(super) fn outgoing() -> (Output, Outgoing) {
    let (sender, frames) = mpsc::channel(QUEUE);
    (Output(sender), Outgoing { frames, task: None })
}

impl Body for Outgoing {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match ready!(self.frames.poll_recv(context)) {
            Some(frame) => frame.map(Ok),
            // A truncated file must not look complete.
            None => Some(Err(broken())),
        })
    }
}

impl Output {
    /// Sends one message.
    pub async fn send(&self, message: &impl Message) -> Result<(), Status> {
        let mut batch = Batch::default();
        batch.push(message);
        self.flush(&mut batch).await
    }

    /// Sends a batch, and empties it.
    pub async fn flush(&self, batch: &mut Batch) -> Result<(), Status> {
        match batch.take() {
            None => Ok(()),
            frame => self.0.send(frame).await.map_err(|_| broken()),
        }
    }

    /// Like `flush`, for a thread that may block.
    pub fn blocking_flush(&self, batch: &mut Batch) -> Result<(), Status> {
        match batch.take() {
            None => Ok(()),
            frame => self.0.blocking_send(frame).map_err(|_| broken()),
        }
    }

    /// Sends everything that `reader` yields, as `BytesMessage`s.
    pub async fn copy_from(
        &self,
        reader: &mut (dyn AsyncRead + Send + Unpin),
    ) -> Result<(), Status> {
        loop {
            let mut data = BytesMut::with_capacity(BATCH);
            if reader.read_buf(&mut data).await? == 0 {
                return Ok(());
            }
            self.send(&BytesMessage {
                data: data.freeze(),
            })
            .await?;
        }
    }

    /// Signals that the caller has finished sending. A handler simply returns instead.
    pub async fn finish(&self) {
        let _ = self.0.send(None).await;
    }

    pub(super) async fn conclude(&self, result: Result<(), Status>) {
        let status = result.err().unwrap_or_else(|| Status::ok(""));
        let mut trailers = HeaderMap::new();
        if status.add_header(&mut trailers).is_ok() {
            let _ = self.0.send(Some(Frame::trailers(trailers))).await;
        }
    }
}

type Awaited = BoxFuture<'static, hyper::Result<Response<Incoming>>>;

enum State {
    /// Go's servers send their headers only with the first message.
    Awaited(Awaited),
    Request(Incoming),
    Response(Incoming),
    Ended(Status),
}

/// The receiving half of a call.
pub struct Input {
    state: State,
    buffer: BytesMut,
    /// The size limit of a message in bytes.
    pub max_message: usize,
}

impl Input {
    pub(super) fn of_request(body: Incoming) -> Input {
        Input {
            state: State::Request(body),
            buffer: BytesMut::new(),
            max_message: MAX_MESSAGE,
        }
    }

    pub(super) fn of_response(response: Awaited) -> Input {
        Input {
            state: State::Awaited(response),
            buffer: BytesMut::new(),
            max_message: MAX_MESSAGE,
        }
    }

    /// The next message, or `None` at a clean end. This method is cancel safe.
    pub async fn next<M: Message + Default>(&mut self) -> Result<Option<M>, Status> {
        loop {
            if let Some(message) = self.arrived()? {
                return Ok(Some(message));
            }
            if !self.fill().await? {
                return Ok(None);
            }
        }
    }

    /// The next message, if it has already arrived.
    fn arrived<M: Message + Default>(&mut self) -> Result<Option<M>, Status> {
        let message = self.cut()?.map(M::decode).transpose();
        message.map_err(|error| Status::invalid_argument(error.to_string()))
    }

    /// Receives the call's only message.
    pub async fn only<M: Message + Default>(&mut self) -> Result<M, Status> {
        let message = self.next().await?;
        self.end().await?;
        message.ok_or_else(|| Status::invalid_argument("the call ended without a message"))
    }

    /// Waits for the end of the call and returns its status.
    pub async fn end(&mut self) -> Result<(), Status> {
        while self.cut()?.is_some() || self.fill().await? {}
        Ok(())
    }

    /// Writes the data of all `BytesMessage`s.
    pub async fn copy_to(
        &mut self,
        writer: &mut (dyn AsyncWrite + Send + Unpin),
    ) -> Result<(), Status> {
        while let Some(BytesMessage { data }) = self.next().await? {
            writer.write_all(&data).await?;
        }
        Ok(writer.flush().await?)
    }

    fn cut(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(&[compressed, a, b, c, d]) = self.buffer.first_chunk() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        if compressed != 0 {
            return Err(Status::unimplemented(
                "compressed messages are not supported",
            ));
        }
        if length > self.max_message {
            let text = format!(
                "a message of {length} bytes is larger than {}",
                self.max_message
            );
            return Err(Status::resource_exhausted(text));
        }
        if self.buffer.len() < PREFIX + length {
            return Ok(None);
        }
        self.buffer.advance(PREFIX);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    /// Reads more data. Returns false at a clean end.
    async fn fill(&mut self) -> Result<bool, Status> {
        let is_request = matches!(self.state, State::Request(_));
        self.state = match &mut self.state {
            State::Ended(status) if status.code() != Code::Ok => return Err(status.clone()),
            State::Ended(_) if self.buffer.is_empty() => return Ok(false),
            State::Ended(_) => return Err(broken()),
            State::Awaited(response) => match response.await {
                Ok(response) => match status_in(response.headers()) {
                    Some(status) => State::Ended(status),
                    None => State::Response(response.into_body()),
                },
                Err(_) => State::Ended(broken()),
            },
            State::Request(body) | State::Response(body) => match body.frame().await {
                Some(Ok(frame)) => {
                    if let Some(data) = frame.data_ref() {
                        self.buffer.extend_from_slice(data);
                        return Ok(true);
                    }
                    let status = frame.trailers_ref().and_then(status_in);
                    State::Ended(status.unwrap_or_else(broken))
                }
                None if is_request => State::Ended(Status::ok("")),
                None | Some(Err(_)) => State::Ended(broken()),
            },
        };
        Ok(true)
    }
}

fn status_in(headers: &HeaderMap) -> Option<Status> {
    // tonic panics on details that are not valid base64.
    let metadata = tonic::metadata::MetadataMap::from_headers(headers.clone());
    match metadata.get_bin("grpc-status-details-bin") {
        Some(details) if details.to_bytes().is_err() => {
            Some(Status::internal("an error's details cannot be read"))
        }
        _ => Status::from_header_map(headers),
    }
}
