//! Serves one container.

use super::Zone;
use super::answer::{Answer, Transport, answer, longest};
use super::message::{Code, LONGEST_QUESTION, Question, code_of_reply};
use super::sockets::{SocketError, Sockets, read_message, write_message};
use super::upstreams::Upstreams;
use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// How much one container may ask of the host.
pub(super) struct Limits {
    /// Questions that servers are being asked at a time, and connections of clients. Each has a socket, and sockets are
    /// what a process has few of.
    pub(super) sockets: usize,
    /// Datagrams that wait for their turn or for a reply, at about a kilobyte each.
    pub(super) waiting: usize,
    /// For a question's turn, and then for each server: clients ask again after 5 s.
    pub(super) patience: Duration,
    /// For the next question on a connection, and for the client to take a reply.
    pub(super) idle: Duration,
}

const LIMITS: Limits = Limits {
    sockets: 1024,
    waiting: 8192,
    patience: Duration::from_secs(4),
    idle: Duration::from_secs(10),
};

/// Before a socket is used again that failed: its cause (no file descriptors, no memory) takes a while to go.
const PAUSE: Duration = Duration::from_secs(1);

/// Serves one container until it is dropped.
#[derive(Debug)]
#[must_use = "it ends when it is dropped"]
pub struct Resolver {
    _tasks: JoinSet<()>,
}

impl Resolver {
    /// Answers what comes to the sockets, from the zone as it is at that moment and from the servers. Needs Tokio.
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
        let desk = Arc::new(Desk {
            zone,
            upstreams,
            turns: Semaphore::new(limits.sockets),
            limits,
            chance: RandomState::new(),
            count: AtomicU64::new(0),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(serve_datagrams(udp, Arc::clone(&desk)));
        tasks.spawn(serve_connections(tcp, desk));
        Ok(Resolver { _tasks: tasks })
    }
}

/// What all questions of a container share.
struct Desk {
    zone: watch::Receiver<Arc<Zone>>,
    upstreams: Upstreams,
    turns: Semaphore,
    limits: Limits,
    /// Its keys are random, so that hashes of a count are.
    chance: RandomState,
    count: AtomicU64,
}

impl Desk {
    fn answer(&self, message: &[u8], transport: Transport) -> Answer {
        let zone = Arc::clone(&self.zone.borrow());
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        answer(message, &zone, transport, self.chance.hash_one(count))
    }

    /// Asks one server after the other until one knows the answer, even if that is that there is no such name.
    async fn forward(&self, message: &[u8], question: &Question, transport: Transport) -> Vec<u8> {
        let longest = longest(question, transport);
        let patience = self.limits.patience;
        let Ok(Ok(_turn)) = timeout(patience, self.turns.acquire()).await else {
            return question.reply(Code::Refused, &[], longest);
        };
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
        tracing::debug!(
            name = question.name,
            ?servers,
            "no name server has an answer"
        );
        question.reply(Code::Failed, &[], longest)
    }
}

async fn serve_datagrams(socket: UdpSocket, desk: Arc<Desk>) {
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
        // A reply that cannot be sent is lost like any datagram: the client asks again.
        match desk.answer(message, Transport::Udp) {
            Answer::Nothing => {}
            Answer::Reply(reply) => drop(socket.send_to(&reply, client).await),
            Answer::Upstream(question) => {
                while forwarded.try_join_next().is_some() {}
                if forwarded.len() >= desk.limits.waiting {
                    let reply = question.reply(Code::Refused, &[], question.datagram());
                    drop(socket.send_to(&reply, client).await);
                    continue;
                }
                let (socket, desk) = (Arc::clone(&socket), Arc::clone(&desk));
                let message = message.to_vec();
                forwarded.spawn(async move {
                    let reply = desk.forward(&message, &question, Transport::Udp).await;
                    drop(socket.send_to(&reply, client).await);
                });
            }
        }
    }
}

async fn serve_connections(listener: TcpListener, desk: Arc<Desk>) {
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
        // The oldest one makes room, so that clients that only hold connections keep nobody out.
        if connections.len() >= desk.limits.sockets {
            connections.pop_front();
        }
        let desk = Arc::clone(&desk);
        let connection = tokio::spawn(async move {
            // It ends with an error at the latest when the client has gone.
            drop(serve_connection(stream, &desk).await);
        });
        connections.push_back(AbortOnDropHandle::new(connection));
    }
}

/// Answers one question after the other, until there is none for a while or one that cannot be answered.
async fn serve_connection(mut stream: TcpStream, desk: &Desk) -> io::Result<()> {
    let idle = desk.limits.idle;
    loop {
        let message = timeout(idle, read_message(&mut stream, LONGEST_QUESTION)).await??;
        let reply = match desk.answer(&message, Transport::Tcp) {
            Answer::Nothing => return Ok(()),
            Answer::Reply(reply) => reply,
            Answer::Upstream(question) => desk.forward(&message, &question, Transport::Tcp).await,
        };
        timeout(idle, write_message(&mut stream, &reply)).await??;
    }
}

async fn pause(error: &io::Error) {
    tracing::warn!(%error, "the resolver of a container cannot take questions");
    sleep(PAUSE).await;
}
