//! The probes that hosts exchange through the tunnels: repeated datagrams of each kind, and one TCP connection.

use super::PERIOD;
use super::lab::ProbeNetwork;
use crate::kernel::{KernelContext, KernelError};
use futures_util::future::join_all;
use model::doctor::Heard;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::sync::Mutex;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};

/// The port for both UDP and TCP.
const PORT: u16 = 4789;
/// The delay after an error, which could otherwise recur immediately.
const PAUSE: Duration = Duration::from_millis(10);
/// The size of the IPv4 and UDP headers.
const HEADERS: usize = 28;
/// The bytes sent on a connection: enough for several packets, to exercise segmentation offload where available.
const STREAM: usize = 16 << 10;

/// The first byte of a packet.
const SMALL: u8 = 1;
const SUMMED: u8 = 2;
const LARGE: u8 = 3;

/// The sockets on the probe network.
pub(super) struct ProbeSockets {
    own: Ipv4Addr,
    addresses: Vec<Ipv4Addr>,
    /// Receives all datagrams, and sends those with a checksum.
    summed: tokio::net::UdpSocket,
    plain: tokio::net::UdpSocket,
    listener: tokio::net::TcpListener,
    /// One socket for the connection to each host.
    clients: Vec<TcpSocket>,
    large: Vec<u8>,
}

pub(super) async fn open(lab: &ProbeNetwork) -> Result<ProbeSockets, KernelError> {
    let (own, count) = (lab.own, lab.addresses.len());
    let open = move || {
        let summed = UdpSocket::bind((own, PORT))?;
        let plain = UdpSocket::bind((own, 0))?;
        set(&plain, libc::SOL_SOCKET, libc::SO_NO_CHECK, 1)?;
        let listener = TcpListener::bind((own, PORT))?;
        for socket in [&summed, &plain] {
            // An oversized packet must be dropped, not fragmented.
            let whole = libc::IP_PMTUDISC_PROBE;
            set(socket, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, whole)?;
            socket.set_nonblocking(true)?;
        }
        listener.set_nonblocking(true)?;
        let clients = (0..count).map(|_| TcpSocket::new_v4());
        let clients = clients.collect::<io::Result<Vec<_>>>()?;
        Ok::<_, io::Error>((summed, plain, listener, clients))
    };
    let opened = lab.namespace.run(open).await?;
    let here = || -> io::Result<ProbeSockets> {
        let (summed, plain, listener, clients) = opened?;
        let mut large = vec![0; (lab.mtu as usize).saturating_sub(HEADERS).max(1)];
        large[0] = LARGE;
        Ok(ProbeSockets {
            own,
            addresses: lab.addresses.clone(),
            summed: tokio::net::UdpSocket::from_std(summed)?,
            plain: tokio::net::UdpSocket::from_std(plain)?,
            listener: tokio::net::TcpListener::from_std(listener)?,
            clients,
            large,
        })
    };
    here().tried(|| "open sockets to probe the tunnels".to_owned())
}

