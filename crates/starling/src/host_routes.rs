//! Keeps the routes in the node's description current.

use crate::host::Host;
use network::HostRoutes;
use node::Swarm;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The pause between two readings.
const PERIOD: Duration = Duration::from_secs(5);
/// The pause is at least so many times as long as the reading, because a host may have a million routes.
const PAUSE_FACTOR: u32 = 20;
/// How long a route must be gone before it is forgotten. It also goes while its link is down.
const FORGET_AFTER: Duration = Duration::from_secs(120);

/// Reads the routes before the first session needs them, and tells the managers of later changes.
pub(crate) async fn start(host: Arc<Host>, swarm: Swarm) {
    let opened = async {
        let routes = HostRoutes::open().await?;
        let first = routes.read().await?;
        *isolation::write_lock(&host.routes) = first;
        Ok::<_, network::KernelError>(routes)
    };
    match opened.await {
        Ok(routes) => drop(isolation::plain::spawn(follow(routes, host, swarm))),
        Err(error) => tracing::warn!(%error, "overlays cannot avoid this host's routes"),
    }
}

async fn follow(routes: HostRoutes, host: Arc<Host>, swarm: Swarm) {
    let (mut pause, mut confirmed) = (PERIOD, Instant::now());
    loop {
        tokio::time::sleep(pause).await;
        let begun = Instant::now();
        let found = routes.read().await;
        pause = PERIOD.max(begun.elapsed() * PAUSE_FACTOR);
        // The next reading may succeed, and the known routes stay until then.
        let Ok(found) = found else { continue };
        let known = isolation::read_lock(&host.routes).clone();
        if found == known {
            confirmed = begun;
        } else if confirmed.elapsed() >= FORGET_AFTER || found.iter().any(|it| !known.contains(it))
        {
            *isolation::write_lock(&host.routes) = found;
            confirmed = begun;
            swarm.introduce_again();
        }
    }
}
