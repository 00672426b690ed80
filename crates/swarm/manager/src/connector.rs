//! Channels to other nodes: TCP, mutual TLS, HTTP/2 with keep-alive.

use async_impl::async_impl;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use hyper_util::rt::TokioIo;
use pki::Credentials;
use pki::MANAGER_UNIT;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Uri};

/// The timeout for the TCP and TLS handshakes. The kernel retransmits a lost SYN after one second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The delay before a parallel connection attempt. The kernel retransmits a lost SYN after 1 s and then after 2 s more,
/// so a new attempt notices a healed network sooner. The first attempt continues, for slow links.
const PARALLEL_ATTEMPT_DELAY: Duration = Duration::from_millis(500);

/// In a large swarm, a manager's kernel gets this fraction of the window of turns as additional time to acknowledge data.
const ACK_FRACTION: u32 = 16;

/// The keep-alive settings of a connection.
#[derive(Clone, Copy)]
struct KeepAlive {
    /// The time without incoming data after which a ping is sent.
    interval: Duration,
    /// The connection is closed if a ping is not answered within this time.
    timeout: Duration,
    /// Whether pings are also sent while no call is open.
    while_idle: bool,
    /// The send buffer size in bytes, if limited. The kernel doubles this value.
    buffer: Option<u32>,
    /// The connection is also closed if the peer's kernel does not acknowledge data within this time.
    unacknowledged: Option<Duration>,
    /// How much longer the TLS handshake may take, because other nodes are ahead. A manager would still work on an
    /// attempt that was given up, so shorter limits would keep it overloaded.
    queued: Duration,
}

/// Detects a dead host after 1.3 s, while leaving a busy peer time to respond.
const CALL: KeepAlive = KeepAlive {
    interval: Duration::from_millis(500),
    timeout: Duration::from_millis(800),
    while_idle: true,
    buffer: None,
    unacknowledged: None,
    queued: Duration::ZERO,
};
/// Detects a dead host as fast as [`CALL`], by a heartbeat that its kernel does not acknowledge. The agent itself detects
/// a hung leader, whose answers to heartbeats make pings unnecessary.
const SESSION: KeepAlive = KeepAlive {
    unacknowledged: Some(CALL.timeout),
    ..IDLE
};
/// For calls to the leader while there is no session. It leaves an overloaded leader as much time as a session does.
const BESIDE_SESSION: KeepAlive = KeepAlive {
    interval: Duration::from_secs(1),
    timeout: Duration::from_millis(2500),
    ..SESSION
};
/// A join is not repeated, and many hosts join at once, so it waits for a busy manager as long as its kernel answers.
const JOIN: KeepAlive = KeepAlive {
    interval: Duration::from_secs(1),
    timeout: Duration::from_secs(20),
    while_idle: true,
    buffer: None,
    unacknowledged: Some(Duration::from_secs(5)),
    queued: Duration::from_secs(20),
};
/// The later calls of a manager's join. Other managers are known by then, so a handshake gets no extra time.
const JOIN_AS_MANAGER: KeepAlive = KeepAlive {
    queued: Duration::ZERO,
    ..JOIN
};
/// Raft heartbeats detect dead managers within 0.3 to 0.6 s, or up to 4.8 s under load. These limits only clean up
/// connections left over from a partition.
const RAFT: KeepAlive = KeepAlive {
    interval: Duration::from_secs(3),
    timeout: Duration::from_secs(5),
    while_idle: true,
    buffer: None,
    unacknowledged: Some(Duration::from_secs(5)),
    queued: Duration::ZERO,
};
/// A follower keeps this connection between requests, and gives up a request when Raft loses the leader.
const FORWARDING: KeepAlive = KeepAlive {
    while_idle: false,
    ..RAFT
};
/// Entries and snapshots may saturate a slow link for a long time. Raft heartbeats detect dead peers.
const RAFT_BULK: KeepAlive = KeepAlive {
    interval: Duration::from_secs(30),
    timeout: Duration::from_secs(60),
    while_idle: true,
    buffer: None,
    unacknowledged: None,
    queued: Duration::ZERO,
};
/// For a call that waits for a rare event. Each node has one, so its pings must cost next to nothing.
const IDLE: KeepAlive = KeepAlive {
    interval: Duration::from_secs(10),
    timeout: Duration::from_secs(5),
    while_idle: true,
    buffer: None,
    unacknowledged: None,
    queued: Duration::ZERO,
};
/// For bulk transfers, which can saturate a link and delay ping responses.
const BULK: KeepAlive = KeepAlive {
    interval: Duration::from_secs(10),
    timeout: Duration::from_secs(20),
    while_idle: true,
    buffer: Some(BULK_BUFFER),
    unacknowledged: None,
    queued: Duration::ZERO,
};
/// The send buffer of a bulk connection, which the kernel doubles. On a 2 Mbit/s link it delays other traffic by half a
/// second, which is below the timeout of session pings.
const BULK_BUFFER: u32 = 64 << 10;

