//! What a load balancer in front of the nodes needs: the PROXY protocol, and an answer to its health checks.

use crate::accept::Admitted;
use crate::body::Content;
use crate::client::Client;
use crate::page::{self, Failure};
use crate::worker::Worker;
use http::Response;
use routes::proxy_protocol::{self, MAX_HEADER_BYTES, Start};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

/// The pause while a header is incomplete. Balancers send it in one piece, and peeking has no event for more bytes.
const PEEK_PAUSE: Duration = Duration::from_millis(50);
/// How long a router still counts as healthy after its daemon has left. Without a daemon it hears of no change of tasks,
/// but a restart of the daemon takes less than this.
const ABSENCE_GRACE: Duration = Duration::from_secs(10);

/// What decides the answer to health checks.
#[derive(Default)]
pub(crate) struct Health {
    pub(crate) is_out_of_service: bool,
    pub(crate) daemon_left: Option<Instant>,
    /// Whether a trusted proxy has ever requested the health path.
    pub(crate) is_checked: bool,
}

pub(crate) fn health(client: &Client) -> Result<Response<Content>, Failure> {
    let mut health = isolation::lock(&client.worker.shared.health);
    health.is_checked |= client.worker.trusts(client.peer);
    match health.is_out_of_service
        || health
            .daemon_left
            .is_some_and(|at| at.elapsed() > ABSENCE_GRACE)
    {
        true => Err(Failure::OutOfService),
        false => Ok(page::text("ok\n".into())),
    }
}

/// Reads the header of the PROXY protocol from a trusted proxy's connection, if it has one. The client that the header
/// names then counts as the peer in every respect, because all further bytes are that client's. Returns `None` if the
/// connection must end.
pub(crate) async fn take_header(
    worker: &Worker,
    stream: &mut TcpStream,
    admitted: Admitted,
) -> Option<Admitted> {
    let mut bytes = vec![0; MAX_HEADER_BYTES];
    loop {
        let size = stream.peek(&mut bytes).await.ok().filter(|it| *it > 0)?;
        match proxy_protocol::read(&bytes[..size]) {
            Start::Partial => sleep(PEEK_PAUSE).await,
            Start::Invalid => return None,
            Start::Header(length, client) => {
                stream.read_exact(&mut bytes[..length]).await.ok()?;
                return match client {
                    Some(client) => Admitted::new(worker, client.to_canonical()),
                    None => Some(admitted),
                };
            }
        }
    }
}
