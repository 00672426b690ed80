//! This node's router and floating addresses. They outlive the node's agents and sessions, and for a while even its daemon.
//!
//! The router, the addresses, their checks and the status each have a task, so that none waits for the slow work of another.

mod addresses;
mod check;
mod failures;
mod handover;
mod metrics;
mod probes;
mod routers;
mod status;
mod table;
mod tasks;
#[cfg(test)]
mod tests;
mod tunnels;
mod witness;

use engine::Engine;
use isolation::lock;
use model::address::HeldAddress;
use model::doctor::Problem;
use model::network::Facts;
use model::routing::{Egress, RouteCounters, RouterStatus, RoutingUpdate};
use status::{Asked, Progress};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use table::RouterTable;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

/// How long the confirmation of new network facts waits for the routers to have them. It is well below the time that the
/// leader waits for hosts before it stops a task.
const CONFIRM_LIMIT: Duration = Duration::from_secs(2);
/// How long a reader waits for counters. A router that is being started or hangs delays them.
const COUNTERS_LIMIT: Duration = Duration::from_secs(2);
/// How long a node that leaves or shuts down waits for its addresses to be released, and then for its routers to exit.
const RELEASE_LIMIT: Duration = Duration::from_secs(2);
const EXIT_LIMIT: Duration = Duration::from_secs(6);
/// How long the health path fails before a shutdown, so that a load balancer stops sending clients. That is enough for
/// three checks at an interval of 3 s, which providers allow.
const BALANCER_NOTICE: Duration = Duration::from_secs(10);
/// The name of the routers' directory in the exec root, and of the access log's directory in the data root.
const DIR: &str = "router";

/// This node's router and floating addresses. Cheap to clone.
#[derive(Clone)]
pub struct Routing(Arc<Shared>);

struct Shared {
    exec_root: PathBuf,
    access_log: PathBuf,
    known: Mutex<Known>,
    /// What the tasks are to do. It changes while `known` is locked.
    asked: watch::Sender<Asked>,
    progress: watch::Sender<Progress>,
    status: watch::Sender<RouterStatus>,
    /// The callers of [`Routing::counters`] that wait for an answer.
    readers: Mutex<Vec<oneshot::Sender<Vec<RouteCounters>>>>,
    handover: Mutex<handover::Orders>,
}

#[derive(Default)]
struct Known {
    /// Whether this node is in a swarm, so that the leader's messages count. An agent that hands over its tasks still gets
    /// messages after that has ended.
    is_member: bool,
    is_shutting_down: bool,
    table: RouterTable,
}

impl Known {
    fn is_leaving(&self) -> bool {
        self.is_shutting_down || !self.is_member
    }
}

impl Routing {
    /// Touches nothing on the host.
    pub fn new(data_root: &Path, exec_root: &Path) -> Routing {
        Routing(Arc::new(Shared {
            exec_root: exec_root.to_owned(),
            access_log: data_root.join(DIR),
            known: Mutex::default(),
            asked: watch::Sender::default(),
            progress: watch::Sender::default(),
            status: watch::Sender::default(),
            readers: Mutex::default(),
            handover: Mutex::default(),
        }))
    }

    /// Starts the tasks. They change nothing on the host until [`Routing::join`] or [`Routing::release`] is called. So if
    /// this daemon gets no agent, the router and the addresses of an earlier daemon end after the absence limit.
    pub(crate) fn start(&self, engine: &Engine) {
        isolation::plain::spawn(routers::run(Arc::clone(&self.0), engine.clone()));
        isolation::plain::spawn(addresses::run(Arc::clone(&self.0), engine.clone()));
        isolation::plain::spawn(failures::run(self.clone()));
        isolation::plain::spawn(check::run(Arc::clone(&self.0)));
        isolation::plain::spawn(handover::run(Arc::clone(&self.0)));
        isolation::plain::spawn(probes::run(Arc::clone(&self.0)));
        isolation::plain::spawn(witness::run(Arc::clone(&self.0)));
        isolation::plain::spawn(tasks::run(Arc::clone(&self.0)));
        isolation::plain::spawn(status::run(Arc::clone(&self.0)));
    }

    /// Takes over what an earlier daemon has left, and keeps it until the leader says otherwise.
    pub(crate) fn join(&self) {
        let mut known = lock(&self.0.known);
        if !known.is_member {
            known.table = RouterTable::default();
            known.is_member = true;
            self.0.ask(|_| {});
        }
    }

    /// Whether [`Routing::join`] was called after the last [`Routing::release`].
    pub(crate) fn has_joined(&self) -> bool {
        lock(&self.0.known).is_member
    }

    /// Whether this host is shutting down or has left the swarm.
    pub(crate) fn is_leaving(&self) -> bool {
        lock(&self.0.known).is_leaving()
    }

    /// Whether the leader has given this node a floating address, or has yet to take one back.
    pub(crate) fn has_address(&self) -> bool {
        !self.0.addresses(HeldAddress::is_held).is_empty()
    }

    /// Before a shutdown, warns a load balancer, and lets the requests at this node's addresses finish. New connections
    /// wait for the next holder.
    pub(crate) async fn finish_requests(&self) {
        lock(&self.0.known).is_shutting_down = true;
        self.0.set_unfit(true);
        if self.0.progress.borrow().health.is_checked {
            tokio::time::sleep(BALANCER_NOTICE).await;
        }
        let addresses = self.0.addresses(HeldAddress::is_held);
        handover::pause(&self.0, &ips(&addresses)).await;
    }

