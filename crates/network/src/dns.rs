//! The resolver that containers have at 127.0.0.11.
//!
//! It answers for the names on a container's networks, from a [`Zone`] that follows the plan, and asks the servers of the
//! host for everything else. What it answers is decided in `answer`, without any I/O; `message` is the wire format,
//! written by hand because the crates for it bring a dozen others along.

mod answer;
mod keeping;
mod message;
mod resolver;
mod sockets;
#[cfg(test)]
mod tests;
mod upstreams;

pub(crate) use keeping::Keeping;
pub use resolver::Resolver;
pub use sockets::{SocketError, Sockets};
pub use upstreams::Upstreams;

use crate::{Bag, Shards};
use std::net::IpAddr;
use std::sync::Arc;

/// What the containers of one set of networks may ask: the first network that has a name answers for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zone(pub Vec<Arc<Names>>);

/// The names on one network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// The network's own name in lower case: `web` there is also `web.front`.
    pub network: String,
    /// Each name in lower case and without a dot at its end. One without addresses is known all the same: nobody else is asked
    /// for it.
    pub addresses: Shards<String, Bag<IpAddr>>,
    /// The name of each address.
    pub reverse: Shards<IpAddr, String>,
    /// Where a service listens, by the name that RFC 2782 gives it: `_http._tcp.web`.
    pub listeners: Shards<String, Bag<Listener>>,
}

/// A task that listens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Listener {
    /// Its own name, which has addresses.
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

    /// Who listens under the name of a service's port, if it is known.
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
