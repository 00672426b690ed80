//! The node server: one port, TLS, gRPC.
//!
//! Client certificates are optional at this level, since a node that joins has none; [`crate::auth`] checks each call.

use crate::auth::{Authorizer, Caller};
use crate::connector::{CONNECTION_WINDOW, FORWARDING_MARK, STREAM_WINDOW};
use crate::consensus_runtime;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Fuse, FusedFuture};
use pki::Credentials;
use pki::{Certificate, NodeCertificate, roots};
use rustix::process::{Resource, getrlimit};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected;

/// The maximum number of concurrent TLS handshakes, for managers and for others each. A thousand agents that reconnect
/// together are done within a second.
const MAX_HANDSHAKES: usize = 64;
/// The accepted connections that may wait for a handshake: two for each node of the largest swarm. In the kernel's queue,
/// those of Raft would wait behind them, and the agents could prevent the election that they wait for.
const MAX_WAITING: usize = 16_384;
/// How long they may wait. An agent of such a swarm has given up by then.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The length of the kernel's queue, and its default limit. A connection that finds it full is lost for seconds.
const BACKLOG: i32 = 4096;
/// The timeout for a client hello and for the rest of the handshake, which keeps silent connections from using up slots.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The buffer size for a TLS client hello, which has a few hundred bytes.
const GREETING_BYTES: usize = 2048;
/// The pause after `accept` fails, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The maximum number of concurrent calls per connection. A manager forwards all client requests over one.
const MAX_STREAMS: u32 = 4096;
/// Heartbeats detect silent peers within two seconds, so this only cleans up their leftover connections.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// The node server cannot bind its address.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot listen on {addr} for cluster traffic: {source}; choose another --listen-addr or stop what uses it"
)]
/// The cluster port could not be opened.
pub struct ListenError {
    addr: String,
    #[source]
    source: io::Error,
}

/// Binds the port. This is done first, so that a port in use cannot cause a failure later.
pub async fn listen(addr: &str) -> Result<TcpListener, ListenError> {
    let listener = TcpListener::bind(addr).await.and_then(|listener| {
        rustix::net::listen(&listener, BACKLOG)?;
        Ok(listener)
    });
    listener.map_err(|source| ListenError {
        addr: addr.into(),
        source,
    })
}

/// A running node server.
pub(crate) struct NodeServer {
    stop: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
}

impl NodeServer {
    /// Serves `routes` on `listener` until [`NodeServer::stop`].
    pub(crate) fn start(
        listener: TcpListener,
        credentials: Arc<Credentials>,
        authorizer: Authorizer,
        routes: Routes,
    ) -> NodeServer {
        let stop = CancellationToken::new();
        let (others, for_others) = mpsc::channel(MAX_HANDSHAKES);
        let (raft, for_raft) = mpsc::channel(MAX_HANDSHAKES);
        let handshakes = Handshakes {
            credentials,
            authorizer,
            urgent: Semaphore::new(MAX_HANDSHAKES),
            usual: Semaphore::new(MAX_HANDSHAKES),
            raft,
            others,
            stop: stop.clone(),
        };
        let tasks = vec![
            isolation::plain::spawn(accept(listener, Arc::new(handshakes))),
            isolation::plain::spawn(serve(routes.clone(), for_others, stop.clone())),
            consensus_runtime::handle().spawn(isolation::plain::boxed(serve(
                routes,
                for_raft,
                stop.clone(),
            ))),
        ];
        NodeServer { stop, tasks }
    }

    /// Closes the port and all connections.
    pub(crate) async fn stop(self) {
        self.stop.cancel();
        for task in self.tasks {
            if let Err(error) = task.await {
                tracing::error!(%error, "the node server failed");
            }
        }
    }
}

async fn serve(
    routes: Routes,
    incoming: mpsc::Receiver<io::Result<NodeStream>>,
    stop: CancellationToken,
) {
    let served = Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .max_concurrent_streams(MAX_STREAMS)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .add_routes(routes)
        .serve_with_incoming_shutdown(ReceiverStream::new(incoming), stop.cancelled_owned())
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "the node server stopped");
    }
}

/// Turns accepted connections into authenticated ones.
struct Handshakes {
    credentials: Arc<Credentials>,
    authorizer: Authorizer,
    /// The slots for the handshakes of managers, and for all others.
    urgent: Semaphore,
    usual: Semaphore,
    /// The queues of the two servers.
    raft: mpsc::Sender<io::Result<NodeStream>>,
    others: mpsc::Sender<io::Result<NodeStream>>,
    stop: CancellationToken,
}

/// What a client hello says about its connection. It grants no permissions, so misreading a fragmented one is harmless.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Raft is the only client that uses a node ID as the TLS server name.
    Raft,
    Forwarding,
    Other,
}

