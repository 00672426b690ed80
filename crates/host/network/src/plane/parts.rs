//! Helpers for a container's resolver and nftables table.

use super::PlaneError;
use crate::dns::{Resolver, Sockets, Upstreams, Zone};
use crate::kernel::Namespace;
use crate::nft::{self, ContainerRules, Filter, HostRules, NftError};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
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

/// Deletes the conntrack entries of these permanently removed members, so that UDP flows are balanced again.
pub(crate) async fn forget(namespace: &Namespace, members: Vec<IpAddr>) -> Result<(), PlaneError> {
    if !members.is_empty() {
        namespace.run(move || nft::forget(&members)).await??;
    }
    Ok(())
}

/// The address that containers query, as in Docker.
pub(crate) const RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// The resolver of a container.
#[derive(Debug)]
pub(crate) struct Names {
    /// Its port on [`RESOLVER`].
    pub(crate) port: u16,
    zone: watch::Sender<Arc<Zone>>,
    _resolver: Resolver,
}

impl Names {
    /// Opens the resolver's sockets in `namespace`.
    pub(crate) async fn open(namespace: &Namespace) -> Result<Sockets, PlaneError> {
        let open = || Sockets::open(IpAddr::from(RESOLVER));
        Ok(namespace.run(open).await??)
    }

    /// Starts the resolver with an empty zone. `upstreams` are queried from the host.
    pub(crate) fn start(sockets: Sockets, upstreams: Upstreams) -> Result<Names, PlaneError> {
        let port = sockets.port();
        let (zone, changes) = watch::channel(Arc::default());
        Ok(Names {
            port,
            zone,
            _resolver: Resolver::start(sockets, changes, upstreams)?,
        })
    }

    /// Replaces the resolver's zone.
    pub(crate) fn follow(&self, zone: &Arc<Zone>) {
        self.zone.send_replace(Arc::clone(zone));
    }
}
