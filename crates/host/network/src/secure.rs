//! Encrypted tunnels between hosts, for networks that request them. They use the WireGuard protocol, in the kernel if
//! possible and otherwise in this process. The two implementations interoperate.
//!
//! A dedicated device carries packets to the hosts' addresses inside the tunnels. Each address is derived from the
//! host's public key, so the key alone gives the destination, and no other host can answer at that address.

mod device;
mod driver;
mod key;
mod listening;

pub(crate) use device::NAME;
pub(crate) use driver::Peers;
pub(crate) use key::address_of;

use crate::kernel::wireguard::{self, Peer};
use crate::kernel::{KernelContext, KernelError, Kind, Link, Links, Namespace, sysctl};
use crate::plane::{LEAST_OF_TUNNELS, PlaneError};
use driver::Driver;
use ipnet::IpNet;
use isolation::Mutex;
use key::Key;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::OnceLock;
use tokio::sync::{broadcast, watch};
use tokio::task::JoinHandle;

/// The overhead per packet: WireGuard 32, UDP 8, and IPv6 40, which a peer may use even if this host does not.
pub(crate) const OVERHEAD: u32 = 80;
/// Exists if the kernel has IPv6, which the packets inside the tunnels use.
const IPV6: &str = "/proc/sys/net/ipv6";
const TUN: &str = "/dev/net/tun";

/// A probe, not a WireGuard packet, that `swarm doctor` sends to check whether hosts can reach this port.
pub(crate) const QUESTION: &[u8] = b"starling doctor";
/// The capacity of the probe queue: a few probes from each of many hosts.
const QUESTIONS: usize = 1024;

/// This host's end of all encrypted tunnels.
pub(crate) struct Secure {
    /// `None` if this host cannot have encrypted tunnels.
    key: Option<Key>,
    /// Whether the kernel has WireGuard. Known after the first attempt.
    kernel_has_wireguard: OnceLock<bool>,
    running: Mutex<Option<Running>>,
    /// The senders of [`QUESTION`] probes.
    questions: broadcast::Sender<IpAddr>,
}

struct Running {
    port: u16,
    by: Implementation,
}

/// The WireGuard implementation in use.
enum Implementation {
    /// The kernel's, with these peers and this device index.
    Kernel(Peers, u32),
    Us(DriverHandle),
}

struct DriverHandle {
    peers: watch::Sender<Peers>,
    driver: JoinHandle<()>,
}

impl Drop for DriverHandle {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Whether this host's kernel has what encrypted networks need.
///
/// # Errors
/// Fails if the kernel's network cannot be used.
pub async fn can_encrypt() -> Result<bool, KernelError> {
    let links = Links::open(&Namespace::current()?).await?;
    Ok(Secure::without_key().is_possible(&links).await)
}

impl Secure {
    fn without_key() -> Secure {
        Secure {
            key: None,
            kernel_has_wireguard: OnceLock::new(),
            running: Mutex::default(),
            questions: broadcast::Sender::new(QUESTIONS),
        }
    }

    async fn is_possible(&self, links: &Links) -> bool {
        let has = |path| Path::new(path).exists();
        has(IPV6) && (has(TUN) || self.kernel_has_wireguard(links).await.unwrap_or(false))
    }

    /// Uses the key stored in `dir`, or generates one. The device is not created until it is needed.
    pub(crate) async fn open(dir: &Path, links: &Links) -> Result<Secure, KernelError> {
        let mut secure = Secure::without_key();
        if secure.is_possible(links).await {
            let key = Key::in_directory(dir);
            let key = key.tried(|| "generate a key for encrypted networks".to_owned())?;
            secure.key = Some(key);
        }
        Ok(secure)
    }

    /// The key by which other hosts know this one.
    pub(crate) fn public_key(&self) -> Option<[u8; 32]> {
        self.key.as_ref().map(Key::public)
    }

    /// The tunnel port, and a stream of the hosts that probe it from now on. `None` if there are no tunnels.
    pub(crate) async fn questions(
        &self,
        host: &Namespace,
    ) -> Option<(u16, broadcast::Receiver<IpAddr>)> {
        let running = self.running.lock().await;
        let Running { port, by } = running.as_ref()?;
        let questions = match by {
            Implementation::Us(_) => self.questions.subscribe(),
            Implementation::Kernel(..) => {
                let heard = broadcast::Sender::new(QUESTIONS);
                let questions = heard.subscribe();
                let listening = listening::listen(host, *port, heard);
                listening.await.ok()?;
                questions
            }
        };
        Some((*port, questions))
    }

