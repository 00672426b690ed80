//! An rtnetlink connection to one network namespace.

use super::{KernelContext, KernelError, Mac, Namespace};
use futures_util::TryStreamExt;
use netlink_packet_route::link::{
    InfoBridge, InfoBridgePort, InfoData, InfoKind, InfoPortData, InfoVxlan, LinkAttribute,
    LinkFlags, LinkInfo, LinkMessage,
};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// The longest wait for a device to run. The kernel delays a change of carrier for up to a second.
const RUNNING_TIMEOUT: Duration = Duration::from_secs(2);

/// The connection. It keeps its namespace alive, so do not hold on to one for a container's namespace.
pub(crate) struct Links {
    pub(super) handle: rtnetlink::Handle,
    pub(super) namespace: Namespace,
    connection: JoinHandle<()>,
    /// The number of device changes made through this connection.
    changes: AtomicU64,
    /// The number of objects that it has created or repaired. Removals do not count.
    made: AtomicU64,
    /// The cached device list, and the value of `changes` when it was read.
    seen: Mutex<(u64, Arc<BTreeMap<String, Link>>)>,
}

impl Drop for Links {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

/// A network device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) name: String,
    pub(crate) up: bool,
    pub(crate) has_carrier: bool,
    pub(crate) mtu: u32,
    pub(crate) mac: Option<Mac>,
    /// The bridge that it is a port of.
    pub(crate) bridge: Option<u32>,
    pub(crate) kind: Kind,
    pub(crate) group: u32,
    /// A port that exchanges no frames with other isolated ports of its bridge.
    pub(crate) isolated: bool,
    /// A bridge whose frames pass through the IPv4 netfilter hooks, regardless of the host-wide setting.
    pub(crate) filtered: bool,
}

/// The type of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Bridge,
    Vxlan {
        vni: u32,
        local: Option<IpAddr>,
        port: u16,
    },
    Veth,
    WireGuard,
    Other,
}

impl Links {
    /// Connects to the kernel in `namespace`.
    pub(crate) async fn open(namespace: &Namespace) -> Result<Links, KernelError> {
        Links::open_after(namespace, || Ok(())).await
    }

    /// Runs `work` in `namespace` and then connects, which saves a thread.
    pub(crate) async fn open_after(
        namespace: &Namespace,
        work: fn() -> Result<(), KernelError>,
    ) -> Result<Links, KernelError> {
        let runtime = tokio::runtime::Handle::current();
        let socket = namespace
            .run(move || {
                let _runtime = runtime.enter();
                work().map(|()| rtnetlink::new_connection())
            })
            .await??;
        let (connection, handle, _) = socket.tried(|| "open a netlink socket".to_owned())?;
        Ok(Links {
            handle,
            namespace: namespace.clone(),
            connection: isolation::plain::spawn(connection),
            changes: AtomicU64::new(1),
            made: AtomicU64::new(0),
            seen: Mutex::default(),
        })
    }

    /// The handle for requests that create or change devices.
    pub(super) fn changing(&self) -> rtnetlink::LinkHandle {
        self.count_change();
        self.removing()
    }

    /// The handle for requests that remove devices.
    pub(super) fn removing(&self) -> rtnetlink::LinkHandle {
        self.changes.fetch_add(1, Ordering::AcqRel);
        self.handle.link()
    }

    pub(super) fn count_change(&self) {
        self.made.fetch_add(1, Ordering::AcqRel);
    }

    /// The number of objects that this connection has created or repaired.
    pub(crate) fn made(&self) -> u64 {
        self.made.load(Ordering::Acquire)
    }

    /// All devices by name.
    pub(crate) async fn all(&self) -> Result<BTreeMap<String, Link>, KernelError> {
        let links: Result<Vec<LinkMessage>, _> =
            self.handle.link().get().execute().try_collect().await;
        let links = links.tried(|| "list the network devices".to_owned())?;
        let links = links.into_iter().map(link);
        Ok(links.map(|link| (link.name.clone(), link)).collect())
    }

    /// Lists all devices and caches the result for [`Links::known`].
    pub(crate) async fn look(&self) -> Result<Arc<BTreeMap<String, Link>>, KernelError> {
        let changes = self.changes.load(Ordering::Acquire);
        let all = Arc::new(self.all().await?);
        *isolation::lock(&self.seen) = (changes, Arc::clone(&all));
        Ok(all)
    }

    /// The cached device list, refreshed if this connection has changed a device since it was read.
    pub(crate) async fn known(&self) -> Result<Arc<BTreeMap<String, Link>>, KernelError> {
        let (changes, all) = isolation::lock(&self.seen).clone();
        match changes == self.changes.load(Ordering::Acquire) {
            true => Ok(all),
            false => self.look().await,
        }
    }

