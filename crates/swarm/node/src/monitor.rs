//! The monitor socket, which the tasks that ask for it have in their containers.
//!
//! A manager serves its connections itself. A worker relays each one to a manager, on a bulk connection of its own, so
//! that it delays neither heartbeats nor other tasks.

use crate::Swarm;
use manager::tunnel::{Side, call};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy, copy_bidirectional, sink};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::timeout;

/// The connections that the tasks of a node may have at once; more wait. This protects the descriptors of the managers.
const MAX_CONNECTIONS: usize = 128;
/// The bytes in transit in each direction between a task and this daemon's API.
const BUFFER_BYTES: usize = 64 << 10;
/// How long a manager may take to accept a connection: the timeout of the handshakes, and one round trip.
const MANAGER_WAIT: Duration = Duration::from_secs(4);
/// How long a connection that no manager accepts stays open for its client to read the reason.
const REFUSAL_WAIT: Duration = Duration::from_secs(2);
/// A pause after the process ran out of file descriptors, so that accepting does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The socket's path on the host. Only root may enter its directory.
pub fn socket_path(exec_root: &Path) -> PathBuf {
    exec_root.join("monitor/api.sock")
}

struct Relay {
    swarm: Swarm,
    api: mpsc::Sender<DuplexStream>,
    /// The manager that accepted the last connection. It is tried first, so a dead one delays only a few.
    preferred: watch::Sender<String>,
}

/// Serves the socket. `api` serves connections on this host with the monitor's rights.
pub async fn serve(listener: UnixListener, swarm: Swarm, api: mpsc::Sender<DuplexStream>) {
    let preferred = watch::Sender::default();
    let relay = Arc::new(Relay {
        swarm,
        api,
        preferred,
    });
    let connections = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Ok(permit) = Arc::clone(&connections).acquire_owned().await {
        match listener.accept().await {
            Ok((task, _)) => {
                let relay = Arc::clone(&relay);
                isolation::plain::spawn(async move {
                    relay.carry(task).await;
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection to the monitor socket");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Relay {
    async fn carry(&self, mut task: UnixStream) {
        // An error means that one side is gone, which the other sees when its connection closes.
        match self.connect().await {
            Ok(mut api) => drop(copy_bidirectional(&mut task, &mut api).await),
            Err(why) => drop(timeout(REFUSAL_WAIT, refuse(task, &why)).await),
        }
    }

    async fn connect(&self) -> Result<DuplexStream, String> {
        if self.swarm.manager().is_some() {
            let (near, far) = tokio::io::duplex(BUFFER_BYTES);
            let sent = self.api.send(far).await;
            return sent
                .map(|()| near)
                .map_err(|_| "the daemon is stopping".into());
        }
        let membership = self.swarm.membership().borrow().clone();
        let membership = membership.ok_or("this node is not in a swarm")?;
        let known = self.swarm.info().managers.into_iter();
        let mut managers = Vec::from_iter(known.map(|(_, addr)| addr));
        let preferred = self.preferred.borrow().clone();
        managers.sort_by_key(|addr| *addr != preferred);
        let mut reasons = Vec::new();
        for addr in managers {
            let open = async {
                let channel = membership.connector.bulk_channel(&addr).await;
                let channel = channel.map_err(|error| error.to_string())?;
                let opened = call(channel, Side::Monitor).await;
                opened.map_err(|status| format!("{addr}: {}", status.message()))
            };
            let opened = timeout(MANAGER_WAIT, open).await;
            match opened.unwrap_or_else(|_| Err(format!("{addr} does not answer"))) {
                Ok(api) => {
                    self.preferred.send_replace(addr);
                    return Ok(api);
                }
                Err(reason) => reasons.push(reason),
            }
        }
        Err(reasons.join("; "))
    }
}

/// Answers the first request with an error of the API.
async fn refuse(mut task: UnixStream, why: &str) -> std::io::Result<()> {
    let message = format!("no manager serves the monitor socket now, try again: {why}");
    let body = serde_json::json!({ "message": message }).to_string();
    let response = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    // Clients discard a response that arrives before their request, or that is followed by a reset.
    task.read_u8().await?;
    task.write_all(response.as_bytes()).await?;
    copy(&mut task, &mut sink()).await.map(drop)
}
