//! Connections between any two nodes, with mutual TLS. They carry messages, bulk data, and the streams of standbys.

mod relay;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use model::NodeId;
use pki::{Credentials, Identity, NodeCertificate};
use prost::Message;
use rustix::net::sockopt;
use rustls::pki_types::ServerName;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// The name of the protocol in the TLS handshake, so that neither side takes it for the managers' gRPC.
const ALPN: &[u8] = b"starling-peers";
/// The timeout for the TCP handshake. The kernel retransmits a lost SYN after one second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The connections that may wait in the kernel's queue.
const BACKLOG: u32 = 1024;
/// The largest message, in bytes. An offer of an image with the most layers has 3 KiB.
const MAX_MESSAGE: u32 = 64 << 10;
/// The most bytes of bulk data that are handled at once: few wake-ups, and still within a core's cache.
pub const PIECE: usize = 256 << 10;
/// The time for a whole piece, in stall limits, so that a trickle does not count as progress. By default, 35 kbit/s pass.
const STALLS_PER_PIECE: u32 = 6;
/// The send buffer holds what the link has recently carried in this time, and the kernel doubles it. A transfer thus
/// adds about 0.1 s to the queues of routers, far below the 0.8 s after which a session counts as lost.
const BUFFERED: Duration = Duration::from_millis(50);
/// The time over which the speed is measured. It is well above that of filling the buffer, which would count as speed.
const MEASURED: Duration = Duration::from_millis(200);
/// The first and smallest send buffer, in bytes. It delays other traffic by a quarter of a second at 2 Mbit/s.
const MIN_BUFFER: usize = 32 << 10;
/// The largest send buffer, in bytes. It fills 1 Gbit/s at a round trip of 16 ms.
const MAX_BUFFER: usize = 1 << 20;

/// Binds the port. `[::]` means all addresses of both families, also on a host without IPv6.
pub fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let (socket, addr) = match addr {
        SocketAddr::V4(_) => (TcpSocket::new_v4()?, addr),
        SocketAddr::V6(_) => match TcpSocket::new_v6() {
            Ok(socket) => {
                sockopt::set_ipv6_v6only(&socket, false)?;
                (socket, addr)
            }
            Err(_) if addr.ip() == Ipv6Addr::UNSPECIFIED => {
                let any = (Ipv4Addr::UNSPECIFIED, addr.port());
                (TcpSocket::new_v4()?, any.into())
            }
            Err(error) => return Err(error),
        },
    };
    socket.set_reuseaddr(true)?;
    socket.bind(addr)?;
    socket.listen(BACKLOG)
}

/// A connection to another node of this cluster. After an error, it is unusable.
pub struct Connection {
    tls: TlsStream<TcpStream>,
    peer: NodeId,
    /// The time after which a read or write without progress fails.
    stall: Duration,
    /// When the send buffer was last adjusted, and the bytes written since.
    written: (Instant, usize),
}

