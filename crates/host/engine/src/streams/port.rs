//! Connects to a TCP port from inside a container's network namespace.

use super::StreamError;
use crate::config::NetworkMode;
use crate::engine::Engine;
use crate::record::Phase;
use futures_util::future::BoxFuture;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};

/// How long a connection to one address may take. It is local, so only a full backlog or a filter delays it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

impl Engine {
    /// Connects to a port of a managed container: on its loopback addresses, or else on those of its networks.
    ///
    /// # Errors
    /// When the container does not run, or nothing accepts the connection.
    pub fn connect_to_port<'a>(
        &'a self,
        reference: &'a str,
        port: u16,
    ) -> BoxFuture<'a, Result<TcpStream, StreamError>> {
        Box::pin(async move {
            let container = self.0.find(reference)?;
            if container.phase() != Phase::Running {
                return Err(StreamError::not_running(&container.id));
            }
            let record = container.record();
            let mut addresses: Vec<IpAddr> =
                vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
            let namespace = match &record.config.network {
                NetworkMode::Host if record.config.managed => None,
                NetworkMode::Joined {
                    namespace,
                    networks,
                } => {
                    addresses.extend(networks.iter().flat_map(|it| &it.addresses).map(|it| it.0));
                    Some(namespace.clone())
                }
                _ => {
                    let text = "only the ports of tasks are forwarded: publish this one with -p";
                    return Err(StreamError::Invalid(text.into()));
                }
            };
            let name = &record.config.name;
            let sockets =
                isolation::blocking::<_, io::Error>(move || sockets(namespace, addresses));
            let sockets = sockets.await.map_err(|error| {
                StreamError::Failed(format!("cannot enter the network of {name}: {error}"))
            })?;
            let mut first_error = None;
            for (socket, address) in sockets {
                let connected = socket.connect((address, port).into());
                match tokio::time::timeout(CONNECT_TIMEOUT, connected).await {
                    Ok(Ok(stream)) => return Ok(stream),
                    Ok(Err(error)) => first_error = first_error.or(Some(error)),
                    Err(elapsed) => first_error = first_error.or(Some(elapsed.into())),
                }
            }
            let why = first_error.unwrap_or_else(|| io::Error::other("no socket could be opened"));
            Err(StreamError::Conflict(format!(
                "cannot connect to port {port} of {name}: {why}; check on which port it listens"
            )))
        })
    }
}

/// A socket for each address whose family the kernel has. A socket stays in the namespace in which it was made, so a
/// thread of its own enters that, and ends.
fn sockets(
    namespace: Option<PathBuf>,
    addresses: Vec<IpAddr>,
) -> io::Result<Vec<(TcpSocket, IpAddr)>> {
    let open = |address: IpAddr| {
        let socket = match address {
            IpAddr::V4(_) => TcpSocket::new_v4(),
            IpAddr::V6(_) => TcpSocket::new_v6(),
        };
        Some((socket.ok()?, address))
    };
    let thread = std::thread::Builder::new().spawn(move || {
        if let Some(namespace) = namespace {
            let namespace = File::open(namespace)?;
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        }
        Ok(Vec::from_iter(addresses.into_iter().filter_map(open)))
    })?;
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
