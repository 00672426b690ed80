//! Hears when somebody changes the network of a namespace: devices, their addresses and neighbours, and packet filters.

use super::namespace::THREAD;
use super::{KernelError, Namespace, Tried};
use crate::netlink::{HEADER, find, u16_at, u32_at};
use crate::plane::CABLE;
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, setsockopt,
    socket, sockopt,
};
use std::ffi::CStr;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Groups of `rtnetlink`, as bits: devices, neighbours, addresses and routes of both families.
const OF_ROUTES: u32 = 0x1 | 0x4 | 0x10 | 0x100 | 0x40 | 0x400;
/// The group of nftables.
const OF_FILTERS: u32 = 1 << 6;

/// Messages that say that something of ours may be gone or different, or that the host may have another address.
const DEVICE_CHANGED: u16 = 16;
const DEVICE_REMOVED: u16 = 17;
const ADDRESS_ADDED: u16 = 20;
const ADDRESS_REMOVED: u16 = 21;
const ROUTE_REMOVED: u16 = 25;
const NEIGHBOUR_REMOVED: u16 = 29;
/// Messages that are of no interest. They come for each task of the cluster, and would fill the socket.
const ROUTE_ADDED: u16 = 24;
const NEIGHBOUR_ADDED: u16 = 28;
/// The end of a change of nftables, and its attribute with the name of the thread that made it. (Another one has its number,
/// which means nothing to processes in a namespace.)
const FILTERS_CHANGED: u16 = 0xa << 8 | 15;
const BY: u16 = 3;
/// What comes before it is about parts of tables, and has the table's name in this attribute.
const TABLE: u16 = 1;

/// Bytes of the header that follows the usual one in messages of nftables.
const FILTER_HEADER: usize = 4;
/// Bytes of the longest datagram that the kernel sends.
const LONGEST: usize = 32 << 10;
/// Bytes of news of the packet filter that may wait. More would be lost, and our own changes be taken for somebody else's.
const UNREAD: usize = 16 << 20;

/// What has changed.
pub(crate) enum Changed {
    /// Devices or addresses, maybe by this process.
    Devices,
    /// The same, and neighbours, forwarding entries or routes may be gone.
    Entries,
    /// Our table of the packet filter, by somebody else.
    Filter,
}

/// What a namespace tells of its network.
pub(crate) struct Changes {
    routes: AsyncFd<OwnedFd>,
    filters: AsyncFd<OwnedFd>,
    /// What is being told is about our table. It may take longer than somebody listens.
    is_ours: AtomicBool,
    /// The name of that table.
    table: &'static str,
}

impl Changes {
    pub(crate) async fn of(
        namespace: &Namespace,
        table: &'static str,
    ) -> Result<Changes, KernelError> {
        let open = || {
            let routes = listen(SockProtocol::NetlinkRoute, OF_ROUTES)?;
            ignore_additions(&routes)?;
            let filters = listen(SockProtocol::NetlinkNetFilter, OF_FILTERS)?;
            // Without the right to it there is the usual room.
            let _ = setsockopt(&filters, sockopt::RcvBufForce, &UNREAD);
            Ok::<_, Errno>((routes, filters))
        };
        let tried = || "listen to changes of the network".to_owned();
        let (routes, filters) = namespace.run(open).await?.tried(tried)?;
        Ok(Changes {
            routes: register(routes).tried(tried)?,
            filters: register(filters).tried(tried)?,
            is_ours: AtomicBool::new(false),
            table,
        })
    }

    /// Returns when something has changed.
    pub(crate) async fn next(&self) -> Result<Changed, KernelError> {
        let filters = |kind, data: &[u8]| {
            if kind == FILTERS_CHANGED {
                return self.is_ours.swap(false, Ordering::Relaxed) && is_by_another(data);
            }
            let is_ours = text(data, TABLE).is_some_and(|name| name == self.table.as_bytes());
            self.is_ours.fetch_or(is_ours, Ordering::Relaxed);
            false
        };
        let entries = AtomicBool::new(false);
        let routes = |kind, data: &[u8]| {
            entries.fetch_or(loses_entries(kind, data), Ordering::Relaxed);
            is_loss(kind, data)
        };
        let changed = tokio::select! {
            changed = heard(&self.routes, routes) => changed.map(|is_whole| {
                match is_whole && !entries.load(Ordering::Relaxed) {
                    true => Changed::Devices,
                    false => Changed::Entries,
                }
            }),
            changed = heard(&self.filters, filters) => changed.map(|_| Changed::Filter),
        };
        changed.tried(|| "hear of changes of the network".to_owned())
    }
}

