//! Neighbour entries (IP address to MAC address) and forwarding entries (MAC address to port or host).

use super::{KernelContext, KernelError, Links, Mac};
use futures_util::TryStreamExt;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use std::net::IpAddr;

/// A permanent neighbour entry on a device. The bridge answers for it instead of flooding the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Neighbour {
    pub(crate) device: u32,
    pub(crate) address: IpAddr,
    pub(crate) mac: Mac,
}

/// A forwarding database entry: where frames for a MAC address are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Forwarding {
    /// A port of a bridge.
    pub(crate) device: u32,
    pub(crate) mac: Mac,
    /// The remote host, for an entry in a VXLAN device's own table. `None` for a bridge entry that selects this port.
    pub(crate) host: Option<IpAddr>,
}

impl Links {
    /// The permanent neighbours of all devices.
    pub(crate) async fn neighbours(&self) -> Result<Vec<Neighbour>, KernelError> {
        let mut all = Vec::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            all.extend(self.dump(family).await?.iter().filter_map(neighbour));
        }
        Ok(all)
    }

    /// The static (not learned) forwarding entries of all devices.
    pub(crate) async fn forwarding(&self) -> Result<Vec<Forwarding>, KernelError> {
        let all = self.dump(AddressFamily::Bridge).await?;
        Ok(all.iter().filter_map(forwarding).collect())
    }

    async fn dump(&self, family: AddressFamily) -> Result<Vec<NeighbourMessage>, KernelError> {
        let request = self.handle.neighbours().get().set_address_family(family);
        let answers = request.execute().try_collect().await;
        answers.tried(|| format!("list neighbours ({family:?})"))
    }

    /// Adds a neighbour entry, replacing any other for the same address.
    pub(crate) async fn put_neighbour(&self, new: Neighbour) -> Result<(), KernelError> {
        self.count_change();
        let request = self.handle.neighbours().add(new.device, new.address);
        let request = request.link_layer_address(&new.mac.0).replace();
        let done = request.execute().await;
        done.tried(|| {
            format!(
                "write the neighbour {} with address {}",
                new.address, new.mac
            )
        })
    }

    pub(crate) async fn remove_neighbour(&self, old: Neighbour) -> Result<(), KernelError> {
        let mut request = self.handle.neighbours().add(old.device, old.address);
        let message = request.message_mut().clone();
        let done = self.handle.neighbours().del(message).execute().await;
        done.tried(|| format!("remove the neighbour {}", old.address))
    }

    /// Adds a forwarding entry, replacing any other for the same MAC address.
    pub(crate) async fn put_forwarding(&self, new: Forwarding) -> Result<(), KernelError> {
        self.count_change();
        let request = self.handle.neighbours().add_bridge(new.device, &new.mac.0);
        let request = match new.host {
            Some(host) => request.flags(NeighbourFlags::Own).destination(host),
            None => request
                .flags(NeighbourFlags::Controller)
                .state(NeighbourState::Noarp),
        };
        let done = request.replace().execute().await;
        done.tried(|| format!("add the forwarding entry for {}", new.describe()))
    }

    pub(crate) async fn remove_forwarding(&self, old: Forwarding) -> Result<(), KernelError> {
        let request = self.handle.neighbours().add_bridge(old.device, &old.mac.0);
        let mut request = match old.host {
            Some(host) => request.flags(NeighbourFlags::Own).destination(host),
            None => request.flags(NeighbourFlags::Controller),
        };
        let message = request.message_mut().clone();
        let done = self.handle.neighbours().del(message).execute().await;
        done.tried(|| format!("remove the forwarding entry for {}", old.describe()))
    }
}

impl Forwarding {
    fn describe(&self) -> String {
        match self.host {
            Some(host) => format!("{} on host {host}", self.mac),
            None => format!("{} through the tunnels", self.mac),
        }
    }
}

fn neighbour(message: &NeighbourMessage) -> Option<Neighbour> {
    if message.header.state != NeighbourState::Permanent {
        return None;
    }
    let address = message
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(address)) => {
                Some((*address).into())
            }
            NeighbourAttribute::Destination(NeighbourAddress::Inet6(address)) => {
                Some((*address).into())
            }
            _ => None,
        });
    Some(Neighbour {
        device: message.header.ifindex,
        address: address?,
        mac: mac(message)?,
    })
}

fn forwarding(message: &NeighbourMessage) -> Option<Forwarding> {
    let own = message.header.flags.contains(NeighbourFlags::Own);
    let by_hand = match message.header.state {
        NeighbourState::Permanent => own,
        NeighbourState::Noarp => !own,
        _ => false,
    };
    let host = message
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => host(bytes),
            _ => None,
        });
    // The device's own address is permanent too, but has no destination.
    if !by_hand || own != host.is_some() {
        return None;
    }
    Some(Forwarding {
        device: message.header.ifindex,
        mac: mac(message)?,
        host,
    })
}

fn host(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

fn mac(message: &NeighbourMessage) -> Option<Mac> {
    message
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            NeighbourAttribute::LinkLayerAddress(bytes) => {
                bytes.as_slice().try_into().ok().map(Mac)
            }
            _ => None,
        })
}
