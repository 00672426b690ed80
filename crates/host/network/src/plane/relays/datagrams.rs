//! Relays UDP datagrams and their replies.

use crate::kernel::Namespace;
use nix::sys::socket::sockopt::Ipv6RecvPacketInfo;
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn6, recvmsg, sendmsg, setsockopt,
};
use socket2::{Domain, Socket, Type};
use std::collections::HashMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{SocketAddr, SocketAddrV6};
use std::os::fd::AsRawFd as _;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// The maximum number of concurrent clients per port, each of which uses a file descriptor. Beyond that, the client
/// that has been idle longest is evicted.
const MOST: usize = 1024;
/// A client that is idle for longer starts a new flow. The kernel expires its own flows sooner.
const IDLE: Duration = Duration::from_secs(180);
/// The largest datagram.
const LARGEST: usize = 65_535;
/// The delay after a socket error, such as too many open files.
const RETRY: Duration = Duration::from_millis(100);

/// The socket that clients send to. It replies from the host address that each client used.
pub(crate) struct RelaySocket(UdpSocket);

/// A client's address, and the host address that it sent to.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Client {
    from: SocketAddrV6,
    asked: [u8; 16],
    /// A link-local address is only meaningful on one device.
    device: u32,
}

/// One client's flow to a member.
struct Flow {
    server: Weak<UdpSocket>,
    used: Arc<Mutex<Instant>>,
    _answers: AbortOnDropHandle<()>,
}

impl RelaySocket {
    pub(super) fn of(socket: std::net::UdpSocket) -> io::Result<RelaySocket> {
        setsockopt(&socket, Ipv6RecvPacketInfo, &true)?;
        Ok(RelaySocket(UdpSocket::from_std(socket)?))
    }

    async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, Client)> {
        let receive = || {
            let mut space = nix::cmsg_space!(libc::in6_pktinfo);
            let mut parts = [IoSliceMut::new(buffer)];
            let flags = MsgFlags::empty();
            let socket = self.0.as_raw_fd();
            let message = recvmsg::<SockaddrIn6>(socket, &mut parts, Some(&mut space), flags)?;
            let asked = message.cmsgs()?.find_map(|about| match about {
                ControlMessageOwned::Ipv6PacketInfo(info) => Some(info),
                _ => None,
            });
            let from = message.address.map(SocketAddrV6::from);
            let (Some(asked), Some(from)) = (asked, from) else {
                return Err(io::ErrorKind::InvalidData.into());
            };
            let is_local = from.ip().is_unicast_link_local();
            let client = Client {
                from,
                asked: asked.ipi6_addr.s6_addr,
                device: if is_local { asked.ipi6_ifindex } else { 0 },
            };
            Ok((message.bytes, client))
        };
        self.0.async_io(Interest::READABLE, receive).await
    }

    async fn answer(&self, client: &Client, answer: &[u8]) -> io::Result<()> {
        let from = libc::in6_pktinfo {
            ipi6_addr: libc::in6_addr {
                s6_addr: client.asked,
            },
            ipi6_ifindex: client.device,
        };
        let send = || {
            let parts = [IoSlice::new(answer)];
            let about = [ControlMessage::Ipv6PacketInfo(&from)];
            let (socket, to) = (self.0.as_raw_fd(), SockaddrIn6::from(client.from));
            sendmsg(socket, &parts, &about, MsgFlags::empty(), Some(&to))?;
            Ok(())
        };
        self.0.async_io(Interest::WRITABLE, send).await
    }
}

pub(super) async fn serve(host: Namespace, socket: Arc<RelaySocket>, to: SocketAddr) {
    let mut flows: HashMap<Client, Flow> = HashMap::new();
    let mut buffer = vec![0; LARGEST];
    loop {
        let Ok((length, client)) = socket.receive(&mut buffer).await else {
            sleep(RETRY).await;
            continue;
        };
        let known = flows.get(&client).and_then(|flow| {
            let server = flow.server.upgrade()?;
            touch(&flow.used);
            Some(server)
        });
        let server = match known {
            Some(server) => server,
            None => {
                make_room(&mut flows);
                let Ok(server) = connect(&host, to).await else {
                    continue;
                };
                let server = Arc::new(server);
                let used = Arc::new(Mutex::new(Instant::now()));
                let flow = Flow {
                    server: Arc::downgrade(&server),
                    used: Arc::clone(&used),
                    _answers: AbortOnDropHandle::new(isolation::plain::spawn(answer(
                        Arc::clone(&socket),
                        client,
                        Arc::clone(&server),
                        used,
                    ))),
                };
                flows.insert(client, flow);
                server
            }
        };
        // Datagrams may be lost. An error here often belongs to the previous datagram.
        if let Some(asked) = buffer.get(..length)
            && server.send(asked).await.is_err()
        {
            let _ = server.send(asked).await;
        }
    }
}

fn make_room(flows: &mut HashMap<Client, Flow>) {
    flows.retain(|_, flow| flow.server.strong_count() > 0);
    if flows.len() >= MOST {
        let oldest = flows.iter().min_by_key(|(_, flow)| last(&flow.used));
        if let Some(client) = oldest.map(|(client, _)| *client) {
            flows.remove(&client);
        }
    }
}

fn touch(used: &Mutex<Instant>) {
    *isolation::lock(used) = Instant::now();
}

fn last(used: &Mutex<Instant>) -> Instant {
    *isolation::lock(used)
}

async fn connect(host: &Namespace, to: SocketAddr) -> io::Result<UdpSocket> {
    // A socket belongs to the namespace in which it is opened.
    let open = move || {
        let socket = Socket::new(Domain::for_address(to), Type::DGRAM, None)?;
        socket.connect(&to.into())?;
        socket.set_nonblocking(true)?;
        io::Result::Ok(socket)
    };
    let socket = host.run(open).await.map_err(io::Error::other)??;
    UdpSocket::from_std(socket.into())
}

/// Relays a member's replies to its client, until both have been idle for too long.
async fn answer(
    socket: Arc<RelaySocket>,
    client: Client,
    server: Arc<UdpSocket>,
    used: Arc<Mutex<Instant>>,
) {
    loop {
        let end = last(&used) + IDLE;
        match timeout_at(end, server.readable()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return,
            Err(_) if last(&used) + IDLE <= Instant::now() => return,
            Err(_) => continue,
        }
        // Allocate only when there is data to read, because there may be a thousand of these tasks.
        let mut buffer = Vec::with_capacity(LARGEST);
        // This fails if the server is not listening at the moment.
        if server.try_recv_buf(&mut buffer).is_ok() {
            touch(&used);
            let _ = socket.answer(&client, &buffer).await;
        }
    }
}