/// A protocol that a follower offers besides HTTP/2, and that is never chosen. It shows the leader before the handshake
/// that users wait for this connection.
pub(crate) const FORWARDING_MARK: &[u8] = b"starling-forwarding";

/// The HTTP/2 flow control window of a connection. It is well above the stream window (1 MiB), so that an unread stream
/// does not block the others.
pub(crate) const CONNECTION_WINDOW: u32 = 16 << 20;
/// The HTTP/2 flow control window of a stream.
pub(crate) const STREAM_WINDOW: u32 = 1 << 20;
/// The maximum size of a message between nodes. Query responses carry all requested objects, and a log entry has at
/// most 8 MiB.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// Opens channels to managers with this node's identity. Cheap to clone.
#[derive(Clone)]
pub struct Connector {
    credentials: Arc<Credentials>,
    /// This node's advertise address and listen address.
    own: Option<(SocketAddr, SocketAddr)>,
    /// The address and the channel of the agent's session, while there is one.
    session: Arc<Mutex<Option<(String, Channel)>>>,
    window: Arc<Mutex<Duration>>,
}

impl Connector {
    /// Creates a connector that presents `credentials`.
    pub fn new(credentials: Arc<Credentials>) -> Connector {
        Connector {
            credentials,
            own: None,
            session: Arc::default(),
            window: Arc::default(),
        }
    }

    /// Allows reaching this node's own manager even if the host does not have the advertised address, because the
    /// address changed or the host is behind NAT.
    pub fn with_own(self, advertised: &str, listen: &str) -> Connector {
        let own = advertised.parse().ok().zip(listen.parse().ok());
        Connector { own, ..self }
    }

