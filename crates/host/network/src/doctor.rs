//! Diagnoses connectivity between hosts by probing their tunnels and TCP ports. It changes nothing on a host.
//!
//! Tunnels are probed on a temporary network in its own namespace, so the host's networks, its addresses on them and
//! its nftables rules for containers do not affect the result. Probes take the same path as real traffic: the same UDP
//! port, device and firewalls. Nothing is left behind, however the process exits.

mod lab;
mod talk;

use crate::kernel::{KernelError, Link, Links, Namespace};
use crate::plane::PlaneError;
use crate::secure::QUESTION;
use futures_util::future::join_all;
use lab::ProbeNetwork;
use model::doctor::{Examination, Reached, Tunnels};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, interval, timeout};

/// How long hosts exchange probes, counted from the request, which reaches all of them at about the same time.
const TALK: Duration = Duration::from_secs(3);
/// Setting up this host's end of the tunnels takes a few milliseconds. If it takes longer than this, the host is too
/// busy: other hosts may finish before their probes are received, and would appear unreachable.
const LATE: Duration = Duration::from_millis(1500);
/// The interval between probes of one kind to one host. Repeating them separates occasional loss from total loss.
const PERIOD: Duration = Duration::from_millis(250);
/// The connect timeout. Connecting takes one round trip, and the kernel retransmits a lost SYN after a second.
const CONNECT: Duration = Duration::from_millis(1200);
/// The load balancer sends each attempt to a different task, and one task may be shutting down.
const ATTEMPTS: u32 = 2;

/// Exchanges probes with all other hosts that are doing the same, through tunnels from this host's address `own`.
/// The result lists no hosts if this host was too busy to begin soon after `start`, the time of the request.
///
/// # Errors
/// Fails if this host cannot set up tunnels.
pub(crate) async fn try_tunnels(
    host: &Namespace,
    own: IpAddr,
    examination: &Examination,
    start: Instant,
) -> Result<Tunnels, PlaneError> {
    let links = Links::open(host).await?;
    let uplink = uplink(&links, own).await?;
    let lab = ProbeNetwork::open(&links, &uplink, own, examination).await?;
    let talk = talk::open(&lab).await?;
    let heard = match start.elapsed() > LATE {
        true => Vec::new(),
        false if examination.hosts.len() < 2 => talk.run(start).await,
        false => talk.run(start + TALK).await,
    };
    lab.close().await?;
    Ok(Tunnels {
        device: uplink.name,
        mtu: uplink.mtu,
        heard,
    })
}

/// Sends probes to the encrypted tunnel port of `hosts`, and returns which of them probed this host.
pub(crate) async fn probe_encrypted(
    host: &Namespace,
    own: IpAddr,
    port: u16,
    mut questions: broadcast::Receiver<IpAddr>,
    hosts: &[IpAddr],
) -> Option<Vec<bool>> {
    let open = move || {
        let socket = UdpSocket::bind((own, 0))?;
        socket.set_nonblocking(true)?;
        Ok::<_, std::io::Error>(socket)
    };
    let socket = host.run(open).await.ok()?.ok()?;
    let mut asked = vec![false; hosts.len()];
    let talk = async {
        let mut ticks = interval(PERIOD);
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    for host in hosts {
                        // The other host reports a probe that cannot be sent as missing.
                        let _ = socket.send_to(QUESTION, (*host, port));
                    }
                }
                from = questions.recv() => match from {
                    Ok(from) => {
                        let hosts = asked.iter_mut().zip(hosts);
                        let of_host = hosts.filter(|(_, host)| **host == from);
                        of_host.for_each(|(asked, _)| *asked = true);
                    }
                    // The other hosts keep sending probes.
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return,
                }
            }
        }
    };
    // Run for the full time: this host cannot know when the others have received enough.
    let _ = timeout(TALK, talk).await;
    Some(asked)
}

async fn uplink(links: &Links, own: IpAddr) -> Result<Link, PlaneError> {
    let mut addresses = links.addresses().await?.into_iter();
    let owned = addresses.find(|owned| owned.address.addr() == own);
    let device = owned.ok_or(PlaneError::NoTunnelAddress)?.device;
    let mut all = links.all().await?.into_values();
    let found = all.find(|link| link.index == device);
    found.ok_or(PlaneError::NoTunnelAddress)
}

/// Connects to all addresses concurrently, and closes the connections again.
pub async fn connect(to: &[SocketAddr]) -> Vec<Reached> {
    join_all(to.iter().map(|addr| reach(*addr))).await
}

async fn reach(addr: SocketAddr) -> Reached {
    let mut reached = Reached::Silent;
    let begin = tokio::time::Instant::now();
    for attempt in 0..ATTEMPTS {
        // Wait after a refusal too: a host that has just learned of a port opens it a moment later.
        tokio::time::sleep_until(begin + CONNECT * attempt).await;
        reached = match timeout(CONNECT, TcpStream::connect(addr)).await {
            Ok(Ok(_)) => return Reached::Answered,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Reached::Refused,
            // A router or firewall reported the address as unreachable, or the attempt timed out.
            Ok(Err(_)) | Err(_) => Reached::Silent,
        };
    }
    reached
}
