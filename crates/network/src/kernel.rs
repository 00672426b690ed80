//! The edge to the kernel's network: namespaces, devices, addresses, routes and tables of neighbours.
//!
//! Nothing here decides anything: each function does one thing and says what it tried when the kernel refuses.

mod address;
mod apart;
mod changes;
mod device;
mod layer2;
mod links;
mod mac;
mod namespace;
mod neighbour;
mod reserve;
mod stacked;
pub(crate) mod sysctl;
mod tcp;
mod way_back;
pub(crate) mod wireguard;

pub(crate) use address::Owned;
pub(crate) use changes::{Changed, Changes};
pub(crate) use device::{Veth, Vxlan, delete_now};
pub(crate) use layer2::LAYER2_GROUP;
pub(crate) use links::{Kind, Link, Links};
pub(crate) use mac::Mac;
pub(crate) use namespace::Namespace;
pub(crate) use neighbour::{Forwarding, Neighbour};
#[cfg(test)]
pub(crate) use reserve::sctp;
pub(crate) use reserve::{Reservation, reserve};
pub(crate) use stacked::Stacked;
pub(crate) use tcp::Tcp;
pub(crate) use way_back::WayBack;

use std::io;

/// What was tried, and what the kernel said.
#[derive(Debug, thiserror::Error)]
#[error("cannot {tried}")]
pub struct KernelError {
    /// As in "cannot make the bridge x".
    tried: String,
    #[source]
    source: io::Error,
}

impl KernelError {
    /// The kernel's answer was this number of an error.
    pub(crate) fn is(&self, number: i32) -> bool {
        self.source.raw_os_error() == Some(number)
    }
}

/// Names what was tried.
pub(crate) trait Tried<T> {
    fn tried(self, what: impl FnOnce() -> String) -> Result<T, KernelError>;
}

impl<T, E: Cause> Tried<T> for Result<T, E> {
    fn tried(self, what: impl FnOnce() -> String) -> Result<T, KernelError> {
        self.map_err(|error| KernelError {
            tried: what(),
            source: error.cause(),
        })
    }
}

/// Errors of the kernel in the shapes that libraries give them.
pub(crate) trait Cause {
    fn cause(self) -> io::Error;
}

impl Cause for io::Error {
    fn cause(self) -> io::Error {
        self
    }
}

impl Cause for nix::errno::Errno {
    fn cause(self) -> io::Error {
        self.into()
    }
}

impl Cause for rtnetlink::Error {
    fn cause(self) -> io::Error {
        match self {
            rtnetlink::Error::NetlinkError(message) => message.to_io(),
            other => io::Error::other(other),
        }
    }
}
