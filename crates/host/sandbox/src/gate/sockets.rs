//! Keeps a member from opening sockets whose packets bypass netfilter, and so the gate.
//!
//! A seccomp filter refuses them. But 32-bit x86 programs open all their sockets through `socketcall`, whose arguments are in
//! memory, where no filter sees them. The kernel asks the member's gate process about those calls.
//!
//! Another thread could change the arguments after that check. The gate protects a stack's own answers, and cannot stop
//! a program that means to pass it.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;

use crate::container::console;
use crate::seccomp;

/// Installs the filter in this process. `gate` is the other end of the socket of [`answer_socketcalls`].
pub(crate) fn refuse_packet_sockets(gate: BorrowedFd<'_>) -> io::Result<()> {
    let filter = seccomp::gate_filter();
    match seccomp::install_with_listener(&filter) {
        Ok(listener) => Ok(console::send(gate, listener.as_fd())?),
        // A process has at most one listener, and a container around this host may have it. `socketcall` then opens no socket.
        Err(error) if error.raw_os_error() == Some(libc::EBUSY) => seccomp::install(&filter),
        Err(error) => Err(error),
    }
}

/// Answers the kernel's questions about the processes of one member. The first process and each `exec` send the listener of
/// their filter to this socket. It returns when the other end is closed, because the member has ended.
///
/// # Errors
/// When the socket fails.
pub fn answer_socketcalls(socket: BorrowedFd<'_>) -> io::Result<()> {
    let mut listeners = Vec::<OwnedFd>::new();
    loop {
        let all = listeners.iter().map(AsFd::as_fd).chain([socket]);
        let mut polled = Vec::from_iter(all.map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN)));
        retry_on_intr(|| poll(&mut polled, None))?;
        let mut events = Vec::from_iter(polled.iter().map(PollFd::revents)).into_iter();
        listeners.retain(|listener| {
            let events = events.next().unwrap_or(PollFlags::empty());
            if events.contains(PollFlags::IN) {
                answer(listener);
            }
            !events.contains(PollFlags::HUP)
        });
        if events.any(|it| !it.is_empty()) {
            match console::receive(socket)? {
                Some(listener) => listeners.push(listener),
                None => return Ok(()),
            }
        }
    }
}

/// Its calls fail only if a signal has interrupted the caller.
fn answer(listener: &OwnedFd) {
    let listener = listener.as_raw_fd();
    // SAFETY: it consists of integers, and the kernel demands zeros.
    let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
    // SAFETY: the request writes one value of this type.
    if unsafe { libc::ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) } != 0 {
        return;
    }
    let mut arguments = [[0; 4]; 2];
    let address = call.data.args[1] & u64::from(u32::MAX);
    let read = File::open(format!("/proc/{}/mem", call.pid))
        .and_then(|it| it.read_exact_at(arguments.as_flattened_mut(), address));
    let [family, kind] = arguments.map(u32::from_ne_bytes);
    let (error, flags) = match read.is_ok() && !seccomp::is_packet_socket(family, kind) {
        true => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
        false => (-libc::EPERM, 0),
    };
    let mut answer = libc::seccomp_notif_resp {
        id: call.id,
        val: 0,
        error,
        flags,
    };
    // SAFETY: the request reads one value of this type.
    unsafe { libc::ioctl(listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut answer) };
}
