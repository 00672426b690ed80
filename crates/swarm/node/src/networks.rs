//! Applies the managers' network facts to this host's data plane in order, and attaches tasks to their networks.

mod avoided;
mod drain;
mod examining;
mod facts_view;
mod probes;
mod reach;
mod sockets;

pub(crate) use facts_view::FactsView;

use super::events;
use super::facts::{self, KnownFacts, Saved};
use super::host::Host;
use super::sockets::SupervisorKeeper;
use agent::{ExecError, ProgressFn};
use anyhow::Context;
use backend::events::EventHub;
use engine::Engine;
use futures_util::future::BoxFuture;
use isolation::lock;
use model::assignment::AssignedTask;
use model::encryption::Encryption;
use model::network::{Attachment, Facts, Port, Protocol, TunnelKey};
use model::{NetworkId, NodeId, ServiceId, TaskId};
use network::{DataPlane, Joining, PlaneError, Settings};
use notation::error::with_causes;
use std::collections::BTreeMap;
use std::error::Error;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::{self, error::TryRecvError};
use tokio::sync::watch;
use tokio::time::{Instant, error::Elapsed, timeout};

/// The directory in the exec root that has the facts and the tasks' namespaces.
pub(crate) const DIRECTORY: &str = "networks";
/// A task that has waited this long for its networks reports that. It takes milliseconds on a host that is not busy.
const REPORT_WAIT_AFTER: Duration = Duration::from_secs(2);
/// How long a task is awaited on its published ports, which it may open only on demand. The agent waits longer for those
/// on which its predecessor listened.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for an exited process's last data to be acknowledged. It takes a round trip, unless the peer is
/// gone.
const LINGER_TIMEOUT: Duration = Duration::from_millis(500);
/// The delay before retrying changes that the kernel refused.
const RETRY: Duration = Duration::from_secs(1);
/// The minimum interval between passes of applying facts. When a hundred tasks start, each one affects all the others.
/// An isolated change is applied immediately.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);
/// The pause after a pass is this multiple of its duration, up to a limit, so a busier host batches more changes. The
/// limit is well below the time that the leader waits for hosts before it stops a task.
const BATCH_INTERVAL_FACTOR: u32 = 4;
const MAX_BATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum interval between checks of the host's nftables rules. Other software rarely changes them, and reading
/// them takes the kernel some time.
const WARNINGS_PERIOD: Duration = Duration::from_secs(1);

/// The networks of one membership.
pub(crate) struct Networks {
    plane: DataPlane,
    data_path: Option<IpAddr>,
    dir: PathBuf,
    known: Arc<Mutex<KnownFacts>>,
    news: mpsc::UnboundedSender<FactsUpdate>,
    done: watch::Receiver<Done>,
    follows: watch::Receiver<u64>,
    /// The network configuration of each prepared task.
    prepared: Mutex<BTreeMap<TaskId, TaskNetworking>>,
}

/// The number of messages that were applied, as far as the kernel accepted them.
type Done = u64;

/// A message of facts to apply.
struct FactsUpdate {
    facts: Facts,
    /// The number of messages received up to and including this one.
    came: u64,
    /// The log index of the known facts after this message.
    index: u64,
}

#[derive(Clone)]
struct TaskNetworking {
    service: ServiceId,
    attachments: Vec<Attachment>,
    ports: Vec<Port>,
    nameservers: Vec<IpAddr>,
    /// Whether the task uses the host's network instead.
    uses_host: bool,
    /// See [`AssignedTask::is_closed`].
    is_closed: bool,
}