    /// The devices with these names that exist.
    pub(crate) async fn some(
        &self,
        names: impl IntoIterator<Item = String>,
    ) -> Result<BTreeMap<String, Link>, KernelError> {
        let mut some = BTreeMap::new();
        for name in names {
            match self.named(&name).await {
                Ok(link) => _ = some.insert(name, link),
                Err(error) if error.is(libc::ENODEV) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(some)
    }

    /// The device with this index, if it exists.
    pub(crate) async fn indexed(&self, index: u32) -> Result<Option<Link>, KernelError> {
        let mut found = self.handle.link().get().match_index(index).execute();
        let found = found.try_next().await;
        match found.tried(|| format!("find the network device number {index}")) {
            Err(error) if error.is(libc::ENODEV) => Ok(None),
            found => Ok(found?.map(link)),
        }
    }

    /// The device with this name, which must exist.
    pub(crate) async fn named(&self, name: &str) -> Result<Link, KernelError> {
        self.describe(name).await.map(link)
    }

    /// Waits until the kernel has acted on a device's new carrier, which it does in the background. Until then a bridge
    /// drops the frames of that port. From Linux 6.8 on, the first request completes that work.
    pub(crate) async fn wait_until_running(&self, name: &str) -> Result<(), KernelError> {
        let begun = Instant::now();
        while begun.elapsed() < RUNNING_TIMEOUT {
            let flags = self.describe(name).await?.header.flags;
            if flags.contains(LinkFlags::Running) || !flags.contains(LinkFlags::LowerUp) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    async fn describe(&self, name: &str) -> Result<LinkMessage, KernelError> {
        let tried = || format!("find the network device {name}");
        let mut found = self.handle.link().get().match_name(name).execute();
        let missing = || io::Error::from_raw_os_error(libc::ENODEV);
        let message = found.try_next().await.tried(tried)?;
        message.ok_or_else(missing).tried(tried)
    }
}

fn link(message: LinkMessage) -> Link {
    let mut link = Link {
        index: message.header.index,
        name: String::new(),
        up: message.header.flags.contains(LinkFlags::Up),
        has_carrier: message.header.flags.contains(LinkFlags::LowerUp),
        mtu: 0,
        mac: None,
        bridge: None,
        kind: Kind::Other,
        group: 0,
        isolated: false,
        filtered: false,
    };
    for attribute in message.attributes {
        match attribute {
            LinkAttribute::IfName(name) => link.name = name,
            LinkAttribute::Mtu(mtu) => link.mtu = mtu,
            LinkAttribute::Address(bytes) => link.mac = bytes.try_into().ok().map(Mac),
            LinkAttribute::Controller(index) => link.bridge = Some(index),
            LinkAttribute::Group(group) => link.group = group,
            LinkAttribute::LinkInfo(info) => {
                info.iter().for_each(|info| read_bridging(&mut link, info));
                link.kind = kind(info);
            }
            _ => {}
        }
    }
    link
}

fn read_bridging(link: &mut Link, info: &LinkInfo) {
    match info {
        LinkInfo::Data(InfoData::Bridge(data)) => {
            link.filtered = data.contains(&InfoBridge::NfCallIpTables(true));
        }
        LinkInfo::PortData(InfoPortData::BridgePort(data)) => {
            link.isolated = data.contains(&InfoBridgePort::Isolated(true));
        }
        _ => {}
    }
}

fn kind(info: Vec<LinkInfo>) -> Kind {
    let mut kind = Kind::Other;
    for info in info {
        match info {
            LinkInfo::Kind(InfoKind::Bridge) => kind = Kind::Bridge,
            LinkInfo::Kind(InfoKind::Veth) => kind = Kind::Veth,
            LinkInfo::Kind(InfoKind::Wireguard) => kind = Kind::WireGuard,
            LinkInfo::Data(InfoData::Vxlan(data)) => kind = vxlan(data),
            _ => {}
        }
    }
    kind
}

fn vxlan(data: Vec<InfoVxlan>) -> Kind {
    let (mut vni, mut local, mut port) = (0, None, 0);
    for data in data {
        match data {
            InfoVxlan::Id(id) => vni = id,
            InfoVxlan::Local(address) => local = Some(address.into()),
            InfoVxlan::Local6(address) => local = Some(address.into()),
            InfoVxlan::Port(number) => port = number,
            _ => {}
        }
    }
    Kind::Vxlan { vni, local, port }
}