    /// Sets up tunnels to these peers on UDP `port`, and returns this host's address inside them.
    pub(crate) async fn follow(
        &self,
        host: &Namespace,
        links: &Links,
        underlay_mtu: u32,
        port: u16,
        peers: Peers,
    ) -> Result<IpAddr, PlaneError> {
        let key = self.key.as_ref().ok_or(PlaneError::NoEncryption)?;
        let address = address_of(&key.public());
        let mut running = self.running.lock().await;
        match self.device_of_kernel(links).await? {
            Some(device) => {
                let now = Implementation::Kernel(peers.clone(), device.index);
                let known = running.as_ref().and_then(|running| match &running.by {
                    Implementation::Kernel(known, index)
                        if (running.port, *index) == (port, device.index) =>
                    {
                        Some(known)
                    }
                    _ => None,
                });
                if known != Some(&peers) {
                    let peers = peers.iter().map(|(key, host)| Peer {
                        key: *key,
                        outside: known
                            .is_none_or(|it| it.get(key) != Some(host))
                            .then(|| SocketAddr::new(*host, port)),
                        inside: address_of(key),
                    });
                    let (secret, peers) = (key.secret.to_bytes(), peers.collect());
                    wireguard::set_tunnels(host, &device, secret, port, peers).await?;
                    *running = Some(Running { port, by: now });
                }
            }
            None => {
                self.drive(host, links, key, &mut running, port, peers)
                    .await?
            }
        }
        let device = links.named(NAME).await?;
        let mtu = underlay_mtu.saturating_sub(OVERHEAD).max(LEAST_OF_TUNNELS);
        if device.mtu != mtu {
            links.set_mtu(&device, mtu).await?;
        }
        let inside =
            IpNet::new(address, key::PREFIX_LENGTH).map_err(|_| PlaneError::NoEncryption)?;
        let owned = links.addresses().await?;
        let has_it = |owned: &crate::kernel::AssignedAddress| {
            owned.device == device.index && owned.address.addr() == address
        };
        if !device.up || !owned.iter().any(has_it) {
            host.run(|| sysctl::allow_v6(NAME)).await??;
            links.bring_up_silently(&device).await?;
            links.add_address(&device, inside).await?;
        }
        Ok(address)
    }

    /// The kernel's WireGuard device, if the kernel supports it.
    async fn device_of_kernel(&self, links: &Links) -> Result<Option<Link>, KernelError> {
        if self.kernel_has_wireguard.get() == Some(&false) {
            return Ok(None);
        }
        let there = links.some([NAME.to_owned()]).await?.remove(NAME);
        if let Some(device) = there.as_ref().filter(|d| d.kind == Kind::WireGuard) {
            return Ok(Some(device.clone()));
        }
        if !self.kernel_has_wireguard(links).await? {
            return Ok(None);
        }
        // The previous daemon ran on a kernel without WireGuard.
        if let Some(device) = there {
            links.delete(&device).await?;
        }
        links.make_wireguard(NAME).await?;
        links.named(NAME).await.map(Some)
    }

    /// Whether the kernel has WireGuard, tested by creating and removing a device.
    async fn kernel_has_wireguard(&self, links: &Links) -> Result<bool, KernelError> {
        const TRIAL: &str = "starling-try";
        if let Some(can) = self.kernel_has_wireguard.get() {
            return Ok(*can);
        }
        // A daemon that was killed may have left it.
        let left = links.some([TRIAL.to_owned()]).await?;
        let can = !left.is_empty() || links.make_wireguard(TRIAL).await?;
        for device in links.some([TRIAL.to_owned()]).await?.values() {
            links.delete(device).await?;
        }
        Ok(*self.kernel_has_wireguard.get_or_init(|| can))
    }

    /// Forces the userspace implementation, as on a kernel without WireGuard.
    #[cfg(test)]
    pub(crate) fn force_userspace(&self) {
        self.kernel_has_wireguard
            .set(false)
            .expect("called before the first tunnel is set up");
    }

    /// Runs the tunnels in this process.
    async fn drive(
        &self,
        host: &Namespace,
        links: &Links,
        key: &Key,
        running: &mut Option<Running>,
        port: u16,
        peers: Peers,
    ) -> Result<(), PlaneError> {
        let there = links.some([NAME.to_owned()]).await?;
        if let Some(Running {
            port: now,
            by: Implementation::Us(driving),
        }) = running
            && *now == port
            && !driving.driver.is_finished()
            && !there.is_empty()
        {
            driving.peers.send_if_modified(|known| {
                let is_new = *known != peers;
                *known = peers;
                is_new
            });
            return Ok(());
        }
        // The device and the port can only be open once.
        if let Some(Running {
            by: Implementation::Us(mut old),
            ..
        }) = running.take()
        {
            old.driver.abort();
            let _ = (&mut old.driver).await;
        }
        let open = move || {
            let device = device::open()?;
            // This socket receives IPv4 too.
            let socket = UdpSocket::bind(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))?;
            Ok::<_, io::Error>((device, socket))
        };
        let opened = host.run(open).await?;
        let (device, socket) =
            opened.tried(|| format!("open the device {NAME} and UDP port {port}"))?;
        let (sender, desired_peers) = watch::channel(peers);
        let driver = Driver::new(
            device,
            socket,
            key,
            port,
            desired_peers,
            self.questions.clone(),
        );
        let driver = driver.tried(|| format!("use the device {NAME}"))?;
        let by = Implementation::Us(DriverHandle {
            peers: sender,
            driver: isolation::plain::spawn(driver.run()),
        });
        *running = Some(Running { port, by });
        Ok(())
    }

    /// Deletes the key when this host leaves its cluster, so that it uses a new key in the next one.
    pub(crate) fn forget(&self, dir: &Path) -> Result<(), KernelError> {
        key::remove(dir).tried(|| format!("remove this host's key from {}", dir.display()))
    }

    /// Stops the tunnels and removes their device, which may be left from an earlier daemon.
    pub(crate) async fn stop(&self, links: &Links) -> Result<(), KernelError> {
        drop(self.running.lock().await.take());
        for device in links.some([NAME.to_owned()]).await?.values() {
            links.delete(device).await?;
        }
        Ok(())
    }
}
