//! Channels to other nodes: TCP, mutual TLS, HTTP/2 with keep-alive.

use crate::ca::MANAGER_UNIT;
use crate::credentials::Credentials;
use crate::swarm::addr::is_local;
use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Uri};

/// Time for TCP and TLS to a peer. A lost first packet is sent again after one second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The kernel sends a lost first packet again after 1 s, and then after 2 s more. Another try beside it finds a network that has
/// just healed sooner; the first one goes on, for lines that are slow.
const TRY_BESIDE: Duration = Duration::from_millis(500);

/// How a connection on which nothing comes in is looked after.
#[derive(Clone, Copy)]
struct KeepAlive {
    /// A ping goes out when nothing came in for this long...
    interval: Duration,
    /// ...and the connection is given up when it is not answered within this.
    timeout: Duration,
    /// Most bytes under way, if there is a bound; half of them as the kernel counts.
    buffer: Option<u32>,
    /// The connection is also given up when the peer's kernel does not acknowledge data within this time.
    unacknowledged: Option<Duration>,
}

/// A dead host is noticed after 1.3 s, and a peer that is merely busy has time. Pings are most of what an idle node
/// sends, so the larger part of the time goes before them.
const CALL: KeepAlive = KeepAlive {
    interval: Duration::from_millis(500),
    timeout: Duration::from_millis(800),
    buffer: None,
    unacknowledged: None,
};
/// A dead host is noticed as early as for a call. The kernel of an overloaded leader still acknowledges pings, and it gets
/// longer to answer them: otherwise all agents would reconnect just when it is slowest. A leader that hangs is left before its
/// successor's grace of 4 s ends.
const SESSION: KeepAlive = KeepAlive {
    timeout: Duration::from_secs(3),
    unacknowledged: Some(CALL.timeout),
    ..CALL
};
/// Between managers heartbeats tell who is alive, within 0.3 to 0.6 s and under load up to 4.8 s; pings only clear away what a
/// cut left.
const RAFT: KeepAlive = KeepAlive {
    interval: Duration::from_secs(1),
    timeout: Duration::from_secs(5),
    buffer: None,
    unacknowledged: None,
};
/// Entries and snapshots may fill a slow line for as long as they like; what is dead is found by the heartbeats.
const RAFT_BULK: KeepAlive = KeepAlive {
    interval: Duration::from_secs(30),
    timeout: Duration::from_secs(60),
    buffer: None,
    unacknowledged: None,
};
/// For what may take its time: a line that is full of it answers late.
const BULK: KeepAlive = KeepAlive {
    interval: Duration::from_secs(10),
    timeout: Duration::from_secs(20),
    buffer: Some(BULK_BUFFER),
    unacknowledged: None,
};
/// Bytes of a bulk connection that the kernel may have under way; it takes twice of what it is told. On a line of 2 Mbit/s
/// others wait half a second for them, which is less than the session's pings do.
const BULK_BUFFER: u32 = 64 << 10;

/// Bytes that a peer may send ahead on a connection. Well above the window of one stream (1 MiB), so that a stream
/// that nobody reads does not hold up the others.
pub(crate) const CONNECTION_WINDOW: u32 = 16 << 20;
/// Bytes that a peer may send ahead on one stream.
pub(crate) const STREAM_WINDOW: u32 = 1 << 20;
/// Largest message between nodes: answers to queries carry all objects asked for, and an entry of the log is at
/// most 8 MiB.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// Opens channels to managers with this node's identity. Cheap to clone.
#[derive(Clone)]
pub struct Connector {
    credentials: Arc<Credentials>,
    /// What this node advertises, and where it listens.
    own: Option<(SocketAddr, SocketAddr)>,
}

impl Connector {
    pub(crate) fn new(credentials: Arc<Credentials>) -> Connector {
        Connector {
            credentials,
            own: None,
        }
    }

    /// Reaches this node's own manager also when the host does not have the address that it advertises: it may have got another
    /// one, or be behind NAT.
    pub(crate) fn with_own(self, advertised: &str, listen: &str) -> Connector {
        let own = advertised.parse().ok().zip(listen.parse().ok());
        Connector { own, ..self }
    }