impl Connection {
    /// Connects to `node` at `addr`. Fails if another node answers.
    pub fn open<'a>(
        credentials: &'a Credentials,
        node: &'a str,
        addr: &'a str,
        stall: Duration,
    ) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let own = credentials.get();
            let mut config = (*own.client).clone();
            config.alpn_protocols = vec![ALPN.to_vec()];
            let name = ServerName::try_from(node.to_owned()).map_err(io::Error::other)?;
            let tcp = within(CONNECT_TIMEOUT, TcpStream::connect(addr)).await?;
            let handshake = TlsConnector::from(Arc::new(config)).connect(name, tcp);
            Connection::new(within(stall, handshake).await?.into(), &own.identity, stall)
        })
    }

    /// Completes the handshake of an accepted connection.
    pub fn accept(
        credentials: &Credentials,
        tcp: TcpStream,
        stall: Duration,
    ) -> BoxFuture<'_, io::Result<Connection>> {
        Box::pin(async move {
            let own = credentials.get();
            let mut config = (*own.server).clone();
            config.alpn_protocols = vec![ALPN.to_vec()];
            let handshake = TlsAcceptor::from(Arc::new(config)).accept(tcp);
            Connection::new(within(stall, handshake).await?.into(), &own.identity, stall)
        })
    }

    /// TLS has verified the certificate, if there is one. Several clusters may share a root.
    fn new(tls: TlsStream<TcpStream>, own: &Identity, stall: Duration) -> io::Result<Connection> {
        let (tcp, session) = tls.get_ref();
        let peer = (session.peer_certificates())
            .and_then(|chain| NodeCertificate::read(chain.first()?))
            .filter(|peer| peer.cluster == *own.cluster())
            .ok_or_else(|| io::Error::other("the peer has no certificate of this swarm"))?;
        tcp.set_nodelay(true)?;
        sockopt::set_socket_send_buffer_size(tcp, MIN_BUFFER)?;
        Ok(Connection {
            tls,
            peer: peer.node,
            stall,
            written: (Instant::now(), 0),
        })
    }

    /// The node at the other end.
    pub fn peer(&self) -> &NodeId {
        &self.peer
    }

    /// Changes the time after which a read or write without progress fails.
    pub fn set_stall(&mut self, stall: Duration) {
        self.stall = stall;
    }

    /// Sends a message.
    pub async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        self.write_sized(&message.encode_to_vec()).await
    }

    /// Sends bytes after their length.
    pub(crate) async fn write_sized(&mut self, body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len()).map_err(io::Error::other)?;
        self.write(&[&length.to_be_bytes()[..], body].concat())
            .await
    }

    /// Receives a message.
    pub async fn receive<M: Message + Default>(&mut self) -> io::Result<M> {
        let body = self.read_sized(MAX_MESSAGE).await?;
        M::decode(&body[..]).map_err(io::Error::other)
    }

    /// Receives at most `limit` bytes that follow their length.
    pub(crate) async fn read_sized(&mut self, limit: u32) -> io::Result<Vec<u8>> {
        let length = within(self.stall, self.tls.read_u32()).await?;
        if length > limit {
            return Err(io::Error::other("a message is too large"));
        }
        self.read_exact(length.into()).await
    }

    /// Sends bulk data, whose length the other side knows.
    pub async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let count = within(self.stall, self.tls.write(bytes)).await?;
            bytes = &bytes[count..];
            self.written.1 += count;
            let elapsed = self.written.0.elapsed();
            if elapsed >= MEASURED {
                let size = buffer_size(self.written.1, elapsed);
                sockopt::set_socket_send_buffer_size(self.tls.get_ref().0, size)?;
                self.written = (Instant::now(), 0);
            }
        }
        within(self.stall, self.tls.flush()).await
    }

    /// Receives `size` bytes of bulk data.
    pub fn pieces(&mut self, size: u64) -> BoxStream<'_, io::Result<Bytes>> {
        let pieces = stream::try_unfold((self, size), |(connection, left)| async move {
            if left == 0 {
                return Ok::<_, io::Error>(None);
            }
            let piece = connection.read(left).await?;
            let left = left - piece.len() as u64;
            Ok(Some((piece, (connection, left))))
        });
        pieces.boxed()
    }

    /// Receives the next piece of bulk data, of which `left` bytes remain.
    async fn read(&mut self, left: u64) -> io::Result<Bytes> {
        let size = left.min(PIECE as u64);
        let mut piece = BytesMut::with_capacity(size as usize);
        let mut rest = (&mut self.tls).take(size);
        let started = Instant::now();
        while rest.limit() > 0 {
            if started.elapsed() > self.stall * STALLS_PER_PIECE {
                let text = "the data arrives too slowly";
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            if within(self.stall, rest.read_buf(&mut piece)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(piece.freeze())
    }

    /// Receives `size` bytes into memory. The caller has limited `size`.
    pub async fn read_exact(&mut self, size: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < size {
            let piece = self.read(size - bytes.len() as u64).await?;
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes)
    }
}

/// The send buffer for a link that has carried `bytes` in `elapsed`.
fn buffer_size(bytes: usize, elapsed: Duration) -> usize {
    let size = bytes as f64 * BUFFERED.div_duration_f64(elapsed);
    (size as usize).clamp(MIN_BUFFER, MAX_BUFFER)
}

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match tokio::time::timeout(limit, work).await {
        Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
            Err(io::Error::new(error.kind(), "the connection was closed"))
        }
        Ok(done) => done,
        Err(_) => {
            let text = format!("no answer within {limit:?}");
            Err(io::Error::new(io::ErrorKind::TimedOut, text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_send_buffer_follows_the_speed_of_the_link() {
        let at = |mbit: usize| buffer_size(mbit * 125_000, Duration::from_secs(1));
        assert_eq!(at(2), MIN_BUFFER);
        assert!(at(100).abs_diff(625_000) <= 1);
        assert_eq!(at(10_000), MAX_BUFFER);
    }
}