impl Networks {
    /// `dir` is where namespaces are mounted. `data_path` is the address for overlay traffic. Without it, the source
    /// address of the route to `managers` is used; they are not contacted.
    pub(crate) async fn open(
        dir: &Path,
        node: NodeId,
        managers: &[String],
        data_path: Option<IpAddr>,
        host: &Arc<dyn Host>,
        engine: &Engine,
        hub: &EventHub,
    ) -> anyhow::Result<Networks> {
        let settings = Settings {
            dir: dir.to_owned(),
            node,
            tunnel: {
                let managers = managers.to_owned();
                Arc::new(move || data_path.or_else(|| own_address(&managers)))
            },
            keeper: Some(Arc::new(SupervisorKeeper(engine.clone()))),
        };
        let plane = DataPlane::open(settings).await;
        let plane = plane.context("cannot set up this host's networks")?;
        plane.work_beside(engine.networks().clone());
        isolation::plain::spawn(events::repairs(plane.repairs(), hub.clone()));
        let (news, incoming) = mpsc::unbounded_channel();
        let known = Arc::new(Mutex::new(KnownFacts::default()));
        let (done, done_by) = watch::channel(0);
        let (follows, followed) = watch::channel(0);
        let follower = Follower {
            host: Arc::clone(host),
            plane: plane.clone(),
            dir: dir.to_owned(),
            known: Arc::clone(&known),
            done,
            follows,
        };
        isolation::plain::spawn(follower.run(incoming));
        let networks = Networks {
            plane,
            data_path,
            dir: dir.to_owned(),
            known,
            news,
            done: done_by,
            follows: followed,
            prepared: Mutex::default(),
        };
        if let Some(last) = facts::last(dir) {
            networks.inform(last);
        }
        Ok(networks)
    }

