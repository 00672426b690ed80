//! Published ports. The kernel leads clients to the container; a socket keeps other programs from the port, and over IPv6 it
//! passes on those that the kernel cannot lead there: from `::1`, and to containers without IPv6.

use super::addresses::any;
use super::error::{NetworkError, Result, note};
use super::options::Options;
use super::succession::Duty;
use super::{Binding, LocalNetworks, Place, PortConfig, Sandbox, State};
use crate::kernel::{Reservation, reserve, sysctl};
use crate::nft::{self, Forward};
use crate::plane::relays::{Door, listen};
use model::network::Protocol;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use tokio_util::task::AbortOnDropHandle;

/// For those who name no port: Linux's usual range, as in Docker, which lies above that of services.
const FREE_PORTS: RangeInclusive<u16> = 32_768..=60_999;

/// A port that is ours.
pub(super) struct Held {
    binding: Binding,
    _reservation: Option<Reservation>,
    door: Option<Door>,
    /// Where the door leads.
    relay: Option<(SocketAddr, AbortOnDropHandle<()>)>,
}

impl Held {
    /// In the present thread's network namespace.
    fn take(binding: Binding) -> io::Result<Held> {
        let (protocol, place) = (binding.port.protocol, binding.host);
        let (_reservation, door) = match place {
            SocketAddr::V4(_) => (Some(reserve(protocol, place)?), None),
            SocketAddr::V6(_) if protocol == Protocol::Sctp => (None, None),
            SocketAddr::V6(_) => (None, Some(Door::of(protocol, listen(protocol, place)?)?)),
        };
        Ok(Held {
            binding,
            _reservation,
            door,
            relay: None,
        })
    }
}

impl Binding {
    fn has_socket_of(&self, other: &Binding) -> bool {
        (self.port.protocol, self.host) == (other.port.protocol, other.host)
    }

    fn clashes(&self, other: &Binding) -> bool {
        let (one, two) = (self.host.ip(), other.host.ip());
        (self.port.protocol, self.host.port(), one.is_ipv4())
            == (other.port.protocol, other.host.port(), two.is_ipv4())
            && (one == two || one.is_unspecified() || two.is_unspecified())
    }

    fn target(&self, place: &Place, v4: bool) -> Option<SocketAddr> {
        Some((place.entrance(v4)?.address(v4)?.addr(), self.port.number).into())
    }
}

impl Sandbox {
    pub(super) fn forwards(&self) -> impl Iterator<Item = Forward> {
        self.held.iter().filter_map(|Held { binding, .. }| {
            let to = binding.target(&self.place, binding.host.is_ipv4())?;
            Some(Forward {
                protocol: binding.port.protocol,
                from: binding.host,
                to,
            })
        })
    }

    /// Passes on the sockets that its successor wants, so that they are never closed.
    fn hand_down(&mut self, wanted: &mut [Held]) {
        let mut kept = Vec::new();
        for own in self.held.drain(..) {
            match wanted
                .iter_mut()
                .find(|new| new.binding.has_socket_of(&own.binding))
            {
                Some(new) => {
                    *new = Held {
                        binding: new.binding,
                        ..own
                    }
                }
                None => kept.push(own),
            }
        }
        hold(self, kept);
    }

    /// Returns when others can have its ports.
    pub(super) async fn release(&mut self) {
        self.place.bindings.clear();
        let doors: Vec<Door> = self.held.drain(..).filter_map(|held| held.door).collect();
        for door in doors {
            door.close().await;
        }
    }
}

/// Finds ports for one container.
struct Search {
    /// What containers have.
    taken: Vec<Binding>,
    /// What its predecessor has. The sockets follow when all ports are found.
    inherited: Vec<Binding>,
    /// For ports that name no address.
    addresses: Vec<IpAddr>,
    /// Free ones are given in turn, so that nobody gets the clients of one who has just left.
    last: u16,
}

impl Search {
    fn all(&mut self, mut wishes: Vec<PortConfig>) -> std::result::Result<Vec<Held>, String> {
        // Who has a choice takes nobody's only port.
        wishes.sort_by_key(|wish| {
            wish.published
                .as_ref()
                .map_or(usize::MAX, |ports| ports.len())
        });
        let mut all = Vec::new();
        for wish in &wishes {
            let held = self.one(wish)?;
            self.taken.extend(held.iter().map(|held| held.binding));
            all.extend(held);
        }
        Ok(all)
    }

