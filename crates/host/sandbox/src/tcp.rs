//! What the kernel knows of the peer of a TCP connection. A confined server may ask for it.

use crate::sys::check;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

/// The part of `TCP_INFO` that tells whether a peer answers.
#[derive(Clone, Copy, Debug)]
pub struct Contact {
    /// The time since the peer sent data or an acknowledgement.
    pub since_heard: Duration,
    /// The time since data was last sent, if any is not acknowledged.
    pub since_sent: Option<Duration>,
    /// The unanswered probes in a row, of keepalive or of a closed window.
    pub probes: u8,
}

/// Reads the state of a connected socket.
///
/// # Errors
/// Fails if `socket` is not one of TCP.
pub fn contact(socket: BorrowedFd<'_>) -> io::Result<Contact> {
    let info = info(socket)?;
    let millis = |count: u32| Duration::from_millis(count.into());
    Ok(Contact {
        since_heard: millis(info.tcpi_last_ack_recv.min(info.tcpi_last_data_recv)),
        since_sent: (info.tcpi_unacked > 0).then(|| millis(info.tcpi_last_data_sent)),
        probes: info.tcpi_probes,
    })
}

/// The round trip of a connected socket as the kernel has measured it, which includes no process's wait for a processor.
/// It is `None` without a measurement, as after a handshake that was repeated.
///
/// # Errors
/// Fails if `socket` is not one of TCP.
pub fn round_trip(socket: BorrowedFd<'_>) -> io::Result<Option<Duration>> {
    let micros = info(socket)?.tcpi_rtt;
    Ok((micros > 0).then(|| Duration::from_micros(micros.into())))
}

/// The congestion window of a connected socket in bytes, and the round trip in which the kernel sends that much.
///
/// # Errors
/// Fails if `socket` is not one of TCP.
pub fn window(socket: BorrowedFd<'_>) -> io::Result<(usize, Duration)> {
    let info = info(socket)?;
    let bytes = (info.tcpi_snd_cwnd as usize).saturating_mul(info.tcpi_snd_mss as usize);
    Ok((bytes, Duration::from_micros(info.tcpi_rtt.into())))
}

fn info(socket: BorrowedFd<'_>) -> io::Result<libc::tcp_info> {
    // SAFETY: all fields are integers, for which zeroes are valid.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut size = size_of_val(&info) as libc::socklen_t;
    // SAFETY: the kernel writes at most `size` bytes to `info`, and both outlive the call.
    check(unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &raw mut size,
        )
    })?;
    Ok(info)
}
