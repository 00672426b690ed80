//! The upstream name servers, which resolve all names outside the zone.

use super::answer::Transport;
use super::message::code_of_reply;
use super::sockets::{read_message, write_message};
use crate::kernel::Namespace;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::Instant;

/// The DNS port.
const PORT: u16 = 53;
/// The number of servers tried per query, as in the C libraries. Clients give up before a fourth one is tried.
const SERVERS: usize = 3;
/// A server that has not answered for this long is tried last. This is the shortest timeout that a client can have.
const SILENT: Duration = Duration::from_secs(1);
/// After this long, one query tries such a server first, to find out whether it has recovered.
const TRY_AGAIN: Duration = Duration::from_secs(15);

/// The servers that a resolver queries for names outside its zone. By default, queries are sent from this process's
/// network namespace, so a server on the host's loopback address works like any other.
#[derive(Clone, Debug)]
pub struct Upstreams {
    source: Source,
    from: Option<Namespace>,
    /// The marks that must be confirmed before a query is sent.
    gate: Option<Arc<Path>>,
    /// For each server, the time since which queries have gone unanswered.
    unanswered: Arc<Mutex<BTreeMap<SocketAddr, Instant>>>,
}

#[derive(Clone, Debug)]
enum Source {
    Given(Arc<[SocketAddr]>),
    File(Arc<File>),
}

#[derive(Debug)]
struct File {
    path: PathBuf,
    read: Mutex<Read>,
}

/// The servers read from a file, and the file's version at that time.
#[derive(Debug, Default)]
struct Read {
    version: Option<Version>,
    servers: Vec<SocketAddr>,
}

/// Device, inode, size, and the seconds and nanoseconds of the last change. The size distinguishes an empty file from
/// the same file filled within one tick of the file system's clock.
type Version = (u64, u64, u64, i64, i64);

impl Upstreams {
    /// The servers in a file like `/etc/resolv.conf`, checked on each query because a laptop changes networks while its
    /// containers run. Clones share the cached contents.
    pub fn of_file(path: PathBuf) -> Upstreams {
        let read = Mutex::default();
        Upstreams {
            source: Source::File(Arc::new(File { path, read })),
            from: None,
            gate: None,
            unanswered: Arc::default(),
        }
    }

    /// The first three of these servers. With no servers, names outside the zone fail to resolve, as required for
    /// containers without external access.
    pub fn given(servers: impl IntoIterator<Item = SocketAddr>) -> Upstreams {
        Upstreams {
            source: Source::Given(servers.into_iter().take(SERVERS).collect()),
            from: None,
            gate: None,
            unanswered: Arc::default(),
        }
    }

    /// Sends the queries from another network namespace.
    pub(crate) fn in_namespace(self, namespace: Namespace) -> Upstreams {
        Upstreams {
            from: Some(namespace),
            ..self
        }
    }

    /// Makes each query wait at the gate with these marks. A query from the member's own namespace does so anyway.
    pub(crate) fn behind(self, gate: Option<&Path>) -> Upstreams {
        Upstreams {
            gate: gate.map(Arc::from),
            ..self
        }
    }

    /// Waits until a query that has just arrived may be sent.
    pub(super) async fn pass_gate(&self) -> io::Result<()> {
        match &self.gate {
            Some(marks) => sandbox::gate::Marks::open(marks)?.confirm().await,
            None => Ok(()),
        }
    }

    /// Runs `open` in the namespace that queries are sent from.
    async fn open<T: Send + 'static>(
        &self,
        open: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        match &self.from {
            None => open(),
            Some(namespace) => namespace.run(open).await.map_err(io::Error::other)?,
        }
    }

    fn unanswered(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, Instant>> {
        isolation::lock(&self.unanswered)
    }

    /// The servers in the order to try `now`: the configured order, with unresponsive servers last.
    pub(super) fn in_order(&self, now: Instant) -> Vec<SocketAddr> {
        let servers = self.servers();
        let mut unanswered = self.unanswered();
        unanswered.retain(|server, _| servers.contains(server));
        let (last, first): (Vec<_>, Vec<_>) = servers.into_iter().partition(|server| {
            match unanswered.get_mut(server) {
                Some(since) if now - *since >= TRY_AGAIN => {
                    // All other queries still treat it as unresponsive.
                    *since = now - SILENT;
                    false
                }
                Some(since) => now - *since >= SILENT,
                None => false,
            }
        });
        [first, last].concat()
    }

    /// All servers, in the configured order.
    pub(crate) fn servers(&self) -> Vec<SocketAddr> {
        match &self.source {
            Source::Given(servers) => servers.to_vec(),
            Source::File(file) => file.servers(),
        }
    }
}

