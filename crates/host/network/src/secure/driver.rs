//! The userspace WireGuard implementation, which moves packets between the TUN device and other hosts.

use super::QUESTION;
use super::key::{Key, address_of};
use boringtun::noise::handshake::parse_handshake_anon;
use boringtun::noise::rate_limiter::RateLimiter;
use boringtun::noise::{Packet, Tunn, TunnResult};
use boringtun::x25519::PublicKey;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::sync::{broadcast, watch};

/// The underlay addresses of other hosts, by public key.
pub(crate) type Peers = BTreeMap<[u8; 32], IpAddr>;

/// The maximum packet size in either direction.
const LARGEST: usize = 65_535;
/// The number of packets read from one side before the other side is served.
const AT_ONCE: usize = 64;
/// The timer interval. The protocol's handshake and keepalive timers count in seconds.
const TICK: Duration = Duration::from_millis(250);
/// The handshakes per second above which peers must prove their address with a cookie. Each is counted twice here.
const HANDSHAKES: u64 = 200;

/// A host at the other end.
struct Peer {
    key: [u8; 32],
    inside: IpAddr,
    /// Where the leader says that it is.
    named: SocketAddr,
    /// Where its last authentic packet came from, which differs behind NAT.
    outside: SocketAddr,
    tunnel: Tunn,
}

/// The task that runs all tunnels.
pub(super) struct Driver {
    device: AsyncFd<File>,
    socket: tokio::net::UdpSocket,
    port: u16,
    desired_peers: watch::Receiver<Peers>,
    questions: broadcast::Sender<IpAddr>,
    tunnels: Tunnels,
}

/// The state of the tunnels to other hosts.
struct Tunnels {
    own: Key,
    limiter: Arc<RateLimiter>,
    /// By the peer index that packets carry.
    peers: BTreeMap<u32, Peer>,
    by_key: BTreeMap<[u8; 32], u32>,
    by_inside: BTreeMap<IpAddr, u32>,
    last_number: u32,
    /// The peers with which no handshake was initiated yet.
    new: Vec<u32>,
}

impl Driver {
    pub(super) fn new(
        device: File,
        socket: UdpSocket,
        own: &Key,
        port: u16,
        mut desired_peers: watch::Receiver<Peers>,
        questions: broadcast::Sender<IpAddr>,
    ) -> io::Result<Driver> {
        socket.set_nonblocking(true)?;
        desired_peers.mark_changed();
        Ok(Driver {
            // SAFETY: a file keeps its descriptor open as long as it lives, and only it has this one.
            device: unsafe { AsyncFd::register(device) }?,
            socket: tokio::net::UdpSocket::from_std(socket)?,
            port,
            desired_peers,
            questions,
            tunnels: Tunnels {
                limiter: Arc::new(RateLimiter::new(&own.public, 2 * HANDSHAKES)),
                own: own.clone(),
                peers: BTreeMap::new(),
                by_key: BTreeMap::new(),
                by_inside: BTreeMap::new(),
                last_number: 0,
                new: Vec::new(),
            },
        })
    }

    /// Runs until the sender of the peer list is dropped, or the device is removed.
    pub(super) async fn run(mut self) {
        let (mut packet, mut made) = (vec![0; LARGEST], vec![0; LARGEST]);
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                changed = self.desired_peers.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let peers = self.desired_peers.borrow_and_update().clone();
                    self.tunnels.follow(peers, self.port);
                    // A new socket is not yet known to be writable.
                    if self.socket.writable().await.is_err() {
                        return;
                    }
                    self.tunnels.greet(&mut made, &self.socket);
                }
                ready = self.device.readable() => {
                    let Ok(mut ready) = ready else { return };
                    for _ in 0..AT_ONCE {
                        match ready.try_io(|device| device.get_ref().read(&mut packet)) {
                            Ok(Ok(length)) => {
                                self.tunnels.send(&packet[..length], &mut made, &self.socket);
                            }
                            Ok(Err(error)) if error.kind() == io::ErrorKind::Interrupted => {}
                            // The device was removed. The next repair creates a new one.
                            Ok(Err(_)) => return,
                            Err(_) => break,
                        }
                    }
                }
                ready = self.socket.readable() => {
                    if ready.is_err() {
                        return;
                    }
                    for _ in 0..AT_ONCE {
                        // An error either concerns an earlier packet or means that there is nothing to read.
                        let Ok((length, from)) = self.socket.try_recv_from(&mut packet) else {
                            break;
                        };
                        if packet[..length] == *QUESTION {
                            // Usually there is no subscriber.
                            let _ = self.questions.send(from.ip().to_canonical());
                            continue;
                        }
                        let ends = (&self.socket, self.device.get_ref());
                        self.tunnels.receive(&packet[..length], from, &mut made, ends);
                    }
                }
                _ = tick.tick(), if !self.tunnels.peers.is_empty() => {
                    self.tunnels.tick(&mut made, &self.socket);
                }
            }
        }
    }
}

