//! The connection to a log receiver. It is opened for the first message, and again after a failure.

use model::validate::LogAddress;
use rustix::io::Errno;
use rustix::net::RecvFlags;
use std::fmt;
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UdpSocket, UnixDatagram, UnixStream};

/// Timeout for name resolution and connecting. The kernel would retry for minutes, with growing delays.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Link {
    address: LogAddress,
    socket: Option<Socket>,
}

enum Socket {
    Tcp(TcpStream),
    Udp(UdpSocket),
    Stream(UnixStream),
    Datagram(UnixDatagram),
}

impl Link {
    pub(super) fn new(address: LogAddress) -> Link {
        Link {
            address,
            socket: None,
        }
    }

    pub(super) async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        // The receiver may have been restarted since the last message.
        if let Some(socket) = &mut self.socket
            && socket.send(message).await.is_ok()
        {
            return Ok(());
        }
        self.socket = None;
        let socket =
            tokio::time::timeout(CONNECT_TIMEOUT, Socket::connect(&self.address)).await??;
        match self.socket.insert(socket).send(message).await {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::MSGSIZE) => {
                tracing::warn!(receiver = %self, "dropping a log line that is too long with its tag, labels and variables");
                Ok(())
            }
            sent => sent,
        }
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (LogAddress::Tcp(target) | LogAddress::Udp(target) | LogAddress::Unix(target)) =
            &self.address;
        f.write_str(target)
    }
}

impl Socket {
    async fn connect(address: &LogAddress) -> io::Result<Socket> {
        match address {
            LogAddress::Tcp(target) => TcpStream::connect(target).await.map(Socket::Tcp),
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

    async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        match self {
            // The first write after the other side has closed would succeed, and be lost.
            Socket::Tcp(socket) if is_closed(&*socket) => Err(io::ErrorKind::BrokenPipe.into()),
            Socket::Tcp(socket) => socket.write_all(message).await,
            Socket::Stream(socket) => socket.write_all(message).await,
            Socket::Udp(socket) => socket.send(message).await.map(drop),
            Socket::Datagram(socket) => socket.send(message).await.map(drop),
        }
    }
}

fn is_closed(socket: impl AsFd) -> bool {
    matches!(
        rustix::net::recv(socket, &mut [0_u8], RecvFlags::DONTWAIT),
        Ok((0, _))
    )
}
