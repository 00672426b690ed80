//! Configures the kernel's WireGuard tunnels.

use super::{KernelContext, KernelError, Link, Links, Namespace};
use crate::netlink::{ACKNOWLEDGE, ALL, Attributes, Socket, find, message, read, u16_at};
use nix::sys::socket::SockProtocol;
use rtnetlink::LinkWireguard;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// An X25519 key, private or public.
type Key = [u8; 32];

/// The generic netlink controller, which resolves family names to IDs.
const NAMES: u16 = 0x10;
const GET_FAMILY: u8 = 3;
const FAMILY_NUMBER: u16 = 1;
const FAMILY_NAME: u16 = 2;

const GET_DEVICE: u8 = 0;
const SET_DEVICE: u8 = 1;
const VERSION: u8 = 1;
/// The size of the header before the attributes.
const HEADER: usize = 4;

/// Attributes of a device.
const INDEX: u16 = 1;
const PRIVATE_KEY: u16 = 3;
const PORT: u16 = 6;
const PEERS: u16 = 8;
/// Attributes of a peer.
const PUBLIC_KEY: u16 = 1;
const FLAGS: u16 = 3;
const ENDPOINT: u16 = 4;
const ADDRESSES: u16 = 9;
/// Attributes of a peer's allowed IP.
const FAMILY: u16 = 1;
const ADDRESS: u16 = 2;
const PREFIX_LENGTH: u16 = 3;

const REMOVE: u32 = 1;
const REPLACE_ADDRESSES: u32 = 2;

/// The number of peers per message. An attribute holds at most 64 KiB, and a peer takes about 150 bytes.
const AT_ONCE: usize = 256;

/// Another host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) key: Key,
    /// Its underlay address and port. `None` keeps those that the kernel has learned, which differ behind NAT.
    pub(crate) outside: Option<SocketAddr>,
    /// Its address in the tunnel.
    pub(crate) inside: IpAddr,
}

impl Links {
    /// Creates the device. Returns false if the kernel has no WireGuard.
    pub(crate) async fn make_wireguard(&self, name: &str) -> Result<bool, KernelError> {
        let device = LinkWireguard::new(name).build();
        let made = self.changing().add(device).execute().await;
        match made.tried(|| format!("create the device {name}")) {
            Err(error) if error.is(libc::EOPNOTSUPP) => Ok(false),
            made => made.map(|()| true),
        }
    }
}

/// Sets a device's key and UDP listen port, and replaces its peers with `peers`. Sessions with existing peers
/// continue.
pub(crate) async fn set_tunnels(
    host: &Namespace,
    device: &Link,
    secret: Key,
    port: u16,
    peers: Vec<Peer>,
) -> Result<(), KernelError> {
    let index = device.index;
    let set = host.run(move || set(index, &secret, port, &peers)).await?;
    set.tried(|| format!("set up encrypted tunnels on UDP port {port}"))
}

fn set(device: u32, secret: &Key, port: u16, peers: &[Peer]) -> io::Result<()> {
    let socket = Socket::open(SockProtocol::NetlinkGeneric)?;
    let family = family(&socket)?;
    let of_device = || Attributes::new().bytes(INDEX, &device.to_ne_bytes());
    let set = |attributes: &Attributes| {
        let begin = [SET_DEVICE, VERSION, 0, 0];
        ask(
            &socket,
            &message(family, ACKNOWLEDGE, &begin, attributes),
            |_| (),
        )
    };
    let own = of_device().bytes(PRIVATE_KEY, secret);
    set(&own.bytes(PORT, &port.to_ne_bytes()))?;
    let wanted: BTreeSet<Key> = peers.iter().map(|peer| peer.key).collect();
    let gone = keys(&socket, family, &of_device())?;
    let gone = gone.difference(&wanted).map(|key| {
        let peer = Attributes::new().bytes(PUBLIC_KEY, key);
        peer.bytes(FLAGS, &REMOVE.to_ne_bytes())
    });
    let changes: Vec<Attributes> = gone.chain(peers.iter().map(Peer::attributes)).collect();
    for some in changes.chunks(AT_ONCE) {
        let peers = some.iter().cloned();
        let peers = peers.fold(Attributes::new(), |all, peer| all.nested(0, peer));
        set(&of_device().nested(PEERS, peers))?;
    }
    Ok(())
}

impl Peer {
    fn attributes(&self) -> Attributes {
        let (family, address, length) = match self.inside {
            IpAddr::V4(inside) => (libc::AF_INET, inside.octets().to_vec(), 32),
            IpAddr::V6(inside) => (libc::AF_INET6, inside.octets().to_vec(), 128),
        };
        let address = Attributes::new()
            .bytes(FAMILY, &(family as u16).to_ne_bytes())
            .bytes(ADDRESS, &address)
            .bytes(PREFIX_LENGTH, &[length]);
        let peer = Attributes::new()
            .bytes(PUBLIC_KEY, &self.key)
            .bytes(FLAGS, &REPLACE_ADDRESSES.to_ne_bytes())
            .nested(ADDRESSES, Attributes::new().nested(0, address));
        let Some(outside) = self.outside else {
            return peer;
        };
        let endpoint = socket2::SockAddr::from(outside);
        // SAFETY: the library gives the length of what it points to.
        let endpoint = unsafe {
            std::slice::from_raw_parts(endpoint.as_ptr().cast::<u8>(), endpoint.len() as usize)
        };
        peer.bytes(ENDPOINT, endpoint)
    }
}

/// The generic netlink family ID of WireGuard.
fn family(socket: &Socket) -> io::Result<u16> {
    let name = Attributes::new().text(FAMILY_NAME, "wireguard");
    let mut number = None;
    ask(
        socket,
        &message(NAMES, 0, &[GET_FAMILY, VERSION, 0, 0], &name),
        |family| number = find(family, FAMILY_NUMBER).and_then(|bytes| u16_at(bytes, 0)),
    )?;
    number.ok_or_else(|| io::Error::from_raw_os_error(libc::ENOENT))
}

/// The public keys of the device's current peers.
fn keys(socket: &Socket, family: u16, device: &Attributes) -> io::Result<BTreeSet<Key>> {
    let mut keys = BTreeSet::new();
    let question = message(family, ALL, &[GET_DEVICE, VERSION, 0, 0], device);
    ask(socket, &question, |device| {
        let peers = read(find(device, PEERS).unwrap_or_default());
        keys.extend(peers.filter_map(|(_, peer)| Key::try_from(find(peer, PUBLIC_KEY)?).ok()));
    })?;
    Ok(keys)
}

fn ask(socket: &Socket, question: &[u8], mut each: impl FnMut(&[u8])) -> io::Result<()> {
    socket.send(question)?;
    let mut errors = Vec::new();
    socket.receive(|reply| match reply.error() {
        Some(error) => errors.push(error),
        None => each(reply.data.get(HEADER..).unwrap_or_default()),
    })?;
    match errors.into_iter().find(|error| *error != 0) {
        Some(error) => Err(io::Error::from_raw_os_error(error)),
        None => Ok(()),
    }
}
