//! The connection to a log receiver. It is opened for the first message, and again after a failure.

use super::fluentd::read_ack;
use futures_util::FutureExt;
use model::validate::{LogAddress, LogTiming};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use rustix::net::sockopt;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket, UnixDatagram, UnixStream};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Timeout for name resolution and connecting. The kernel would retry for minutes, with growing delays.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The silence before and between TCP's probes, which find a receiver whose host is gone. As in Docker.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// How long to wait for the refusal of a socket's first datagram, the only sign that a UDP receiver is down.
const REFUSAL_WAIT: Duration = Duration::from_millis(100);
/// How long to wait for the receiver to close its side. The kernel goes on sending afterwards.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// What is sent, and sent again, as a whole.
pub(super) struct Message {
    /// Datagrams, or parts of a stream.
    pub(super) packets: Vec<Vec<u8>>,
    /// The ID that Fluentd must acknowledge.
    pub(super) ack: Option<String>,
}

pub(super) struct Link {
    address: LogAddress,
    timing: LogTiming,
    /// With the time when it was opened.
    socket: Option<(Socket, Instant)>,
}

enum Socket {
    Tcp(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    Udp(UdpSocket),
    Stream(UnixStream),
    Datagram(UnixDatagram),
}

impl Link {
    pub(super) fn new(address: LogAddress, timing: LogTiming) -> Link {
        Link {
            address,
            timing,
            socket: None,
        }
    }

    /// A socket is kept only after a success, because a failure may leave half a message in it.
    pub(super) async fn send(&mut self, message: &Message) -> io::Result<()> {
        if let (Some((_, opened)), Some(interval)) = (&self.socket, self.timing.reconnect_interval)
            && opened.elapsed() >= interval
        {
            self.close().await;
        }
        // The receiver may have been restarted since the last message.
        if let Some((mut socket, opened)) = self.socket.take()
            && !socket.is_closed()
            && socket.send(message, self.timing).await.is_ok()
        {
            self.socket = Some((socket, opened));
            return Ok(());
        }
        let mut socket = timeout(CONNECT_TIMEOUT, Socket::connect(&self.address)).await??;
        match socket.send(message, self.timing).await {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::MSGSIZE) => {
                tracing::warn!(receiver = %self, "dropping a log line that is too long with its tag, labels and variables");
            }
            sent => sent?,
        }
        if let Socket::Udp(socket) = &socket {
            tokio::time::sleep(REFUSAL_WAIT).await;
            socket.take_error()?.map_or(Ok(()), Err)?;
        }
        self.socket = Some((socket, Instant::now()));
        Ok(())
    }

    /// Closing a socket with unread data, such as TLS's session tickets, would discard what it has yet to send.
    pub(super) async fn close(&mut self) {
        if let Some((Socket::Tls(mut stream), _)) = self.socket.take() {
            let closed = async {
                stream.shutdown().await?;
                tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
            };
            let _ = timeout(CLOSE_TIMEOUT, closed).await;
        }
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (LogAddress::Tcp(target)
        | LogAddress::Tls(target)
        | LogAddress::Udp(target)
        | LogAddress::Unix(target)) = &self.address;
        f.write_str(target)
    }
}

impl Socket {
    async fn connect(address: &LogAddress) -> io::Result<Socket> {
        match address {
            LogAddress::Tcp(target) => tcp(target).await.map(Socket::Tcp),
            LogAddress::Tls(target) => Ok(Socket::Tls(Box::new(tls(target).await?))),
            LogAddress::Udp(target) => {
                // UDP does not reveal which of a name's addresses is listening. IPv4 is more likely.
                let found = tokio::net::lookup_host(target)
                    .await?
                    .min_by_key(|found| found.is_ipv6());
                let found = found.ok_or(io::ErrorKind::AddrNotAvailable)?;
                let socket = UdpSocket::bind(if found.is_ipv4() {
                    "0.0.0.0:0"
                } else {
                    "[::]:0"
                })
                .await?;
                socket.connect(found).await?;
                Ok(Socket::Udp(socket))
            }
            LogAddress::Unix(path) => {
                let socket = UnixDatagram::unbound()?;
                match socket.connect(path) {
                    Err(error) if Errno::from_io_error(&error) == Some(Errno::PROTOTYPE) => {
                        UnixStream::connect(path).await.map(Socket::Stream)
                    }
                    connected => connected.map(|()| Socket::Datagram(socket)),
                }
            }
        }
    }