    /// Releases the addresses and closes the ports. The routers finish their requests in the background.
    pub(crate) async fn release(&self) {
        self.0
            .progress
            .send_modify(|it| (it.reach, it.encryption) = Default::default());
        let pass = {
            let mut known = lock(&self.0.known);
            *known = Known::default();
            known.table.take_items(RoutingUpdate {
                complete: true,
                ..RoutingUpdate::default()
            });
            self.0.ask(|_| {})
        };
        let is_released = |it: &Progress| it.addresses.pass >= pass && !it.health.listens;
        self.0.wait(RELEASE_LIMIT, is_released).await;
    }

    /// Waits until no router runs and its rules are removed, after [`Routing::release`].
    pub(crate) async fn ended(&self) {
        let pass = self.0.asked.borrow().pass;
        let has_ended = |it: &Progress| it.routers.pass >= pass && !it.health.has_processes;
        self.0.wait(EXIT_LIMIT, has_ended).await;
    }

    /// Applies the leader's update of routes, certificates and addresses.
    pub(crate) fn route(&self, update: RoutingUpdate) {
        let mut known = lock(&self.0.known);
        if known.is_member {
            let index = update.index;
            known.table.take_items(update);
            self.0.ask(|asked| {
                (asked.updates, asked.index) = (asked.updates + 1, index);
            });
        }
    }

    /// Applies the network facts that the data plane was given, and waits briefly until the routers have them.
    pub(crate) async fn inform(&self, news: Vec<Facts>, egress: Option<Egress>) {
        let pass = {
            let mut known = lock(&self.0.known);
            if !known.is_member {
                return;
            }
            let was_wanted = known.table.is_wanted();
            known.table.take_facts(news, egress);
            if !known.table.has_changes() && was_wanted == known.table.is_wanted() {
                return;
            }
            self.0.ask(|_| {})
        };
        let has_them = |it: &Progress| it.forwarded >= pass;
        self.0.wait(CONFIRM_LIMIT, has_them).await;
    }

    /// Subscribes to the status that is reported to the leader.
    pub(crate) fn status(&self) -> watch::Receiver<RouterStatus> {
        self.0.status.subscribe()
    }

    /// The problems with the router and the addresses.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let progress = self.0.progress.borrow();
        let refused = progress.refused.iter().map(|(address, cause)| {
            let problem = format!("this node cannot hold the floating address {address}");
            Problem::severe("addresses", problem, cause)
        });
        let of_router = progress.health.problems.iter().cloned();
        of_router.chain(refused).collect()
    }

    /// What this node's routers have counted; empty if none runs or answers.
    pub async fn counters(&self) -> Vec<RouteCounters> {
        if !self.0.progress.borrow().health.has_processes {
            return Vec::new();
        }
        let (reader, counters) = oneshot::channel();
        {
            let mut readers = lock(&self.0.readers);
            readers.retain(|reader| !reader.is_closed());
            readers.push(reader);
        }
        self.0.asked.send_modify(|_| {});
        let counters = timeout(COUNTERS_LIMIT, counters).await;
        counters.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// The last `count` lines of the access log that `wanted` selects, oldest first.
    ///
    /// # Errors
    /// Fails if the log exists but cannot be read.
    pub async fn access_log(
        &self,
        count: usize,
        wanted: backend::WantedLine,
    ) -> Result<Vec<String>, backend::Error> {
        /// Only one reader runs at a time, because each holds a whole file of the log in memory.
        static READING: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(1);
        let dir = self.0.access_log.clone();
        let read = move || router_process::last_lines(&dir, count, &*wanted);
        isolation::run_limited(&READING, read)
            .await
            .map_err(|error| {
                let text = format!(
                    "cannot read the access log in {}: {error}",
                    self.0.access_log.display()
                );
                backend::Error::Status(http::StatusCode::INTERNAL_SERVER_ERROR, text)
            })
    }
}

fn ips(addresses: &[HeldAddress]) -> Vec<IpAddr> {
    addresses.iter().map(|it| it.address.addr()).collect()
}

impl Shared {
    /// Sets whether this host has a reason of its own to fail the health path. It always has one during a shutdown. A drain
    /// makes the path fail too, regardless of this.
    fn set_unfit(&self, is_unfit: bool) {
        let known = &mut *lock(&self.known);
        if known.is_member && known.table.set_unfit(is_unfit || known.is_shutting_down) {
            self.ask(|_| {});
        }
    }

    /// The addresses that the leader has named, as far as `wanted` selects them.
    fn addresses(&self, wanted: fn(&HeldAddress) -> bool) -> Vec<HeldAddress> {
        let all = lock(&self.known).table.addresses().unwrap_or_default();
        all.into_iter().filter(wanted).collect()
    }

    /// Completes when [`Shared::addresses`] differs from `known`.
    async fn addresses_change(&self, wanted: fn(&HeldAddress) -> bool, known: &[HeldAddress]) {
        let mut asked = self.asked.subscribe();
        while self.addresses(wanted) == known {
            // The wait cannot fail, because `self` has the sender.
            drop(asked.changed().await);
        }
    }

    /// Begins a new pass of the tasks, and returns its number.
    fn ask(&self, change: impl FnOnce(&mut Asked)) -> u64 {
        self.asked.send_modify(|asked| {
            asked.pass += 1;
            change(asked);
        });
        self.asked.borrow().pass
    }

    async fn wait(&self, limit: Duration, is_done: impl FnMut(&Progress) -> bool) {
        let mut progress = self.progress.subscribe();
        // A timeout is ignored. A router or an address that is late is reported as a problem, and must not hold up the node.
        let _ = timeout(limit, progress.wait_for(is_done)).await;
    }
}
