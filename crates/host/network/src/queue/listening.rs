//! Finds out whether a starting task listens, without a connection that its program would see.

use crate::kernel::Namespace;
use socket2::SockRef;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpSocket;
use tokio::time::{Instant, sleep_until, timeout};

/// The time for an answer. A lost packet is left to the next probe.
const ANSWER_LIMIT: Duration = Duration::from_millis(500);
/// The least time between two probes of a port.
const PERIOD: Duration = Duration::from_millis(100);

/// Probes once from `namespace`. A negative result takes at least [`PERIOD`].
pub(super) async fn listens(namespace: &Namespace, task: SocketAddr) -> bool {
    let began = Instant::now();
    let answer = timeout(ANSWER_LIMIT, half_open(namespace, task)).await;
    let listens = matches!(answer, Ok(Ok(())));
    if !listens {
        sleep_until(began + PERIOD).await;
    }
    listens
}

/// The kernel delays the last packet of the handshake, and the close sends a reset in its place.
async fn half_open(namespace: &Namespace, task: SocketAddr) -> io::Result<()> {
    let open = match task {
        SocketAddr::V4(_) => TcpSocket::new_v4,
        SocketAddr::V6(_) => TcpSocket::new_v6,
    };
    let socket = namespace.run(open).await.map_err(io::Error::other)??;
    SockRef::from(&socket).set_tcp_quickack(false)?;
    SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
    socket.connect(task).await.map(drop)
}
