//! Published ports over IPv6 where the kernel cannot lead to a member: on `::1`, to which it brings no answer from elsewhere, and
//! on all addresses when the members have none of IPv6, as usual: many servers listen on IPv4 alone. This process passes on what
//! comes there: members see the host, and connections end with the process. The sockets themselves outlive it, so that new
//! connections wait for the next one.

mod budget;
mod datagrams;
mod streams;

use crate::Holder;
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

/// Connections that wait to be taken.
const BACKLOG: i32 = 1024;
/// How names of held sockets begin.
const NAME: &str = "published";

type Port = (Protocol, u16);

/// Listeners end with what holds them; connections live on.
#[derive(Default)]
pub(crate) struct Relays {
    listening: BTreeMap<Port, AbortOnDropHandle<()>>,
    /// Other programs have them for IPv6 alone.
    busy: BTreeSet<Port>,
    /// Sockets of an earlier daemon.
    left: BTreeMap<Port, OwnedFd>,
    holder: Option<Arc<dyn Holder>>,
}

impl Relays {
    /// Goes on with what an earlier daemon listened on, out of all that was `kept`.
    pub(crate) fn open(
        holder: Option<Arc<dyn Holder>>,
        kept: &mut Vec<(String, OwnedFd)>,
    ) -> Relays {
        let own = kept.extract_if(.., |(name, _)| port(name).is_some());
        let left = own.filter_map(|(name, socket)| Some((port(&name)?, socket)));
        Relays {
            left: left.collect(),
            holder,
            ..Relays::default()
        }
    }

    /// Listens for what is published. A port that another program has there is left to it, and is taken out of the rules.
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
            self.listening.remove(&port);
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
        if let Some(holder) = &self.holder
            && let Err(error) = holder.forget(&name(port)).await
        {
            tracing::debug!(%error, "the socket of a published port stays");
        }
    }

    async fn listen(
        &mut self,
        host: &Namespace,
        missing: Vec<(Port, Option<OwnedFd>)>,
    ) -> Result<(), KernelError> {
        for (port, left) in &missing {
            if left.is_none() {
                // One that is held all the same would be in the way, and nobody would hear what comes to it.
                self.forget(*port).await;
            }
        }
        let open = move || {
            let each = missing.into_iter().map(|(port, left)| {
                let place = (Ipv6Addr::UNSPECIFIED, port.1).into();
                let socket = left.map_or_else(|| listen(port.0, place), |left| Ok(left.into()));
                (port, socket)
            });
            each.collect::<Vec<(Port, io::Result<Socket>)>>()
        };
        let mut busy = BTreeSet::new();
        for (port, socket) in host.run(open).await? {
            let (protocol, number) = port;
            let serving = match socket {
                Ok(socket) => {
                    if let Some(holder) = &self.holder
                        && let Err(error) = holder.keep(&name(port), socket.as_fd()).await
                    {
                        tracing::debug!(%error, "the socket of a published port does not outlive this daemon");
                    }
                    let server = (Ipv4Addr::LOCALHOST, number).into();
                    Door::of(protocol, socket).map(|door| door.serve(host, server))
                }
                Err(error) => Err(error),
            };
            match serving {
                Ok(serving) => _ = self.listening.insert(port, serving),
                Err(error) => {
                    if !self.busy.contains(&port) {
                        let protocol = protocol.name();
                        tracing::warn!(%error, "{number}/{protocol} is published, but this host cannot take it over IPv6");
                    }
                    busy.insert(port);
                }
            }
        }
        self.busy = busy;
        Ok(())
    }

    /// A port that is published belongs to another program.
    pub(crate) fn lacks_some(&self) -> bool {
        !self.busy.is_empty()
    }

    /// The same in words for the user.
    pub(crate) fn problems(&self) -> impl Iterator<Item = Problem> {
        self.busy.iter().map(|(protocol, number)| {
            Problem::warning(
                "published ports",
                format!("port {number}/{} is published, but cannot be taken over IPv6", protocol.name()),
                format!("stop the program that has it ('ss -6 -lnp sport = :{number}' names it), or publish another port"),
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

/// What is published on all addresses.
fn ports(rules: &HostRules) -> BTreeSet<Port> {
    let published = rules.published.iter();
    let published = published.filter(|p| p.protocol != Protocol::Sctp && p.address.is_none());
    let published = published.filter(|published| !published.members.is_empty());
    published
        .map(|published| (published.protocol, published.port))
        // Clients are passed on to 127.0.0.1. Another program there is not meant to be reached from outside.
        .filter(|port| {
            rules
                .shared
                .get(port)
                .is_none_or(|ours| ours.contains(&Ipv4Addr::LOCALHOST))
        })
        .collect()
}

/// Listens at an address of IPv6, in the present thread's network namespace.
pub(crate) fn listen(protocol: Protocol, place: SocketAddr) -> io::Result<Socket> {
    let is_stream = protocol == Protocol::Tcp;
    let kind = if is_stream { Type::STREAM } else { Type::DGRAM };
    let socket = Socket::new(Domain::IPV6, kind, None)?;
    // That of IPv4 is reserved.
    socket.set_only_v6(true)?;
    socket.set_reuse_address(is_stream)?;
    socket.bind(&place.into())?;
    if is_stream {
        socket.listen(BACKLOG)?;
    }
    Ok(socket)
}

/// A socket whose clients are passed on.
pub(crate) enum Door {
    Streams(Arc<tokio::net::TcpListener>),
    Datagrams(Arc<datagrams::Asked>),
}

impl Door {
    pub(crate) fn of(protocol: Protocol, socket: Socket) -> io::Result<Door> {
        // What an earlier daemon left may have been changed.
        socket.set_nonblocking(true)?;
        Ok(match protocol {
            Protocol::Tcp => {
                Door::Streams(tokio::net::TcpListener::from_std(socket.into())?.into())
            }
            Protocol::Udp | Protocol::Sctp => {
                Door::Datagrams(datagrams::Asked::of(socket.into())?.into())
            }
        })
    }

    /// Passes them on to `server`, as `host` reaches it.
    pub(crate) fn serve(&self, host: &Namespace, server: SocketAddr) -> AbortOnDropHandle<()> {
        let host = host.clone();
        AbortOnDropHandle::new(match self {
            Door::Streams(socket) => tokio::spawn(streams::serve(host, Arc::clone(socket), server)),
            Door::Datagrams(socket) => {
                tokio::spawn(datagrams::serve(host, Arc::clone(socket), server))
            }
        })
    }

    /// Returns when its port is free. Serving must have been given up: the runtime drops what is aborted at its next turn.
    pub(crate) async fn close(self) {
        let holders = || match &self {
            Door::Streams(socket) => Arc::strong_count(socket),
            Door::Datagrams(socket) => Arc::strong_count(socket),
        };
        while holders() > 1 {
            tokio::task::yield_now().await;
        }
    }
}
