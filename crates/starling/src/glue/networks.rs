//! What managers say of networks, brought to this host's data plane in its order; and tasks onto their networks.

mod examining;
mod roster;

pub(crate) use roster::Roster;

use super::events;
use super::facts::{self, Known, Saved};
use super::host::Host;
use super::sockets::SocketHolder;
use crate::causes::told;
use agent::{ExecError, Say};
use anyhow::Context;
use api::events::EventHub;
use engine::Engine;
use model::assignment::AssignedTask;
use model::network::{Attachment, Facts, Port, Protocol, TunnelKey};
use model::{NetworkId, NodeId, ServiceId, TaskId};
use network::{DataPlane, Joining, PlaneError, Settings};
use std::collections::BTreeMap;
use std::error::Error;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc::{self, error::TryRecvError};
use tokio::sync::watch;
use tokio::time::{Instant, error::Elapsed, timeout};

/// A task that has waited so long for its networks says so. It takes milliseconds on a host that is not busy.
const SAY_AFTER: Duration = Duration::from_secs(2);
/// A task that publishes ports counts as running once it listens on them, but not later than this after its start: it may
/// open them only when somebody asks it to. A health check can wait longer.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(5);
/// So long clients of a task that is to stop may wait for the answers that they have asked for, before its stop signal, unless
/// its service says otherwise. New ones do not come any more by then, and what takes longer is up to the task and its grace
/// period.
const REST_TIMEOUT: Duration = Duration::from_secs(2);
/// What a program has sent just before it ended arrives within a round trip. A peer that is gone does not confirm it.
const LAST_WORDS_TIMEOUT: Duration = Duration::from_millis(500);
/// Pause before the kernel is asked again for what it refused.
const RETRY: Duration = Duration::from_secs(1);
/// From one time that news are brought to the kernel to the next: when a hundred tasks start, each is news for all of them. What
/// comes alone waits for nothing.
const GATHERING: Duration = Duration::from_millis(20);
/// After a round that took long the pause is so many times as long, up to a limit: the busier the host, the more changes share a
/// round. The limit is well below the time for which the leader waits for hosts before it stops a task.
const GATHERING_FACTOR: u32 = 4;
const LONGEST_GATHERING: Duration = Duration::from_secs(1);
/// Others change the host's packet filter seldom, and to look at it takes the kernel some time.
const WARNINGS_PERIOD: Duration = Duration::from_secs(1);

/// The networks of one membership.
pub(crate) struct Networks {
    plane: DataPlane,
    data_path: Option<IpAddr>,
    dir: PathBuf,
    known: Arc<Mutex<Known>>,
    news: mpsc::UnboundedSender<News>,
    done: watch::Receiver<Done>,
    follows: watch::Receiver<u64>,
    /// What tasks that were prepared have on networks.
    places: Mutex<BTreeMap<TaskId, Place>>,
}

/// Messages that were brought to the kernel, as far as it took them.
type Done = u64;

/// A message.
struct News {
    facts: Facts,
    /// Messages that came up to this one.
    came: u64,
    /// Log index of what is known since then.
    index: u64,
}

#[derive(Clone)]
struct Place {
    service: ServiceId,
    attachments: Vec<Attachment>,
    ports: Vec<Port>,
    nameservers: Vec<IpAddr>,
    /// It has the host's own network instead.
    uses_host: bool,
}

