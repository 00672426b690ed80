//! The data plane of this host: makes the kernel carry what the facts of the managers say.
//!
//! [`plan`] turns facts into what should be there, without looking at anything. The rest compares that with what the
//! kernel has and writes the differences, so that applying is also repairing, and a new daemon finds its work done.

mod access;
mod container;
mod examining;
mod forgetting;
mod guard;
mod host;
mod leg;
mod outside;
pub(crate) mod parts;
mod plan;
mod planner;
mod ports;
mod problems;
mod record;
pub(crate) mod relays;
mod reserved;
mod share;
mod subnet;
#[cfg(test)]
mod tests;
mod traffic;
mod view;
mod work;

use crate::Holder;
use crate::dns::SocketError;
use crate::kernel::KernelError;
use crate::local::LocalNetworks;
use crate::nft::NftError;
pub(crate) use container::CABLE;
pub(crate) use guard::PATROL_PERIOD;
pub(crate) use host::{LEAST_OF_TUNNELS, Tunnels, inner_mtu, prepare as prepare_host};
use ipnet::Ipv4Net;
use model::network::{Attachment, Facts, Port, TunnelKey};
use model::{NetworkId, NodeId, TaskId};
pub(crate) use plan::bridge as overlay_bridge;
pub use problems::Diagnostics;
use problems::Topic;
use std::error::Error;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
use work::Shared;

/// What the data plane has to know of its host.
#[derive(Clone)]
pub struct Settings {
    /// Where containers' namespaces are; it must not outlive a restart of the host.
    pub dir: PathBuf,
    /// The node that this host is.
    pub node: NodeId,
    /// Says from which of its addresses this host sends packets of overlay networks, as far as that is known now.
    pub tunnel: Arc<dyn Fn() -> Option<IpAddr> + Send + Sync>,
    /// Who holds sockets between two daemons, if anybody does.
    pub holder: Option<Arc<dyn Holder>>,
}

/// A container that wants to be on networks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joining {
    /// Its task.
    pub task: TaskId,
    /// Its addresses; its devices are in the same order.
    pub attachments: Vec<Attachment>,
    /// It may reach what is outside of its networks.
    pub outside: bool,
    /// Ports of the host that lead to it alone; it has to reach the outside for that.
    pub ports: Vec<Port>,
    /// Who is asked for names that are on none of its networks; the host's own servers when there are none.
    pub nameservers: Vec<IpAddr>,
}