    /// The first write after the other side has closed a TCP connection would succeed, and be lost.
    fn is_closed(&mut self) -> bool {
        let stream = match self {
            Socket::Tcp(stream) => &*stream,
            Socket::Tls(stream) => {
                // Reads session tickets, for the reason given at `Link::close`, in case the daemon exits.
                let _ = stream.read(&mut [0]).now_or_never();
                stream.get_ref().0
            }
            Socket::Udp(_) | Socket::Stream(_) | Socket::Datagram(_) => return false,
        };
        let mut polled = [PollFd::new(stream, PollFlags::RDHUP)];
        rustix::event::poll(&mut polled, Some(&Timespec::default())) == Ok(1)
    }

    async fn send(&mut self, message: &Message, timing: LogTiming) -> io::Result<()> {
        match self {
            Socket::Tcp(stream) => exchange(stream, message, timing).await,
            Socket::Tls(stream) => exchange(stream, message, timing).await,
            Socket::Stream(stream) => exchange(stream, message, timing).await,
            Socket::Udp(socket) => {
                for packet in &message.packets {
                    socket.send(packet).await?;
                }
                socket.take_error()?.map_or(Ok(()), Err)
            }
            Socket::Datagram(socket) => socket.send(&message.packets.concat()).await.map(drop),
        }
    }
}

async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    message: &Message,
    timing: LogTiming,
) -> io::Result<()> {
    let written = async {
        for packet in &message.packets {
            stream.write_all(packet).await?;
        }
        stream.flush().await
    };
    within(timing.write_timeout, written).await?;
    match &message.ack {
        Some(chunk) => within(timing.read_timeout, read_ack(stream, chunk)).await,
        None => Ok(()),
    }
}

async fn within(
    limit: Option<Duration>,
    work: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    match limit {
        Some(limit) => timeout(limit, work).await?,
        None => work.await,
    }
}

async fn tcp(target: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(target).await?;
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(&stream, KEEPALIVE)?;
    Ok(stream)
}

/// The host's CAs are read for each connection, so that a new one needs no restart.
async fn tls(target: &str) -> io::Result<TlsStream<TcpStream>> {
    let host = target.rsplit_once(':').map_or(target, |(host, _)| host);
    let host = host.trim_matches(['[', ']']).to_owned();
    let name = ServerName::try_from(host).map_err(io::Error::other)?;
    let stream = tcp(target).await?;
    let found = isolation::plain::spawn_blocking(rustls_native_certs::load_native_certs).await?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    let provider = rustls::crypto::ring::default_provider();
    let config = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(config));
    connector.connect(name, stream).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    fn message(bytes: Vec<u8>, ack: Option<&str>) -> Message {
        Message {
            packets: vec![bytes],
            ack: ack.map(Into::into),
        }
    }

    async fn listening(timing: LogTiming) -> (TcpListener, Link) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = LogAddress::Tcp(listener.local_addr().unwrap().to_string());
        (listener, Link::new(address, timing))
    }

    #[tokio::test]
    async fn a_receiver_that_never_reads_or_answers_times_out() {
        let limit = Some(Duration::from_millis(20));
        let timing = LogTiming {
            write_timeout: limit,
            read_timeout: limit,
            ..LogTiming::default()
        };
        let (_listener, mut link) = listening(timing).await;
        for message in [
            message(vec![0; 64 << 20], None),
            message(vec![0], Some("id")),
        ] {
            let error = link.send(&message).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
            assert!(link.socket.is_none());
        }
    }

    #[tokio::test]
    async fn an_old_connection_is_replaced() {
        let timing = LogTiming {
            reconnect_interval: Some(Duration::ZERO),
            ..LogTiming::default()
        };
        let (listener, mut link) = listening(timing).await;
        for byte in [1, 2] {
            link.send(&message(vec![byte], None)).await.unwrap();
            let accepted = timeout(test_support::DEADLINE, listener.accept()).await;
            assert_eq!(accepted.unwrap().unwrap().0.read_u8().await.unwrap(), byte);
        }
    }

    #[tokio::test]
    async fn a_refused_datagram_is_not_sent() {
        // A connected socket keeps its port, and refuses the datagrams of others.
        let taken = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = taken.local_addr().unwrap();
        taken.connect(address).await.unwrap();
        let mut link = Link::new(LogAddress::Udp(address.to_string()), LogTiming::default());
        let error = link.send(&message(vec![1], None)).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
