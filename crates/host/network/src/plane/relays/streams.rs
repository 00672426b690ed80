//! Relays TCP connections.

use super::budget::Permit;
use crate::kernel::Namespace;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

/// The connect timeout, which is longer than any server in a cluster takes to accept.
const PATIENCE: Duration = Duration::from_secs(10);
/// The idle time before TCP keepalive probes. Without them, a dead peer would hold its permit forever.
const SILENCE: Duration = Duration::from_secs(300);
/// The delay after a failed accept, such as for too many open files.
const RETRY: Duration = Duration::from_millis(100);

pub(super) async fn serve(host: Namespace, listener: Arc<TcpListener>, to: SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((client, from)) => {
                let port = listener.local_addr().map_or(0, |own| own.port());
                let Some(permit) = Permit::take(from.ip(), port) else {
                    // A reset informs the client immediately. Queueing it would block the clients behind it.
                    let _ = SockRef::from(&client).set_linger(Some(Duration::ZERO));
                    continue;
                };
                let host = host.clone();
                isolation::plain::spawn(async move {
                    // An error closes the connection, which the client notices.
                    let _ = pass_on(&host, client, to).await;
                    drop(permit);
                });
            }
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}

async fn pass_on(host: &Namespace, mut client: TcpStream, to: SocketAddr) -> io::Result<()> {
    // A socket belongs to the namespace in which it is opened.
    let open = if to.is_ipv4() {
        TcpSocket::new_v4
    } else {
        TcpSocket::new_v6
    };
    let socket = host.run(open).await;
    let socket = socket.map_err(io::Error::other)??;
    let server = socket.connect(to);
    let mut server = timeout(PATIENCE, server).await??;
    for stream in [&client, &server] {
        stream.set_nodelay(true)?;
        SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(SILENCE))?;
    }
    tokio::io::copy_bidirectional(&mut client, &mut server).await?;
    Ok(())
}