    fn one(&mut self, wish: &PortConfig) -> std::result::Result<Vec<Held>, String> {
        let (range, last) = (wish.published.clone().unwrap_or(FREE_PORTS), self.last);
        let has_choice = range.len() > 1;
        for number in range
            .clone()
            .filter(|n| *n > last)
            .chain(range.filter(|n| *n <= last))
        {
            match self.take(wish, number) {
                Ok(held) => {
                    if wish.published.is_none() {
                        self.last = number;
                    }
                    return Ok(held);
                }
                Err(error) if has_choice && error.kind() == io::ErrorKind::AddrInUse => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Err(format!(
            "failed to bind host port for {}: all ports are allocated",
            wish.port
        ))
    }

    fn take(&self, wish: &PortConfig, number: u16) -> io::Result<Vec<Held>> {
        let addresses = wish
            .address
            .as_ref()
            .map_or(&self.addresses[..], std::slice::from_ref);
        let take = |address: &IpAddr| {
            let host = SocketAddr::new(*address, number);
            let binding = Binding {
                port: wish.port,
                host,
            };
            if self.taken.iter().any(|other| other.clashes(&binding)) {
                let text = format!("Bind for {host} failed: port is already allocated");
                return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
            }
            if self.inherited.iter().any(|old| old.has_socket_of(&binding)) {
                return Ok(Held {
                    binding,
                    _reservation: None,
                    door: None,
                    relay: None,
                });
            }
            Held::take(binding).map_err(|error| {
                let (protocol, why) = (wish.port.protocol.name(), error.to_string().to_lowercase());
                io::Error::new(
                    error.kind(),
                    format!("failed to bind host port {host}/{protocol}: {why}"),
                )
            })
        };
        addresses.iter().map(take).collect()
    }
}

impl LocalNetworks {
    /// Takes a container's ports when a network leads to it, and gives them up when none does any more.
    pub(super) async fn bind(&self, state: &mut State, container: &str) -> Result<()> {
        let sandbox = state.sandbox(container)?;
        let place = &sandbox.place;
        let Some(entrance) = place.entrance(true).or(place.entrance(false)) else {
            sandbox.release().await;
            return Ok(());
        };
        if place.request.ports.is_empty() || !sandbox.held.is_empty() || place.duty != Duty::Serving
        {
            return Ok(());
        }
        let addresses = match Options::of(&*self.get(&entrance.network_id)?)?.binding {
            Some(address) => vec![address],
            None if entrance.address(true).is_none() => vec![any(false)],
            None if sysctl::has_v6() => vec![any(true), any(false)],
            None => vec![any(true)],
        };
        let whose = format!("{} ({})", place.request.name, entrance.id);
        let wishes = place.request.ports.clone();
        let predecessor = place.request.succeeds.clone();
        let inherited = state
            .sandbox(&predecessor)
            .map(|old| old.place.bindings.clone());
        let taken = state
            .sandboxes
            .values()
            .filter(|sandbox| sandbox.place.request.container != predecessor)
            .flat_map(|sandbox| &sandbox.place.bindings);
        let mut search = Search {
            taken: taken.copied().collect(),
            inherited: inherited.unwrap_or_default(),
            addresses,
            last: state.last_port,
        };
        let (held, last) = self
            .on_host(move || (search.all(wishes), search.last))
            .await?;
        let mut held = held.map_err(|why| {
            NetworkError::Failed(format!(
                "driver failed programming external connectivity on endpoint {whose}: {why}"
            ))
        })?;
        state.last_port = last;
        if let Ok(old) = state.sandbox(&predecessor) {
            old.hand_down(&mut held);
        }
        hold(state.sandbox(container)?, held);
        Ok(())
    }

    /// Takes the ports again that an earlier daemon had. What another program has taken meanwhile stays that one's.
    pub(super) async fn bind_again(&self, sandbox: &mut Sandbox) -> Result<()> {
        let bindings = sandbox.place.bindings.clone();
        if !bindings.is_empty() {
            let take = |binding: Binding| {
                let lost = |error: &io::Error| tracing::warn!(%error, "{} is not published any more", binding.host);
                Held::take(binding).inspect_err(lost).ok()
            };
            hold(
                sandbox,
                self.on_host(move || bindings.into_iter().filter_map(take).collect())
                    .await?,
            );
        }
        Ok(())
    }

    async fn on_host<T: Send + 'static>(
        &self,
        open: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let runtime = tokio::runtime::Handle::current();
        let open = move || {
            let _runtime = runtime.enter();
            open()
        };
        Ok(self.0.host.run(open).await?)
    }

    /// Makes a container's ports lead to where it is now.
    pub(super) async fn publish(&self, state: &mut State, container: &str) -> Result<()> {
        let Sandbox { place, held, .. } = state.sandbox(container)?;
        if place.request.ports.is_empty() {
            return Ok(());
        }
        for held in held {
            // Many servers listen on IPv4 alone.
            let to = held
                .binding
                .target(place, true)
                .or(held.binding.target(place, false));
            if held.relay.as_ref().map(|(old, _)| *old) != to {
                held.relay = held
                    .door
                    .as_ref()
                    .zip(to)
                    .map(|(door, to)| (to, door.serve(&self.0.host, to)));
            }
        }
        self.filter(state).await?;
        self.forget_flows(&state.sandbox(container)?.place).await;
        Ok(())
    }

    /// A client of datagrams that never changes its port would be led the old way for ever.
    pub(super) async fn forget_flows(&self, place: &Place) {
        let bindings = place
            .bindings
            .iter()
            .filter(|b| b.port.protocol == Protocol::Udp);
        let ports: Vec<u16> = bindings.map(|binding| binding.host.port()).collect();
        if !ports.is_empty() {
            let forget = move || note(nft::forget_ports(&ports).map_err(crate::PlaneError::from));
            note(self.0.host.run(forget).await);
        }
    }
}

fn hold(sandbox: &mut Sandbox, held: Vec<Held>) {
    sandbox.place.bindings = held.iter().map(|held| held.binding).collect();
    sandbox.held = held;
}