    /// Completes when this value was dropped and its background work has ended, which releases the published ports.
    pub(crate) fn closed(&self) -> BoxFuture<'static, ()> {
        let mut repairs = self.plane.repairs();
        Box::pin(async move { while repairs.changed().await.is_ok() {} })
    }

    /// The key that other hosts need to reach this one on encrypted networks.
    pub(crate) fn tunnel_key(&self) -> Option<TunnelKey> {
        self.plane.tunnel_key()
    }

    /// The address for overlay traffic, if one was configured.
    pub(crate) fn data_path(&self) -> Option<IpAddr> {
        self.data_path
    }

    /// Names of the networks of a task.
    pub(crate) fn names(&self, attachments: &[Attachment]) -> BTreeMap<NetworkId, String> {
        let known = lock(&self.known);
        let networks = attachments.iter().map(|a| &a.network);
        let networks = networks.filter_map(|id| Some((id.clone(), known.name(id)?.to_owned())));
        networks.collect()
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn inform(&self, facts: Facts) {
        let mut known = lock(&self.known);
        known.take(facts.clone());
        // The follower is only gone while this daemon is stopping.
        let _ = self.news.send(FactsUpdate {
            facts,
            came: known.came,
            index: known.index,
        });
    }

    /// All facts received from the managers, if any.
    pub(crate) fn facts(&self) -> Option<Facts> {
        let known = lock(&self.known);
        (known.came > 0).then(|| known.all())
    }

    /// The log index of the newest facts that the kernel and the routers have.
    pub(crate) fn follows(&self) -> watch::Receiver<u64> {
        self.follows.clone()
    }

    /// Records a prepared task. `nameservers` are used if the task specifies none.
    pub(crate) fn note(&self, task: &AssignedTask, nameservers: &[String]) {
        let dns = task.spec.container.dns.as_ref();
        let own = dns.map(|dns| dns.nameservers.as_slice());
        let own = own.filter(|own| !own.is_empty());
        let nameservers = own.unwrap_or(nameservers).iter();
        let networking = TaskNetworking {
            uses_host: task.spec.uses_host_network(),
            is_closed: task.is_closed,
            service: task.service.clone(),
            attachments: task.attachments.clone(),
            ports: task.ports.clone(),
            nameservers: nameservers
                .filter_map(|server| server.parse().ok())
                .collect(),
        };
        let mut prepared = lock(&self.prepared);
        prepared.insert(task.id.clone(), networking);
    }

    fn networking(&self, task: &TaskId) -> Option<TaskNetworking> {
        let prepared = lock(&self.prepared);
        let networking = prepared.get(task).cloned();
        networking.filter(|networking| !networking.uses_host)
    }

    /// Waits until the task's networks are known and all facts received by then are applied to the kernel.
    pub(crate) async fn ready(&self, task: &TaskId, say: &ProgressFn) {
        let Some(networking) = self.networking(task) else {
            return;
        };
        let unknown = || {
            let known = lock(&self.known);
            let mut networks = networking.attachments.iter().map(|a| &a.network);
            networks.find(|network| known.name(network).is_none())
        };
        let mut done = self.done.clone();
        let mut ready = std::pin::pin!(async {
            while unknown().is_some() && done.changed().await.is_ok() {}
            let came = lock(&self.known).came;
            // The follower is only gone while this daemon is stopping.
            let _ = done.wait_for(|done| *done >= came).await;
        });
        if timeout(REPORT_WAIT_AFTER, &mut ready).await.is_err() {
            say(match unknown() {
                Some(network) => format!("waiting for the managers to describe network {network}"),
                None => "waiting for its networks: this host is still applying changes".into(),
            });
            ready.await;
        }
    }

    /// Creates the network namespace of a task that is about to start. Does nothing if it uses the host's network.
    pub(crate) async fn attach(
        &self,
        task: &TaskId,
        gate: Option<std::path::PathBuf>,
    ) -> Result<(), ExecError> {
        let Some(networking) = self.networking(task) else {
            return Ok(());
        };
        let outside = !networking.is_closed && {
            let known = lock(&self.known);
            let attachments = &networking.attachments;
            // A task without networks has no other connectivity.
            let leads_out = |on: &Attachment| !known.is_internal(&on.network);
            attachments.is_empty()
                || !networking.ports.is_empty()
                || attachments.iter().any(leads_out)
        };
        // A task without networks or ports can run with whatever connectivity this host offers.
        let is_modest = networking.attachments.is_empty() && networking.ports.is_empty();
        let mut joining = Joining {
            task: task.clone(),
            attachments: networking.attachments,
            outside,
            ports: networking.ports,
            nameservers: networking.nameservers,
            gate,
        };
        let attached = match self.plane.attach(&joining).await {
            Err(error) if is_modest => {
                let error = with_causes(&error);
                tracing::warn!(%task, error, "the task has no external connectivity");
                joining.outside = false;
                self.plane.attach(&joining).await
            }
            attached => attached,
        };
        attached
            .map(drop)
            .map_err(|error| ExecError::transient(format!("cannot join its networks: {error}")))
    }

    /// Waits until a task that has just started accepts connections on its published ports, or the wait
    /// times out.
    pub(crate) async fn reachable(&self, task: &TaskId) {
        let Some(networking) = self.networking(task) else {
            return;
        };
        let mut ports = lock(&self.known).published(&networking.service);
        let own = networking
            .ports
            .iter()
            .filter(|p| p.protocol == Protocol::Tcp);
        ports.extend(own.map(|port| port.target));
        if !ports.is_empty() {
            let listens = self.plane.listens(task, &ports);
            note(task, timeout(LISTEN_TIMEOUT, listens).await);
        }
    }

    /// Takes an exited task off its networks, so that other tasks may get its addresses and ports.
    pub(crate) async fn leave(&self, task: &TaskId) {
        let heard = self.plane.is_heard(task);
        note(task, timeout(LINGER_TIMEOUT, heard).await);
        self.plane.leave(task).await;
    }

    /// Removes all network state of a task.
    pub(crate) async fn forget(&self, task: &TaskId) {
        {
            let mut prepared = lock(&self.prepared);
            prepared.remove(task);
        }
        self.plane.detach(task).await;
    }
}

/// This host's source address on the current route to the managers. Sends no packets.
pub(super) fn own_address(managers: &[String]) -> Option<IpAddr> {
    let towards = |manager: &String| {
        let manager: SocketAddr = manager.parse().ok()?;
        let any: SocketAddr = match manager {
            SocketAddr::V4(_) => ([0, 0, 0, 0], 0).into(),
            SocketAddr::V6(_) => ([0u16; 8], 0).into(),
        };
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(manager).ok()?;
        Some(socket.local_addr().ok()?.ip())
    };
    managers.iter().find_map(towards)
}

/// Logs a failure to inspect a task's connections, which must not delay the task.
fn note(task: &TaskId, seen: Result<Result<(), PlaneError>, Elapsed>) {
    if let Ok(Err(error)) = seen {
        let source = &error as &dyn Error;
        tracing::debug!(%task, error = source, "cannot inspect the task's connections");
    }
}