/// The networks of this host are not as they should be.
#[derive(Debug, thiserror::Error)]
pub enum PlaneError {
    /// The kernel refused something.
    #[error(transparent)]
    Kernel(#[from] KernelError),
    /// A container has no resolver.
    #[error(transparent)]
    Resolver(#[from] SocketError),
    /// The packet filter does not do what it should.
    #[error(transparent)]
    Filter(#[from] NftError),
    /// No device has the tunnels' address.
    #[error(
        "this host has no address from which it reaches the managers: packets of overlay networks have no way"
    )]
    NoTunnelAddress,
    /// The kernel lacks something, or the packet filter does.
    #[error(
        "this host cannot encrypt packets: its kernel needs IPv6, WireGuard or /dev/net/tun, and a packet filter that works"
    )]
    NoEncryption,
    /// The kernel refuses a network's VXLAN device because of another one.
    #[error("another program uses its VXLAN id or port")]
    TunnelTaken(#[source] KernelError),
    /// Its tunnels cannot be opened.
    #[error("this host cannot encrypt packets")]
    Insecure(#[source] Box<PlaneError>),
    /// Nothing else is said about why.
    #[error("the network {0} could not be set up on this host: see the daemon's log")]
    Missing(NetworkId),
    /// The facts come before the tasks that need them.
    #[error("the network {0} is not known on this host yet")]
    UnknownNetwork(NetworkId),
    /// Another program would not hear its clients any more.
    #[error("port {0}/{1} is already in use by another program of this host")]
    PortInUse(u16, &'static str),
    /// It was asked for by name.
    #[error("this host has no address {0}: publish the port at one that it has")]
    NoSuchAddress(IpAddr),
    /// Another container of this host would not hear its clients any more.
    #[error("port {0}/{1} of this host leads to another task")]
    PortTaken(u16, &'static str),
    /// The id of a task is also a file's name.
    #[error("{0:?} cannot be the id of a task")]
    BadTask(String),
    /// Every private subnet is in use.
    #[error(
        "every subnet that containers could reach the outside from overlaps one that this host uses: give the daemon default-address-pools, or name a free one with 'network create --subnet SUBNET docker_gwbridge'"
    )]
    NoSubnet,
    /// All addresses are in use.
    #[error("no address is free in {0}, from where containers reach the outside")]
    NoAddress(Ipv4Net),
}

/// The networks of this host and their containers.
#[derive(Clone)]
pub struct DataPlane(Arc<Shared>);

impl PlaneError {
    /// On one line, with its causes.
    pub(crate) fn told(&self) -> String {
        let causes = std::iter::successors(Some(self as &dyn Error), |&error| error.source());
        causes
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(": ")
    }
}

impl Joining {
    /// It has a loopback device and nothing else: that works on any kernel.
    pub(crate) fn is_alone(&self) -> bool {
        self.attachments.is_empty() && self.ports.is_empty() && !self.outside
    }
}

impl DataPlane {
    /// Goes on with the containers that are attached already. The host's network is that of the calling thread.
    ///
    /// # Errors
    /// When the directory or the kernel's network cannot be used.
    pub async fn open(settings: Settings) -> Result<DataPlane, PlaneError> {
        let shared = Arc::new(Shared::open(settings).await?);
        if let Err(error) = guard::start(&shared).await {
            // Without a packet filter in the kernel there is not much to repair.
            let what = "what others change of this host's networks is not repaired";
            tracing::warn!(error = &error as &dyn Error, "{what}");
            let remedy = "see that the kernel has nftables, and restart the daemon";
            shared
                .problems
                .note(Topic::Repairs, Some(&error.into()), what, remedy);
        }
        let protected = host::protect_devices(&shared.links)
            .await
            .map_err(PlaneError::from);
        let what = "containers may reach this host by devices that an earlier version has made";
        shared.problems.note(
            Topic::Upgrade,
            protected.err().as_ref(),
            what,
            "restart the daemon",
        );
        Ok(DataPlane(shared))
    }

    /// Keeps out of the subnets of this host's own networks, and tells their containers what is on the cluster's.
    pub fn work_beside(&self, local: LocalNetworks) {
        self.0.local.get_or_init(|| local);
    }

    /// Makes the kernel follow what is new, and whatever it did not follow before.
    ///
    /// # Errors
    /// The first thing that failed; what does not depend on it is done.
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
        self.0.update(&mut state).await
    }

    /// No client is sent where the last facts do not say, whatever else could not be done.
    pub async fn follows(&self) -> bool {
        !self.0.state.lock().await.is_behind
    }

    /// Makes the network namespace of a task's container, connected to its networks, and returns its file. Done again it
    /// repairs what is missing.
    ///
    /// # Errors
    /// When a network is unknown, or the kernel refuses something; then nothing is left of it.
    pub async fn attach(&self, task: &Joining) -> Result<PathBuf, PlaneError> {
        let id = task.task.as_str();
        if id.is_empty() || !id.chars().all(|c| c.is_ascii_alphanumeric()) {
            return Err(PlaneError::BadTask(id.to_owned()));
        }
        let mut task = task.clone();
        if !self.0.has_v6 {
            let places = task.attachments.iter_mut();
            places.for_each(|place| place.addresses.retain(|address| address.addr().is_ipv4()));
        }
        let mut state = self.0.state.lock().await;
        self.0.attach(&mut state, &task).await
    }

    /// What other hosts have to know of this one before it can be on encrypted networks. None when it cannot.
    pub fn tunnel_key(&self) -> Option<TunnelKey> {
        self.0.tunnel_key()
    }

    /// How often something was repaired that others had changed.
    pub fn repairs(&self) -> watch::Receiver<u64> {
        self.0.repairs.subscribe()
    }

    /// Takes a container whose program has ended off its networks: others may have its addresses and ports from then on. The
    /// rest of it is removed afterwards, which takes the kernel some ten milliseconds for each device.
    pub async fn leave(&self, task: &TaskId) {
        let container = {
            let mut state = self.0.state.lock().await;
            self.0.leave(&mut state, task).await
        };
        let Some(container) = container else {
            return;
        };
        let (shared, task) = (Arc::clone(&self.0), task.clone());
        tokio::spawn(async move {
            shared.remove(&task, Some(&container)).await;
            let mut state = shared.state.lock().await;
            shared.follow_fewer_networks(&mut state, &container).await;
        });
    }

    /// Takes everything away that there is of networks on this host. What is attached afterwards needs new facts.
    ///
    /// # Errors
    /// The first thing that stays.
    pub async fn clear(&self) -> Result<(), PlaneError> {
        let mut state = self.0.state.lock().await;
        self.0.clear(&mut state).await
    }

    /// Removes the namespace and all that leads to it. Nothing there is nothing to do; what fails is told to the log.
    pub async fn detach(&self, task: &TaskId) {
        let mut state = self.0.state.lock().await;
        self.0.detach(&mut state, task).await;
    }
}
