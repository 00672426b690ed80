//! Asks the link whether a machine has an address.

use super::{FloatingError, device, frame};
use crate::kernel::{Links, Namespace, PacketSocket};
use futures_util::future::BoxFuture;
use model::address::HeldAddress;
use std::future::poll_fn;
use std::time::Duration;
use tokio::time::timeout;

/// The number of probes, as in RFC 5227.
const PROBES: u32 = 3;
/// How long each waits for an answer. The RFC's pauses of seconds are for hosts that start together; a user waits here.
const WAIT: Duration = Duration::from_millis(200);

/// The MAC address of the machine that has the address, which may be this host, on the link where this host would hold
/// it. The calling thread's network namespace is the host's.
///
/// # Errors
/// When this host has no working device for it.
pub fn owner(held: HeldAddress) -> BoxFuture<'static, Result<Option<String>, FloatingError>> {
    let host = Namespace::current();
    Box::pin(async move {
        let (host, address) = (host?, held.address.addr());
        let links = Links::open(&host).await?;
        let own = links.host_addresses().await?.others;
        if let Some(own) = own.iter().find(|it| it.address.addr() == address) {
            let mac = links.indexed(own.device).await?.and_then(|it| it.mac);
            return Ok(mac.map(|it| it.to_string()));
        }
        let link = device::choose(&links, &held, &own, None).await?;
        let Some(mac) = link.mac else {
            return Ok(None);
        };
        let socket = PacketSocket::open(&host, &link, frame::owner_filter(address)).await?;
        for _ in 0..PROBES {
            if let Err(error) = socket.send(&frame::probe(mac, address)) {
                tracing::warn!(%error, "a probe for {address} was not sent");
            }
            let answer = async {
                loop {
                    let frame = poll_fn(|context| socket.poll_frame(context)).await;
                    if let Some(owner) = frame::read_owner(&frame.unwrap_or_default(), address) {
                        return owner;
                    }
                    // The timeout must be able to end a flood of other frames.
                    tokio::task::yield_now().await;
                }
            };
            if let Ok(owner) = timeout(WAIT, answer).await {
                return Ok(Some(owner.to_string()));
            }
        }
        Ok(None)
    })
}
