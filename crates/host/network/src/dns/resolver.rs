//! The DNS server for one container.

use super::answer::{Answer, Transport, answer, longest};
use super::message::{Code, LONGEST_QUESTION, Question, code_of_reply};
use super::sockets::{SocketError, Sockets, read_message, write_message};
use super::upstreams::Upstreams;
use super::{Exception, Zone};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// Limits on the host resources that one container can use.
pub(super) struct Limits {
    /// The maximum number of concurrent upstream queries, and of client connections. Each needs a socket, and file
    /// descriptors are scarce.
    pub(super) sockets: usize,
    /// The maximum number of UDP queries that are queued or waiting for a reply, at about a kilobyte each.
    pub(super) waiting: usize,
    /// The timeout for a query in the queue, and then for each server. Clients retry after 5 s.
    pub(super) patience: Duration,
    /// The timeout for the next query on a connection, and for the client to read a reply.
    pub(super) idle: Duration,
}

const LIMITS: Limits = Limits {
    sockets: 1024,
    waiting: 8192,
    patience: Duration::from_secs(4),
    idle: Duration::from_secs(10),
};

/// The delay before retrying a failed socket. The cause (no file descriptors, no memory) takes time to clear.
const PAUSE: Duration = Duration::from_secs(1);

/// Serves one container until it is dropped.
#[derive(Debug)]
#[must_use = "the resolver stops when it is dropped"]
pub struct Resolver {
    _tasks: JoinSet<()>,
    exception: Arc<OnceLock<Exception>>,
}

impl Resolver {
    /// Starts serving queries on the sockets, from the current zone and the upstream servers. Needs a Tokio runtime.
    pub fn start(
        sockets: Sockets,
        zone: watch::Receiver<Arc<Zone>>,
        upstreams: Upstreams,
    ) -> Result<Resolver, SocketError> {
        Resolver::start_with(sockets, zone, upstreams, LIMITS)
    }

