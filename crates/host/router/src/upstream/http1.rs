//! One exchange of HTTP/1.1 with a task. The request's body is sent while the response is read.

use super::login::Owner;
use super::response::{self, Framing, ResponseHead};
use super::socket::Socket;
use super::task::Lease;
use super::{Failed, Tunnel};
use crate::body::{Content, Polled, Upload};
use crate::exchange::Exchange;
use crate::limits::BUFFER_BYTES;
use crate::outbound::Head;
use crate::page::Failure;
use bytes::{Bytes, BytesMut};
use http::header::{CONNECTION, UPGRADE};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use http_body::Body;
use routes::fields;
use std::future::poll_fn;
use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;

/// The room for the first read of a response, and the size up to which small writes are joined.
const SMALL_BYTES: usize = 8 << 10;
/// The room for a request's head, which few exceed.
const HEAD_BYTES: usize = 1000;

pub(super) struct Link {
    pub(super) socket: Socket,
    buffer: BytesMut,
}

impl Link {
    pub(super) fn new(socket: Socket) -> Link {
        Link {
            socket,
            buffer: BytesMut::new(),
        }
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>, room: usize) -> Poll<io::Result<usize>> {
        // Frames that were not yet sent to the client share the buffer's allocation. Most of the remaining room is used up
        // before another is allocated.
        if !self.buffer.try_reclaim(room) && self.buffer.capacity() - self.buffer.len() < room / 4 {
            self.buffer.reserve(room);
        }
        tokio_util::io::poll_read_buf(Pin::new(&mut self.socket), cx, &mut self.buffer)
    }
}

/// Sends the bytes of a request to a task.
#[derive(Default)]
struct Sender {
    /// The bytes to send. For a request without a body this keeps the whole request, so that another attempt can send it again.
    output: Vec<u8>,
    written: usize,
    /// What remains of the body.
    upload: Option<Upload>,
    /// The bytes that remain of the body's `Content-Length`; `None` if the body is chunked.
    owed: Option<u64>,
    has_begun: bool,
    /// Whether a write has failed. The response is read all the same, because a task may answer and close without reading
    /// everything.
    is_broken: bool,
}

impl Sender {
    fn is_complete(&self) -> bool {
        self.upload.is_none() && self.written == self.output.len()
    }

    /// Sends what can be sent now. Fails only by the client's fault.
    fn pump(&mut self, cx: &mut Context<'_>, socket: &mut Socket) -> Result<(), Failure> {
        while !self.is_broken && !self.is_complete() {
            if self.written == self.output.len() {
                self.output.clear();
                self.written = 0;
            }
            while self.output.len() < SMALL_BYTES && self.take_frame(cx)? {}
            if self.output.is_empty() {
                break;
            }
            match Pin::new(&mut *socket).poll_write(cx, &self.output[self.written..]) {
                Poll::Pending => break,
                Poll::Ready(Ok(0) | Err(_)) => self.is_broken = true,
                Poll::Ready(Ok(size)) => {
                    (self.written, self.has_begun) = (self.written + size, true)
                }
            }
        }
        Ok(())
    }

    /// Appends the body's next frame to `output`, and returns whether a frame or the end was ready. Trailers are dropped,
    /// as by most proxies.
    fn take_frame(&mut self, cx: &mut Context<'_>) -> Result<bool, Failure> {
        let Some(upload) = &mut self.upload else {
            return Ok(false);
        };
        let Poll::Ready(frame) = Pin::new(&mut *upload).poll_frame(cx)? else {
            return Ok(false);
        };
        let data = frame.and_then(|it| it.into_data().ok());
        let has_ended = data.is_none() || upload.is_end_stream();
        let data = data.unwrap_or_default();
        match &mut self.owed {
            // The body must have exactly the announced length. Otherwise the task could see a request that the router did not.
            Some(owed) => {
                let left = owed
                    .checked_sub(data.len() as u64)
                    .filter(|left| !has_ended || *left == 0);
                *owed = left.ok_or(Failure::BrokenBody)?;
                self.output.extend_from_slice(&data);
            }
            None => {
                if !data.is_empty() {
                    let _ = write!(self.output, "{:x}\r\n", data.len());
                    append(&mut self.output, [&data, b"\r\n"]);
                }
                if has_ended {
                    self.output.extend_from_slice(b"0\r\n\r\n");
                }
            }
        }
        self.upload.take_if(|_| has_ended);
        Ok(true)
    }
}

