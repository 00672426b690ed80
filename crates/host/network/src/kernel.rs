//! The interface to kernel networking: namespaces, devices, addresses, routes and neighbour tables.
//!
//! This module has no policy: each function performs one operation, and its error names that operation.

mod address;
mod apart;
mod changes;
mod device;
mod gate_queue;
mod layer2;
mod leased;
mod links;
mod mac;
mod namespace;
mod neighbour;
mod packet;
mod packet_queue;
mod probe;
mod reserve;
mod return_route;
pub(crate) mod socket_counts;
mod stacked;
pub(crate) mod sysctl;
mod tcp;
mod thread;
pub(crate) mod wireguard;

pub(crate) use address::AssignedAddress;
pub(crate) use changes::{AddressChanges, Changed, Changes};
pub(crate) use device::{Veth, Vxlan, delete_now};
pub(crate) use gate_queue::{GateQueue, Packet, Segment};
pub(crate) use layer2::{HOST_ENDPOINT_GROUP, LAYER2_GROUP};
pub(crate) use leased::{HostAddresses, is_leased};
pub(crate) use links::{Kind, Link, Links};
pub(crate) use mac::Mac;
pub(crate) use namespace::Namespace;
pub(crate) use neighbour::{Forwarding, Neighbour};
pub(crate) use packet::{FrameFilter, PacketSocket};
pub(crate) use packet_queue::{PacketQueue, Syn};
pub(crate) use probe::{checksum, probe};
#[cfg(test)]
pub(crate) use reserve::sctp;
pub(crate) use reserve::{Reservation, reserve};
pub(crate) use return_route::ReturnRoute;
pub(crate) use stacked::Stacked;
pub(crate) use tcp::{Connection, Tcp, Transfer};

use std::io;

/// A failed operation, with the kernel's error.
#[derive(Debug, thiserror::Error)]
#[error("cannot {tried}")]
pub struct KernelError {
    /// The operation, as in "cannot create the bridge x".
    tried: String,
    #[source]
    source: io::Error,
}

impl KernelError {
    /// Whether the kernel returned this errno.
    pub(crate) fn is(&self, number: i32) -> bool {
        self.source.raw_os_error() == Some(number)
    }
}

/// Adds the attempted operation to an error.
pub(crate) trait KernelContext<T> {
    fn tried(self, what: impl FnOnce() -> String) -> Result<T, KernelError>;
}

impl<T, E: Cause> KernelContext<T> for Result<T, E> {
    fn tried(self, what: impl FnOnce() -> String) -> Result<T, KernelError> {
        self.map_err(|error| KernelError {
            tried: what(),
            source: error.cause(),
        })
    }
}

/// Converts the libraries' representations of kernel errors.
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
