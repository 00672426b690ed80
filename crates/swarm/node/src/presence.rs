//! The presence port, on which the supervisor accepts connections as long as it runs. When this daemon is gone,
//! managers probe it to learn whether the host's tasks may still be running.

use super::networks::own_address;
use crate::swarm::Membership;
use engine::Engine;
use std::net::{IpAddr, SocketAddr, TcpListener};

/// Firewalls between Docker nodes allow this port, which Docker uses for gossip and Starling does not. If it is in use,
/// any free port is used instead.
const PORT: u16 = 7946;

/// Opens the port and returns it. Returns `None` if there is no route to the managers, or the supervisor fails.
pub(super) async fn open(engine: &Engine, membership: &Membership) -> Option<u16> {
    // The leader probes a manager at its advertised address, and a worker where its session comes from.
    let advertised = membership.advertised.filter(|it| manager::is_local(*it));
    let own = advertised.or_else(|| own_address(&membership.managers))?;
    let kept = engine.presence().await;
    let kept = kept.filter(|at| at.local_addr().is_ok_and(|at| at.ip() == own));
    let listener = kept.map_or_else(|| listen(own), Ok);
    let opened = async {
        let listener = listener?;
        let port = listener.local_addr()?.port();
        engine.set_presence(Some(listener)).await?;
        anyhow::Ok(port)
    };
    match opened.await {
        Ok(port) => Some(port),
        Err(error) => {
            tracing::warn!(%error, "managers cannot see whether tasks keep running without this daemon");
            None
        }
    }
}

fn listen(own: IpAddr) -> std::io::Result<TcpListener> {
    let any = SocketAddr::new(own, 0);
    TcpListener::bind(SocketAddr::new(own, PORT)).or_else(|_| TcpListener::bind(any))
}

/// Closes the port, because no cluster task runs here any more.
pub(super) async fn close(engine: &Engine) {
    if let Err(error) = engine.set_presence(None).await {
        // A new supervisor does not listen on the port.
        tracing::debug!(%error, "the supervisor is lost");
    }
}