fn set(socket: &UdpSocket, level: i32, option: i32, value: libc::c_int) -> io::Result<()> {
    let length = size_of_val(&value) as libc::socklen_t;
    let value = (&raw const value).cast();
    // SAFETY: the kernel reads `length` bytes of `value`, which lives until the call returns.
    let done = unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, value, length) };
    match done {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The probes received so far, by host index.
struct ReceivedProbes {
    heard: Mutex<Vec<Heard>>,
    addresses: Vec<Ipv4Addr>,
    /// Which hosts are known to be reachable.
    there: watch::Sender<Vec<bool>>,
}

impl ReceivedProbes {
    fn note(&self, from: IpAddr, what: impl FnOnce(&mut Heard)) {
        let mut addresses = self.addresses.iter();
        let Some(index) = addresses.position(|address| IpAddr::from(*address) == from) else {
            return;
        };
        {
            let mut heard = isolation::lock(&self.heard);
            what(&mut heard[index]);
        }
        self.there
            .send_if_modified(|there| !std::mem::replace(&mut there[index], true));
    }
}

impl ProbeSockets {
    /// Sends and receives probes until `end`, and returns what arrived from each host.
    pub(super) async fn run(self, end: Instant) -> Vec<Heard> {
        let count = self.addresses.len();
        let probes = ReceivedProbes {
            heard: Mutex::new(vec![Heard::default(); count]),
            addresses: self.addresses.clone(),
            there: watch::Sender::new(vec![false; count]),
        };
        let ProbeSockets {
            own,
            addresses,
            summed,
            plain,
            listener,
            clients,
            large,
        } = self;
        let others = addresses.iter().enumerate();
        let others = others.filter(|(_, address)| **address != own);
        let mut others: Vec<(usize, SocketAddr)> = others
            .map(|(index, address)| (index, SocketAddr::new((*address).into(), PORT)))
            .collect();
        let here = others
            .iter()
            .filter(|(_, to)| to.ip() < IpAddr::from(own))
            .count();
        // Each host starts with its successor, so that they do not all send to the same host at the same time.
        others.rotate_left(here);
        let send_probes = send_probes(&others, &summed, &plain, &large);
        let clients = clients.into_iter().enumerate();
        let clients = clients.filter_map(|(index, client)| {
            let (_, to) = others.iter().find(|(other, _)| *other == index)?;
            Some(call(client, *to, index, probes.there.subscribe()))
        });
        let all = async {
            tokio::join!(
                send_probes,
                receive_probes(&summed, &probes),
                answer(&listener, &probes),
                join_all(clients)
            )
        };
        // Run for the full time: this host cannot know when the others have received enough.
        let _ = timeout_at(end, all).await;
        probes
            .heard
            .into_inner()
            .unwrap_or_else(isolation::poisoned)
    }
}

/// Sends datagrams of each kind to all other hosts.
async fn send_probes(
    others: &[(usize, SocketAddr)],
    summed: &tokio::net::UdpSocket,
    plain: &tokio::net::UdpSocket,
    large: &[u8],
) {
    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        for (_, to) in others {
            // The other host reports a probe that cannot be sent as missing.
            let _ = plain.send_to(&[SMALL], to).await;
            let _ = summed.send_to(&[SUMMED], to).await;
            let _ = plain.send_to(large, to).await;
        }
    }
}

async fn receive_probes(socket: &tokio::net::UdpSocket, probes: &ReceivedProbes) {
    let mut packet = [0; 1];
    loop {
        // Only the first byte of a large datagram matters.
        let Ok((_, from)) = socket.recv_from(&mut packet).await else {
            sleep(PAUSE).await;
            continue;
        };
        probes.note(from.ip(), |heard| match packet[0] {
            SMALL => heard.small = true,
            SUMMED => heard.summed = true,
            LARGE => heard.large = true,
            _ => {}
        });
    }
}

/// Accepts connections and reads each to its end.
async fn answer(listener: &tokio::net::TcpListener, probes: &ReceivedProbes) {
    let mut open = tokio::task::JoinSet::new();
    loop {
        tokio::select! {
            taken = listener.accept() => {
                let Ok((mut stream, from)) = taken else {
                    sleep(PAUSE).await;
                    continue;
                };
                open.spawn(isolation::plain::boxed(async move {
                    let mut all = Vec::new();
                    let read = stream.read_to_end(&mut all).await;
                    (read.is_ok() && all.len() == STREAM).then_some(from.ip())
                }));
            }
            Some(ended) = open.join_next() => {
                if let Ok(Some(from)) = ended {
                    probes.note(from, |heard| heard.stream = true);
                }
            }
        }
    }
}

/// Connects to a host once it is reachable, and sends data.
async fn call(
    client: TcpSocket,
    to: SocketAddr,
    index: usize,
    mut there: watch::Receiver<Vec<bool>>,
) {
    if there.wait_for(|there| there[index]).await.is_err() {
        return;
    }
    // The other host reports data that does not arrive as missing.
    if let Ok(mut stream) = client.connect(to).await {
        let _ = stream.write_all(&[0; STREAM]).await;
        let _ = stream.shutdown().await;
        // Closing immediately would discard data that is still in flight.
        let _ = stream.read_to_end(&mut Vec::new()).await;
    }
}
