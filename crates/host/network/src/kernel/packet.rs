//! Sockets that send and receive whole Ethernet frames.

use super::changes::register;
use super::{KernelContext, KernelError, Link, Namespace};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv, send};
use socket2::{Domain, SockFilter, Socket, Type};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::task::{Context, Poll, ready};
use tokio::io::unix::AsyncFd;

/// The number of bytes that are read of a frame, which is more than any announcement of an address has.
const LONGEST: u32 = 128;

/// The frames that a socket receives. The kernel drops all others before it queues them.
pub(crate) struct FrameFilter {
    pub(crate) ether_type: u16,
    /// The bytes that a frame must have, by their offset.
    pub(crate) words: Vec<(usize, [u8; 4])>,
}

/// A packet socket on one device.
pub(crate) struct PacketSocket(AsyncFd<OwnedFd>);

impl PacketSocket {
    pub(crate) async fn open(
        namespace: &Namespace,
        link: &Link,
        filter: FrameFilter,
    ) -> Result<PacketSocket, KernelError> {
        let device = link.index;
        let socket = namespace.run(move || open(device, &filter)).await?;
        let socket = socket.and_then(register).map(PacketSocket);
        socket.tried(|| format!("open a packet socket on {}", link.name))
    }

    /// Sends a frame without waiting.
    pub(crate) fn send(&self, frame: &[u8]) -> io::Result<()> {
        send(self.0.as_raw_fd(), frame, MsgFlags::empty())?;
        Ok(())
    }

    /// The start of the next frame. An error is reported once, as when the device goes down.
    pub(crate) fn poll_frame(&self, context: &mut Context<'_>) -> Poll<io::Result<Vec<u8>>> {
        loop {
            let mut readable = ready!(self.0.poll_read_ready(context))?;
            let read = readable.try_io(|socket| {
                let mut frame = vec![0; LONGEST as usize];
                let length = recv(socket.as_raw_fd(), &mut frame, MsgFlags::empty())?;
                frame.truncate(length);
                Ok(frame)
            });
            if let Ok(frame) = read {
                return Poll::Ready(frame);
            }
        }
    }
}

fn open(device: u32, filter: &FrameFilter) -> io::Result<OwnedFd> {
    // Without a protocol it receives nothing until it is bound, and by then it has its filter.
    let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), None)?;
    socket.attach_filter(&program(filter))?;
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: filter.ether_type.to_be(),
        sll_ifindex: device as i32,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let size = size_of_val(&address) as libc::socklen_t;
    // SAFETY: the address is a `sockaddr_ll` of the given size, which the kernel only reads during the call.
    Errno::result(unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), size) })?;
    Ok(socket.into())
}

fn program(filter: &FrameFilter) -> Vec<SockFilter> {
    let step = |code: u32, k, jt, jf| SockFilter::new(code as u16, jt, jf, k);
    let load = |at| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, at, 0, 0);
    let equals = |value, jt, jf| step(libc::BPF_JMP | libc::BPF_JEQ, value, jt, jf);
    let keep = |bytes| step(libc::BPF_RET, bytes, 0, 0);
    let mut steps = Vec::new();
    for (at, word) in &filter.words {
        let word = u32::from_be_bytes(*word);
        steps.extend([load(*at as u32), equals(word, 1, 0), keep(0)]);
    }
    // Frames of other VLANs count as meant for other hosts.
    steps.extend([
        load((libc::SKF_AD_OFF + libc::SKF_AD_PKTTYPE) as u32),
        equals(libc::PACKET_OTHERHOST.into(), 0, 1),
        keep(0),
        keep(LONGEST),
    ]);
    steps
}