    pub(super) fn start_with(
        sockets: Sockets,
        zone: watch::Receiver<Arc<Zone>>,
        upstreams: Upstreams,
        limits: Limits,
    ) -> Result<Resolver, SocketError> {
        let udp = UdpSocket::from_std(sockets.udp)?;
        let tcp = TcpListener::from_std(sockets.tcp)?;
        let exception = Arc::<OnceLock<Exception>>::default();
        let context = Arc::new(ResolverContext {
            exception: Arc::clone(&exception),
            zone,
            upstreams,
            turns: Semaphore::new(limits.sockets),
            limits,
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(isolation::plain::boxed(serve_datagrams(
            udp,
            Arc::clone(&context),
        )));
        tasks.spawn(isolation::plain::boxed(serve_connections(tcp, context)));
        Ok(Resolver {
            _tasks: tasks,
            exception,
        })
    }

    /// Sets the exceptions to the zone. Only the first call counts.
    pub(crate) fn except(&self, exception: impl FnOnce() -> Exception) {
        self.exception.get_or_init(exception);
    }
}

/// The state shared by all queries of a container.
struct ResolverContext {
    zone: watch::Receiver<Arc<Zone>>,
    exception: Arc<OnceLock<Exception>>,
    upstreams: Upstreams,
    turns: Semaphore,
    limits: Limits,
}

impl ResolverContext {
    async fn answer(&self, message: &[u8], transport: Transport, client: SocketAddr) -> Answer {
        let zone = Arc::clone(&self.zone.borrow());
        let usual = answer(message, &zone, transport, backoff::random());
        match (&usual, self.exception.get()) {
            (Answer::Reply(_), Some(it)) => {
                it.answer(message, transport, client).await.unwrap_or(usual)
            }
            _ => usual,
        }
    }

    /// Queries the servers in turn until one answers. "No such name" counts as an answer.
    async fn forward(&self, message: &[u8], question: &Question, transport: Transport) -> Vec<u8> {
        let longest = longest(question, transport);
        let patience = self.limits.patience;
        let Ok(Ok(_turn)) = timeout(patience, self.turns.acquire()).await else {
            return question.reply(Code::Refused, &[], longest);
        };
        if !matches!(
            timeout(patience, self.upstreams.pass_gate()).await,
            Ok(Ok(()))
        ) {
            return question.reply(Code::Failed, &[], longest);
        }
        let servers = self.upstreams.in_order(tokio::time::Instant::now());
        for server in &servers {
            let Ok(Ok(reply)) =
                timeout(patience, self.upstreams.ask(*server, message, transport)).await
            else {
                continue;
            };
            let code = code_of_reply(&reply, message);
            let useless = [Code::Failed as u8, Code::Refused as u8];
            if code.is_none_or(|code| useless.contains(&code)) {
                continue;
            }
            return if reply.len() > longest {
                question.truncated()
            } else {
                reply
            };
        }
        tracing::debug!(name = question.name, ?servers, "no name server answered");
        question.reply(Code::Failed, &[], longest)
    }
}

async fn serve_datagrams(socket: UdpSocket, context: Arc<ResolverContext>) {
    let socket = Arc::new(socket);
    let mut forwarded = JoinSet::new();
    let mut buffer = vec![0; usize::from(LONGEST_QUESTION)];
    loop {
        let (length, client) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            Err(error) => {
                pause(&error).await;
                continue;
            }
        };
        let message = &buffer[..length];
        // A reply that cannot be sent is lost like any other datagram, and the client retries.
        match context.answer(message, Transport::Udp, client).await {
            Answer::Nothing => {}
            Answer::Reply(reply) => drop(socket.send_to(&reply, client).await),
            Answer::Upstream(question) => {
                while forwarded.try_join_next().is_some() {}
                if forwarded.len() >= context.limits.waiting {
                    let reply = question.reply(Code::Refused, &[], question.datagram());
                    drop(socket.send_to(&reply, client).await);
                    continue;
                }
                let (socket, context) = (Arc::clone(&socket), Arc::clone(&context));
                let message = message.to_vec();
                forwarded.spawn(isolation::plain::boxed(async move {
                    let reply = context.forward(&message, &question, Transport::Udp).await;
                    drop(socket.send_to(&reply, client).await);
                }));
            }
        }
    }
}

async fn serve_connections(listener: TcpListener, context: Arc<ResolverContext>) {
    let mut connections: VecDeque<AbortOnDropHandle<()>> = VecDeque::new();
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                pause(&error).await;
                continue;
            }
        };
        connections.retain(|connection| !connection.is_finished());
        // Drop the oldest connection, so that idle clients cannot lock out others.
        if connections.len() >= context.limits.sockets {
            connections.pop_front();
        }
        let context = Arc::clone(&context);
        let connection = isolation::plain::spawn(async move {
            // This returns an error at the latest when the client disconnects.
            drop(serve_connection(stream, &context).await);
        });
        connections.push_back(AbortOnDropHandle::new(connection));
    }
}

/// Answers queries in sequence, until the connection is idle for too long or a message cannot be answered.
async fn serve_connection(mut stream: TcpStream, context: &ResolverContext) -> io::Result<()> {
    let (idle, client) = (context.limits.idle, stream.peer_addr()?);
    loop {
        let message = timeout(idle, read_message(&mut stream, LONGEST_QUESTION)).await??;
        let reply = match context.answer(&message, Transport::Tcp, client).await {
            Answer::Nothing => return Ok(()),
            Answer::Reply(reply) => reply,
            Answer::Upstream(question) => {
                context.forward(&message, &question, Transport::Tcp).await
            }
        };
        timeout(idle, write_message(&mut stream, &reply)).await??;
    }
}

async fn pause(error: &io::Error) {
    tracing::warn!(%error, "the resolver of a container cannot receive queries");
    sleep(PAUSE).await;
}