fn register(socket: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` gives the same descriptor each time, and has it open as long as it lives.
    let registered = unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) };
    Ok(registered?)
}

fn listen(protocol: SockProtocol, groups: u32) -> Result<OwnedFd, Errno> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Netlink, SockType::Raw, flags, protocol)?;
    bind(socket.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
    Ok(socket)
}

/// Has the kernel drop news of neighbours and routes that were added. Each is a datagram of its own.
fn ignore_additions(socket: &OwnedFd) -> Result<(), Errno> {
    /// Place of the kind in a message. The filter reads it as big-endian.
    const KIND: u32 = 4;
    let step = |code: u32, k, jt| libc::sock_filter {
        code: code as u16,
        jt,
        jf: 0,
        k,
    };
    let is = |kind: u16, skip| step(libc::BPF_JMP | libc::BPF_JEQ, kind.to_be().into(), skip);
    let mut steps = [
        step(libc::BPF_LD | libc::BPF_H | libc::BPF_ABS, KIND, 0),
        is(ROUTE_ADDED, 2),
        is(NEIGHBOUR_ADDED, 1),
        step(libc::BPF_RET, u32::MAX, 0),
        step(libc::BPF_RET, 0, 0),
    ];
    let program = libc::sock_fprog {
        len: steps.len() as u16,
        filter: steps.as_mut_ptr(),
    };
    // SAFETY: the option's value is a `sock_fprog` of the given size, whose steps live until the kernel has copied them.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_ATTACH_FILTER,
            (&raw const program).cast(),
            size_of_val(&program) as libc::socklen_t,
        )
    };
    Errno::result(result).map(drop)
}

/// Reads all that is there until something counts. False when news were lost.
async fn heard(socket: &AsyncFd<OwnedFd>, counts: impl Fn(u16, &[u8]) -> bool) -> io::Result<bool> {
    let mut buffer = vec![0; LONGEST];
    let mut news = false;
    loop {
        let read = socket.async_io(Interest::READABLE, |socket| {
            let read = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty());
            match read {
                // There was more than fits: something of it may have counted.
                Err(Errno::ENOBUFS) => Ok(None),
                read => Ok(Some(read?)),
            }
        });
        let Some(length) = read.await? else {
            return Ok(false);
        };
        let mut rest = buffer.get(..length).unwrap_or_default();
        while let (Some(length), Some(kind)) = (u32_at(rest, 0), u16_at(rest, 4)) {
            let length = length as usize;
            news |= rest
                .get(HEADER..length)
                .is_some_and(|data| counts(kind, data));
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
        if news {
            return Ok(true);
        }
    }
}

fn is_loss(kind: u16, data: &[u8]) -> bool {
    if kind == ROUTE_REMOVED {
        return is_way_to_one(data);
    }
    [
        DEVICE_CHANGED,
        DEVICE_REMOVED,
        ADDRESS_ADDED,
        ADDRESS_REMOVED,
        NEIGHBOUR_REMOVED,
    ]
    .contains(&kind)
}

/// Whether entries may have gone, with a word or without: a device that is switched off loses its routes silently. That of a
/// container has none, and each begins switched off.
fn loses_entries(kind: u16, data: &[u8]) -> bool {
    /// Bytes of a device before its attributes, the place of its flags, and the attribute with its name.
    const DEVICE: usize = 16;
    const FLAGS: usize = 8;
    const NAME: u16 = 3;
    match kind {
        DEVICE_CHANGED => {
            let is_up = u32_at(data, FLAGS).is_some_and(|flags| flags & libc::IFF_UP as u32 != 0);
            let name = data.get(DEVICE..).and_then(|rest| find(rest, NAME));
            !is_up && !name.is_some_and(|name| name.starts_with(CABLE.as_bytes()))
        }
        ADDRESS_ADDED => false,
        _ => is_loss(kind, data),
    }
}

/// A route to a single neighbour, as to each task behind a published port. Some hosts change thousands of other routes.
fn is_way_to_one(route: &[u8]) -> bool {
    const MAIN_TABLE: u8 = 254;
    const LINK: u8 = 253;
    match route {
        [_, 32, _, _, MAIN_TABLE, _, scope, ..] => *scope == LINK,
        // Routes of IPv6 have no scope.
        [_, 128, _, _, table, ..] => *table == MAIN_TABLE,
        _ => false,
    }
}

fn is_by_another(change: &[u8]) -> bool {
    text(change, BY).is_none_or(|by| by != THREAD.as_bytes())
}

fn text(filters: &[u8], attribute: u16) -> Option<&[u8]> {
    let text = find(filters.get(FILTER_HEADER..)?, attribute)?;
    let text = CStr::from_bytes_until_nul(text).ok()?;
    Some(text.to_bytes())
}