/// Applies facts to the kernel, batching those that arrive in the meantime.
struct Follower {
    host: Arc<dyn Host>,
    plane: DataPlane,
    dir: PathBuf,
    known: Arc<Mutex<KnownFacts>>,
    done: watch::Sender<Done>,
    follows: watch::Sender<u64>,
}

impl Follower {
    async fn run(self, mut incoming: mpsc::UnboundedReceiver<FactsUpdate>) {
        let mut last: Option<String> = None;
        let (mut came, mut index) = (0, 0);
        let mut next = Instant::now();
        let mut warned: Option<Instant> = None;
        let mut saved = Saved::default();
        let (mut probed, mut avoided) = (self.plane.probe_hosts(), avoided::Avoided::default());
        loop {
            let mut news = Vec::new();
            tokio::select! {
                first = incoming.recv() => match first {
                    Some(first) => news.push(first),
                    None => return,
                },
                Ok(()) = probed.changed() => {}
                () = tokio::time::sleep(RETRY), if last.is_some() => {}
            }
            tokio::time::sleep_until(next).await;
            let began = Instant::now();
            let mut reach = probed.borrow_and_update().clone();
            let (stage, corrections) = {
                // Under this lock, the known facts are exactly those that have been queued.
                let known = lock(&self.known);
                loop {
                    match incoming.try_recv() {
                        Ok(next) => news.push(next),
                        Err(TryRecvError::Empty) => break,
                        Err(TryRecvError::Disconnected) => return,
                    }
                }
                (
                    known.stage(),
                    reach.as_ref().and_then(|it| {
                        avoided.corrections(&known.facts, &it.avoided, it.is_encrypted)
                    }),
                )
            };
            if let Some(newest) = news.last() {
                (came, index) = (newest.came, newest.index);
            }
            let mut news: Vec<Facts> = news.into_iter().map(|news| news.facts).collect();
            if let Err(error) = saved.save(&self.dir, &news, || lock(&self.known).all()) {
                tracing::warn!(%error, "a new daemon will know this host's networks only from the managers");
            }
            news.extend(corrections);
            let applied = self.plane.apply(news.clone()).await;
            let pause = (began.elapsed() * BATCH_INTERVAL_FACTOR).min(MAX_BATCH_INTERVAL);
            next = (began + BATCH_INTERVAL).max(Instant::now() + pause);
            // A failure affects one network or container, and must not delay the others.
            self.done.send_replace(came);
            // Routers learn of a task after the kernel, and forget it before the leader is told.
            let (follows, egress) = (self.plane.follows().await, self.plane.egress().await);
            self.host.routing().inform(news, egress).await;
            if let Some(reach) = &mut reach {
                // A host that cannot set up encrypted tunnels must not prevent turning them off.
                reach.spare_works &= Some(reach.stage) == stage
                    && (applied.is_ok() || reach.stage == Encryption::Sending);
                reach.is_cut_off &= avoided.lacks_service;
            }
            self.host.routing().set_tunnels(stage, reach);
            if follows {
                self.follows.send_replace(index);
            }
            if warned.is_none_or(|warned| warned.elapsed() >= WARNINGS_PERIOD) {
                self.host.set_network_warnings(self.plane.warnings().await);
                warned = Some(Instant::now());
            }
            let failure = applied.err().map(|error| with_causes(&error));
            if let Some(error) = failure.as_ref().filter(|new| last.as_ref() != Some(new)) {
                tracing::error!(%error, "this host's networks do not fully match the managers' configuration; retrying");
            }
            last = failure;
        }
    }
}

/// Removes the networks of a cluster that this host has left.
pub(crate) async fn clear(dir: &Path, host: &Arc<dyn Host>, engine: &Engine) -> anyhow::Result<()> {
    facts::forget(dir)?;
    // Discard the events.
    let hub = EventHub::default();
    let networks = Networks::open(dir, NodeId::from(""), &[], None, host, engine, &hub).await?;
    Ok(networks.plane.clear().await?)
}
