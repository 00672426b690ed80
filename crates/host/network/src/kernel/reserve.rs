//! Reserves ports so that no other process on the host can bind them.

use model::network::Protocol;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::SocketAddr;

/// A port that is reserved until this value is dropped. The socket does not listen, so traffic that is not redirected
/// is refused as if the port were free.
#[expect(dead_code, reason = "the socket only has to be open")]
pub(crate) struct Reservation(Option<Socket>);

/// Reserves a port on one address, or on all, in the current thread's network namespace.
pub(crate) fn reserve(protocol: Protocol, address: SocketAddr) -> io::Result<Reservation> {
    let socket = match protocol {
        Protocol::Tcp => Socket::new(Domain::IPV4, Type::STREAM, None)?,
        Protocol::Udp => Socket::new(Domain::IPV4, Type::DGRAM, None)?,
        Protocol::Sctp => match sctp() {
            Ok(socket) => socket,
            // If the kernel lacks the protocol, no process can bind the port.
            Err(error) if is_unknown(&error) => return Ok(Reservation(None)),
            Err(error) => return Err(error),
        },
    };
    // Recently closed connections must not block the bind, but later binds by other processes must fail.
    socket.set_reuse_address(protocol == Protocol::Tcp)?;
    socket.bind(&address.into())?;
    socket.set_reuse_address(false)?;
    Ok(Reservation(Some(socket)))
}

pub(crate) fn sctp() -> io::Result<Socket> {
    Socket::new(Domain::IPV4, Type::STREAM, Some(socket2::Protocol::SCTP))
}

fn is_unknown(error: &io::Error) -> bool {
    let unknown = [libc::EPROTONOSUPPORT, libc::ESOCKTNOSUPPORT];
    let number = error.raw_os_error();
    number.is_some_and(|number| unknown.contains(&number))
}
