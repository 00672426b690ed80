//! Carries a local socket's stream over a connection, in both directions.

use super::{BUFFERED, Connection, MIN_BUFFER, PIECE, STALLS_PER_PIECE, within};
use rustix::net::sockopt;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

/// The signs of life that an idle side sends within the stall limit.
const SIGNS_PER_STALL: u32 = 10;
/// The bytes of a piece's length.
const LENGTH: usize = size_of::<u32>();
/// The largest send buffer of a stream, in bytes. It is the limit of the kernel's own tuning.
const MAX_BUFFER: usize = 2 << 20;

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
    let (mut buffer, mut written) = (MIN_BUFFER, 0);
    loop {
        let count = match timeout(stall / SIGNS_PER_STALL, local.read(&mut piece[LENGTH..])).await {
            Ok(Ok(0) | Err(_)) => return peer.shutdown().await,
            Ok(Ok(count)) => count,
            Err(_) => 0,
        };
        piece[..LENGTH].copy_from_slice(&(count as u32).to_be_bytes());
        // A commit waits for these bytes, so the buffer must grow as fast as TCP's window: several times in a round trip.
        for part in piece[..LENGTH + count].chunks(buffer) {
            peer.write_all(part).await?;
            peer.flush().await?;
            written += part.len();
            if written >= buffer / 4 {
                (buffer, written) = (resize(tcp)?, 0);
            }
        }
    }
}

fn resize(tcp: &OwnedFd) -> io::Result<usize> {
    let (window, round_trip) = sandbox::tcp::window(tcp.as_fd())?;
    let size = buffer_size(window, round_trip);
    // Without the capability for this, the host's `wmem_max` is the limit.
    sockopt::set_socket_send_buffer_size_force(tcp, size)
        .or_else(|_| sockopt::set_socket_send_buffer_size(tcp, size))?;
    Ok(size)
}

/// The send buffer that lets the window double, unless the link would need longer than [`BUFFERED`] for it.
fn buffer_size(window: usize, round_trip: Duration) -> usize {
    let windows = BUFFERED.div_duration_f64(round_trip).min(2.0);
    ((window as f64 * windows) as usize).clamp(MIN_BUFFER, MAX_BUFFER)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_send_buffer_follows_the_window_until_a_queue_builds_up() {
        let at = |window, millis| buffer_size(window, Duration::from_millis(millis));
        assert_eq!(at(14_000, 0), MIN_BUFFER);
        assert_eq!(at(100_000, 10), 200_000);
        assert_eq!(at(100_000, 100), 50_000);
        assert_eq!(at(100_000, 400), MIN_BUFFER);
        assert_eq!(at(8 << 20, 10), MAX_BUFFER);
    }
}
