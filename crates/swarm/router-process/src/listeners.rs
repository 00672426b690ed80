//! The listening sockets, which the daemon and its routers share.

use crate::frame::invalid;
use model::route::{HTTP_PORT, HTTPS_PORT};
use rustix::io::Errno;
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The router's ports.
pub(crate) const PORTS: [u16; 2] = [HTTP_PORT, HTTPS_PORT];
/// The connections that may wait, also while a router is restarted. `net.core.somaxconn` may allow fewer.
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
        // Listen last, so that no client gets a connection that a port in use would then break.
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

    /// Closes the ports, even if a router still has the sockets.
    pub(crate) fn close(self) {
        for socket in self.0 {
            // It fails only for a socket that no longer listens.
            let _ = socket.shutdown(Shutdown::Read);
        }
    }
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
