//! This host's data plane: configures the kernel according to the facts that the leader sends.
//!
//! [`plan`] derives the desired state from the facts, without any I/O. The other modules compare it with the kernel's
//! state and write the differences. So applying also repairs, and a restarted daemon has nothing to change.

mod access;
mod container;
mod examining;
mod flow_cleaner;
mod gates;
mod guard;
mod host;
mod host_endpoint;
mod outside;
pub(crate) mod parts;
mod plan;
mod planner;
mod ports;
mod problems;
mod reach;
mod record;
pub(crate) mod relays;
mod requests;
mod reserved;
mod share;
mod subnet;
#[cfg(test)]
mod tests;
mod traffic;
mod view;
mod without_daemon;
mod work;

use crate::SocketKeeper;
use crate::dns::SocketError;
use crate::kernel::KernelError;
use crate::local::LocalNetworks;
use crate::nft::NftError;
pub(crate) use container::VETH_PREFIX;
use futures_util::future::BoxFuture;
pub(crate) use guard::next_patrol;
pub(crate) use host::{LEAST_OF_TUNNELS, Tunnels, inner_mtu, prepare as prepare_host};
use ipnet::Ipv4Net;
use model::network::{Attachment, Facts, Port, TunnelKey};
use model::routing::Egress;
use model::{NetworkId, NodeId, TaskId};
pub(crate) use outside::BRIDGE as GATEWAY_DEVICE;
pub(crate) use plan::bridge as overlay_bridge;
pub use problems::Diagnostics;
use problems::Topic;
pub use record::HostAccess;
pub use requests::{REQUEST_LIMIT, RunningRequests};
use std::error::Error;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
pub use traffic::TaskSockets;
pub use without_daemon::resolve_without_daemon;
use work::Shared;

/// The data plane's settings for this host.
#[derive(Clone)]
pub struct Settings {
    /// The directory for containers' namespaces. It must not survive a reboot.
    pub dir: PathBuf,
    /// This host's node ID.
    pub node: NodeId,
    /// Returns the source address of this host's overlay traffic, if it is known yet.
    pub tunnel: Arc<dyn Fn() -> Option<IpAddr> + Send + Sync>,
    /// Holds sockets across daemon restarts, if set.
    pub keeper: Option<Arc<dyn SocketKeeper>>,
}

/// A request to attach a task's container to networks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joining {
    /// Its task.
    pub task: TaskId,
    /// Its addresses; its devices are in the same order.
    pub attachments: Vec<Attachment>,
    /// Whether it has external access.
    pub outside: bool,
    /// The ports published in host mode. They require external access.
    pub ports: Vec<Port>,
    /// The servers for names outside its networks. Empty means the host's servers.
    pub nameservers: Vec<IpAddr>,
    /// The marks of the [gate](crate::gate) that it is behind.
    pub gate: Option<PathBuf>,
}

