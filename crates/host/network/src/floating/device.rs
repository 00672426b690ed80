//! Chooses the device that gets a floating address.

use super::FloatingError;
use crate::kernel::{AssignedAddress, HOST_ENDPOINT_GROUP, Link, Links};
use model::address::HeldAddress;

/// The requested device, else one in the address's subnet, else the `current` one, else that of the default route.
/// `own` has the host's other addresses, which may be missing for a moment while DHCP replaces them.
pub(super) async fn choose(
    links: &Links,
    held: &HeldAddress,
    own: &[AssignedAddress],
    current: Option<u32>,
) -> Result<Link, FloatingError> {
    let (name, address) = (&held.interface, held.address.addr());
    if !name.is_empty() {
        let found = links.some([name.clone()]).await?.into_values().next();
        return up(found.ok_or_else(|| FloatingError::NoSuchDevice(name.clone()))?);
    }
    let around = own.iter().filter(|own| own.address.contains(&address));
    let within = own
        .iter()
        .filter(|own| held.address.contains(&own.address.addr()));
    for index in around.chain(within).map(|own| own.device).chain(current) {
        // The subnet of the ingress network may overlap the host's.
        let link = links.indexed(index).await?;
        if let Some(link) = link.filter(|link| link.group != HOST_ENDPOINT_GROUP) {
            return up(link);
        }
    }
    let link = match links.default_device(address.is_ipv4()).await? {
        Some(index) => links.indexed(index).await?,
        None => None,
    };
    up(link.ok_or(FloatingError::NoDevice(address))?)
}

fn up(link: Link) -> Result<Link, FloatingError> {
    match (link.up, link.has_carrier) {
        (true, true) => Ok(link),
        (true, false) => Err(FloatingError::NoCarrier(link.name)),
        (false, _) => Err(FloatingError::Down(link.name)),
    }
}