fn append<const N: usize>(output: &mut Vec<u8>, parts: [&[u8]; N]) {
    for part in parts {
        output.extend_from_slice(part);
    }
}

pub(crate) struct Http1Request {
    sender: Sender,
    is_head: bool,
    /// The protocols to which the task may switch.
    upgrade: Vec<u8>,
    /// An empty map whose memory is reused for the headers of the response.
    pub(crate) spare: HeaderMap,
}

impl Http1Request {
    pub(crate) fn new(head: &Head<'_>, upload: Option<Upload>) -> Http1Request {
        let mut output = Vec::with_capacity(HEAD_BYTES);
        append(
            &mut output,
            [head.method.as_str().as_bytes(), b" ", head.path.as_bytes()],
        );
        if let Some(query) = head.query {
            append(&mut output, [b"?", query.as_bytes()]);
        }
        append(
            &mut output,
            [b" HTTP/1.1\r\nhost: ", head.host.as_bytes(), b"\r\n"],
        );
        head.fields(&mut |name, value| {
            append(&mut output, [name.as_bytes(), b": ", value, b"\r\n"])
        });
        if !head.upgrade.is_empty() {
            append(
                &mut output,
                [b"connection: Upgrade\r\nupgrade: ", &head.upgrade, b"\r\n"],
            );
        }
        if let Some(length) = head.length {
            let _ = write!(output, "content-length: {length}\r\n");
        } else if upload.is_some() {
            output.extend_from_slice(b"transfer-encoding: chunked\r\n");
        }
        output.extend_from_slice(b"\r\n");
        Http1Request {
            sender: Sender {
                output,
                upload,
                owed: head.length,
                ..Sender::default()
            },
            is_head: head.method == Method::HEAD,
            upgrade: head.upgrade.clone(),
            spare: HeaderMap::new(),
        }
    }

    pub(super) async fn send(
        &mut self,
        exchange: &Exchange,
        lease: Lease,
        mut link: Link,
        owner: Option<Box<Owner>>,
    ) -> Result<Response<Content>, Failed> {
        (
            self.sender.written,
            self.sender.has_begun,
            self.sender.is_broken,
        ) = (0, false, false);
        let mut has_interim = false;
        let head = poll_fn(|cx| self.poll_head(cx, exchange, &mut link, &mut has_interim)).await?;
        let mut headers = std::mem::take(&mut self.spare);
        let content = if head.status == StatusCode::SWITCHING_PROTOCOLS {
            let is_offered = |value: &HeaderValue| {
                value
                    .to_str()
                    .is_ok_and(|protocol| fields::lists(&self.upgrade, protocol))
            };
            let protocol = head
                .upgrade
                .filter(|it| is_offered(it) && self.sender.is_complete());
            let protocol = protocol.ok_or(Failed::Finally(Failure::BadGateway))?;
            headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
            headers.insert(UPGRADE, protocol);
            let client = &exchange.client;
            client.input.borrow_mut().scan.upgrade();
            client.tunnel.set(Some(Box::new(Tunnel::new(
                link.socket,
                link.buffer.freeze(),
                lease,
            ))));
            Content::Fixed(Bytes::new())
        } else {
            let sender =
                (!self.sender.is_complete()).then(|| Box::new(std::mem::take(&mut self.sender)));
            // A connection on which an upgrade was offered is never reused, because even a task that refuses may have
            // stopped reading HTTP.
            let keeps_alive = head.keeps_alive
                && self.upgrade.is_empty()
                && owner
                    .as_ref()
                    .is_none_or(|it| it.may_keep(head.status, &headers));
            let mut body = Http1Body {
                link: Some(link),
                sender,
                framing: head.framing,
                keeps_alive,
                room: SMALL_BYTES,
                owner,
                lease,
            };
            body.release_if_ended();
            Content::Http1(body)
        };
        let mut response = Response::new(content);
        (*response.status_mut(), *response.headers_mut()) = (head.status, headers);
        Ok(response)
    }

