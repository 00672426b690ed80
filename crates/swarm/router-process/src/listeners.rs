//! The listening sockets, which the daemon and its routers share.

use crate::frame::invalid;
use model::route::{HTTP_PORT, HTTPS_PORT};
use rustix::io::Errno;
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The router's ports.
pub(crate) const PORTS: [u16; 2] = [HTTP_PORT, HTTPS_PORT];
/// How many connections may wait to be accepted, as while a router is restarted. `net.core.somaxconn` may allow fewer.
const BACKLOG: i32 = 65_535;

/// A socket for each port and address family.
pub(crate) struct Listeners(Vec<Socket>);

impl Listeners {
    /// Opens all ports or none. The error names the port.
    pub(crate) fn open(ports: &[u16]) -> Result<Listeners, (u16, io::Error)> {
        let lacks_family = |error: &io::Error| {
            let errno = Errno::from_io_error(error);
            matches!(errno, Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL))
        };
        let mut bound = Vec::new();
        for &port in ports {
            for any in [
                IpAddr::from(Ipv4Addr::UNSPECIFIED),
                Ipv6Addr::UNSPECIFIED.into(),
            ] {
                match bind(SocketAddr::new(any, port)) {
                    Ok(socket) => bound.push((port, socket)),
                    Err(error) if any.is_ipv6() && lacks_family(&error) => {}
                    Err(error) => return Err((port, error)),
                }
            }
        }
        // The sockets listen only after all are bound. Otherwise a client could get a connection that is broken when a
        // later port turns out to be in use.
        let listen = |(port, socket): (u16, Socket)| match socket.listen(BACKLOG) {
            Ok(()) => Ok(socket),
            Err(error) => Err((port, error)),
        };
        let sockets: Result<_, _> = bound.into_iter().map(listen).collect();
        sockets.map(Listeners)
    }

    /// Takes the descriptors that a router has sent, if they are listeners for `ports`.
    pub(crate) fn received(descriptors: Vec<OwnedFd>, ports: &[u16]) -> io::Result<Listeners> {
        let listeners = Listeners(descriptors.into_iter().map(Socket::from).collect());
        listeners.check(ports).map(|()| listeners)
    }

    /// Fails unless these are TCP sockets that listen on all addresses, on each of `ports` and on no other.
    pub(crate) fn check(&self, ports: &[u16]) -> io::Result<()> {
        let wrong = || invalid("the sockets do not listen on the router's ports");
        let mut missing = ports.to_vec();
        for socket in &self.0 {
            let address = socket.local_addr()?.as_socket().ok_or_else(wrong)?;
            let listens = socket.protocol()? == Some(Protocol::TCP) && socket.is_listener()?;
            if !listens || !address.ip().is_unspecified() || !ports.contains(&address.port()) {
                return Err(wrong());
            }
            missing.retain(|port| *port != address.port() || address.is_ipv6());
        }
        missing.is_empty().then_some(()).ok_or_else(wrong)
    }

    pub(crate) fn descriptors(&self) -> Vec<BorrowedFd<'_>> {
        self.0.iter().map(AsFd::as_fd).collect()
    }

    /// Makes the kernel drop the SYNs for exactly these addresses. Connections that have begun go on.
    pub(crate) fn ignore(&self, addresses: &[IpAddr]) -> io::Result<()> {
        for socket in &self.0 {
            let is_ipv6 = socket.local_addr()?.is_ipv6();
            let own = Vec::from_iter(addresses.iter().filter(|it| it.is_ipv6() == is_ipv6));
            if !own.is_empty() {
                socket.attach_filter(&dropping_syns(&own))?;
            } else if let Err(error) = socket.detach_filter()
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Closes the ports, even if a router still has the sockets.
    pub(crate) fn close(self) {
        for socket in self.0 {
            // The shutdown fails only for a socket that no longer listens.
            let _ = socket.shutdown(Shutdown::Read);
        }
    }
}

/// A classic BPF program that drops the SYNs for these addresses. The filter of a TCP socket sees each packet from its TCP
/// header on.
fn dropping_syns(addresses: &[&IpAddr]) -> Vec<SockFilter> {
    use nix::libc::{
        BPF_ABS, BPF_B, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET, BPF_W, SKF_NET_OFF,
    };
    /// The offset of the flags in the TCP header, and the flag SYN.
    const FLAGS: u32 = 13;
    const SYN: u32 = 2;
    let step = |code: u32, k, jt, jf| SockFilter::new(code as u16, jt, jf, k);
    let keep = |bytes| step(BPF_RET, bytes, 0, 0);
    let mut steps = vec![
        step(BPF_LD | BPF_B | BPF_ABS, FLAGS, 0, 0),
        step(BPF_JMP | BPF_JSET, SYN, 1, 0),
        keep(u32::MAX),
    ];
    for address in addresses {
        // The offset of the destination in the IP header.
        let (start, octets) = match address {
            IpAddr::V4(it) => (16, it.octets().to_vec()),
            IpAddr::V6(it) => (24, it.octets().to_vec()),
        };
        let mut rest = octets.len() as u8 / 2 + 1;
        for (at, word) in (start..).step_by(4).zip(octets.as_chunks::<4>().0) {
            // A word that differs skips the other steps for this address.
            rest -= 2;
            steps.extend([
                step(BPF_LD | BPF_W | BPF_ABS, (SKF_NET_OFF + at) as u32, 0, 0),
                step(BPF_JMP | BPF_JEQ, u32::from_be_bytes(*word), 0, rest),
            ]);
        }
        steps.push(keep(0));
    }
    steps.push(keep(u32::MAX));
    steps
}

fn bind(address: SocketAddr) -> io::Result<Socket> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::STREAM.nonblocking(), Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, UdpSocket};

    #[test]
    fn only_new_connections_to_an_ignored_address_wait() {
        use std::io::{Read, Write};
        for (own, other) in [("127.0.0.1", "127.0.0.2"), ("::1", "::2")] {
            let [own, other] = [own, other].map(|it| it.parse::<IpAddr>().unwrap());
            let listener = match TcpListener::bind((own, 0)) {
                Err(_) if own.is_ipv6() => continue,
                listener => listener.unwrap(),
            };
            let at = listener.local_addr().unwrap();
            let connect = |ms| {
                std::net::TcpStream::connect_timeout(&at, std::time::Duration::from_millis(ms))
            };
            let listeners = Listeners(vec![listener.try_clone().unwrap().into()]);
            listeners.ignore(&[other]).unwrap();
            let mut open = connect(10_000).unwrap();
            listeners.ignore(&[other, own]).unwrap();
            assert_eq!(connect(100).unwrap_err().kind(), io::ErrorKind::TimedOut);
            open.write_all(b"x").unwrap();
            listener.accept().unwrap().0.read_exact(&mut [0]).unwrap();
            for _ in 0..2 {
                listeners.ignore(&[]).unwrap();
            }
            connect(10_000).unwrap();
        }
    }

    #[test]
    fn only_listeners_on_the_right_ports_are_taken() {
        let own = TcpListener::bind("0.0.0.0:0").unwrap();
        let port = own.local_addr().unwrap().port();
        let copy = || OwnedFd::from(own.try_clone().unwrap());
        let takes = |descriptors, ports: &[u16]| Listeners::received(descriptors, ports).is_ok();
        assert!(takes(vec![copy()], &[port]));
        assert!(!takes(vec![copy()], &[port, 1]) && !takes(vec![copy()], &[]));
        assert!(!takes(Vec::new(), &[port]));
        let file = tempfile::tempfile().unwrap();
        assert!(!takes(vec![copy(), file.into()], &[port]));
        let udp = UdpSocket::bind("0.0.0.0:0").unwrap();
        let udp_port = udp.local_addr().unwrap().port();
        assert!(!takes(vec![udp.into()], &[udp_port]));

        let (refused, error) = Listeners::open(&[port]).err().unwrap();
        assert_eq!((refused, error.kind()), (port, io::ErrorKind::AddrInUse));
        Listeners::received(vec![copy()], &[port]).unwrap().close();
        assert!(!takes(vec![copy()], &[port]), "a copy still listens");
    }
}
