//! Serves one client's connection, and ends it when it is slow or idle.

use crate::accept::Admitted;
use crate::client::{Client, ClientIo, Transport};
use crate::exchange;
use crate::limits::{BUFFER_BYTES, MAX_HEAD_BYTES, MAX_STREAMS, STREAM_WINDOW_BYTES};
use crate::stall::Stall;
use crate::worker::{self, Worker};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep_until, timeout};

/// How long input is discarded before a close. Unread input causes a reset, which can destroy the last response.
const LINGER: Duration = Duration::from_secs(2);
/// The bytes that a client may send ahead on all its HTTP/2 streams.
const CONNECTION_WINDOW_BYTES: u32 = 4 * STREAM_WINDOW_BYTES;
/// The streams that a client may have reset before the router has seen them. A browser that leaves a page resets all.
const MAX_EARLY_RESETS: usize = MAX_STREAMS as usize;
/// How many streams of one connection may fail by the client's fault.
const MAX_STREAM_ERRORS: usize = 1024;

pub(crate) async fn serve(
    worker: Rc<Worker>,
    stream: std::net::TcpStream,
    admitted: Admitted,
    is_tls: bool,
) {
    // The future of each phase is boxed, so that an idle connection holds only the memory of its current phase.
    let Some(Opened {
        admitted: _admitted,
        client,
        io,
    }) = Box::pin(open(worker, stream, admitted, is_tls)).await
    else {
        return;
    };
    if client.is_http2 {
        Box::pin(serve_http2(&client, io)).await;
    } else if let Some((io, early)) = Box::pin(serve_http1(&client, io)).await {
        match client.tunnel.take() {
            Some(tunnel) => {
                let _counted = client.worker.shared.tunnels.clone();
                Box::pin(tunnel.run(io, early, client.limits().stall)).await;
            }
            None => drop(Box::pin(timeout(LINGER, linger(io))).await),
        }
    }
}

/// A client's connection after its PROXY header and its TLS handshake.
struct Opened {
    /// Counts the connection until it is dropped.
    admitted: Admitted,
    client: Rc<Client>,
    io: ClientIo,
}

async fn open(
    worker: Rc<Worker>,
    stream: std::net::TcpStream,
    mut admitted: Admitted,
    is_tls: bool,
) -> Option<Opened> {
    stream.set_nodelay(true).ok()?;
    let mut stream = TcpStream::from_std(stream).ok()?;
    if worker.trusts(admitted.peer) {
        let header = crate::balancer::take_header(&worker, &mut stream, admitted);
        admitted = timeout(worker.shared.limits.head, header).await.ok()??;
    }
    let (transport, server_name, is_http2): (Box<dyn Transport>, _, _) = if is_tls {
        let shared = &worker.shared;
        let stream = timeout(shared.limits.handshake, shared.tls.accept(stream))
            .await
            .ok()?
            .ok()?;
        let session = stream.get_ref().1;
        let name = routes::host::parse(session.server_name()?)?
            .host
            .into_owned();
        let is_http2 = session.alpn_protocol() == Some(b"h2");
        (Box::new(stream), Some(name), is_http2)
    } else {
        (Box::new(stream), None, false)
    };
    let client = Rc::new(Client::new(worker, admitted.peer, server_name, is_http2));
    Some(Opened {
        admitted,
        client: client.clone(),
        io: ClientIo::new(transport, client),
    })
}

/// Serves HTTP/1 requests. Returns the connection and its unread bytes, unless the client was too slow or a response was cut off.
async fn serve_http1(client: &Rc<Client>, io: ClientIo) -> Option<(ClientIo, bytes::Bytes)> {
    let service = service_fn(|request| exchange::handle(client, request));
    let mut connection = http1::Builder::new()
        .max_header_size(MAX_HEAD_BYTES)
        .max_buf_size(BUFFER_BYTES)
        .serve_connection(TokioIo::new(io), service);
    let (mut deadline, mut is_closing) = (Deadline::new(client), false);
    let mut closure = pin!(client.worker.closure.notified());
    // One poll is enough to be woken, because the waker of this Tokio task does not change.
    let _ = poll_fn(|cx| Poll::Ready(closure.as_mut().poll(cx))).await;
    let ended = poll_fn(|cx| {
        if client.worker.is_closed.get() && !std::mem::replace(&mut is_closing, true) {
            Pin::new(&mut connection).graceful_shutdown();
        }
        loop {
            if let Poll::Ready(result) = Pin::new(&mut connection).poll(cx) {
                return Poll::Ready(Some(result));
            }
            match std::task::ready!(deadline.poll(cx)) {
                Overdue::Idle => Pin::new(&mut connection).graceful_shutdown(),
                Overdue::Slow => return Poll::Ready(None),
            }
        }
    });
    // Only a parse error lets the connection close in order. After any other error the response is incomplete, which an
    // orderly end of TLS would hide from the client.
    ended
        .await?
        .or_else(|error| if error.is_parse() { Ok(()) } else { Err(()) })
        .ok()?;
    let parts = connection.into_parts();
    Some((parts.io.into_inner(), parts.read_buf))
}

async fn linger(mut io: ClientIo) {
    let _ = io.shutdown().await;
    let _ = tokio::io::copy(&mut io, &mut tokio::io::sink()).await;
}