/// An error while configuring this host's networks.
#[derive(Debug, thiserror::Error)]
pub enum PlaneError {
    /// A kernel operation failed.
    #[error(transparent)]
    Kernel(#[from] KernelError),
    /// A container's resolver cannot be started.
    #[error(transparent)]
    Resolver(#[from] SocketError),
    /// An nftables operation failed.
    #[error(transparent)]
    Filter(#[from] NftError),
    /// No device has the local tunnel address.
    #[error(
        "this host has no address from which it reaches the managers: overlay traffic cannot be routed"
    )]
    NoTunnelAddress,
    /// The kernel or nftables lacks a feature that encryption needs.
    #[error(
        "this host cannot encrypt packets: its kernel needs IPv6, WireGuard or /dev/net/tun, and working nftables"
    )]
    NoEncryption,
    /// A network's VXLAN device conflicts with another device.
    #[error("another program uses its VXLAN id or port")]
    TunnelTaken(#[source] KernelError),
    /// The encrypted tunnels cannot be opened.
    #[error("this host cannot encrypt packets")]
    Insecure(#[source] Box<PlaneError>),
    /// A network could not be set up, and the cause is not known here.
    #[error("the network {0} could not be set up on this host: see the daemon's log")]
    Missing(NetworkId),
    /// The network's facts have not arrived. They normally precede the tasks that need them.
    #[error("the network {0} is not known on this host yet")]
    UnknownNetwork(NetworkId),
    /// Publishing the port would take traffic away from another process.
    #[error("port {0}/{1} is already in use by another program of this host")]
    PortInUse(u16, &'static str),
    /// The port was published on a specific address that this host does not have.
    #[error("this host has no address {0}: publish the port on one of its addresses")]
    NoSuchAddress(IpAddr),
    /// Publishing the port would take traffic away from another container on this host.
    #[error("port {0}/{1} of this host is already published by another task")]
    PortTaken(u16, &'static str),
    /// The task ID cannot be used as a file name.
    #[error("{0:?} is not a valid task ID")]
    BadTask(String),
    /// Every private subnet is in use.
    #[error(
        "every candidate subnet for the gateway bridge overlaps one that this host uses: set the daemon's default-address-pools, or specify a free subnet with 'network create --subnet SUBNET docker_gwbridge'"
    )]
    NoSubnet,
    /// All addresses are in use.
    #[error("no address is free in {0}, the subnet of the gateway bridge")]
    NoAddress(Ipv4Net),
}

/// The networks of this host and their containers.
#[derive(Clone)]
pub struct DataPlane(Arc<Shared>);

impl Joining {
    /// Whether it needs only a loopback device, which works on any kernel.
    pub(crate) fn is_alone(&self) -> bool {
        self.attachments.is_empty() && self.ports.is_empty() && !self.outside
    }
}

impl DataPlane {
    /// Adopts the containers that are already attached. The calling thread's network namespace is used as the host's.
    ///
    /// # Errors
    /// When the directory or the kernel's network cannot be used.
    pub fn open(settings: Settings) -> BoxFuture<'static, Result<DataPlane, PlaneError>> {
        Box::pin(async move {
            let shared = Arc::new(Shared::open(settings).await?);
            if let Err(error) = guard::start(&shared).await {
                // Without nftables in the kernel there is little to repair.
                let what = "external changes to this host's networks are not repaired";
                tracing::warn!(error = &error as &dyn Error, "{what}");
                let remedy = "make sure that the kernel has nftables, and restart the daemon";
                shared
                    .problems
                    .note(Topic::Repairs, Some(&error.into()), what, remedy);
            }
            let protected = host::protect_devices(&shared.links)
                .await
                .map_err(PlaneError::from);
            let what =
                "containers may reach this host through devices that an earlier version created";
            shared.problems.note(
                Topic::Upgrade,
                protected.err().as_ref(),
                what,
                "restart the daemon",
            );
            Ok(DataPlane(shared))
        })
    }

    /// Makes the data plane avoid the subnets of local networks, and send overlay updates to their containers.
    pub fn work_beside(&self, local: LocalNetworks) {
        self.0.local.get_or_init(|| local);
    }

    /// Sets the queries that the tasks' resolvers answer differently. Only the first call counts.
    pub fn except(&self, exceptions: Box<dyn crate::dns::Exceptions>) {
        self.0.exceptions.get_or_init(|| exceptions);
    }

    /// Applies new facts to the kernel, and retries whatever failed before.
    ///
    /// # Errors
    /// Returns the first failure. Independent steps are still applied.
    pub async fn apply(&self, news: impl IntoIterator<Item = Facts>) -> Result<(), PlaneError> {
        let news = news.into_iter().map(|mut facts| {
            if !self.0.has_v6 {
                facts.put.iter_mut().for_each(planner::without_v6);
            }
            facts
        });
        let news: Vec<Facts> = news.collect();
        let mut state = self.0.state.lock().await;
        state.learn(news, &self.0.settings.node);
        let updated = self.0.update(&mut state).await;
        let targets = state.targets();
        self.0.targets.send_if_modified(|it| {
            std::mem::replace(it, targets) != *it || self.0.reach.borrow().is_none()
        });
        updated
    }

    /// Starts to probe the other hosts, and returns what that finds once facts have been applied.
    pub fn probe_hosts(&self) -> watch::Receiver<Option<model::encryption::Reach>> {
        isolation::plain::spawn(reach::run(
            Arc::downgrade(&self.0),
            self.0.targets.subscribe(),
        ));
        self.0.reach.subscribe()
    }

    /// Whether traffic is forwarded according to the latest facts, even if other steps failed.
    pub async fn follows(&self) -> bool {
        !self.0.state.lock().await.is_behind
    }

    /// How this host reaches the routed ports of tasks, according to the applied facts. The source is an IPv4 address
    /// if the ingress network has one. `None` while this host has no endpoint there.
    pub async fn egress(&self) -> Option<Egress> {
        self.0.state.lock().await.egress()
    }

    /// Creates the network namespace of a task's container, connects it to its networks, and returns its path. A
    /// repeated call repairs whatever is missing.
    ///
    /// # Errors
    /// When a network is unknown, or a kernel operation fails. Nothing is left behind in that case.
    pub fn attach<'a>(&'a self, task: &'a Joining) -> BoxFuture<'a, Result<PathBuf, PlaneError>> {
        Box::pin(async move {
            let id = task.task.as_str();
            if id.is_empty() || !id.chars().all(|c| c.is_ascii_alphanumeric()) {
                return Err(PlaneError::BadTask(id.to_owned()));
            }
            let mut task = task.clone();
            if !self.0.has_v6 {
                let attachments = task.attachments.iter_mut();
                attachments.for_each(|attachment| {
                    attachment
                        .addresses
                        .retain(|address| address.addr().is_ipv4())
                });
            }
            let mut state = self.0.state.lock().await;
            self.0.attach(&mut state, &task).await
        })
    }

    /// The key that other hosts need to share encrypted networks with this one. `None` if this host cannot encrypt.
    pub fn tunnel_key(&self) -> Option<TunnelKey> {
        self.0.tunnel_key()
    }

    /// Watches the number of repairs after external changes.
    pub fn repairs(&self) -> watch::Receiver<u64> {
        self.0.repairs.subscribe()
    }

    /// Disconnects an exited container, which frees its addresses and ports. The rest is removed in the background,
    /// because the kernel takes tens of milliseconds per device.
    pub fn leave<'a>(&'a self, task: &'a TaskId) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let container = {
                let mut state = self.0.state.lock().await;
                self.0.leave(&mut state, task).await
            };
            let Some(container) = container else {
                return;
            };
            let (shared, task) = (Arc::clone(&self.0), task.clone());
            isolation::plain::spawn(async move {
                shared.remove(&task, Some(&container)).await;
                let mut state = shared.state.lock().await;
                shared.follow_fewer_networks(&mut state, &container).await;
            });
        })
    }

    /// Removes all of the data plane's state from this host. Attaching containers afterwards requires new facts.
    ///
    /// # Errors
    /// Returns the first failure to remove something.
    pub fn clear(&self) -> BoxFuture<'_, Result<(), PlaneError>> {
        Box::pin(async move {
            let mut state = self.0.state.lock().await;
            self.0.clear(&mut state).await
        })
    }

    /// Removes a task's namespace and its devices, if they exist. Failures are logged.
    pub fn detach<'a>(&'a self, task: &'a TaskId) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut state = self.0.state.lock().await;
            self.0.detach(&mut state, task).await;
        })
    }
}
