//! Helpers for a container's resolver, nftables table and flows.

use super::PlaneError;
use crate::dns::{Resolver, Sockets, Upstreams, Zone};
use crate::kernel::{Connection, Namespace, Tcp, probe};
use crate::nft::{self, ContainerRules, Filter, HostRules, NftError, Severed};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Applies these rules to the host's table.
pub(crate) async fn filter_host(
    host: &Namespace,
    filter: &mut Filter,
    rules: HostRules,
) -> Result<(), PlaneError> {
    write(host, filter, move |filter| filter.follow_host(&rules)).await
}

/// Applies these rules to a container's table.
pub(crate) async fn filter(
    namespace: &Namespace,
    filter: &mut Filter,
    rules: ContainerRules,
) -> Result<(), PlaneError> {
    write(namespace, filter, move |filter| {
        filter.follow_container(&rules)
    })
    .await
}

/// Changes a table inside its namespace.
pub(crate) async fn write(
    namespace: &Namespace,
    filter: &mut Filter,
    write: impl FnOnce(&mut Filter) -> Result<(), NftError> + Send + 'static,
) -> Result<(), PlaneError> {
    // If this is cancelled, the table's contents are unknown.
    let mut taken = std::mem::take(filter);
    let written = namespace.run(move || write(&mut taken).map(|()| taken));
    *filter = written.await??;
    Ok(())
}

/// The time until a probe is repeated, because the client of a published port may be far away.
const PROBE_AGAIN: Duration = Duration::from_secs(1);

/// Balances the flows to these permanently removed members again, and ends their connections. A member on a lost host
/// closes none, and a peer that only waits would never notice.
pub(crate) async fn forget(namespace: &Namespace, members: Vec<IpAddr>) -> Result<(), PlaneError> {
    if members.is_empty() {
        return Ok(());
    }
    let Severed { all, mut balanced } = namespace.run(move || nft::forget(&members)).await??;
    if all.is_empty() {
        return Ok(());
    }
    for connection in Tcp::of(namespace).await?.abort(&all)? {
        balanced.remove(&connection);
    }
    if !balanced.is_empty() {
        isolation::plain::spawn(probe_clients(namespace.clone(), balanced));
    }
    Ok(())
}

async fn probe_clients(namespace: Namespace, connections: BTreeSet<Connection>) {
    for pause in [Duration::ZERO, PROBE_AGAIN] {
        tokio::time::sleep(pause).await;
        let connections = connections.clone();
        let send =
            move || Vec::from_iter(connections.iter().filter_map(|it| probe(it).err())).pop();
        if let Ok(Some(error)) = namespace.run(send).await {
            tracing::debug!(%error, "a client may not notice that its server is gone");
        }
    }
}

/// The address that containers query, as in Docker.
pub(crate) const RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// The resolver of a container.
#[derive(Debug)]
pub(crate) struct Names {
    /// Its port on [`RESOLVER`].
    pub(crate) port: u16,
    zone: watch::Sender<Arc<Zone>>,
    pub(super) resolver: Resolver,
}

impl Names {
    /// Opens the resolver's sockets in `namespace`.
    pub(crate) async fn open(namespace: &Namespace) -> Result<Sockets, PlaneError> {
        let open = || Sockets::open(IpAddr::from(RESOLVER));
        Ok(namespace.run(open).await??)
    }

    /// Starts the resolver, which at once answers the queries that wait in inherited sockets. `upstreams` are queried
    /// from the host.
    pub(crate) fn start(
        sockets: Sockets,
        zone: &Arc<Zone>,
        upstreams: Upstreams,
    ) -> Result<Names, PlaneError> {
        let port = sockets.port();
        let (zone, changes) = watch::channel(Arc::clone(zone));
        Ok(Names {
            port,
            zone,
            resolver: Resolver::start(sockets, changes, upstreams)?,
        })
    }

    /// Replaces the resolver's zone.
    pub(crate) fn follow(&self, zone: &Arc<Zone>) {
        self.zone.send_replace(Arc::clone(zone));
    }
}
