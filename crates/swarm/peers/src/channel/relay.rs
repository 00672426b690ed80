//! Carries a local socket's stream over a connection, in both directions.

use super::{Connection, MEASURED, PIECE, STALLS_PER_PIECE, buffer_size, within};
use rustix::net::sockopt;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

/// The signs of life that an idle side sends within the stall limit.
const SIGNS_PER_STALL: u32 = 10;
/// The bytes of a piece's length.
const LENGTH: usize = size_of::<u32>();

impl Connection {
    /// Relays until either end closes, or the other node falls silent. The programs at both ends may pause for any time.
    pub(crate) async fn relay(self, mut local: UnixStream) -> io::Result<()> {
        let tcp = self.tls.get_ref().0.as_fd().try_clone_to_owned()?;
        let (from_peer, to_peer) = tokio::io::split(self.tls);
        let (from_local, to_local) = local.split();
        let sending = async {
            let sent = send(from_local, to_peer, &tcp, self.stall).await;
            // Closing before the other node does could reset the connection and discard the last pieces.
            sleep(self.stall).await;
            sent
        };
        tokio::select! {
            sent = sending => sent,
            received = receive(from_peer, to_local, self.stall) => received,
        }
    }
}

async fn send(
    mut local: impl AsyncRead + Unpin,
    mut peer: impl AsyncWrite + Unpin,
    tcp: &OwnedFd,
    stall: Duration,
) -> io::Result<()> {
    let mut piece = vec![0; LENGTH + PIECE];
    let (mut since, mut written) = (Instant::now(), 0);
    loop {
        let count = match timeout(stall / SIGNS_PER_STALL, local.read(&mut piece[LENGTH..])).await {
            Ok(Ok(0) | Err(_)) => return peer.shutdown().await,
            Ok(Ok(count)) => count,
            Err(_) => 0,
        };
        piece[..LENGTH].copy_from_slice(&(count as u32).to_be_bytes());
        peer.write_all(&piece[..LENGTH + count]).await?;
        peer.flush().await?;
        written += count;
        if since.elapsed() >= MEASURED {
            sockopt::set_socket_send_buffer_size(tcp, buffer_size(written, since.elapsed()))?;
            (since, written) = (Instant::now(), 0);
        }
    }
}

async fn receive(
    mut peer: impl AsyncRead + Unpin,
    mut local: impl AsyncWrite + Unpin,
    stall: Duration,
) -> io::Result<()> {
    let mut buffer = vec![0; PIECE];
    loop {
        let length = within(stall, peer.read_u32()).await?;
        let piece = buffer.get_mut(..length as usize);
        let piece = piece.ok_or_else(|| io::Error::other("a piece is too large"))?;
        within(stall * STALLS_PER_PIECE, peer.read_exact(piece)).await?;
        // If the local end has closed, what it wrote last must still be sent.
        let _ = local.write_all(piece).await;
    }
}
