//! Captures probes on the tunnel port while the kernel owns it, because the kernel discards non-WireGuard packets.

use super::QUESTION;
use crate::kernel::{KernelError, Namespace};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use std::io;
use std::net::{IpAddr, UdpSocket};
use tokio::sync::broadcast;

/// The size of the UDP header.
const UDP_HEADER: usize = 8;

/// Reports the senders of probes for as long as there is a subscriber.
pub(super) async fn listen(
    host: &Namespace,
    port: u16,
    questions: broadcast::Sender<IpAddr>,
) -> Result<(), KernelError> {
    let open = move || [Domain::IPV4, Domain::IPV6].map(|family| open(family, port));
    for socket in host.run(open).await? {
        // A host that lacks one family is probed over the other.
        let Ok(socket) = socket.and_then(tokio::net::UdpSocket::from_std) else {
            continue;
        };
        let questions = questions.clone();
        isolation::plain::spawn(async move {
            let mut packet = [0; 256];
            loop {
                tokio::select! {
                    received = socket.recv_from(&mut packet) => {
                        let Ok((length, from)) = received else { continue };
                        if packet[..length].ends_with(QUESTION) {
                            // Usually there is no subscriber.
                            let _ = questions.send(from.ip().to_canonical());
                        }
                    }
                    () = questions.closed() => return,
                }
            }
        });
    }
    Ok(())
}

/// Opens a raw socket that receives a copy of each probe-sized datagram to the port.
fn open(family: Domain, port: u16) -> io::Result<UdpSocket> {
    let socket = Socket::new(family, Type::RAW, Some(Protocol::UDP))?;
    let length = (UDP_HEADER + QUESTION.len()) as u32;
    // With IPv4, the IP header precedes the UDP header. Load its length into X.
    let header = match family == Domain::IPV4 {
        true => SockFilter::new(
            (libc::BPF_LDX | libc::BPF_B | libc::BPF_MSH) as u16,
            0,
            0,
            0,
        ),
        false => SockFilter::new((libc::BPF_LDX | libc::BPF_IMM) as u16, 0, 0, 0),
    };
    let load = |at| {
        SockFilter::new(
            (libc::BPF_LD | libc::BPF_H | libc::BPF_IND) as u16,
            0,
            0,
            at,
        )
    };
    let differs = |from, skip| {
        SockFilter::new(
            (libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K) as u16,
            0,
            skip,
            from,
        )
    };
    let answer = |bytes| SockFilter::new((libc::BPF_RET | libc::BPF_K) as u16, 0, 0, bytes);
    socket.attach_filter(&[
        header,
        load(2),
        differs(port.into(), 3),
        load(4),
        differs(length, 1),
        answer(u32::MAX),
        answer(0),
    ])?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}
