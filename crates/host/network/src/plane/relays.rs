//! A userspace proxy for published ports over IPv6, where the kernel cannot forward to a member: on `::1`, to which it
//! delivers no replies from other addresses, and on all addresses if the members have no IPv6 (the usual case: many
//! servers listen only on IPv4). Members see the host as the client, and relayed connections close when this process
//! exits. The listening sockets outlive it, so new connections wait for the next daemon.

mod budget;
mod datagrams;
mod streams;

use crate::SocketKeeper;
use crate::kernel::{KernelError, Namespace};
use crate::nft::HostRules;
use model::doctor::Problem;
use model::network::Protocol;
use socket2::{Domain, Socket, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;

/// The listen backlog.
const BACKLOG: i32 = 1024;
/// The prefix of the names under which the sockets are held.
const NAME: &str = "published";

type Port = (Protocol, u16);

/// The relay listeners. Dropping this stops them, but open connections continue.
#[derive(Default)]
pub(crate) struct Relays {
    listening: BTreeMap<Port, AbortOnDropHandle<()>>,
    /// The ports that other processes have bound for IPv6 only.
    busy: BTreeSet<Port>,
    /// Sockets of an earlier daemon.
    left: BTreeMap<Port, OwnedFd>,
    keeper: Option<Arc<dyn SocketKeeper>>,
}

impl Relays {
    /// Takes an earlier daemon's listening sockets out of `kept`.
    pub(crate) fn open(
        keeper: Option<Arc<dyn SocketKeeper>>,
        kept: &mut Vec<(String, OwnedFd)>,
    ) -> Relays {
        let own = kept.extract_if(.., |(name, _)| port(name).is_some());
        let left = own.filter_map(|(name, socket)| Some((port(&name)?, socket)));
        Relays {
            left: left.collect(),
            keeper,
            ..Relays::default()
        }
    }

    /// Listens on the published ports. If another process has bound one, its IPv6 members are removed from the rules.
    pub(crate) async fn follow(
        &mut self,
        host: &Namespace,
        rules: &mut HostRules,
    ) -> Result<(), KernelError> {
        let wanted = ports(rules);
        let known = self.listening.keys().chain(self.left.keys());
        let gone: Vec<Port> = known
            .filter(|port| !wanted.contains(port))
            .copied()
            .collect();
        for port in gone {
            if let Some(serving) = self.listening.remove(&port) {
                // The task owns the socket, which blocks the port until the task has ended.
                serving.abort();
                let _ = serving.await;
            }
            self.left.remove(&port);
            self.forget(port).await;
        }
        self.busy.retain(|port| wanted.contains(port));
        let missing = wanted
            .iter()
            .filter(|port| !self.listening.contains_key(port));
        let missing = missing.map(|port| (*port, self.left.remove(port)));
        let missing: Vec<(Port, Option<OwnedFd>)> = missing.collect();
        if !missing.is_empty() {
            self.listen(host, missing).await?;
        }
        rules.published.retain_mut(|published| {
            if published.address.is_none()
                && self.busy.contains(&(published.protocol, published.port))
            {
                let members = published.members.iter().copied();
                published.members = members.filter(SocketAddr::is_ipv4).collect();
            }
            !published.members.is_empty()
        });
        Ok(())
    }

    async fn forget(&self, port: Port) {
        if let Some(keeper) = &self.keeper
            && let Err(error) = keeper.forget(&name(port)).await
        {
            tracing::debug!(%error, "cannot release the socket of a published port");
        }
    }

    async fn listen(
        &mut self,
        host: &Namespace,
        missing: Vec<(Port, Option<OwnedFd>)>,
    ) -> Result<(), KernelError> {
        for (port, left) in &missing {
            if left.is_none() {
                // A socket that is still held would block the port without anything serving it.
                self.forget(*port).await;
            }
        }
        let open = move || {
            let each = missing.into_iter().map(|(port, left)| {
                let address = (Ipv6Addr::UNSPECIFIED, port.1).into();
                let socket = left.map_or_else(|| listen(port.0, address), |left| Ok(left.into()));
                (port, socket)
            });
            each.collect::<Vec<(Port, io::Result<Socket>)>>()
        };
        let mut busy = BTreeSet::new();
        for (port, socket) in host.run(open).await? {
            let (protocol, number) = port;
            let serving = match socket {
                Ok(socket) => {
                    if let Some(keeper) = &self.keeper
                        && let Err(error) = keeper.keep(&name(port), socket.as_fd()).await
                    {
                        tracing::debug!(%error, "cannot keep the socket of a published port for the next daemon");
                    }
                    let server = (Ipv4Addr::LOCALHOST, number).into();
                    RelayListener::of(protocol, socket).map(|listener| listener.serve(host, server))
                }
                Err(error) => Err(error),
            };
            match serving {
                Ok(serving) => _ = self.listening.insert(port, serving),
                Err(error) => {
                    if !self.busy.contains(&port) {
                        let protocol = protocol.name();
                        tracing::warn!(%error, "{number}/{protocol} is published, but this host cannot bind it for IPv6");
                    }
                    busy.insert(port);
                }
            }
        }
        self.busy = busy;
        Ok(())
    }

    /// Whether another process has bound this TCP port for IPv6.
    pub(crate) fn is_busy(&self, port: u16) -> bool {
        self.busy.contains(&(Protocol::Tcp, port))
    }

    /// Whether another process has bound a published port.
    pub(crate) fn has_port_conflict(&self) -> bool {
        !self.busy.is_empty()
    }

    /// Reports those ports as problems.
    pub(crate) fn problems(&self) -> impl Iterator<Item = Problem> {
        self.busy.iter().map(|(protocol, number)| {
            Problem::warning(
                "published ports",
                format!("port {number}/{} is published, but cannot be bound for IPv6", protocol.name()),
                format!("stop the program that uses it ('ss -6 -lnp sport = :{number}' names it), or publish another port"),
            )
        })
    }
}

fn name((protocol, port): Port) -> String {
    format!("{NAME} {port} {}", protocol.name())
}

fn port(name: &str) -> Option<Port> {
    let mut words = name.strip_prefix(NAME)?.split_whitespace();
    let port = words.next()?.parse().ok()?;
    Some((Protocol::named(words.next()?)?, port))
}

/// The ports that are published on all addresses.
fn ports(rules: &HostRules) -> BTreeSet<Port> {
    let published = rules.published.iter();
    let published = published.filter(|p| p.protocol != Protocol::Sctp && p.address.is_none());
    published
        .map(|published| (published.protocol, published.port))
        // Clients are relayed to 127.0.0.1. Another process on that address must not become reachable from outside.
        .filter(|port| {
            rules
                .shared
                .get(port)
                .is_none_or(|ours| ours.contains(&Ipv4Addr::LOCALHOST))
        })
        .collect()
}

/// Listens on an IPv6 address, in the current thread's network namespace.
pub(crate) fn listen(protocol: Protocol, address: SocketAddr) -> io::Result<Socket> {
    let is_stream = protocol == Protocol::Tcp;
    let kind = if is_stream { Type::STREAM } else { Type::DGRAM };
    let socket = Socket::new(Domain::IPV6, kind, None)?;
    // The IPv4 port is reserved separately.
    socket.set_only_v6(true)?;
    socket.set_reuse_address(is_stream)?;
    socket.bind(&address.into())?;
    if is_stream {
        socket.listen(BACKLOG)?;
    }
    Ok(socket)
}

/// A listening socket whose clients are relayed.
pub(crate) enum RelayListener {
    Streams(Arc<tokio::net::TcpListener>),
    Datagrams(Arc<datagrams::RelaySocket>),
}

impl RelayListener {
    pub(crate) fn of(protocol: Protocol, socket: Socket) -> io::Result<RelayListener> {
        // The flags of an inherited socket may have been changed.
        socket.set_nonblocking(true)?;
        Ok(match protocol {
            Protocol::Tcp => {
                RelayListener::Streams(tokio::net::TcpListener::from_std(socket.into())?.into())
            }
            Protocol::Udp | Protocol::Sctp => {
                RelayListener::Datagrams(datagrams::RelaySocket::of(socket.into())?.into())
            }
        })
    }

    /// Relays clients to `server`, connecting from the namespace `host`.
    pub(crate) fn serve(&self, host: &Namespace, server: SocketAddr) -> AbortOnDropHandle<()> {
        let host = host.clone();
        AbortOnDropHandle::new(match self {
            RelayListener::Streams(socket) => {
                isolation::plain::spawn(streams::serve(host, Arc::clone(socket), server))
            }
            RelayListener::Datagrams(socket) => {
                isolation::plain::spawn(datagrams::serve(host, Arc::clone(socket), server))
            }
        })
    }

    /// Waits until the port is free. The serving task must already be aborted; the runtime drops it on its next turn.
    pub(crate) async fn close(self) {
        let holders = || match &self {
            RelayListener::Streams(socket) => Arc::strong_count(socket),
            RelayListener::Datagrams(socket) => Arc::strong_count(socket),
        };
        while holders() > 1 {
            tokio::task::yield_now().await;
        }
    }
}