impl Tunnels {
    fn follow(&mut self, wanted: Peers, port: u16) {
        let gone: Vec<u32> = self
            .peers
            .iter()
            .filter(|(_, peer)| !wanted.contains_key(&peer.key))
            .map(|(number, _)| *number)
            .collect();
        for number in gone {
            if let Some(peer) = self.peers.remove(&number) {
                self.by_key.remove(&peer.key);
                self.by_inside.remove(&peer.inside);
            }
        }
        for (key, host) in wanted {
            // This is an IPv6 socket, so IPv4 addresses must be mapped.
            let host = match host {
                IpAddr::V4(host) => host.to_ipv6_mapped(),
                IpAddr::V6(host) => host,
            };
            let outside = SocketAddr::from((host, port));
            if let Some(peer) = self
                .by_key
                .get(&key)
                .and_then(|number| self.peers.get_mut(number))
            {
                if peer.named != outside {
                    (peer.named, peer.outside) = (outside, outside);
                }
                continue;
            }
            self.last_number += 1;
            let (number, inside) = (self.last_number, address_of(&key));
            let (secret, limiter) = (self.own.secret.clone(), Arc::clone(&self.limiter));
            let theirs = PublicKey::from(key);
            let peer = Peer {
                key,
                inside,
                named: outside,
                outside,
                tunnel: Tunn::new(secret, theirs, None, None, number, Some(limiter)),
            };
            self.peers.insert(number, peer);
            self.new.push(number);
            self.by_key.insert(key, number);
            self.by_inside.insert(inside, number);
        }
    }

    /// Initiates handshakes with new peers immediately. One sent to a host that does not know this one yet is lost and
    /// only retried after 5 s, but that host then initiates its own. This also replaces sessions of an earlier daemon.
    fn greet(&mut self, made: &mut [u8], socket: &tokio::net::UdpSocket) {
        for number in std::mem::take(&mut self.new) {
            let Some(peer) = self.peers.get_mut(&number) else {
                continue;
            };
            let greeting = peer.tunnel.format_handshake_initiation(made, false);
            if let TunnResult::WriteToNetwork(message) = greeting {
                let _ = socket.try_send_to(message, peer.outside);
            }
        }
    }

    /// Encrypts and sends a packet. A packet for an unknown destination is dropped.
    fn send(&mut self, packet: &[u8], made: &mut [u8], socket: &tokio::net::UdpSocket) {
        let to = Tunn::dst_address(packet).and_then(|to| self.by_inside.get(&to));
        let Some(peer) = to.and_then(|number| self.peers.get_mut(number)) else {
            return;
        };
        if let TunnResult::WriteToNetwork(message) = peer.tunnel.encapsulate(packet, made) {
            let _ = socket.try_send_to(message, peer.outside);
        }
    }

    fn receive(
        &mut self,
        message: &[u8],
        from: SocketAddr,
        made: &mut [u8],
        (socket, mut device): (&tokio::net::UdpSocket, &File),
    ) {
        let number = match Tunn::parse_incoming_packet(message) {
            Ok(Packet::HandshakeInit(init)) => {
                // Do this cheap check before the expensive identification of the sender.
                match self.limiter.verify_packet(Some(from.ip()), message, made) {
                    Ok(_) => {}
                    Err(TunnResult::WriteToNetwork(cookie)) => {
                        let _ = socket.try_send_to(cookie, from);
                        return;
                    }
                    Err(_) => return,
                }
                let sender = parse_handshake_anon(&self.own.secret, &self.own.public, &init);
                let key = sender.ok().map(|sender| sender.peer_static_public);
                key.and_then(|key| self.by_key.get(&key)).copied()
            }
            // The low byte is the tunnel's session index.
            Ok(Packet::HandshakeResponse(packet)) => Some(packet.receiver_idx >> 8),
            Ok(Packet::PacketCookieReply(packet)) => Some(packet.receiver_idx >> 8),
            Ok(Packet::PacketData(packet)) => Some(packet.receiver_idx >> 8),
            Err(_) => None,
        };
        let Some(peer) = number.and_then(|number| self.peers.get_mut(&number)) else {
            return;
        };
        match peer.tunnel.decapsulate(Some(from.ip()), message, made) {
            TunnResult::WriteToNetwork(answer) => {
                let _ = socket.try_send_to(answer, from);
            }
            TunnResult::WriteToTunnelV6(packet, source) if peer.inside == source => {
                peer.outside = from;
                let _ = device.write(packet);
            }
            _ => {}
        }
        // Send the packets that were queued during the handshake, whichever side initiated it.
        while let TunnResult::WriteToNetwork(waited) = peer.tunnel.decapsulate(None, &[], made) {
            let _ = socket.try_send_to(waited, peer.outside);
        }
    }

    fn tick(&mut self, made: &mut [u8], socket: &tokio::net::UdpSocket) {
        self.limiter.reset_count();
        for peer in self.peers.values_mut() {
            // An expired session is reopened by the next packet.
            if let TunnResult::WriteToNetwork(message) = peer.tunnel.update_timers(made) {
                let _ = socket.try_send_to(message, peer.outside);
            }
        }
    }
}
