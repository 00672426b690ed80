//! The TUN device through which the kernel exchanges packets with the userspace tunnels.

use nix::errno::Errno;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;

/// The device name.
pub(crate) const NAME: &str = "starling-sec";

/// Creates the device in the calling thread's network namespace, or opens the one that an earlier daemon left. It is
/// persistent: between daemons, packets are lost instead of taking another route.
pub(super) fn open() -> io::Result<File> {
    let mut options = OpenOptions::new();
    let options = options.read(true).write(true);
    let device = options.custom_flags(libc::O_NONBLOCK).open(super::TUN)?;
    // SAFETY: zeros are valid for all fields.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(NAME.bytes()) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: the kernel reads and writes the request only, which outlives the call.
    let made = unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF as _, &raw mut request) };
    Errno::result(made)?;
    // SAFETY: takes a number, no pointer.
    let kept = unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETPERSIST as _, 1) };
    Errno::result(kept)?;
    Ok(device)
}
