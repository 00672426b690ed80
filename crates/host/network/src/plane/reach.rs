//! Probes the other hosts on the path of real traffic: an ARP request goes through the ingress network to each host
//! endpoint. Their kernels answer, whatever their daemons do. The probes also keep a NAT's mapping of encrypted tunnels.

mod verdicts;

use super::plan;
use super::planner::Planner;
use super::work::Shared;
use crate::kernel::{FrameFilter, KernelError, Links, Mac, Namespace, PacketSocket};
use model::encryption::Encryption;
use model::{Network, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::Weak;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout};
use verdicts::{Path, Verdicts};

/// How long a pass waits for answers, which is more than a round trip around the world.
const PASS: Duration = Duration::from_millis(500);
/// The probes whose answers fit into a socket's buffer, and the time for reading those.
const AT_ONCE: usize = 64;
const READ_PAUSE: Duration = Duration::from_millis(10);

/// This host's place on the ingress network, and the other hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Targets {
    stage: Encryption,
    is_encrypted: bool,
    data_port: u16,
    /// The host endpoint's device and address.
    own: Option<(String, Mac)>,
    own_host: Option<IpAddr>,
    spare_device: Option<String>,
    /// Each node with its address, by the address of its host endpoint.
    hosts: BTreeMap<IpAddr, (NodeId, IpAddr)>,
}

impl Targets {
    pub(super) fn of(planner: &Planner, ingress: &Network) -> Option<Targets> {
        let (id, segment) = (&ingress.id, planner.plan().networks.get(&ingress.id)?);
        let own = segment
            .host_endpoint
            .iter()
            .map(|it| it.addr())
            .find(IpAddr::is_ipv4);
        let hosts = planner.hosts(id).filter_map(|it| {
            let address = *it.addresses.iter().find(|it| it.is_ipv4())?;
            (address != own?).then(|| (address, (it.node.clone(), it.host)))
        });
        Some(Targets {
            stage: ingress.spec.swarm_stage(),
            is_encrypted: segment.encrypted,
            data_port: ingress.data_port,
            own: Mac::of_endpoint(own.as_slice()).map(|mac| (plan::host_endpoint(id), mac)),
            own_host: (planner.hosts(id))
                .find(|it| own.is_some_and(|own| it.addresses.contains(&own)))
                .map(|it| it.host),
            spare_device: segment.spare(id).map(|it| it.0),
            hosts: hosts.collect(),
        })
    }
}

/// Runs until the data plane is dropped.
pub(super) async fn run(shared: Weak<Shared>, mut wanted: watch::Receiver<Option<Targets>>) {
    let (mut verdicts, mut sockets, mut patrol) = (Verdicts::default(), None, super::next_patrol());
    if wanted.changed().await.is_err() {
        return;
    }
    while let Some(shared) = shared.upgrade() {
        let targets = wanted.borrow_and_update().clone().unwrap_or_default();
        sockets.take_if(|_| {
            targets.spare_device != verdicts.targets.spare_device
                || targets.own != verdicts.targets.own
        });
        verdicts.follow(targets);
        shared
            .reach
            .send_if_modified(|it| it.replace(verdicts.reach()) != *it);
        let host = shared.host.clone();
        drop(shared);

        let next = super::next_patrol();
        let probes = verdicts.due(std::mem::replace(&mut patrol, next) != next);
        if probes.is_empty() {
            tokio::select! {
                changed = wanted.changed() => if changed.is_err() { return },
                () = sleep_until(patrol), if !verdicts.targets.hosts.is_empty() => {}
            }
            continue;
        }
        if sockets.is_none() {
            sockets = Sockets::open(&host, &verdicts.targets).await;
        }
        let answers = match &mut sockets {
            Some(sockets) => sockets.pass(&probes).await,
            None => {
                tokio::time::sleep(PASS).await;
                BTreeSet::new()
            }
        };
        sockets.take_if(|it| it.are_broken);
        verdicts.note(&probes, &answers);
    }
}

/// Answers always come through the tunnels on which the other host sends, and end at the host endpoint.
struct Sockets {
    mac: Mac,
    own: PacketSocket,
    spare: Option<PacketSocket>,
    /// A device is missing, or was replaced by a repair.
    are_broken: bool,
}

impl Sockets {
    /// A missing device is reported as a problem of its network.
    async fn open(host: &Namespace, targets: &Targets) -> Option<Sockets> {
        async fn on(host: &Namespace, device: &str) -> Result<PacketSocket, KernelError> {
            // Replies of ARP to a sender without an address.
            let filter = FrameFilter {
                ether_type: libc::ETH_P_ARP as u16,
                words: vec![(18, [6, 4, 0, 2]), (38, [0; 4])],
            };
            PacketSocket::open(host, &Links::open(host).await?.named(device).await?, filter).await
        }
        let (device, mac) = targets.own.as_ref()?;
        let spare = match &targets.spare_device {
            Some(device) => on(host, device).await.ok(),
            None => None,
        };
        Some(Sockets {
            mac: *mac,
            own: on(host, device).await.ok()?,
            spare,
            are_broken: false,
        })
    }

    /// Returns the hosts that have answered.
    async fn pass(&mut self, probes: &[(IpAddr, Path)]) -> BTreeSet<IpAddr> {
        // An answer that came too late for the last pass must not count for another path.
        let asked = BTreeSet::from_iter(probes.iter().map(|it| it.0));
        while let Some(Ok(_)) =
            futures_util::FutureExt::now_or_never(poll_fn(|cx| self.own.poll_frame(cx)))
        {}
        let mut missing = asked.clone();
        for some in probes.chunks(AT_ONCE) {
            for (address, path) in some {
                let mut frame = crate::floating::frame::probe(self.mac, *address);
                frame.splice(
                    ..6,
                    Mac::of_endpoint(&[*address])
                        .into_iter()
                        .flat_map(|it| it.0),
                );
                let socket = if *path == Path::Spare {
                    self.spare.as_ref()
                } else {
                    Some(&self.own)
                };
                self.are_broken |= socket.is_none_or(|it| it.send(&frame).is_err());
            }
            let _ = timeout(READ_PAUSE, self.read(&mut missing)).await;
        }
        let _ = timeout(PASS, self.read(&mut missing)).await;
        &asked - &missing
    }

    async fn read(&self, missing: &mut BTreeSet<IpAddr>) {
        const SENDER: usize = 28;
        while !missing.is_empty() {
            let frame = poll_fn(|cx| self.own.poll_frame(cx))
                .await
                .unwrap_or_default();
            if let Some(sender) = frame.get(SENDER..).and_then(<[u8]>::first_chunk::<4>) {
                missing.remove(&IpAddr::from(*sender));
            }
        }
    }
}