impl File {
    fn servers(&self) -> Vec<SocketAddr> {
        let mut read = isolation::lock(&self.read);
        // Get the version before reading, so that a change in between causes another read next time.
        let version = version(&self.path);
        if version.is_none() || read.version != version {
            let text = std::fs::read_to_string(&self.path).unwrap_or_default();
            *read = Read {
                version,
                servers: parse(&text),
            };
        }
        read.servers.clone()
    }
}

fn version(path: &Path) -> Option<Version> {
    let file = std::fs::metadata(path).ok()?;
    Some((
        file.dev(),
        file.ino(),
        file.size(),
        file.ctime(),
        file.ctime_nsec(),
    ))
}

/// The servers in a `resolv.conf`.
pub(super) fn parse(text: &str) -> Vec<SocketAddr> {
    let lines = text.lines().map(str::split_whitespace);
    let servers = lines.filter_map(|mut words| {
        let address = words.next().filter(|word| *word == "nameserver");
        address.and(words.next()).and_then(server)
    });
    servers.take(SERVERS).collect()
}

fn server(address: &str) -> Option<SocketAddr> {
    match address.split_once('%') {
        None => Some((address.parse::<IpAddr>().ok()?, PORT).into()),
        // A router's link-local address with an interface name. The C library resolves the interface index.
        Some((link_local, _)) => {
            link_local.parse::<Ipv6Addr>().ok()?;
            (address, PORT).to_socket_addrs().ok()?.next()
        }
    }
}

impl Upstreams {
    /// Queries one server. The caller sets the timeout.
    pub(super) async fn ask(
        &self,
        server: SocketAddr,
        question: &[u8],
        transport: Transport,
    ) -> io::Result<Vec<u8>> {
        self.unanswered().entry(server).or_insert_with(Instant::now);
        let reply = self.exchange(server, question, transport).await;
        // A refusal counts as an answer, because it comes without delay.
        self.unanswered().remove(&server);
        reply
    }

    async fn exchange(
        &self,
        server: SocketAddr,
        question: &[u8],
        transport: Transport,
    ) -> io::Result<Vec<u8>> {
        match transport {
            Transport::Udp => ask_by_udp(self, server, question).await,
            Transport::Tcp => {
                let open = move || match server {
                    SocketAddr::V4(_) => TcpSocket::new_v4(),
                    SocketAddr::V6(_) => TcpSocket::new_v6(),
                };
                let mut stream = self.open(open).await?.connect(server).await?;
                write_message(&mut stream, question).await?;
                let reply = read_message(&mut stream, u16::MAX).await?;
                match code_of_reply(&reply, question) {
                    Some(_) => Ok(reply),
                    None => Err(io::ErrorKind::InvalidData.into()),
                }
            }
        }
    }
}

async fn ask_by_udp(
    upstreams: &Upstreams,
    server: SocketAddr,
    question: &[u8],
) -> io::Result<Vec<u8>> {
    // Each query gets its own port and a connected socket, which makes replies hard to forge.
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let open = move || {
        let socket = std::net::UdpSocket::bind((any, 0))?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    };
    let socket = UdpSocket::from_std(upstreams.open(open).await?)?;
    socket.connect(server).await?;
    socket.send(question).await?;
    loop {
        // Allocate the buffer only when a reply arrives, because a thousand queries may be waiting.
        let ready = socket.ready(Interest::READABLE | Interest::ERROR).await?;
        if ready.is_error() {
            // For example, the port is closed. Such a socket never becomes readable.
            return Err(socket
                .take_error()?
                .unwrap_or(io::ErrorKind::ConnectionRefused.into()));
        }
        let mut reply = Vec::with_capacity(usize::from(u16::MAX));
        match socket.try_recv_buf(&mut reply) {
            Ok(_) if code_of_reply(&reply, question).is_some() => {
                reply.shrink_to_fit();
                return Ok(reply);
            }
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            _ => {}
        }
    }
}
