//! Relays the bytes of a websocket or another protocol, after the task has answered 101.

use super::socket::Socket;
use super::task::Lease;
use crate::client::ClientIo;
use bytes::Bytes;
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

pub(crate) struct Tunnel {
    socket: Socket,
    /// What the task sent right after its head.
    early: Bytes,
    _lease: Lease,
}

impl Tunnel {
    pub(super) fn new(socket: Socket, early: Bytes, lease: Lease) -> Tunnel {
        Tunnel {
            socket,
            early,
            _lease: lease,
        }
    }

    /// Relays bytes in both directions. The tunnel may be quiet for any time. Once one side has closed, the other has
    /// `grace` to finish.
    pub(crate) async fn run(self: Box<Self>, client: ClientIo, early: Bytes, grace: Duration) {
        let (from_client, to_client) = tokio::io::split(client);
        let (from_task, to_task) = tokio::io::split(self.socket);
        let mut up = pin!(relay(early, from_client, to_task));
        let mut down = pin!(relay(self.early, from_task, to_client));
        tokio::select! {
            _ = &mut up => drop(timeout(grace, down).await),
            ended = &mut down => if ended.is_ok() {
                let _ = timeout(grace, up).await;
            },
        }
    }
}

async fn relay(
    early: Bytes,
    from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    // The early bytes are copied, so that the larger buffer in which the head was read can be freed.
    let first = io::Cursor::new(early.to_vec());
    drop(early);
    let copied = tokio::io::copy(&mut first.chain(from), &mut to).await;
    copied.and(to.shutdown().await)
}
