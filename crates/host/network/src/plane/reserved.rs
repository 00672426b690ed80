//! Reserves this host's published ports, unless another process has bound them.

use super::PlaneError;
use crate::kernel::{KernelError, Namespace, Reservation, reserve};
use crate::nft::{HostRules, Published};
use model::doctor::Problem;
use model::network::{Port, Protocol};
use nix::ifaddrs::getifaddrs;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

type PortAddress = (Protocol, SocketAddr);

#[derive(Default)]
pub(crate) struct Reserved {
    ours: BTreeMap<PortAddress, Reservation>,
    /// The ports that another process has bound, or whose address the host does not have.
    busy: BTreeMap<PortAddress, io::ErrorKind>,
    /// The busy ports that are published on all addresses and are free on some.
    shared: BTreeMap<PortAddress, Shared>,
}

/// A port that another process has bound on specific addresses, as systemd-resolved does with 127.0.0.53:53.
struct Shared {
    ours: BTreeMap<Ipv4Addr, Reservation>,
    theirs: Vec<Ipv4Addr>,
}

impl Shared {
    /// Reserves the port on each address of the current thread's network namespace where it is free.
    fn take((protocol, socket_addr): PortAddress) -> Option<Shared> {
        let addresses = getifaddrs().ok()?;
        let addresses = addresses.filter_map(|own| Some(own.address?.as_sockaddr_in()?.ip()));
        let (mut ours, mut theirs) = (BTreeMap::new(), Vec::new());
        for address in addresses.collect::<BTreeSet<Ipv4Addr>>() {
            match reserve(protocol, (address, socket_addr.port()).into()) {
                Ok(reservation) => _ = ours.insert(address, reservation),
                Err(_) => theirs.push(address),
            }
        }
        (!ours.is_empty()).then_some(Shared { ours, theirs })
    }
}

impl Reserved {
    /// Reserves the published ports and releases the rest. Ports bound by other processes are removed from the rules.
    pub(crate) async fn follow(
        &mut self,
        host: &Namespace,
        rules: &mut HostRules,
    ) -> Result<(), KernelError> {
        let published = rules.published.iter();
        let wanted: BTreeSet<PortAddress> = published.map(Published::socket_addr).collect();
        self.ours.retain(|port, _| wanted.contains(port));
        // These reservations would block the next attempt to bind all addresses.
        self.shared.clear();
        let missing = wanted.iter().filter(|port| !self.ours.contains_key(port));
        let missing: Vec<PortAddress> = missing.copied().collect();
        let mut busy = BTreeMap::new();
        if !missing.is_empty() {
            let take = move || {
                let each = missing.into_iter();
                let taken = each.map(|socket_addr| {
                    let taken = reserve(socket_addr.0, socket_addr.1);
                    let is_wide = taken.is_err() && socket_addr.1.ip().is_unspecified();
                    (
                        socket_addr,
                        taken,
                        is_wide.then(|| Shared::take(socket_addr)).flatten(),
                    )
                });
                taken.collect::<Vec<_>>()
            };
            for (port, taken, shared) in host.run(take).await? {
                self.shared.extend(shared.map(|shared| (port, shared)));
                match taken {
                    Ok(socket) => _ = self.ours.insert(port, socket),
                    Err(error) => {
                        if !self.busy.contains_key(&port) && !self.shared.contains_key(&port) {
                            let (protocol, socket_addr) = (port.0.name(), port.1);
                            tracing::warn!(%error, "{socket_addr} ({protocol}) is published, but this host cannot bind it: another program uses it, or there is no such address");
                        }
                        busy.insert(port, error.kind());
                    }
                }
            }
        }
        self.busy = busy;
        rules.published.retain(|p| {
            !self.busy.contains_key(&p.socket_addr()) || self.shared.contains_key(&p.socket_addr())
        });
        for ((protocol, socket_addr), shared) in &self.shared {
            let addresses = shared.ours.keys().copied().collect();
            rules
                .shared
                .insert((*protocol, socket_addr.port()), addresses);
        }
        Ok(())
    }

    /// Reports the published ports that are unavailable on an address of this host.
    pub(crate) fn problems(&self) -> impl Iterator<Item = Problem> {
        self.busy.iter().filter_map(|(key @ (protocol, socket_addr), error)| {
            let (number, name) = (socket_addr.port(), protocol.name());
            let (at, severe) = match self.shared.get(key) {
                Some(Shared { theirs, .. }) if theirs.is_empty() => return None,
                Some(Shared { theirs, .. }) => {
                    let addresses: Vec<String> = theirs.iter().map(ToString::to_string).collect();
                    (format!(" at {}", addresses.join(", ")), !theirs.iter().all(Ipv4Addr::is_loopback))
                }
                None => (String::new(), true),
            };
            let (problem, remedy) = match error {
                io::ErrorKind::AddrInUse => (
                    format!("port {number}/{name} is published, but another program has it{at}"),
                    format!("stop that program ('ss -lnp sport = :{number}' names it), or publish another port"),
                ),
                error => (
                    format!("port {number}/{name} is published, but cannot be bound on {} ({error})", socket_addr.ip()),
                    "publish it at an address that this host has".to_owned(),
                ),
            };
            Some(Problem {
                severe,
                port: (severe && *protocol == Protocol::Tcp).then_some(number),
                ..Problem::severe("published ports", problem, remedy)
            })
        })
    }

    /// Whether this host has a TCP port on all of its IPv4 addresses.
    pub(crate) fn has(&self, port: u16) -> bool {
        let everywhere = (Ipv4Addr::UNSPECIFIED, port).into();
        self.ours.contains_key(&(Protocol::Tcp, everywhere))
    }

    pub(crate) fn has_port_conflict(&self) -> bool {
        !self.busy.is_empty()
    }

    /// The reason why a host-mode port could not be published, if any.
    pub(crate) fn fault(&self, port: &Port) -> Option<PlaneError> {
        let address = port.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let socket_addr = (port.protocol, SocketAddr::new(address, port.published));
        Some(match self.busy.get(&socket_addr)? {
            io::ErrorKind::AddrNotAvailable => PlaneError::NoSuchAddress(address),
            _ => PlaneError::PortInUse(port.published, port.protocol.name()),
        })
    }
}
