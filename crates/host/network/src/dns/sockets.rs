//! The sockets of one resolver, and message framing over TCP.

use std::io;
use std::net::{IpAddr, TcpListener, UdpSocket};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The number of attempts to find a port that is free for both protocols. Only the container's sockets can conflict.
const TRIES: usize = 16;

/// A resolver's UDP and TCP sockets, on the same port.
#[derive(Debug)]
pub struct Sockets {
    pub(super) udp: UdpSocket,
    pub(super) tcp: TcpListener,
    port: u16,
}

/// The sockets of a resolver cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot open the resolver of a container: {0}")]
pub struct SocketError(#[from] io::Error);

impl Sockets {
    /// Opens the sockets in the current thread's network namespace, on any free port of the address. They can be
    /// served from any other namespace.
    pub fn open(address: IpAddr) -> Result<Sockets, SocketError> {
        let mut tries = 0;
        loop {
            tries += 1;
            let tcp = TcpListener::bind((address, 0))?;
            let port = tcp.local_addr()?.port();
            let udp = match UdpSocket::bind((address, port)) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse && tries < TRIES => continue,
                udp => udp?,
            };
            tcp.set_nonblocking(true)?;
            udp.set_nonblocking(true)?;
            return Ok(Sockets { udp, tcp, port });
        }
    }

    /// Takes over the sockets of an earlier process.
    pub(super) fn of(udp: UdpSocket, tcp: TcpListener) -> io::Result<Sockets> {
        let port = tcp.local_addr()?.port();
        // The flag is shared with other holders of the sockets, but do not rely on that.
        tcp.set_nonblocking(true)?;
        udp.set_nonblocking(true)?;
        Ok(Sockets { udp, tcp, port })
    }

    /// Their port.
    pub fn port(&self) -> u16 {
        self.port
    }
}

/// Reads a length-prefixed message.
pub(super) async fn read_message(stream: &mut TcpStream, longest: u16) -> io::Result<Vec<u8>> {
    let length = stream.read_u16().await?;
    if length > longest {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut message = vec![0; usize::from(length)];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

/// Writes a length-prefixed message in a single write. With two packets, the second would wait for the
/// acknowledgement of the first.
pub(super) async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&length.to_be_bytes(), message].concat())
        .await
}
