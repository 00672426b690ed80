//! One floating address on this host: its entry in the kernel, and the socket for its announcements.

use super::claim::Claim;
use super::{FloatingError, device, frame};
use crate::kernel::{HostAddresses, Link, Links, Mac, Namespace, PacketSocket};
use model::address::HeldAddress;
use std::net::IpAddr;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// How often an address is renewed within its lifetime. It outlasts its daemon by at least five sixths of that.
const RENEWALS: u32 = 6;

pub(super) struct Holding {
    pub(super) held: HeldAddress,
    pub(super) claim: Claim,
    /// False once the address only remains to be removed.
    pub(super) is_wanted: bool,
    pub(super) failure: Option<FloatingError>,
    /// When the address has to be renewed. `None` unless this daemon has put it on a device.
    pub(super) renews_at: Option<Instant>,
    /// `None` on a device without Ethernet, which has no neighbours to tell.
    announcer: Option<Announcer>,
}

struct Announcer {
    device: u32,
    mac: Mac,
    socket: PacketSocket,
}

impl Holding {
    pub(super) fn new(held: HeldAddress) -> Holding {
        Holding {
            claim: Claim::new(held.generation),
            held,
            is_wanted: true,
            failure: None,
            renews_at: None,
            announcer: None,
        }
    }

    /// An address of an earlier daemon.
    pub(super) fn adopted(held: HeldAddress) -> Holding {
        let mut holding = Holding::new(held);
        holding.claim.listen_first(Instant::now());
        holding
    }

    /// Whether its device was not connected at the last check. It is then watched even after the address has moved, so
    /// that the leader knows when this host could hold it again.
    pub(super) fn is_unplugged(&self) -> bool {
        (self.failure.as_ref()).is_some_and(FloatingError::is_unplugged)
    }

    fn address(&self) -> IpAddr {
        self.held.address.addr()
    }

    /// Adds, renews or removes the address, as the claim and the host's devices require.
    pub(super) async fn follow(
        &mut self,
        host: &Namespace,
        links: &Links,
        all: &HostAddresses,
        lifetime: Duration,
    ) -> Result<(), FloatingError> {
        let (address, renews_at) = (self.address(), self.renews_at.take());
        let leased = all.leased.iter();
        let leased = Vec::from_iter(leased.filter(|own| own.address.addr() == address));
        let current = leased.first().map(|own| own.device);
        let current = current.or(self.announcer.as_ref().map(|known| known.device));
        let link = if !self.is_wanted && self.is_unplugged() {
            match device::choose(links, &self.held, &all.others, current).await {
                Err(error) if error.is_unplugged() => Err(error),
                _ => Ok(None),
            }
        } else if !self.is_wanted {
            Ok(None)
        } else if all.others.iter().any(|own| own.address.addr() == address) {
            Err(FloatingError::Taken(address))
        } else {
            match device::choose(links, &self.held, &all.others, current).await {
                // The address may be where it belongs.
                Err(error @ FloatingError::Kernel(_)) => return Err(error),
                chosen => chosen.map(Some),
            }
        };
        let target = link.iter().flatten().find(|_| self.claim.holds());
        let target = target.map(|link| link.index);
        for misplaced in leased.iter().filter(|own| Some(own.device) != target) {
            links.end_lease(misplaced).await?;
        }
        let Some(link) = link? else {
            return Ok(());
        };
        // Listen first: a holder that hears no rival would never give way.
        self.listen(host, &link).await?;
        if !self.claim.holds() {
            return Ok(());
        }
        let (now, is_there) = (
            Instant::now(),
            leased.iter().any(|own| own.device == link.index),
        );
        self.renews_at = renews_at.filter(|at| is_there && now < *at);
        if self.renews_at.is_none() {
            let seconds = lifetime.as_secs() as u32;
            match links.lease(&link, address, seconds, is_there).await {
                Err(error)
                    if address.is_ipv6()
                        && (error.is(libc::EACCES) || error.is(libc::EOPNOTSUPP)) =>
                {
                    return Err(FloatingError::NoIpv6(link.name));
                }
                done => done?,
            }
            self.renews_at = Some(now + lifetime / RENEWALS);
        }
        if !is_there {
            tracing::info!(%address, device = link.name, "added a floating address");
            self.claim.repeat();
        }
        Ok(())
    }

    async fn listen(&mut self, host: &Namespace, link: &Link) -> Result<(), FloatingError> {
        self.announcer
            .take_if(|known| (known.device, Some(known.mac)) != (link.index, link.mac));
        if let (None, Some(mac)) = (&self.announcer, link.mac) {
            let socket = PacketSocket::open(host, link, frame::filter(self.address())).await?;
            self.announcer = Some(Announcer {
                device: link.index,
                mac,
                socket,
            });
            self.claim.repeat();
        }
        Ok(())
    }

    /// The socket, if the host has the address.
    fn speaker(&self) -> Option<&Announcer> {
        self.announcer.as_ref().filter(|_| self.renews_at.is_some())
    }

    /// When the next announcement is due, if there is one.
    pub(super) fn announces_at(&self, now: Instant) -> Option<Instant> {
        self.speaker().and(self.claim.announces_at(now))
    }

    /// Announces the address if that is due.
    pub(super) fn announce(&mut self, now: Instant) {
        if self.speaker().is_some()
            && let Some(generation) = self.claim.announce(now)
            && let Some(Announcer { mac, socket, .. }) = self.speaker()
        {
            for frame in frame::announcements(*mac, self.address(), generation) {
                if let Err(error) = socket.send(&frame) {
                    tracing::debug!(%error, "an announcement of {} was not sent", self.address());
                }
            }
        }
    }

    /// Reads one frame. Returns its sender and generation if it is an announcement by another device.
    pub(super) fn poll_heard(&self, context: &mut Context<'_>) -> Poll<Option<(Mac, u64)>> {
        let Some(Announcer { mac, socket, .. }) = &self.announcer else {
            return Poll::Pending;
        };
        let frame = ready!(socket.poll_frame(context)).unwrap_or_default();
        Poll::Ready(frame::read(&frame, self.address()).filter(|(sender, _)| sender != mac))
    }
}
