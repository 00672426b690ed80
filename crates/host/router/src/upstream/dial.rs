//! Connects to tasks.

use super::socket::Socket;
use super::task::{Lease, Task};
use crate::page::Failure;
use crate::service::Served;
use crate::worker::Worker;
use model::routing::Egress;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{SockRef, TcpKeepalive};
use std::fmt::Display;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep, timeout};

/// The most tasks to which one request tries to connect.
const MAX_TASKS: usize = 5;
/// The least time between one thread's warnings about tasks. Every request could cause one.
const WARN_PAUSE: Duration = Duration::from_millis(100);
/// Keepalive probes give the task's host something to acknowledge on a quiet connection, so that a dead host is noticed.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(15))
    .with_interval(Duration::from_secs(5));

pub(crate) fn socket(egress: &Egress, to: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if to.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    let options = SockRef::from(&socket);
    options.set_tcp_nodelay(true)?;
    options.set_tcp_keepalive(&KEEPALIVE)?;
    if !egress.device.is_empty() {
        options.bind_device(Some(egress.device.as_bytes()))?;
    }
    if let Some(source) = egress.source {
        // The source port is chosen at `connect`. If `bind` chose it, the connections to all tasks would share one range of
        // ports.
        setsockopt(&socket, sockopt::IpBindAddressNoPort, &true)?;
        socket.bind(SocketAddr::new(source, 0))?;
    }
    Ok(socket)
}

pub(super) async fn dial(worker: &Worker, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = socket(&worker.state.borrow().egress, to)?;
    timeout(worker.shared.limits.connect, socket.connect(to)).await?
}

async fn open(
    worker: &Worker,
    address: std::net::IpAddr,
    upstream: model::route::Upstream,
) -> io::Result<Socket> {
    let mut socket = Socket::new(
        dial(worker, SocketAddr::new(address, upstream.port)).await?,
        upstream.port,
    );
    if upstream.tls {
        timeout(
            worker.shared.limits.handshake,
            Box::pin(socket.encrypt(address)),
        )
        .await??;
    }
    Ok(socket)
}

/// Whether nothing answered. A refusal is an answer, and a local error says nothing about the task.
pub(super) fn is_silence(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::TimedOut | ErrorKind::HostUnreachable
    )
}

/// One request's search for a task.
pub(super) struct Search<'a> {
    pub(super) served: &'a Served,
    pub(super) sticky: Option<&'a [u8]>,
    /// The protocol for which the request was written.
    pub(super) h2c: bool,
    pub(super) tried: Vec<Rc<Task>>,
    /// The answer if no task is left.
    pub(super) failure: Failure,
}

impl Search<'_> {
    pub(super) fn next(&self, now: Instant) -> Option<Lease> {
        if self.tried.len() >= MAX_TASKS {
            return None;
        }
        self.served
            .choose(self.sticky, &self.tried, Some(self.h2c), now)
            .map(Lease::new)
    }

    /// Logs why a task did not serve this request.
    pub(super) fn note(&self, worker: &Worker, task: &Task, why: &dyn Display) {
        let now = Instant::now();
        if worker.warned.get().is_none_or(|at| now - at >= WARN_PAUSE) {
            worker.warned.set(Some(now));
            let (service, has_left) = (&self.served.service.name, task.is_retired());
            tracing::warn!(%service, task = %task.id, has_left, "{why}");
        }
    }

    /// Connects to `first`, and to a further task whenever one fails or is slow. The first connection wins.
    pub(super) async fn connect(
        &mut self,
        worker: &Worker,
        first: Lease,
    ) -> Result<(Lease, Socket), Failure> {
        let (limits, served) = (&worker.shared.limits, self.served);
        let (mut next, mut pending) = (Some(first), Vec::new());
        let mut hedge = pin!(sleep(limits.hedge));
        loop {
            if let Some(lease) = next {
                self.tried.push(Rc::clone(&lease));
                pending.push((
                    Box::pin(open(worker, lease.address, served.upstream(&lease))),
                    lease,
                ));
            }
            if pending.is_empty() {
                return Err(self.failure);
            }
            hedge.as_mut().reset(Instant::now() + limits.hedge);
            let ended = poll_fn(|cx| {
                for (index, (dialing, _)) in pending.iter_mut().enumerate() {
                    if let Poll::Ready(result) = dialing.as_mut().poll(cx) {
                        return Poll::Ready(Some((index, result)));
                    }
                }
                hedge.as_mut().poll(cx).map(|()| None)
            });
            if let Some((index, result)) = ended.await {
                let (_, lease) = pending.remove(index);
                match result {
                    Ok(socket) => {
                        // A task that has left the table meanwhile is passed over if there is another, or one is expected. Its
                        // node has seen no request on this connection, and so would not wait for one before it stops the task.
                        if lease.is_retired()
                            && let Some(other) = self.next(Instant::now())
                        {
                            next = Some(other);
                            continue;
                        }
                        if lease.is_retired() && served.queue().has_gap() {
                            return Err(Failure::NoTask);
                        }
                        pending[..index]
                            .iter()
                            .for_each(|(_, slower)| slower.avoid(limits.avoid));
                        self.tried.retain(|it| !Rc::ptr_eq(it, &lease));
                        lease.adopt(&socket);
                        lease.watch(limits.silence);
                        return Ok((lease, socket));
                    }
                    Err(error) => {
                        self.note(worker, &lease, &format_args!("cannot connect: {error}"));
                        lease.avoid(limits.avoid);
                        self.failure = if is_silence(&error) {
                            Failure::Timeout
                        } else {
                            Failure::BadGateway
                        };
                    }
                }
            }
            next = self.next(Instant::now());
        }
    }
}
