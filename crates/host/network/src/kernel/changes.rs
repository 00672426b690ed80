//! Watches a namespace for changes to devices, addresses, neighbours and nftables.

use super::thread::THREAD;
use super::{KernelContext, KernelError, Namespace};
use crate::netlink::{HEADER, find, u16_at, u32_at};
use crate::plane::VETH_PREFIX;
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

/// The `rtnetlink` multicast groups, as bits: devices, and the addresses of both families.
const OF_ADDRESSES: u32 = 0x1 | 0x10 | 0x100;
/// Those, neighbours, and the routes of both families.
const OF_ROUTES: u32 = OF_ADDRESSES | 0x4 | 0x40 | 0x400;
/// The nftables multicast group.
const OF_FILTERS: u32 = 1 << 6;

/// Message types that mean that our configuration may have changed, or that the host may have a new address.
const DEVICE_CHANGED: u16 = 16;
const DEVICE_REMOVED: u16 = 17;
const ADDRESS_ADDED: u16 = 20;
const ADDRESS_REMOVED: u16 = 21;
const ROUTE_REMOVED: u16 = 25;
const NEIGHBOUR_REMOVED: u16 = 29;
/// Ignored message types. They occur for each task in the cluster and would fill the socket buffer.
const ROUTE_ADDED: u16 = 24;
const NEIGHBOUR_ADDED: u16 = 28;
/// The message that ends an nftables transaction, and its attribute with the name of the responsible thread. (Another
/// attribute has the thread's ID, which is meaningless to processes in a PID namespace.)
const FILTERS_CHANGED: u16 = 0xa << 8 | 15;
const BY: u16 = 3;
/// The preceding messages describe parts of tables, and have the table name in this attribute.
const TABLE: u16 = 1;

/// The size of the header that follows the netlink header in nftables messages.
const FILTER_HEADER: usize = 4;
/// The size of the largest datagram that the kernel sends.
const LONGEST: usize = 32 << 10;
/// The buffer size for nftables notifications. After an overflow, our own changes would look like external ones.
const UNREAD: usize = 16 << 20;

/// What has changed.
pub(crate) enum Changed {
    /// Devices or addresses, maybe by this process.
    Devices,
    /// As `Devices`, and neighbours, forwarding entries or routes may have been removed.
    Entries,
    /// Our nftables table, by another process.
    Filter,
}

/// The change notifications of a namespace.
pub(crate) struct Changes {
    routes: AsyncFd<OwnedFd>,
    filters: AsyncFd<OwnedFd>,
    /// Whether the transaction being read affects our table. Reading it may span several calls.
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
            // Without the privilege, the default buffer size applies.
            let _ = setsockopt(&filters, sockopt::RcvBufForce, &UNREAD);
            Ok::<_, Errno>((routes, filters))
        };
        let tried = || "subscribe to network changes".to_owned();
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
            changed = read_until_relevant(&self.routes, routes) => changed.map(|is_whole| {
                match is_whole && !entries.load(Ordering::Relaxed) {
                    true => Changed::Devices,
                    false => Changed::Entries,
                }
            }),
            changed = read_until_relevant(&self.filters, filters) => changed.map(|_| Changed::Filter),
        };
        changed.tried(|| "receive network changes".to_owned())
    }
}

/// The notifications about a namespace's devices and addresses only.
pub(crate) struct AddressChanges(AsyncFd<OwnedFd>);

impl AddressChanges {
    pub(crate) async fn of(namespace: &Namespace) -> Result<AddressChanges, KernelError> {
        let tried = || "subscribe to changes of addresses".to_owned();
        let open = || listen(SockProtocol::NetlinkRoute, OF_ADDRESSES);
        let socket = namespace.run(open).await?.tried(tried)?;
        register(socket).map(AddressChanges).tried(tried)
    }

    /// Returns when something has changed.
    pub(crate) async fn next(&self) -> Result<(), KernelError> {
        let changed = read_until_relevant(&self.0, is_loss).await;
        changed
            .map(drop)
            .tried(|| "receive changes of addresses".to_owned())
    }
}

pub(super) fn register(socket: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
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

/// Makes the kernel drop notifications of added neighbours and routes. Each is a separate datagram.
fn ignore_additions(socket: &OwnedFd) -> Result<(), Errno> {
    /// The offset of the message type. The filter reads it as big-endian.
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

/// Reads notifications until a relevant one arrives. Returns false if some were lost.
async fn read_until_relevant(
    socket: &AsyncFd<OwnedFd>,
    counts: impl Fn(u16, &[u8]) -> bool,
) -> io::Result<bool> {
    let mut buffer = vec![0; LONGEST];
    let mut news = false;
    loop {
        let read = socket.async_io(Interest::READABLE, |socket| {
            let read = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty());
            match read {
                // The buffer overflowed, and a relevant notification may have been lost.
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
        return is_host_route(data);
    }
    if kind == ADDRESS_ADDED {
        return is_renewal(data) != Some(true);
    }
    [
        DEVICE_CHANGED,
        DEVICE_REMOVED,
        ADDRESS_REMOVED,
        NEIGHBOUR_REMOVED,
    ]
    .contains(&kind)
}

/// Whether an existing address that is not preferred got a new lifetime, as a floating one does every few seconds.
fn is_renewal(address: &[u8]) -> Option<bool> {
    /// The size of the address header, and the attribute with the two lifetimes and the times of creation and change.
    const ADDRESS: usize = 8;
    const TIMES: u16 = 6;
    let times = find(address.get(ADDRESS..)?, TIMES)?;
    Some(u32_at(times, 0)? == 0 && u32_at(times, 8)? != u32_at(times, 12)?)
}

/// Whether entries may have been removed, with or without notification: a device that goes down loses its routes
/// silently. A container's veth has no routes, and always starts down.
fn loses_entries(kind: u16, data: &[u8]) -> bool {
    /// The size of the link header, the offset of its flags, and the attribute with the device name.
    const DEVICE: usize = 16;
    const FLAGS: usize = 8;
    const NAME: u16 = 3;
    match kind {
        DEVICE_CHANGED => {
            let is_up = u32_at(data, FLAGS).is_some_and(|flags| flags & libc::IFF_UP as u32 != 0);
            let name = data.get(DEVICE..).and_then(|rest| find(rest, NAME));
            !is_up && !name.is_some_and(|name| name.starts_with(VETH_PREFIX.as_bytes()))
        }
        ADDRESS_ADDED => false,
        _ => is_loss(kind, data),
    }
}

/// Whether this is a host route, as used for each task behind a published port. Some hosts change thousands of others.
fn is_host_route(route: &[u8]) -> bool {
    const MAIN_TABLE: u8 = 254;
    const LINK: u8 = 253;
    match route {
        [_, 32, _, _, MAIN_TABLE, _, scope, ..] => *scope == LINK,
        // IPv6 routes have no scope.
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
