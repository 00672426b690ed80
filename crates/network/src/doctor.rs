//! Looks for what is wrong between hosts: tries their tunnels for real, and their TCP ports. Nothing changes on a host.
//!
//! Tunnels are tried on a network that exists only for this, in a namespace of its own: whether a host has networks, which
//! addresses it has there and what its packet filter says of containers plays no part. Its packets go the way of all others:
//! by the same UDP port, from the same device, past the same firewalls. When the process ends, however, nothing is left.

mod lab;
mod talk;

use crate::kernel::{KernelError, Link, Links, Namespace};
use crate::plane::PlaneError;
use crate::secure::QUESTION;
use futures_util::future::join_all;
use lab::Lab;
use model::doctor::{Examination, Reached, Tunnels};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, interval, timeout};

/// How long hosts speak with one another, from the question on, which comes to all at about the same moment.
const TALK: Duration = Duration::from_secs(3);
/// It takes some milliseconds to make this host's end of the tunnels. If it takes longer than this, the host is too busy: others
/// may have ended before they are heard, and would seem to be cut off.
const LATE: Duration = Duration::from_millis(1500);
/// Between two packets of a kind to the same host: one that is lost on a busy line is none that is always lost.
const PERIOD: Duration = Duration::from_millis(250);
/// A connection takes a round trip. The kernel sends a lost question again after a second.
const CONNECT: Duration = Duration::from_millis(1200);
/// The balancing leads each one to another task, one of which may just be ending.
const ATTEMPTS: u32 = 2;

/// Speaks with all other hosts that do the same now, through tunnels from this host's address `own`. It has heard of no host
/// when it was too busy to speak soon after `start`, when the question came.
///
/// # Errors
/// When this host can have no tunnels; the error says what is in the way.
pub(crate) async fn try_tunnels(
    host: &Namespace,
    own: IpAddr,
    examination: &Examination,
    start: Instant,
) -> Result<Tunnels, PlaneError> {
    let links = Links::open(host).await?;
    let uplink = uplink(&links, own).await?;
    let lab = Lab::open(&links, &uplink, own, examination).await?;
    let talk = talk::open(&lab).await?;
    let heard = match start.elapsed() > LATE {
        true => Vec::new(),
        false => talk.run(start + TALK).await,
    };
    lab.close().await?;
    Ok(Tunnels {
        device: uplink.name,
        mtu: uplink.mtu,
        heard,
    })
}

/// Sends questions to the port of encrypted tunnels of these hosts, and returns who of them asked here.
pub(crate) async fn ask_encrypted(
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
                        // What cannot be sent does not arrive, and is missed there.
                        let _ = socket.send_to(QUESTION, (*host, port));
                    }
                }
                from = questions.recv() => match from {
                    Ok(from) => {
                        let hosts = asked.iter_mut().zip(hosts);
                        let of_host = hosts.filter(|(_, host)| **host == from);
                        of_host.for_each(|(asked, _)| *asked = true);
                    }
                    // They ask again and again.
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return,
                }
            }
        }
    };
    // Nobody knows when the others have heard enough.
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

/// Connects to all of these at once, and closes the connections again.
pub async fn connect(to: &[SocketAddr]) -> Vec<Reached> {
    join_all(to.iter().map(|addr| reach(*addr))).await
}

async fn reach(addr: SocketAddr) -> Reached {
    let mut reached = Reached::Silent;
    let begin = tokio::time::Instant::now();
    for attempt in 0..ATTEMPTS {
        // Also after a refusal: a host that has just been told of a port opens it a moment later.
        tokio::time::sleep_until(begin + CONNECT * attempt).await;
        reached = match timeout(CONNECT, TcpStream::connect(addr)).await {
            Ok(Ok(_)) => return Reached::Answered,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Reached::Refused,
            // A router or a firewall said that there is no way, or nobody said anything.
            Ok(Err(_)) | Err(_) => Reached::Silent,
        };
    }
    reached
}