async fn serve_http2(client: &Rc<Client>, io: ClientIo) {
    let (owned, io) = (client.clone(), &crate::batch::Batched::new(io));
    let service = service_fn(move |request| exchange::handle(&owned, request));
    let mut connection = pin!(
        http2::Builder::new(Streams(client.clone()))
            .max_concurrent_streams(MAX_STREAMS)
            .max_header_list_size(MAX_HEAD_BYTES as u32)
            .max_pending_accept_reset_streams(MAX_EARLY_RESETS)
            .max_local_error_reset_streams(MAX_STREAM_ERRORS)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_send_buf_size(BUFFER_BYTES)
            .serve_connection(TokioIo::new(io), service)
    );
    let (mut deadline, mut is_closing) = (Deadline::new(client), false);
    let mut drain = pin!(client.worker.drain.notified());
    // One poll is enough to be woken by a drain, because the waker of this Tokio task does not change.
    let _ = poll_fn(|cx| Poll::Ready(drain.as_mut().poll(cx))).await;
    poll_fn(|cx| {
        if client.worker.is_draining.get() && !std::mem::replace(&mut is_closing, true) {
            connection.as_mut().graceful_shutdown();
        }
        while connection.as_mut().poll(cx).is_pending() {
            if let Poll::Ready(Err(_)) = io.poll_send(cx) {
                break;
            }
            match std::task::ready!(deadline.poll(cx)) {
                Overdue::Idle => connection.as_mut().graceful_shutdown(),
                Overdue::Slow => break,
            }
        }
        Poll::Ready(())
    })
    .await;
}

/// Runs HTTP/2 streams. It resets a stream if a frame waits too long for the client to grant room in its flow-control window.
#[derive(Clone)]
struct Streams(Rc<Client>);

impl<F: Future<Output = ()> + 'static> hyper::rt::Executor<F> for Streams {
    fn execute(&self, stream: F) {
        let (client, mut stream) = (self.0.clone(), Box::pin(stream));
        let (mut stall, mut waits_for_client) = (Stall::default(), false);
        worker::spawn(poll_fn(move |cx| {
            client.gave_frame.set(None);
            if stream.as_mut().poll(cx).is_ready() {
                return Poll::Ready(());
            }
            if let Some(gave_frame) = client.gave_frame.take() {
                waits_for_client = gave_frame;
                stall.clear();
            }
            if !waits_for_client {
                return Poll::Pending;
            }
            stall
                .watch::<()>(cx, client.limits().stall, Poll::Pending)
                .map(drop)
        }));
    }
}

enum Overdue {
    /// The connection should end in order.
    Idle,
    /// The connection is dropped.
    Slow,
}

/// The one timer of a connection. Requests do not move it: when it fires, it is set to the deadline of that moment.
struct Deadline<'a> {
    client: &'a Client,
    timer: Pin<Box<Sleep>>,
    has_waker: bool,
    opened: Instant,
    /// When the first bytes of the next request's head were seen, and when the request before it ended. The second time
    /// tells whether the first still belongs to the current head.
    head: Option<(Instant, Instant)>,
    /// When [`Overdue::Idle`] was reported.
    closing: Option<Instant>,
}

impl<'a> Deadline<'a> {
    fn new(client: &'a Client) -> Deadline<'a> {
        let opened = Instant::now();
        let timer = Box::pin(sleep_until(opened + client.limits().head));
        Deadline {
            client,
            timer,
            has_waker: false,
            opened,
            head: None,
            closing: None,
        }
    }

    fn next(&mut self) -> Option<(Instant, Overdue)> {
        let limits = self.client.limits();
        if self.client.active.get() > 0 {
            return None;
        }
        let Some(idle_since) = self.client.idle_since.get() else {
            return Some((self.opened + limits.head, Overdue::Slow));
        };
        if let Some(closing) = self.closing {
            return Some((closing.max(idle_since) + limits.stall, Overdue::Slow));
        }
        if !self.client.input.borrow().scan.has_begun() {
            return Some((idle_since + limits.idle, Overdue::Idle));
        }
        self.head.take_if(|(_, after)| *after != idle_since);
        let (begun, _) = self
            .head
            .get_or_insert_with(|| (Instant::now(), idle_since));
        Some((*begun + limits.head, Overdue::Slow))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Overdue> {
        loop {
            let has_fired = self.timer.is_elapsed();
            let set_to = match self.next() {
                Some((at, overdue)) if has_fired && at <= Instant::now() => {
                    self.closing = Some(Instant::now());
                    return Poll::Ready(overdue);
                }
                Some((at, _)) if has_fired || at < self.timer.deadline() => Some(at),
                // The timer keeps running during requests, because an HTTP/2 stream can end without waking the connection.
                None if has_fired => Some(Instant::now() + self.client.limits().idle),
                _ => None,
            };
            match set_to {
                Some(at) => self.timer.as_mut().reset(at),
                None if self.has_waker => return Poll::Pending,
                None => {}
            }
            self.has_waker = true;
            // The poll is unconstrained, because the timer would not register the waker once Tokio's cooperative budget is
            // used up.
            std::task::ready!(pin!(tokio::task::unconstrained(self.timer.as_mut())).poll(cx));
        }
    }
}