impl Networks {
    /// `dir` is where namespaces are mounted. Packets of networks come to `data_path`; without one `managers` are asked the way,
    /// not spoken to.
    pub(crate) async fn open(
        dir: &Path,
        node: NodeId,
        managers: &[String],
        data_path: Option<IpAddr>,
        host: &Arc<Host>,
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
            holder: Some(Arc::new(SocketHolder(engine.clone()))),
        };
        let plane = DataPlane::open(settings).await;
        let plane = plane.context("cannot set up this host's networks")?;
        plane.work_beside(engine.networks().clone());
        tokio::spawn(events::repairs(plane.repairs(), hub.clone()));
        let (news, incoming) = mpsc::unbounded_channel();
        let known = Arc::new(Mutex::new(Known::default()));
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
        tokio::spawn(follower.run(incoming));
        let networks = Networks {
            plane,
            data_path,
            dir: dir.to_owned(),
            known,
            news,
            done: done_by,
            follows: followed,
            places: Mutex::default(),
        };
        if let Some(last) = facts::last(dir) {
            networks.inform(last);
        }
        Ok(networks)
    }

    /// What other hosts have to know of this one to speak with it on encrypted networks.
    pub(crate) fn tunnel_key(&self) -> Option<TunnelKey> {
        self.plane.tunnel_key()
    }

    /// Where packets of networks come to this host, when that was said.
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
        // Without a follower this daemon ends.
        let _ = self.news.send(News {
            facts,
            came: known.came,
            index: known.index,
        });
    }

    /// All that managers have said, if they have said anything.
    pub(crate) fn facts(&self) -> Option<Facts> {
        let known = lock(&self.known);
        (known.came > 0).then(|| known.all())
    }

    /// Log index of the newest facts that the kernel follows.
    pub(crate) fn follows(&self) -> watch::Receiver<u64> {
        self.follows.clone()
    }

    /// A task was prepared. `nameservers` are asked when it names none.
    pub(crate) fn note(&self, task: &AssignedTask, nameservers: &[String]) {
        let dns = task.spec.container.dns.as_ref();
        let own = dns.map(|dns| dns.nameservers.as_slice());
        let own = own.filter(|own| !own.is_empty());
        let nameservers = own.unwrap_or(nameservers).iter();
        let place = Place {
            uses_host: task.spec.uses_host_network(),
            service: task.service.clone(),
            attachments: task.attachments.clone(),
            ports: task.ports.clone(),
            nameservers: nameservers
                .filter_map(|server| server.parse().ok())
                .collect(),
        };
        let mut places = lock(&self.places);
        places.insert(task.id.clone(), place);
    }

    fn place(&self, task: &TaskId) -> Option<Place> {
        let places = lock(&self.places);
        let place = places.get(task).cloned();
        place.filter(|place| !place.uses_host)
    }

    /// Returns when the networks of a task are known, and the kernel has been given all that was said until then.
    pub(crate) async fn ready(&self, task: &TaskId, say: &Say) {
        let Some(place) = self.place(task) else {
            return;
        };
        let unknown = || {
            let known = lock(&self.known);
            let mut networks = place.attachments.iter().map(|a| &a.network);
            networks.find(|network| known.name(network).is_none())
        };
        let mut done = self.done.clone();
        let mut ready = std::pin::pin!(async {
            while unknown().is_some() && done.changed().await.is_ok() {}
            let came = lock(&self.known).came;
            // Without a follower this daemon ends.
            let _ = done.wait_for(|done| *done >= came).await;
        });
        if timeout(SAY_AFTER, &mut ready).await.is_err() {
            say(match unknown() {
                Some(network) => format!("waiting for the managers to describe network {network}"),
                None => "waiting for its networks: this host is still applying changes".into(),
            });
            ready.await;
        }
    }

    /// Makes the network namespace of a task that is about to start. Nothing for one with the host's own.
    pub(crate) async fn attach(&self, task: &TaskId) -> Result<(), ExecError> {
        let Some(place) = self.place(task) else {
            return Ok(());
        };
        let outside = {
            let known = lock(&self.known);
            let attachments = &place.attachments;
            // Without a network of its own it has only this way.
            let leads_out = |place: &Attachment| !known.is_internal(&place.network);
            attachments.is_empty() || !place.ports.is_empty() || attachments.iter().any(leads_out)
        };
        // It needs nothing of networks, and gets what this host has.
        let is_modest = place.attachments.is_empty() && place.ports.is_empty();
        let mut joining = Joining {
            task: task.clone(),
            attachments: place.attachments,
            outside,
            ports: place.ports,
            nameservers: place.nameservers,
        };
        let attached = match self.plane.attach(&joining).await {
            Err(error) if is_modest => {
                let error = told(&error.into());
                tracing::warn!(%task, error, "it has no way out of this host");
                joining.outside = false;
                self.plane.attach(&joining).await
            }
            attached => attached,
        };
        attached
            .map(drop)
            .map_err(|error| ExecError::passing(format!("cannot join its networks: {error}")))
    }

    /// Returns when a task that has just started takes connections to its published ports, or could have by now.
    pub(crate) async fn reachable(&self, task: &TaskId) {
        let Some(place) = self.place(task) else {
            return;
        };
        let mut ports = lock(&self.known).published(&place.service);
        let own = place.ports.iter().filter(|p| p.protocol == Protocol::Tcp);
        ports.extend(own.map(|port| port.target));
        if !ports.is_empty() {
            let listens = self.plane.listens(task, &ports);
            note(task, timeout(LISTEN_TIMEOUT, listens).await);
        }
    }

    /// Returns when nobody waits for an answer of a task that is about to be stopped, or has waited long enough.
    pub(crate) async fn at_rest(&self, task: &TaskId, limit: Option<Duration>) {
        let rests = self.plane.rests(task);
        note(task, timeout(limit.unwrap_or(REST_TIMEOUT), rests).await);
    }

    /// The container of a task has ended: it is on no network any more, and others may get its addresses and ports.
    pub(crate) async fn leave(&self, task: &TaskId) {
        let heard = self.plane.is_heard(task);
        note(task, timeout(LAST_WORDS_TIMEOUT, heard).await);
        self.plane.leave(task).await;
    }

    /// Nothing is left of a task.
    pub(crate) async fn forget(&self, task: &TaskId) {
        {
            let mut places = lock(&self.places);
            places.remove(task);
        }
        self.plane.detach(task).await;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The address of this host from which it reaches the managers now. Nothing is sent.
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

/// What cannot be found out about connections holds up no task.
fn note(task: &TaskId, seen: Result<Result<(), PlaneError>, Elapsed>) {
    if let Ok(Err(error)) = seen {
        let source = &error as &dyn Error;
        tracing::debug!(%task, error = source, "its connections cannot be seen");
    }
}

/// Brings facts to the kernel: those that came meanwhile together.
struct Follower {
    host: Arc<Host>,
    plane: DataPlane,
    dir: PathBuf,
    known: Arc<Mutex<Known>>,
    done: watch::Sender<Done>,
    follows: watch::Sender<u64>,
}

impl Follower {
    async fn run(self, mut incoming: mpsc::UnboundedReceiver<News>) {
        let mut last: Option<String> = None;
        let (mut came, mut index) = (0, 0);
        let mut next = Instant::now();
        let mut warned: Option<Instant> = None;
        let mut saved = Saved::default();
        loop {
            let mut news = Vec::new();
            let first = match last {
                // It is tried again, at the latest with what comes next.
                Some(_) => timeout(RETRY, incoming.recv()).await.ok(),
                None => Some(incoming.recv().await),
            };
            match first {
                Some(Some(first)) => news.push(first),
                Some(None) => return,
                None => {}
            }
            tokio::time::sleep_until(next).await;
            let began = Instant::now();
            loop {
                match incoming.try_recv() {
                    Ok(next) => news.push(next),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return,
                }
            }
            if let Some(newest) = news.last() {
                (came, index) = (newest.came, newest.index);
            }
            let news: Vec<Facts> = news.into_iter().map(|news| news.facts).collect();
            if let Err(error) = saved.save(&self.dir, &news, || lock(&self.known).all()) {
                tracing::warn!(%error, "a new daemon will know this host's networks only from the managers");
            }
            let applied = self.plane.apply(news).await;
            let pause = (began.elapsed() * GATHERING_FACTOR).min(LONGEST_GATHERING);
            next = (began + GATHERING).max(Instant::now() + pause);
            // What fails concerns one network or container: no other one waits for it.
            self.done.send_replace(came);
            if self.plane.follows().await {
                self.follows.send_replace(index);
            }
            if warned.is_none_or(|warned| warned.elapsed() >= WARNINGS_PERIOD) {
                self.host.set_network_warnings(self.plane.warnings().await);
                warned = Some(Instant::now());
            }
            let failure = applied.err().map(|error| told(&error.into()));
            if let Some(error) = failure.as_ref().filter(|new| last.as_ref() != Some(new)) {
                tracing::error!(%error, "this host's networks are not all as managers say; it is tried again");
            }
            last = failure;
        }
    }
}

/// Removes all that is left of the networks of a cluster that this host has left.
pub(crate) async fn clear(dir: &Path, host: &Arc<Host>, engine: &Engine) -> anyhow::Result<()> {
    facts::forget(dir)?;
    // Nobody has to hear of it.
    let hub = EventHub::default();
    let networks = Networks::open(dir, NodeId::from(""), &[], None, host, engine, &hub).await?;
    Ok(networks.plane.clear().await?)
}
