//! The connections that clients have to this host's router at some addresses.

use super::FloatingError;
use crate::kernel::{Connection, KernelError, Namespace, Tcp};
use model::route::{HTTP_PORT, HTTPS_PORT};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Those of one moment, each with whether data is under way on it.
pub struct Connections(BTreeMap<Connection, bool>);

/// Runs `work` on another thread, because a busy host has many sockets.
async fn with_sockets<T: Send + 'static>(
    work: impl FnOnce(&Tcp) -> Result<T, KernelError> + Send + 'static,
) -> Result<T, FloatingError> {
    let host = Namespace::current()?;
    let sockets = Tcp::of(&host).await?;
    Ok(host.run(move || work(&sockets)).await??)
}

impl Connections {
    /// Lists them. The calling thread's network namespace is the host's.
    ///
    /// # Errors
    /// When the kernel cannot be asked.
    pub async fn at(addresses: &[IpAddr]) -> Result<Connections, FloatingError> {
        let ends = |ip: &IpAddr| [HTTP_PORT, HTTPS_PORT].map(|port| (*ip, port).into());
        let ends = BTreeSet::from_iter(addresses.iter().flat_map(ends));
        let found = with_sockets(move |sockets| sockets.connections_at(&ends));
        found.await.map(Connections)
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether data is under way on any.
    pub fn carry_data(&self) -> bool {
        self.0.values().any(|carries| *carries)
    }

    /// Resets them. A client would otherwise learn of their end only by the failure of its next request.
    ///
    /// # Errors
    /// When the kernel cannot be asked.
    pub async fn reset(self) -> Result<(), FloatingError> {
        let all = BTreeSet::from_iter(self.0.into_keys());
        with_sockets(move |sockets| sockets.abort(&all).map(drop)).await
    }
}