    /// The address at which this node reaches its own manager, if `addr` is that manager's and does not lead there.
    pub fn shortcut(&self, addr: &str) -> Option<String> {
        let (advertised, mut listen) = self.own?;
        if addr.parse() != Ok(advertised) || is_local(advertised.ip()) {
            return None;
        }
        if listen.ip().is_unspecified() {
            listen.set_ip(match listen {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        Some(listen.to_string())
    }

    /// Connects to the manager at `addr` (`host:port`) with mutual TLS. The channel reconnects automatically.
    ///
    /// # Errors
    /// Fails if the peer cannot be reached within three seconds or is not a manager of this cluster.
    pub fn channel<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Channel>> {
        Box::pin(async move { self.open(addr, MANAGER_UNIT, CALL).await })
    }

    /// As [`Connector::channel`], for the calls that make this node a manager. They outlast a stall of the other side.
    ///
    /// # Errors
    /// As [`Connector::channel`].
    pub fn join_channel<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Channel>> {
        Box::pin(async move { self.open(addr, MANAGER_UNIT, JOIN_AS_MANAGER).await })
    }

    /// As [`Connector::channel`], for an agent's session.
    ///
    /// # Errors
    /// As [`Connector::channel`].
    pub fn session_channel<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Channel>> {
        Box::pin(async move { self.open(addr, MANAGER_UNIT, self.in_turn(SESSION)).await })
    }

    /// Connects without a client certificate, which may expire meanwhile, for a call that is idle for a long time.
    ///
    /// # Errors
    /// As [`Connector::channel`].
    pub fn idle_channel<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Channel>> {
        Box::pin(async move {
            let config = pki::tls::anonymous(self.credentials.get().identity.root_pem());
            let config = config.map_err(io::Error::other)?;
            connect(addr, MANAGER_UNIT, self.in_turn(IDLE), move || {
                Arc::clone(&config)
            })
            .await
        })
    }

    /// Notes the address and the channel of the agent's session, or its end, for this connector and its clones.
    pub fn note_session(&self, session: Option<(String, Channel)>) {
        *isolation::lock(&self.session) = session;
    }

    /// Notes the time in which all nodes have their turn at the managers after one of them is lost.
    pub fn note_window(&self, window: Duration) {
        *isolation::lock(&self.window) = window;
    }

    /// That time, which is zero in a small swarm.
    pub fn window(&self) -> Duration {
        *isolation::lock(&self.window)
    }

    /// For a connection that every node opens at about the same time.
    fn in_turn(&self, alive: KeepAlive) -> KeepAlive {
        let window = self.window();
        KeepAlive {
            queued: 2 * window,
            unacknowledged: alive.unacknowledged.map(|it| it + window / ACK_FRACTION),
            ..alive
        }
    }

    /// The session's channel if it leads to `leader`, or else a new one. Each connection costs the leader a handshake
    /// after an election, memory, pings and a file descriptor.
    pub(crate) async fn leader_channel(&self, leader: &str) -> io::Result<Channel> {
        let session = isolation::lock(&self.session).clone();
        match session {
            Some((addr, channel)) if addr == leader => Ok(channel),
            _ => self.open(leader, MANAGER_UNIT, BESIDE_SESSION).await,
        }
    }

    /// A channel for requests that a follower forwards to the leader. Unlike Raft's own, it is not served by the thread
    /// that sends heartbeats, which a large answer would hold up.
    pub(crate) async fn forwarding_channel(&self, leader: &str) -> io::Result<Channel> {
        let credentials = Arc::clone(&self.credentials);
        let config = move || {
            let mut config = ClientConfig::clone(&credentials.get().client);
            config.alpn_protocols.push(FORWARDING_MARK.to_vec());
            Arc::new(config)
        };
        let shortcut = self.shortcut(leader);
        let addr = shortcut.as_deref().unwrap_or(leader);
        connect(addr, MANAGER_UNIT, FORWARDING, config).await
    }

    /// This node's credentials, which follow renewals.
    pub fn credentials(&self) -> Arc<Credentials> {
        Arc::clone(&self.credentials)
    }

    /// The certificate that is presented to managers, in PEM.
    pub fn certificate(&self) -> String {
        self.credentials.get().identity.certificate_pem().to_owned()
    }

    /// As [`Connector::channel`], for bulk transfers that must not delay other traffic on a slow link.
    ///
    /// # Errors
    /// As [`Connector::channel`].
    pub fn bulk_channel<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Channel>> {
        Box::pin(async move { self.open(addr, MANAGER_UNIT, BULK).await })
    }

    async fn open(&self, addr: &str, name: &str, alive: KeepAlive) -> io::Result<Channel> {
        let credentials = Arc::clone(&self.credentials);
        // Fetch the configuration for each connection, because the certificate may have been renewed.
        let config = move || Arc::clone(&credentials.get().client);
        let shortcut = self.shortcut(addr);
        connect(shortcut.as_deref().unwrap_or(addr), name, alive, config).await
    }
}

#[async_impl]
impl consensus::Connector for Connector {
    async fn channel(&self, member: &consensus::Member) -> io::Result<Channel> {
        // The node ID is a name in the member's certificate, so no other node can take over its address.
        self.open(&member.addr, &member.node_id, RAFT).await
    }

    async fn bulk_channel(&self, member: &consensus::Member) -> io::Result<Channel> {
        self.open(&member.addr, &member.node_id, RAFT_BULK).await
    }
}

/// Connects without a client certificate to a manager whose root certificate is known.
pub fn connect_with(addr: &str, config: Arc<ClientConfig>) -> BoxFuture<'_, io::Result<Channel>> {
    Box::pin(async move { connect(addr, MANAGER_UNIT, CALL, move || Arc::clone(&config)).await })
}

/// As [`connect_with`], with the patience that a join needs.
pub fn connect_to_join(
    addr: &str,
    config: Arc<ClientConfig>,
) -> BoxFuture<'_, io::Result<Channel>> {
    Box::pin(async move { connect(addr, MANAGER_UNIT, JOIN, move || Arc::clone(&config)).await })
}

async fn tcp(target: &str, alive: KeepAlive) -> io::Result<TcpStream> {
    let buffer = alive.buffer;
    // The peer's kernel answers without a queue. Parallel attempts by thousands of nodes would add load.
    if !alive.queued.is_zero() {
        return tokio::time::timeout(CONNECT_TIMEOUT, try_tcp(target, buffer)).await?;
    }
    let mut tries = FuturesUnordered::new();
    loop {
        tries.push(try_tcp(target, buffer));
        if let Ok(Some(done)) = tokio::time::timeout(PARALLEL_ATTEMPT_DELAY, tries.next()).await {
            return done;
        }
    }
}

async fn try_tcp(target: &str, buffer: Option<u32>) -> io::Result<TcpStream> {
    let Some(buffer) = buffer else {
        return TcpStream::connect(target).await;
    };
    let found = tokio::net::lookup_host(target).await?.next();
    let addr = found.ok_or_else(|| io::Error::other(format!("{target} has no address")))?;
    let socket = match addr.is_ipv4() {
        true => TcpSocket::new_v4()?,
        false => TcpSocket::new_v6()?,
    };
    socket.set_send_buffer_size(buffer)?;
    socket.connect(addr).await
}

async fn connect(
    addr: &str,
    name: &str,
    alive: KeepAlive,
    config: impl Fn() -> Arc<ClientConfig> + Clone + Send + Sync + 'static,
) -> io::Result<Channel> {
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let target = addr.to_owned();
    let limit = CONNECT_TIMEOUT + alive.queued;
    // HTTP/2 requires a URI, but only the connector below uses the real address.
    let endpoint = Endpoint::from_static("http://manager")
        .connect_timeout(limit)
        .http2_keep_alive_interval(alive.interval)
        .keep_alive_timeout(alive.timeout)
        .keep_alive_while_idle(alive.while_idle)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW);
    let connector = tower::service_fn(move |_: Uri| {
        let (target, name, config) = (target.clone(), name.clone(), config());
        async move {
            let tcp = tcp(&target, alive).await?;
            tcp.set_nodelay(true)?;
            if let Some(limit) = alive.unacknowledged {
                let millis = u32::try_from(limit.as_millis()).unwrap_or(u32::MAX);
                rustix::net::sockopt::set_tcp_user_timeout(&tcp, millis)?;
            }
            let tls = TlsConnector::from(config).connect(name, tcp).await?;
            Ok::<_, io::Error>(TokioIo::new(tls))
        }
    });
    let opening = endpoint.connect_with_connector(connector);
    match tokio::time::timeout(limit, opening).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(io::Error::other(format!(
            "cannot connect to {addr}: {}",
            notation::error::with_causes(&error)
        ))),
        Err(_) => Err(io::Error::new(
            io::ErrorKind::TimedOut,
            format!(
                "cannot connect to {addr}: no answer within {} s",
                limit.as_secs()
            ),
        )),
    }
}

/// Whether this host has the address. The kernel only binds sockets to local addresses.
pub fn is_local(address: std::net::IpAddr) -> bool {
    std::net::UdpSocket::bind((address, 0)).is_ok()
}