    fn shortcut(&self, addr: &str) -> Option<String> {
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

    /// A channel to the manager at `addr` (`host:port`), connected, with mutual TLS. It connects again by itself
    /// when the connection breaks.
    ///
    /// # Errors
    /// When the peer cannot be reached within three seconds or is no manager of this cluster.
    pub async fn channel(&self, addr: &str) -> io::Result<Channel> {
        self.open(addr, MANAGER_UNIT, CALL).await
    }

    /// As [`Connector::channel`], for an agent's session.
    ///
    /// # Errors
    /// As [`Connector::channel`].
    pub async fn session_channel(&self, addr: &str) -> io::Result<Channel> {
        self.open(addr, MANAGER_UNIT, SESSION).await
    }

    /// The certificate that is shown to managers, in PEM.
    #[cfg(test)]
    pub(crate) fn certificate(&self) -> String {
        self.credentials.get().identity.certificate_pem().to_owned()
    }

    /// As [`Connector::channel`], for what may take its time and must not hold up others on a slow line.
    ///
    /// # Errors
    /// As [`Connector::channel`].
    pub async fn bulk_channel(&self, addr: &str) -> io::Result<Channel> {
        self.open(addr, MANAGER_UNIT, BULK).await
    }

    async fn open(&self, addr: &str, name: &str, alive: KeepAlive) -> io::Result<Channel> {
        let credentials = Arc::clone(&self.credentials);
        // Asked for at each connection: the certificate may have been renewed since.
        let config = move || Arc::clone(&credentials.get().client);
        let shortcut = self.shortcut(addr);
        connect(shortcut.as_deref().unwrap_or(addr), name, alive, config).await
    }
}

#[async_trait]
impl consensus::Connector for Connector {
    async fn channel(&self, member: &consensus::Member) -> io::Result<Channel> {
        // The node id is among the names of its certificate: nobody else can take its address over.
        self.open(&member.addr, &member.node_id, RAFT).await
    }

    async fn bulk_channel(&self, member: &consensus::Member) -> io::Result<Channel> {
        self.open(&member.addr, &member.node_id, RAFT_BULK).await
    }
}

/// A channel without a certificate of our own to a manager whose root is known.
pub(crate) async fn connect_with(addr: &str, config: Arc<ClientConfig>) -> io::Result<Channel> {
    connect(addr, MANAGER_UNIT, CALL, move || Arc::clone(&config)).await
}

async fn tcp(target: &str, buffer: Option<u32>) -> io::Result<TcpStream> {
    let mut tries = FuturesUnordered::new();
    loop {
        tries.push(try_tcp(target, buffer));
        if let Ok(Some(done)) = tokio::time::timeout(TRY_BESIDE, tries.next()).await {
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
    // Only the connector below looks at the address; the URI is what HTTP/2 wants to see.
    let endpoint = Endpoint::from_static("http://manager")
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(alive.interval)
        .keep_alive_timeout(alive.timeout)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW);
    let connector = tower::service_fn(move |_: Uri| {
        let (target, name, config) = (target.clone(), name.clone(), config());
        async move {
            let tcp = tcp(&target, alive.buffer).await?;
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
    match tokio::time::timeout(CONNECT_TIMEOUT, opening).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(io::Error::other(format!(
            "cannot connect to {addr}: {}",
            chain(&error)
        ))),
        Err(_) => Err(io::Error::new(
            io::ErrorKind::TimedOut,
            format!(
                "cannot connect to {addr}: no answer within {} s",
                CONNECT_TIMEOUT.as_secs()
            ),
        )),
    }
}

/// An error with its causes: tonic's own text says only "transport error".
pub(crate) fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut texts = vec![error.to_string()];
    let mut next = error.source();
    while let Some(error) = next {
        let text = error.to_string();
        if texts.last() != Some(&text) {
            texts.push(text);
        }
        next = error.source();
    }
    texts.join(": ")
}