impl Handshakes {
    async fn admit(&self, mut tcp: TcpStream, addr: SocketAddr) -> io::Result<()> {
        let purpose = timeout(HANDSHAKE_TIMEOUT, purpose(&tcp, &self.credentials)).await??;
        let (slots, server) = match purpose {
            Purpose::Raft => (&self.urgent, &self.raft),
            Purpose::Forwarding => (&self.urgent, &self.others),
            Purpose::Other => (&self.usual, &self.others),
        };
        let permit = timeout(WAIT_TIMEOUT, slots.acquire()).await?;
        let permit = permit.map_err(io::Error::other)?;
        // The client may have given up while it waited.
        let state = tcp.ready(Interest::READABLE | Interest::WRITABLE).await?;
        if state.is_read_closed() || self.stop.is_cancelled() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        // Only the socket moves: anyone can ask for a handshake, which must therefore not use Raft's thread.
        if purpose == Purpose::Raft {
            let plain = tcp.into_std()?;
            let runtime = consensus_runtime::handle();
            let _entered = runtime.enter();
            tcp = TcpStream::from_std(plain)?;
        }
        let (authorizer, stop) = (self.authorizer.clone(), self.stop.clone());
        let handshake = NodeStream::handshake(tcp, addr, &self.credentials, authorizer, stop);
        let stream = timeout(HANDSHAKE_TIMEOUT, handshake).await??;
        drop(permit);
        // The receiver is gone if the server is stopping.
        let _ = server.send(Ok(stream)).await;
        Ok(())
    }
}

async fn purpose(tcp: &TcpStream, credentials: &Credentials) -> io::Result<Purpose> {
    let mut greeting = [0; GREETING_BYTES];
    let length = tcp.peek(&mut greeting).await?;
    let mut acceptor = rustls::server::Acceptor::default();
    acceptor.read_tls(&mut &greeting[..length])?;
    let Ok(Some(accepted)) = acceptor.accept() else {
        return Ok(Purpose::Other);
    };
    let hello = accepted.client_hello();
    if hello.server_name() == Some(credentials.get().identity.node().as_str()) {
        return Ok(Purpose::Raft);
    }
    let mut protocols = hello.alpn().into_iter().flatten();
    Ok(match protocols.any(|it| it == FORWARDING_MARK) {
        true => Purpose::Forwarding,
        false => Purpose::Other,
    })
}

async fn accept(listener: TcpListener, handshakes: Arc<Handshakes>) {
    // Connections of unknown peers must leave descriptors for everything else.
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let half = usize::try_from(files / 2).unwrap_or(usize::MAX);
    let waiting = Arc::new(Semaphore::new(MAX_WAITING.min(half)));
    loop {
        let permit = Arc::clone(&waiting).acquire_owned().await;
        let permit = permit.expect("the semaphore is never closed");
        let (tcp, addr) = tokio::select! {
            () = handshakes.stop.cancelled() => return,
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection from another node");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            },
        };
        let handshakes = Arc::clone(&handshakes);
        isolation::plain::spawn(async move {
            if let Err(error) = handshakes.admit(tcp, addr).await {
                tracing::debug!(%addr, %error, "refused a connection");
            }
            drop(permit);
        });
    }
}

/// An accepted connection and its peer's identity. It is aborted when the server stops or the peer is revoked.
struct NodeStream {
    tls: TlsStream<TcpStream>,
    caller: Arc<Caller>,
    stop: Fuse<BoxFuture<'static, ()>>,
}

impl NodeStream {
    async fn handshake(
        tcp: TcpStream,
        addr: SocketAddr,
        credentials: &Credentials,
        authorizer: Authorizer,
        stop: CancellationToken,
    ) -> io::Result<NodeStream> {
        tcp.set_nodelay(true)?;
        let own = credentials.get();
        let config = Arc::clone(&own.server);
        let tls = TlsAcceptor::from(config).accept(tcp).await?;
        let certificate = tls.get_ref().1.peer_certificates();
        let certificate = certificate.and_then(|chain| chain.first());
        let certificate = match certificate {
            None => None,
            Some(der) => Some(
                identify(der, own.identity.root_pem())
                    .ok_or_else(|| io::Error::other("the certificate does not identify a node"))?,
            ),
        };
        let caller = Arc::new(Caller::new(certificate, addr, stop.child_token()));
        Ok(NodeStream {
            stop: authorizer.closed(Arc::clone(&caller)).boxed().fuse(),
            caller,
            tls,
        })
    }

    fn check_stopped(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.stop.is_terminated() || self.stop.poll_unpin(cx).is_ready() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

/// The node and the issuer of a certificate that TLS has verified against `roots_pem`.
fn identify(der: &[u8], roots_pem: &str) -> Option<(NodeCertificate, String)> {
    let issuer = match roots::each(roots_pem).count() {
        1 => roots_pem,
        _ => roots::issuer(&Certificate::from_der(der)?, roots::each(roots_pem))?,
    };
    Some((NodeCertificate::read(der)?, issuer.to_owned()))
}

impl Connected for NodeStream {
    type ConnectInfo = Arc<Caller>;
    fn connect_info(&self) -> Arc<Caller> {
        Arc::clone(&self.caller)
    }
}

impl AsyncRead for NodeStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_stopped(cx)?;
        Pin::new(&mut self.tls).poll_read(cx, buffer)
    }
}

impl AsyncWrite for NodeStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(cx, bytes)
    }
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write_vectored(cx, bytes)
    }
    fn is_write_vectored(&self) -> bool {
        self.tls.is_write_vectored()
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }
}
