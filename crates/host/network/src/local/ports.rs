//! Published ports. The kernel forwards clients to the container, and a socket reserves the port. For IPv6, the socket
//! also relays the clients that the kernel cannot forward: those from `::1`, and those to containers without IPv6.

use super::addresses::any;
use super::error::{NetworkError, Result, note};
use super::options::Options;
use super::succession::Duty;
use super::{Binding, LocalNetworks, NetworkSandbox, PortConfig, Sandbox, State};
use crate::kernel::{Reservation, reserve, sysctl};
use crate::nft::{self, Forward};
use crate::plane::relays::{RelayListener, listen};
use model::network::Protocol;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use tokio_util::task::AbortOnDropHandle;

/// The range for automatically assigned ports. As in Docker, it is Linux's ephemeral range, above that of services.
const FREE_PORTS: RangeInclusive<u16> = 32_768..=60_999;

/// A host port that this daemon has bound.
pub(super) struct BoundPort {
    binding: Binding,
    _reservation: Option<Reservation>,
    listener: Option<RelayListener>,
    /// The listener's relay target, and the task that serves it.
    relay: Option<(SocketAddr, AbortOnDropHandle<()>)>,
}

impl BoundPort {
    /// Binds the port in the current thread's network namespace.
    fn take(binding: Binding) -> io::Result<BoundPort> {
        let (protocol, place) = (binding.port.protocol, binding.host);
        let (_reservation, listener) = match place {
            SocketAddr::V4(_) => (Some(reserve(protocol, place)?), None),
            SocketAddr::V6(_) if protocol == Protocol::Sctp => (None, None),
            SocketAddr::V6(_) => (
                None,
                Some(RelayListener::of(protocol, listen(protocol, place)?)?),
            ),
        };
        Ok(BoundPort {
            binding,
            _reservation,
            listener,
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

    fn target(&self, place: &NetworkSandbox, v4: bool) -> Option<SocketAddr> {
        Some(
            (
                place.port_endpoint(v4)?.address(v4)?.addr(),
                self.port.number,
            )
                .into(),
        )
    }
}

impl Sandbox {
    pub(super) fn forwards(&self) -> impl Iterator<Item = Forward> {
        self.held.iter().filter_map(|BoundPort { binding, .. }| {
            let to = binding.target(&self.place, binding.host.is_ipv4())?;
            Some(Forward {
                protocol: binding.port.protocol,
                from: binding.host,
                to,
            })
        })
    }

    /// Hands over the sockets that the successor needs, so that they are never closed.
    fn hand_over(&mut self, wanted: &mut [BoundPort]) {
        let mut kept = Vec::new();
        let socket = |it: &BoundPort| (it.binding.port.protocol, it.binding.host);
        let mut wanted = BTreeMap::from_iter(wanted.iter_mut().map(|new| (socket(new), new)));
        for own in self.held.drain(..) {
            match wanted.remove(&socket(&own)) {
                Some(new) => {
                    *new = BoundPort {
                        binding: new.binding,
                        ..own
                    }
                }
                None => kept.push(own),
            }
        }
        hold(self, kept);
    }

    /// Releases the ports, and returns once they can be bound again.
    pub(super) async fn release(&mut self) {
        self.place.bindings.clear();
        let listeners: Vec<RelayListener> = self
            .held
            .drain(..)
            .filter_map(|held| held.listener)
            .collect();
        for listener in listeners {
            listener.close().await;
        }
    }
}

/// Bindings by their port on the host. A container may publish tens of thousands.
struct ByPort(BTreeMap<u16, Vec<Binding>>);

impl ByPort {
    fn of(bindings: impl IntoIterator<Item = Binding>) -> ByPort {
        let mut all = ByPort(BTreeMap::new());
        all.add(bindings);
        all
    }

    fn add(&mut self, bindings: impl IntoIterator<Item = Binding>) {
        for binding in bindings {
            self.0.entry(binding.host.port()).or_default().push(binding);
        }
    }

    fn at(&self, port: u16) -> impl Iterator<Item = &Binding> {
        self.0.get(&port).into_iter().flatten()
    }
}

/// Finds ports for one container.
struct Search {
    /// The bindings of other containers.
    taken: ByPort,
    /// The predecessor's bindings. Their sockets are handed over once all ports are found.
    inherited: ByPort,
    /// The addresses for ports that specify none.
    addresses: Vec<IpAddr>,
    /// Ports are assigned round-robin, so that a container does not get the clients of one that has just exited.
    last: u16,
}

impl Search {
    fn all(&mut self, mut configs: Vec<PortConfig>) -> std::result::Result<Vec<BoundPort>, String> {
        // Bind the most constrained ports first, so that a range does not take a port that another mapping requires.
        configs.sort_by_key(|config| {
            config
                .published
                .as_ref()
                .map_or(usize::MAX, |ports| ports.len())
        });
        let mut all = Vec::new();
        for config in &configs {
            let held = self.one(config)?;
            self.taken.add(held.iter().map(|held| held.binding));
            all.extend(held);
        }
        Ok(all)
    }

    fn one(&mut self, config: &PortConfig) -> std::result::Result<Vec<BoundPort>, String> {
        let (range, last) = (config.published.clone().unwrap_or(FREE_PORTS), self.last);
        let has_choice = range.len() > 1;
        for number in range
            .clone()
            .filter(|n| *n > last)
            .chain(range.filter(|n| *n <= last))
        {
            match self.take(config, number) {
                Ok(held) => {
                    if config.published.is_none() {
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
            config.port
        ))
    }

    fn take(&self, config: &PortConfig, number: u16) -> io::Result<Vec<BoundPort>> {
        let addresses = config
            .address
            .as_ref()
            .map_or(&self.addresses[..], std::slice::from_ref);
        let take = |address: &IpAddr| {
            let host = SocketAddr::new(*address, number);
            let binding = Binding {
                port: config.port,
                host,
            };
            if self.taken.at(number).any(|other| other.clashes(&binding)) {
                let text = format!("Bind for {host} failed: port is already allocated");
                return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
            }
            if self
                .inherited
                .at(number)
                .any(|old| old.has_socket_of(&binding))
            {
                return Ok(BoundPort {
                    binding,
                    _reservation: None,
                    listener: None,
                    relay: None,
                });
            }
            BoundPort::take(binding).map_err(|error| {
                let (protocol, why) = (
                    config.port.protocol.name(),
                    error.to_string().to_lowercase(),
                );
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
    /// Binds a container's ports if one of its networks can forward to it, and releases them otherwise.
    pub(super) async fn bind(&self, state: &mut State, container: &str) -> Result<()> {
        let sandbox = state.sandbox(container)?;
        let place = &sandbox.place;
        let Some(port_endpoint) = place.port_endpoint(true).or(place.port_endpoint(false)) else {
            sandbox.release().await;
            return Ok(());
        };
        if place.request.ports.is_empty() || !sandbox.held.is_empty() || place.duty != Duty::Serving
        {
            return Ok(());
        }
        let addresses = match Options::of(&*self.get(&port_endpoint.network_id)?)?.binding {
            Some(address) => vec![address],
            None if port_endpoint.address(true).is_none() => vec![any(false)],
            None if sysctl::has_v6() => vec![any(true), any(false)],
            None => vec![any(true)],
        };
        let whose = format!("{} ({})", place.request.name, port_endpoint.id);
        let configs = place.request.ports.clone();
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
            taken: ByPort::of(taken.copied()),
            inherited: ByPort::of(inherited.unwrap_or_default()),
            addresses,
            last: state.last_port,
        };
        let (held, last) = self
            .on_host(move || (search.all(configs), search.last))
            .await?;
        let mut held = held.map_err(|why| {
            NetworkError::Failed(format!(
                "driver failed programming external connectivity on endpoint {whose}: {why}"
            ))
        })?;
        state.last_port = last;
        if let Ok(old) = state.sandbox(&predecessor) {
            old.hand_over(&mut held);
        }
        hold(state.sandbox(container)?, held);
        Ok(())
    }

    /// Binds an earlier daemon's ports again, except those that another process has taken in the meantime.
    pub(super) async fn bind_again(&self, sandbox: &mut Sandbox) -> Result<()> {
        let bindings = sandbox.place.bindings.clone();
        if !bindings.is_empty() {
            let take = |binding: Binding| {
                let lost = |error: &io::Error| tracing::warn!(%error, "{} is not published any more", binding.host);
                BoundPort::take(binding).inspect_err(lost).ok()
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

    /// Forwards a container's ports to its current addresses.
    pub(super) async fn publish(&self, state: &mut State, container: &str) -> Result<()> {
        let Sandbox { place, held, .. } = state.sandbox(container)?;
        if place.request.ports.is_empty() {
            return Ok(());
        }
        for held in held {
            // Many servers listen only on IPv4.
            let to = held
                .binding
                .target(place, true)
                .or(held.binding.target(place, false));
            if held.relay.as_ref().map(|(old, _)| *old) != to {
                held.relay = held
                    .listener
                    .as_ref()
                    .zip(to)
                    .map(|(listener, to)| (to, listener.serve(&self.0.host, to)));
            }
        }
        self.filter(state).await?;
        self.forget_flows(&state.sandbox(container)?.place).await;
        Ok(())
    }

    /// Flushes conntrack entries. Otherwise a UDP client with a fixed source port would keep its old destination.
    pub(super) async fn forget_flows(&self, place: &NetworkSandbox) {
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

fn hold(sandbox: &mut Sandbox, held: Vec<BoundPort>) {
    sandbox.place.bindings = held.iter().map(|held| held.binding).collect();
    sandbox.held = held;
}