    fn poll_head(
        &mut self,
        cx: &mut Context<'_>,
        exchange: &Exchange,
        link: &mut Link,
        has_interim: &mut bool,
    ) -> Poll<Result<ResponseHead, Failed>> {
        self.sender
            .pump(cx, &mut link.socket)
            .map_err(Failed::Finally)?;
        if self.sender.is_broken && !self.sender.has_begun {
            return Poll::Ready(Err(Failed::Unsent));
        }
        loop {
            while !link.buffer.is_empty()
                && let Some(head) =
                    response::take_head(&mut link.buffer, &mut self.spare, self.is_head)
                        .map_err(Failed::Finally)?
            {
                if !head.status.is_informational() || head.status == StatusCode::SWITCHING_PROTOCOLS
                {
                    return Poll::Ready(Ok(head));
                }
                *has_interim = true;
                exchange.inform(head.status, &mut self.spare);
            }
            let failed = match ready!(link.poll_fill(cx, SMALL_BYTES)) {
                Ok(1..) => continue,
                Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                    Failed::Finally(Failure::Timeout)
                }
                _ if link.buffer.is_empty() && !*has_interim => Failed::Unanswered,
                _ => Failed::Finally(Failure::BadGateway),
            };
            return Poll::Ready(Err(failed));
        }
    }
}

/// The body of a response. If it is dropped before its end, the connection is closed.
pub(crate) struct Http1Body {
    /// `None` after the end.
    link: Option<Link>,
    /// Present if the response began before the request was complete.
    sender: Option<Box<Sender>>,
    framing: Framing,
    keeps_alive: bool,
    /// The room for the next read. It grows while the task fills it.
    room: usize,
    /// Present if the connection has carried a login.
    owner: Option<Box<Owner>>,
    lease: Lease,
}

impl Http1Body {
    pub(crate) fn length(&self) -> Option<u64> {
        match self.framing {
            Framing::Length(left) => Some(left),
            Framing::Ended => Some(0),
            _ => None,
        }
    }

    fn release_if_ended(&mut self) {
        if let Some(mut link) = self.link.take_if(|_| self.framing == Framing::Ended)
            && self.keeps_alive
            && link.buffer.is_empty()
            && self.sender.as_ref().is_none_or(|it| it.is_complete())
        {
            if self.room > SMALL_BYTES {
                link.buffer = BytesMut::new();
            }
            match &self.owner {
                Some(owner) => owner.keep(&self.lease, super::Link::Http1(link)),
                None => self.lease.keep_http1(link),
            }
        }
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Polled<Failure> {
        let Some(link) = &mut self.link else {
            return Poll::Ready(None);
        };
        if let Some(sender) = &mut self.sender {
            sender.pump(cx, &mut link.socket)?;
        }
        loop {
            let frame = self.framing.take(&mut link.buffer)?;
            if frame.is_some() || self.framing == Framing::Ended {
                self.release_if_ended();
                return Poll::Ready(frame.map(Ok));
            }
            match ready!(link.poll_fill(cx, self.room)) {
                Ok(0) if self.framing == Framing::UntilClose && !self.lease.is_dead() => {
                    self.framing = Framing::Ended
                }
                Ok(0) | Err(_) => return Poll::Ready(Some(Err(Failure::BadGateway))),
                Ok(size) if size >= self.room / 2 => self.room = BUFFER_BYTES,
                Ok(_) => {}
            }
        }
    }
}
