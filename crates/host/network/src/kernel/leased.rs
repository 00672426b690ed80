//! Leased addresses: they receive traffic and expire, add no route, and are not chosen as the source of traffic.
//!
//! Each has the longest prefix, so it is neither the primary nor a secondary address of a subnet, and its removal affects
//! no other. The kernel's source selection skips IPv4 addresses with host scope, and avoids deprecated IPv6 addresses.

use super::address::owned;
use super::{AssignedAddress, KernelContext, KernelError, Link, Links};
use futures_util::TryStreamExt;
use ipnet::IpNet;
use netlink_packet_route::address::{
    AddressAttribute, AddressFlags, AddressHeaderFlags, AddressMessage, AddressScope, CacheInfo,
};
use std::net::IpAddr;

/// Makes the label of a leased IPv4 address differ from its device's name. Programs that ask for the address of a
/// device get the first one with that name, and the kernel sorts host scope first.
const LABEL_SUFFIX: &str = ":f";

/// All addresses of a host.
#[derive(Default)]
pub(crate) struct HostAddresses {
    pub(crate) leased: Vec<AssignedAddress>,
    pub(crate) others: Vec<AssignedAddress>,
}

/// Whether an address has the form that [`Links::lease`] gives it. Those of DHCP and of operators differ.
pub(crate) fn is_leased(message: &AddressMessage) -> bool {
    let header = &message.header;
    let is_marked = match owned(message).map(|own| own.address) {
        Some(IpNet::V4(own)) => own.prefix_len() == 32 && header.scope == AddressScope::Host,
        Some(IpNet::V6(own)) => {
            own.prefix_len() == 128 && header.flags.contains(AddressHeaderFlags::Nodad)
        }
        None => false,
    };
    let is_deprecated = |attribute: &AddressAttribute| matches!(attribute, AddressAttribute::CacheInfo(times) if times.ifa_preferred == 0 && times.ifa_valid != u32::MAX);
    is_marked && message.attributes.iter().any(is_deprecated)
}

impl Links {
    /// All addresses of all devices, the leased ones apart.
    pub(crate) async fn host_addresses(&self) -> Result<HostAddresses, KernelError> {
        let all: Result<Vec<AddressMessage>, _> =
            self.handle.address().get().execute().try_collect().await;
        let mut sorted = HostAddresses::default();
        for message in all.tried(|| "list the addresses of this host".to_owned())? {
            match is_leased(&message) {
                true => sorted.leased.extend(owned(&message)),
                false => sorted.others.extend(owned(&message)),
            }
        }
        Ok(sorted)
    }

    /// Adds an address for this many seconds. Unless this is a renewal, it fails if the device has the address.
    pub(crate) async fn lease(
        &self,
        link: &Link,
        address: IpAddr,
        seconds: u32,
        is_renewal: bool,
    ) -> Result<(), KernelError> {
        let length = IpNet::from(address).prefix_len();
        let mut request = self.handle.address().add(link.index, address, length);
        let message = request.message_mut();
        let mut times = CacheInfo::default();
        times.ifa_valid = seconds;
        let flags = AddressFlags::Nodad | AddressFlags::Noprefixroute;
        let more = [
            AddressAttribute::CacheInfo(times),
            AddressAttribute::Flags(flags),
        ];
        message.attributes.extend(more);
        if address.is_ipv4() {
            message.header.scope = AddressScope::Host;
            let label = format!("{}{LABEL_SUFFIX}", link.name);
            let label = (label.len() < libc::IFNAMSIZ).then_some(AddressAttribute::Label(label));
            message.attributes.extend(label);
        }
        let request = match is_renewal {
            true => request.replace(),
            false => request,
        };
        let done = request.execute().await;
        done.tried(|| format!("add the address {address} to {}", link.name))
    }

    /// Removes a leased address, if it still exists.
    pub(crate) async fn end_lease(&self, leased: &AssignedAddress) -> Result<(), KernelError> {
        let (address, length) = (leased.address.addr(), leased.address.prefix_len());
        let mut request = self.handle.address().add(leased.device, address, length);
        let message = request.message_mut().clone();
        let done = self.handle.address().del(message).execute().await;
        match done.tried(|| format!("remove the address {address}")) {
            Err(error) if error.is(libc::EADDRNOTAVAIL) || error.is(libc::ENODEV) => Ok(()),
            done => done,
        }
    }
}
