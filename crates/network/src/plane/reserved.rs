//! The ports that this host publishes, as far as no other program has them.

use super::PlaneError;
use crate::kernel::{KernelError, Namespace, Reservation, reserve};
use crate::nft::{HostRules, Published};
use model::doctor::Problem;
use model::network::{Port, Protocol};
use nix::ifaddrs::getifaddrs;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

type Place = (Protocol, SocketAddr);

#[derive(Default)]
pub(crate) struct Reserved {
    ours: BTreeMap<Place, Reservation>,
    /// Other programs have them, or the host has no such address.
    busy: BTreeMap<Place, io::ErrorKind>,
    /// Those of them that are wanted at all addresses, and are free at some.
    shared: BTreeMap<Place, Shared>,
}

/// A port that another program has at single addresses, as systemd-resolved has 53 at 127.0.0.53.
struct Shared {
    ours: BTreeMap<Ipv4Addr, Reservation>,
    theirs: Vec<Ipv4Addr>,
}

impl Shared {
    /// Takes the port at each address of the present thread's network namespace where it is free.
    fn take((protocol, place): Place) -> Option<Shared> {
        let addresses = getifaddrs().ok()?;
        let addresses = addresses.filter_map(|own| Some(own.address?.as_sockaddr_in()?.ip()));
        let (mut ours, mut theirs) = (BTreeMap::new(), Vec::new());
        for address in addresses.collect::<BTreeSet<Ipv4Addr>>() {
            match reserve(protocol, (address, place.port()).into()) {
                Ok(reservation) => _ = ours.insert(address, reservation),
                Err(_) => theirs.push(address),
            }
        }
        (!ours.is_empty()).then_some(Shared { ours, theirs })
    }
}

impl Reserved {
    /// Takes what the rules publish and gives up the rest. What others have is taken out of the rules: it stays theirs.
    pub(crate) async fn follow(
        &mut self,
        host: &Namespace,
        rules: &mut HostRules,
    ) -> Result<(), KernelError> {
        let published = rules.published.iter();
        let wanted: BTreeSet<Place> = published.map(Published::place).collect();
        self.ours.retain(|port, _| wanted.contains(port));
        // They would be in the way of the next try for all addresses.
        self.shared.clear();
        let missing = wanted.iter().filter(|port| !self.ours.contains_key(port));
        let missing: Vec<Place> = missing.copied().collect();
        let mut busy = BTreeMap::new();
        if !missing.is_empty() {
            let take = move || {
                let each = missing.into_iter();
                let taken = each.map(|place| {
                    let taken = reserve(place.0, place.1);
                    let is_wide = taken.is_err() && place.1.ip().is_unspecified();
                    (place, taken, is_wide.then(|| Shared::take(place)).flatten())
                });
                taken.collect::<Vec<_>>()
            };
            for (port, taken, shared) in host.run(take).await? {
                self.shared.extend(shared.map(|shared| (port, shared)));
                match taken {
                    Ok(socket) => _ = self.ours.insert(port, socket),
                    Err(error) => {
                        if !self.busy.contains_key(&port) && !self.shared.contains_key(&port) {
                            let (protocol, place) = (port.0.name(), port.1);
                            tracing::warn!(%error, "{place} ({protocol}) is published, but this host cannot take it: another program keeps it, or there is no such address");
                        }
                        busy.insert(port, error.kind());
                    }
                }
            }
        }
        self.busy = busy;
        rules.published.retain(|p| {
            !self.busy.contains_key(&p.place()) || self.shared.contains_key(&p.place())
        });
        for ((protocol, place), shared) in &self.shared {
            let addresses = shared.ours.keys().copied().collect();
            rules.shared.insert((*protocol, place.port()), addresses);
        }
        Ok(())
    }

    /// The published ports that do not answer at an address of this host.
    pub(crate) fn problems(&self) -> impl Iterator<Item = Problem> {
        self.busy.iter().filter_map(|(key @ (protocol, place), error)| {
            let (number, name) = (place.port(), protocol.name());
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
                    format!("port {number}/{name} is published, but cannot be taken at {} ({error})", place.ip()),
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

    pub(crate) fn lacks_some(&self) -> bool {
        !self.busy.is_empty()
    }

    /// Why a port of one container is not published, if it is not.
    pub(crate) fn fault(&self, port: &Port) -> Option<PlaneError> {
        let address = port.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let place = (port.protocol, SocketAddr::new(address, port.published));
        Some(match self.busy.get(&place)? {
            io::ErrorKind::AddrNotAvailable => PlaneError::NoSuchAddress(address),
            _ => PlaneError::PortInUse(port.published, port.protocol.name()),
        })
    }
}
