//! The resolver that containers have at 127.0.0.11.
//!
//! It resolves the names on a container's networks from a [`Zone`] that tracks the desired state, and forwards all
//! other queries to the host's name servers. `answer` computes replies without any I/O. `message` implements the wire
//! format by hand, because the existing crates pull in a dozen dependencies.

mod answer;
mod exception;
mod message;
mod resolver;
mod socket_store;
mod sockets;
#[cfg(test)]
mod tests;
mod upstreams;

pub(crate) use exception::Exception;
pub use exception::{Exceptions, Query};
pub use resolver::Resolver;
pub(crate) use socket_store::SocketStore;
pub use sockets::{SocketError, Sockets};
pub use upstreams::Upstreams;

use crate::{Bag, Shards};
use std::net::IpAddr;
use std::sync::Arc;

/// The names visible to containers on one set of networks. The first network that has a name resolves it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zone(pub Vec<Arc<Names>>);

/// The names on one network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// The network's name in lower case. On the network `front`, `web` also resolves as `web.front`.
    pub network: String,
    /// The addresses of each name, in lower case and without a trailing dot. A name without addresses still exists, so
    /// queries for it are not forwarded.
    pub addresses: Shards<String, Bag<IpAddr>>,
    /// The name of each address.
    pub reverse: Shards<IpAddr, String>,
    /// The SRV targets of each service port, by RFC 2782 name: `_http._tcp.web`.
    pub listeners: Shards<String, Bag<Listener>>,
}

/// The target of an SRV record: a task and its port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Listener {
    /// The task's own name, which resolves to its addresses.
    pub host: String,
    /// Its port.
    pub port: u16,
}

impl Zone {
    /// The addresses of a name, if it is known.
    pub fn addresses(&self, name: &str) -> Option<&Bag<IpAddr>> {
        let mut networks = self.0.iter();
        networks.find_map(|names| names.find(&names.addresses, name))
    }

    /// The SRV targets for the name of a service port, if the name is known.
    pub fn listeners(&self, name: &str) -> Option<&Bag<Listener>> {
        let mut networks = self.0.iter();
        networks.find_map(|names| names.find(&names.listeners, name))
    }

    /// The name of an address.
    pub fn name(&self, address: &IpAddr) -> Option<&str> {
        let mut networks = self.0.iter();
        let name = networks.find_map(|names| names.reverse.get(address));
        name.map(String::as_str)
    }
}

impl Names {
    fn find<'a, T: Clone>(&self, all: &'a Shards<String, T>, name: &str) -> Option<&'a T> {
        let here = || name.strip_suffix(&self.network)?.strip_suffix('.');
        all.get(name).or_else(|| all.get(here()?))
    }
}
