//! Holds floating addresses on this host, and announces them to its neighbours.
//!
//! Announcements carry the address's generation. Of two machines that hold an address, the one with the lower generation
//! gives it up, without the help of a leader. The kernel removes an address whose daemon stays dead.

mod claim;
mod connections;
mod device;
pub(crate) mod frame;
mod holding;
mod keeper;
mod probe;
mod saved;

pub use connections::Connections;
pub use probe::owner;

use crate::kernel::{KernelError, Namespace};
use futures_util::future::BoxFuture;
use keeper::{Keeper, Request};
use model::address::HeldAddress;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// Why this host cannot hold or release an address.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FloatingError {
    /// The host has the address for another reason.
    #[error(
        "this host already has {0} as an address of its own: remove it from the host's network configuration, or choose another floating address"
    )]
    Taken(IpAddr),
    /// The requested device does not exist.
    #[error(
        "this host has no network device {0}: add the address with another interface, or with a constraint that excludes this node"
    )]
    NoSuchDevice(String),
    /// No device was requested, and none is suitable.
    #[error(
        "this host has neither an address in the subnet of {0} nor a default route: add the address with an interface"
    )]
    NoDevice(IpAddr),
    /// The device is down.
    #[error("the network device {0} is down: bring it up")]
    Down(String),
    /// The device is up, but not connected.
    #[error("the network device {0} has no carrier: check its link and its switch port")]
    NoCarrier(String),
    /// The device takes no IPv6 addresses.
    #[error("IPv6 is disabled on {0}: enable it, or add a constraint that excludes this node")]
    NoIpv6(String),
    /// A kernel operation failed.
    #[error(transparent)]
    Kernel(Arc<KernelError>),
    /// The task that keeps the addresses has ended.
    #[error("floating addresses are no longer managed on this host: restart the daemon")]
    Stopped,
}

impl FloatingError {
    /// Whether the address's device is not connected. The kernel tells when that ends.
    pub fn is_unplugged(&self) -> bool {
        matches!(self, FloatingError::Down(_) | FloatingError::NoCarrier(_))
    }
}

impl From<KernelError> for FloatingError {
    fn from(error: KernelError) -> FloatingError {
        FloatingError::Kernel(Arc::new(error))
    }
}

/// The floating addresses of this host. When the last copy is dropped, they stay until their lifetime ends.
#[derive(Clone)]
pub struct Floating {
    requests: mpsc::Sender<Request>,
    refused: watch::Receiver<Vec<IpAddr>>,
}

impl Floating {
    /// Adopts the addresses that an earlier daemon held and the host still has. `dir` must not survive a reboot. An
    /// address remains for at most `lifetime` without a daemon. The calling thread's network namespace is the host's.
    ///
    /// # Errors
    /// When the kernel's network cannot be used.
    pub fn open(
        dir: impl Into<PathBuf>,
        lifetime: Duration,
    ) -> BoxFuture<'static, Result<Floating, FloatingError>> {
        Floating::open_with(dir.into(), lifetime, claim::SILENCE)
    }

    /// `silence` is how long a rival must be silent before an address is taken back.
    pub(crate) fn open_with(
        dir: PathBuf,
        lifetime: Duration,
        silence: Duration,
    ) -> BoxFuture<'static, Result<Floating, FloatingError>> {
        let host = Namespace::current();
        Box::pin(async move {
            let (report, refused) = watch::channel(Vec::new());
            let keeper = Keeper::open(host?, dir, lifetime, silence, report).await?;
            let (requests, incoming) = mpsc::channel(1);
            isolation::plain::spawn(keeper.run(incoming));
            Ok(Floating { requests, refused })
        })
    }

    /// Holds exactly these addresses from now on, so call it only with the leader's full set. Returns those that cannot
    /// be held, which are tried again. An address that was given up to another machine is not among them. One that
    /// [is unplugged](FloatingError::is_unplugged) stays among them until that ends, even if it is no longer to be held.
    pub async fn hold(&self, addresses: Vec<HeldAddress>) -> Vec<(IpAddr, FloatingError)> {
        let stopped = |held: &HeldAddress| (held.address.addr(), FloatingError::Stopped);
        let stopped = addresses.iter().map(stopped).collect();
        let (answer, failures) = oneshot::channel();
        // A request that is not delivered is dropped, which closes `failures`.
        let _ = self.requests.send(Request { addresses, answer }).await;
        failures.await.unwrap_or(stopped)
    }

    /// Watches the addresses that cannot be held. They also change between calls, as when a device goes down.
    pub fn refused(&self) -> watch::Receiver<Vec<IpAddr>> {
        self.refused.clone()
    }
}
